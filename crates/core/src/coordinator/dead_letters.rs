//! Dead letters of consumer groups.
//!
//! For each of [`Coordinator::given_up_records`] the caller makes the letter durable, reports that with
//! [`Coordinator::letter_written`], and calls [`Coordinator::park`].

use super::Coordinator;
use crate::cursor::{Plain, SliceOffset};
use crate::group::elastic::{FailingRecord, Sent};
use crate::group::hooks::Rebalance;
use crate::group::model::TopicPartition;
use crate::group::step::Step;
use crate::group::{Caller, Effects, Topics};
use crate::ids::{Now, Offset, TopicId};

impl Coordinator {
    /// Returns whether a group needs [`Self::search_delivered`] for this topic, because it has a dead-letter topic or a
    /// member that goes back.
    pub fn watches_deliveries(&self, topic: TopicId) -> bool {
        self.elastic().dead_letters.watches(topic) || self.elastic().failing.watches(topic)
    }

    /// Returns whether [`Self::watches_deliveries`] may hold for any topic.
    pub fn watches_any_deliveries(&self) -> bool {
        self.elastic().letter_totals().next().is_some() || self.elastic().failing.watches_any()
    }

    /// Notes the records that were read at `at`, of an unsplit partition or under a counted verdict, before the response leaves.
    pub fn search_delivered(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        caller: &Caller,
        key: TopicPartition,
        at: SliceOffset,
        sent: &Sent<'_>,
    ) {
        let (model, elastic) = self.inner.parts_mut();
        if let Sent::Offsets(offsets) = sent {
            elastic
                .failing
                .delivered_offsets(caller.connection, key, offsets.clone(), now.mono_ms);
        }
        elastic.search_delivered((model, topics), caller, key, at, sent);
    }

    /// Notes a record that a response has alone under a counted verdict. `redriven_for` returns the value of its
    /// [`REDRIVE_GROUP_HEADER`](crate::share::REDRIVE_GROUP_HEADER); it is called only for the last suspect of a search.
    pub fn suspect_delivered(
        &mut self,
        key: TopicPartition,
        offset: Offset,
        redriven_for: &dyn Fn() -> Option<String>,
    ) {
        self.inner.parts_mut().1.check_redriven(key, offset, redriven_for);
    }

    /// Returns the records at which the members of a group with a dead-letter topic fail.
    pub fn failing_records(&self, group: &str) -> Vec<FailingRecord> {
        self.elastic().failing(group)
    }

    /// Iterates over the records of all groups that wait for their letter or their skip.
    pub fn given_up_records(&self) -> impl Iterator<Item = FailingRecord> {
        self.elastic().given_up()
    }

    /// Returns whether a record is given up whose letter has not been tried yet.
    pub fn has_new_given_up(&self) -> bool {
        self.elastic().has_untried_letter()
    }

    /// Iterates over the consumer groups with a dead-letter topic, each with its letters since the process started.
    pub fn letter_totals(&self) -> impl Iterator<Item = (&str, u64)> {
        self.elastic().letter_totals()
    }

    /// Notes that the letter of a record is durable.
    pub fn letter_written(&mut self, record: &FailingRecord) {
        self.inner.parts_mut().1.letter_written(record);
    }

    /// Notes why a record that is given up goes on waiting.
    pub fn parking_failed(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        record: &FailingRecord,
        why: &str,
    ) -> Effects {
        self.edit(now, topics, &record.group, |elastic, group| {
            elastic.parking_failed(group, record, why);
        })
        .1
    }

    /// Skips a record if its letter is durable. If the group has no cursor, its committed offset is `inherited`.
    pub fn park(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        record: &FailingRecord,
        inherited: Option<Plain>,
    ) -> Effects {
        let mut step = Step::new(now, topics);
        self.change(&mut step, &record.group, |elastic, group| {
            elastic.park(group, record, inherited).unwrap_or_else(|why| {
                elastic.parking_failed(group, record, &why);
                Rebalance::NotNeeded
            })
        });
        step.effects
    }

    /// Ends the searches of a group that has no dead-letter topic any more.
    pub(crate) fn end_searches(&mut self, group: &str) {
        self.inner.parts_mut().1.forget_dead_letters(group);
    }
}
