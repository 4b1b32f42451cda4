//! A group's ordering keys, together with the topics and the Protobuf messages on which they were tried.

use crate::{ApprovedMessages, MessageType, OrderBy, OrderingKey, SETTING, TrialResult, Trials};

/// `elastic.order.by`, and what the two [`Self::RECORDED`] settings have about its present ordering keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OrderSettings {
    order_by: OrderBy,
    trials: Trials,
    messages: ApprovedMessages,
}

impl OrderSettings {
    /// The settings that `group enable` and the broker write, and that an operator need not.
    pub const RECORDED: [&str; 2] = [ApprovedMessages::SETTING, Trials::SETTING];

    /// Reads the settings of a group, whose syntax was checked.
    pub fn read<'a>(value_of: impl Fn(&str) -> Option<&'a str>) -> Self {
        let text = |name: &str| value_of(name).unwrap_or_default();
        let stored = Self {
            order_by: OrderBy::default(),
            trials: text(Trials::SETTING).parse().unwrap_or_default(),
            messages: text(ApprovedMessages::SETTING).parse().unwrap_or_default(),
        };
        stored.with_order_by(text(SETTING).parse().unwrap_or_default())
    }

    /// Replaces the ordering keys, and drops what was recorded about those that change.
    #[must_use]
    pub fn with_order_by(mut self, order_by: OrderBy) -> Self {
        if self.trials.key.as_ref() != order_by.of_other_topics() {
            self.trials = Trials {
                key: order_by.of_other_topics().cloned(),
                ..Trials::default()
            };
        }
        let messages = &mut self.messages.0;
        messages.retain(|topic, (key, _)| order_by.of_topic(topic) == Some(&*key));
        self.order_by = order_by;
        self
    }

    /// Returns the ordering keys.
    pub fn order_by(&self) -> &OrderBy {
        &self.order_by
    }

    /// Returns the values of [`Self::RECORDED`], each after its name. One that has no entry is empty.
    pub fn recorded(&self) -> [(&'static str, String); 2] {
        [
            (ApprovedMessages::SETTING, self.messages.to_string()),
            (Trials::SETTING, self.trials.to_string()),
        ]
    }

    /// Returns the result of the trial of a topic; `None` if it had none, or needs none.
    pub fn result(&self, topic: &str) -> Option<TrialResult> {
        self.order_by.inherited_by(topic)?;
        self.trials.by_topic.get(topic).copied()
    }

    /// Returns whether only an entry of its own lets a topic be split in spite of a sign: it was rejected, or came
    /// after the ordering key had been tried on another.
    pub fn is_later(&self, topic: &str) -> bool {
        match self.result(topic) {
            Some(TrialResult::Passed) => false,
            Some(TrialResult::Rejected) => true,
            Some(TrialResult::PassedUpTo(_)) | None => {
                self.order_by.inherited_by(topic).is_some()
                    && self.trials.by_topic.keys().any(|tried| tried != topic)
            }
        }
    }

    /// Records the result of an ordering key in a topic, unless the topic has another key or a final result by now.
    pub fn record(&mut self, topic: &str, key: &OrderingKey, result: TrialResult) {
        let is_open = !self.result(topic).is_some_and(TrialResult::is_final);
        if is_open && self.order_by.inherited_by(topic) == Some(key) {
            self.trials.by_topic.insert(topic.to_owned(), result);
        }
    }

    /// Returns the approved messages of a topic, oldest first; `None` if it was not sampled for them.
    pub fn messages(&self, topic: &str) -> Option<&[MessageType]> {
        let (_, messages) = self.messages.0.get(topic)?;
        Some(messages)
    }

    /// Approves messages for an ordering key in a topic, unless the topic has another key by now. Without any message,
    /// it only records that the topic was sampled for them.
    pub fn approve(&mut self, topic: &str, key: &OrderingKey, messages: &[MessageType]) {
        if !key.reads_protobuf() || self.order_by.of_topic(topic) != Some(key) {
            return;
        }
        let entry = self.messages.0.entry(topic.to_owned());
        let (_, approved) = entry.or_insert_with(|| (key.clone(), Vec::new()));
        for message in messages {
            if !approved.contains(message) && approved.len() < ApprovedMessages::MAX {
                approved.push(message.clone());
            }
        }
    }

    /// Drops what was recorded about the topics that `keeps` does not name.
    pub fn retain_topics(&mut self, keeps: impl Fn(&str) -> bool) {
        self.trials.by_topic.retain(|topic, _| keeps(topic));
        self.messages.0.retain(|topic, _| keeps(topic));
    }

    /// Returns whether other ordering keys differ only by entries that change no slot of any split: each repeats the
    /// key that its topic has, or is for a topic that was rejected.
    pub fn is_only_extended_by(&self, other: &OrderBy) -> bool {
        let entries = self.order_by.entries().chain(other.entries());
        self.order_by.of_other_topics() == other.of_other_topics()
            && entries.filter_map(|(topic, _)| topic).all(|topic| {
                self.order_by.of_topic(topic) == other.of_topic(topic)
                    || self.result(topic) == Some(TrialResult::Rejected)
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRIALS: &str = "value:#1;a=passed;ab=passed:40;b=rejected";
    const MESSAGES: &str = "a=value:#1 0:000000000100 0:00000000010202;b=value:#1";

    fn stored(order_by: &str) -> OrderSettings {
        OrderSettings::read(|name| match name {
            Trials::SETTING => Some(TRIALS),
            ApprovedMessages::SETTING => Some(MESSAGES),
            _ => Some(order_by),
        })
    }

    fn values(settings: &OrderSettings) -> [String; 2] {
        settings.recorded().map(|(_, value)| value)
    }

    #[test]
    fn what_is_recorded_counts_only_for_the_ordering_key_that_was_tried() {
        assert_eq!(values(&stored("value:#1")), [MESSAGES, TRIALS]);
        assert_eq!(values(&stored("value:#2")), ["", ""]);
        assert_eq!(values(&stored("b=value:#1")), ["b=value:#1", ""]);
        let key = "value:#1".parse().unwrap();
        let other = "value:#2".parse().unwrap();
        assert_eq!(
            Trials::find(TRIALS, "ab", &key),
            Some(TrialResult::PassedUpTo(40))
        );
        assert_eq!(Trials::find(TRIALS, "a", &other), None);
        let first = MessageType::new(0, &[0, 0, 0, 0, 1, 0]);
        assert_eq!(ApprovedMessages::find(MESSAGES, "a", &key).unwrap()[0], first);
        assert_eq!(ApprovedMessages::find(MESSAGES, "a", &other), None);

        let mut settings = stored("value:#1");
        settings.record("c", &other, TrialResult::Passed);
        settings.approve("c", &other, &[first]);
        settings.record("b", &key, TrialResult::Passed);
        assert_eq!(values(&settings), [MESSAGES, TRIALS]);
    }

    #[test]
    fn a_malformed_value_is_an_error() {
        for text in [
            "a=passed",
            "key;a",
            "key;a=yes",
            "key;a=passed;a=rejected",
            "key;=passed",
        ] {
            assert!(text.parse::<Trials>().is_err(), "{text}");
        }
        for text in [
            "value:#1",
            "a=value:#1 0:00",
            "a=value:#1 0:€",
            "a=value:#1 x:000000000100",
            ";",
        ] {
            assert!(text.parse::<ApprovedMessages>().is_err(), "{text}");
        }
    }

    #[test]
    fn only_entries_that_repeat_a_key_or_are_for_a_rejected_topic_extend_the_setting() {
        for (other, is_extension) in [
            ("a=value:#1;b=key;value:#1", true),
            ("a=key;value:#1", false),
            ("a=value:#1", false),
        ] {
            let found = stored("value:#1").is_only_extended_by(&other.parse().unwrap());
            assert_eq!(found, is_extension, "{other}");
        }
    }
}
