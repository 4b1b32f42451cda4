//! What is lent to the broker, the clients and the faults for one event.

use crate::message::Tp;
use crate::net::{Lane, Net};
use crate::oracle::Oracles;
use crate::oracle::topics::Shape;
use crate::sights::{Sight, Sights};
use crate::world::World;

/// What everybody may use while an event is handled.
#[derive(Debug)]
pub struct Ctx<'a> {
    /// Time and chance.
    pub world: &'a mut World,
    /// Connections.
    pub net: &'a mut Net,
    /// Oracles.
    pub oracle: &'a mut Oracles,
    pub(crate) sights: &'a mut Sights,
    /// Connections that were broken: the broker hears of it after the event.
    pub(crate) cut: &'a mut Vec<Lane>,
}

impl Ctx<'_> {
    /// Something interesting has happened.
    pub fn saw(&mut self, sight: Sight) {
        self.sights.note(sight);
    }

    /// Everything up to this entry is durable; after a restart, and nothing else.
    pub fn committed(&mut self, upto: u64, is_restart: bool) {
        self.oracle.committed(upto, is_restart);
        for sight in self.oracle.take_sights() {
            self.saw(sight);
        }
    }

    /// Breaks a connection.
    pub fn cut(&mut self, lane: Lane) {
        self.net.cut(self.world, lane, true);
        self.cut.push(lane);
    }

    /// Retention by time has taken these records: none of them may be young.
    pub fn check_age(&mut self, tp: Tp, from: i64, upto: i64, retention_ms: u64) {
        for offset in from..upto {
            let id = self.oracle.agreement.at(tp, offset);
            let Some(sent) = id
                .and_then(|id| self.oracle.ledger.get(id))
                .filter(|sent| sent.dated)
            else {
                continue;
            };
            let age_ms = self.world.elapsed_ms() - sent.sent_ms;
            let verdict = self.oracle.log_start.aged_out(tp, offset, age_ms, retention_ms);
            self.oracle.judge(verdict);
        }
    }

    /// Compares the durable topics with what the administrator was told.
    pub fn observe_topics(&mut self) {
        if self.oracle.replay.waiting() > 0 || self.oracle.replay.is_in_doubt {
            // What is durable is not known: perhaps more than anybody has heard of.
            return;
        }
        for name in self.oracle.topics.names() {
            let topic = self.oracle.replay.node().topic_by_name(&name);
            let shape = topic.map(|topic| Shape {
                id: Some(topic.id),
                partitions: topic.partitions(),
                configs: topic.configs.clone().into_iter().collect(),
            });
            let verdict = self.oracle.topics.observe(&name, shape);
            self.oracle.judge(verdict);
        }
    }
}
