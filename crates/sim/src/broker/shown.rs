//! Tells the oracles which bounds of a partition a client is shown.

use anabranch_upstream::directory::Item;
use anabranch_upstream::shard::spread::Location;

use super::Process;
use crate::message::Tp;
use crate::oracle::moves;
use crate::run::Ctx;

impl Process {
    /// Any node serves a topic of which none has state, by what Kafka last told that node. Its high watermark then
    /// rises at each node, as at each replica of Kafka, and two nodes need not agree.
    pub(super) fn show_bounds(&mut self, ctx: &mut Ctx<'_>, tp: Tp, start: i64, high_watermark: i64) {
        let found = self.owner.as_ref().zip(self.node().topic_by_id(tp.0));
        let location = found.map(|(owner, topic)| owner.shard.locate(Item::Topic(&topic.name)));
        if location != Some(Location::Unplaced) || tp == moves::PARTITION {
            return ctx.oracle.bounds(tp, start, high_watermark);
        }
        ctx.oracle.judge(self.unplaced.shown(tp, high_watermark));
    }
}
