//! What producers tell the oracles.

use anabranch_core::ids::TopicId;

use super::{Oracles, Violation, durability};
use crate::message::Tp;
use crate::record::{Fate, RecordId, Sent};
use crate::sights::Sight;
use crate::world::World;

/// What a producer is about to send.
#[derive(Clone, Debug)]
pub struct Intent {
    /// Its session.
    pub session: u64,
    /// Whether it is idempotent.
    pub idempotent: bool,
    /// Topic name.
    pub topic: &'static str,
    /// How far its clock is ahead, milliseconds.
    pub clock_ahead_ms: i64,
    /// Topic id, if it names the topic so.
    pub id: Option<TopicId>,
    /// Partition.
    pub partition: i32,
    /// Ordinal of the first record.
    pub ordinal: u64,
}

impl Oracles {
    /// Numbers for records that are about to be sent.
    pub fn sending(&mut self, world: &World, intent: &Intent, count: u64) -> Vec<RecordId> {
        let sent = |n| Sent {
            session: intent.session,
            idempotent: intent.idempotent,
            topic: intent.topic,
            id: intent.id,
            partition: intent.partition,
            ordinal: intent.ordinal + n,
            step: world.step(),
            sent_ms: world.elapsed_ms(),
            dated: world.wall_skew_ms() == 0 && intent.clock_ahead_ms == 0,
            fate: Fate::Unknown,
        };
        (0..count).map(|n| self.ledger.add(sent(n))).collect()
    }

    /// A producer is told that these records begin at `base`; in queue mode perhaps only that they are there.
    pub fn acked(&mut self, world: &World, tp: Tp, base: i64, ids: &[RecordId]) {
        if base < 0 {
            return self.acked_elsewhere(tp, ids);
        }
        for (offset, id) in (base..).zip(ids) {
            self.ledger.set_fate(*id, Fate::Acked);
            self.durability.acked(tp, offset, *id);
            let verdict = self.ledger.check(tp, offset, *id, None, false);
            self.judge(verdict);
            let verdict = self.agreement.observe(tp, offset, *id, "a producer");
            self.judge(verdict);
        }
        let sent = ids
            .first()
            .and_then(|id| self.ledger.get(*id))
            .map_or(0, |sent| sent.step);
        let last = base + ids.len() as i64 - 1;
        let verdict = self.order.acked(tp, sent, world.step(), base, last);
        self.judge(verdict);
    }

    /// A producer is told that these records are stored, in another partition than the one it knows. They are there.
    fn acked_elsewhere(&mut self, (topic, partition): Tp, ids: &[RecordId]) {
        self.sights.push(Sight::StoredElsewhere);
        for id in ids {
            self.ledger.set_fate(*id, Fate::Acked);
            // A producer without sequence numbers may have sent it more than once.
            let places = self.queues.places(*id);
            let is_elsewhere = |(tp, _): &&(Tp, i64)| tp.0 == topic && tp.1 < partition;
            let place = places.iter().rfind(is_elsewhere).copied();
            match place.filter(|_| self.queues.was_queued(topic)) {
                Some((tp, offset)) => self.durability.acked(tp, offset, *id),
                None => {
                    let detail = format!(
                        "record {id} was acknowledged without an offset in partition {partition} of {topic:?}; it is at {places:?}"
                    );
                    self.judge(Err(Violation::new(durability::SENTENCE, detail)));
                }
            }
        }
    }

    /// A producer is told that these records are not there, and it will not send them again.
    pub fn failed(&mut self, ids: &[RecordId]) {
        ids.iter().for_each(|id| self.ledger.set_fate(*id, Fate::Failed));
    }
}
