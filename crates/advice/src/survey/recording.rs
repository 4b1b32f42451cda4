//! What `group enable` stores about the trial of its ordering keys. The broker tries the topics that are left.

use std::collections::BTreeSet;

use anabranch_core::elastic::{Sign, SignKind};
use anabranch_core::limits::CONFIG_VALUE_BYTES_MAX;
use anabranch_ordering::{OrderBy, OrderSettings, OrderingKey, SETTING, TrialResult};

use super::{RecordReport, SampledMessages};

/// What the sample of one topic shows about its ordering key.
#[derive(Clone, Debug)]
pub struct TopicTrial {
    /// The ordering key.
    pub key: OrderingKey,
    /// The number of sampled records that have it.
    pub present: usize,
    /// The number of those that lack it.
    pub missing: usize,
    /// The signs that refuse it unless they are accepted.
    pub signs: Vec<Sign>,
    /// Its Protobuf messages.
    pub messages: SampledMessages,
}

/// What an operator has said in one command or request.
#[derive(Clone, Copy, Debug)]
pub struct Approval<'a> {
    /// The kinds of signs that it accepts, without those that were accepted before.
    pub accepted: &'a BTreeSet<SignKind>,
    /// Whether it approves every Protobuf message of the sample.
    pub has_all_messages: bool,
}

impl RecordReport {
    /// Makes the signs of later topics remarks. Accepting them would end the order of a topic that the operator has
    /// never named, so they keep only that topic unsplit. `settings` are the stored ones with the new ordering keys.
    pub fn leave_later_topics(&mut self, settings: &OrderSettings) {
        for (topic, trial) in self.trials.iter().filter(|(topic, _)| settings.is_later(topic)) {
            self.signs.lasting.retain(|sign| !trial.signs.contains(sign));
            let texts = trial.signs.iter().map(|sign| sign.text.clone());
            self.signs.remarks.extend(texts);
            if !trial.signs.is_empty() || settings.result(topic) == Some(TrialResult::Rejected) {
                self.signs.remarks.push(format!(
                    "a sign keeps topic {topic} unsplit until it has an entry of its own in {SETTING}. The entry \
                     {topic}=key keeps the order of its record keys"
                ));
            }
        }
    }

    /// Returns the settings that record this trial, with their values, as far as they change. The group is not refused.
    pub fn recorded(
        &self,
        stored: &OrderSettings,
        order_by: &OrderBy,
        approval: Approval<'_>,
    ) -> Vec<(&'static str, String)> {
        let before = stored.clone().with_order_by(order_by.clone());
        let mut after = before.clone();
        for (topic, trial) in self.trials.iter().filter(|(_, trial)| trial.present > 0) {
            let is_new = stored.order_by().of_topic(topic) != Some(&trial.key);
            // What was accepted beside the stored ordering key may have been meant for another topic.
            let is_accepted = |sign: &Sign| is_new || approval.accepted.contains(&sign.kind);
            if !before.is_later(topic) && trial.signs.iter().all(is_accepted) {
                after.record(topic, &trial.key, TrialResult::Passed);
            }
            if approval.has_all_messages {
                after.approve(topic, &trial.key, &trial.messages.all);
            } else if is_new {
                after.approve(topic, &trial.key, &trial.messages.next);
            }
        }
        let unchanged = before.recorded();
        let mut changed = Vec::from(after.recorded());
        changed.retain(|setting| !unchanged.contains(setting));
        // The broker samples so many topics itself. An approval on request must fail instead.
        changed.retain(|(_, value)| value.len() <= CONFIG_VALUE_BYTES_MAX || approval.has_all_messages);
        changed
    }
}
