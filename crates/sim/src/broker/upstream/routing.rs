//! Takes the requests of clients to Kafka, or to the owner that their connection goes to.

use anabranch_core::group::{ConsumerHeartbeat, Heartbeat};

use super::node::Term;
use super::{Cluster, lock};
use crate::message::Request;
use crate::net::{CallId, Lane};
use crate::run::Ctx;

impl Cluster {
    /// Returns the owner that a connection goes to.
    fn connected(&self, lane: Lane) -> Option<Term> {
        let mut hosts = self.instances.values().map(|instance| &instance.shard.host);
        hosts
            .find(|host| lock(&host.process).connections.contains_key(&lane))
            .map(|host| host.term)
    }

    /// Handles a request of a client.
    pub(in crate::broker) fn route(&mut self, ctx: &mut Ctx<'_>, lane: Lane, call: CallId, request: Request) {
        let is_producer = self.upstream.producers.contains(&lane.0);
        if let Some(answer) = lock(&self.kafka).serve_client(ctx, &request, is_producer) {
            ctx.net.is_orphan(call);
            return ctx.net.answer(ctx.world, lane, call, answer);
        }
        let shard = u16::from(self.upstream.visitors.contains(&lane.0));
        let mut serving = self
            .instances
            .iter()
            .filter(|(term, one)| term.shard == shard && one.life.is_some());
        let newest = serving.next_back();
        // With two owners it is not known which of them a broken connection went to.
        let takes_late = serving.next().is_none() && newest.is_some_and(|(_, one)| !self.is_frozen(ctx, one));
        if !takes_late && ctx.net.is_orphan(call) {
            return;
        }
        let Some(term) = self.connected(lane).or(newest.map(|(term, _)| *term)) else {
            return ctx.net.cut(ctx.world, lane, false);
        };
        self.with_instance(ctx, term, |instance, ctx, settings| {
            if let Request::Heartbeat(Heartbeat { member_id, .. })
            | Request::ConsumerHeartbeat(ConsumerHeartbeat { member_id, .. }) = &request
            {
                instance.silent.remove(member_id);
            }
            if ctx.net.is_late(call) {
                return instance.take_late(ctx, settings, (lane, call), request);
            }
            lock(&instance.shard.host.process).caller(ctx, lane, call);
            instance
                .inboxes
                .entry(lane)
                .or_default()
                .requests
                .push_back((call, request));
        });
        self.run(ctx);
    }

    /// Reports a broken connection to its owner.
    pub(in crate::broker) fn disconnected(&mut self, ctx: &mut Ctx<'_>, lane: Lane) {
        let Some(term) = self.connected(lane) else { return };
        self.with_instance(ctx, term, |instance, ctx, _| {
            instance.inboxes.remove(&lane);
            lock(&instance.shard.host.process).disconnected(ctx, lane);
        });
        self.run(ctx);
    }

    /// Lets some client give up its connection to an owner whose successor serves.
    pub(super) fn abandon_former_owners(&self, ctx: &mut Ctx<'_>) {
        for (term, former) in &self.instances {
            if !self.latest.contains(term)
                && self.owner(term.shard.into()).is_some()
                && ctx.world.rng.percent(40)
            {
                let lanes = Vec::from_iter(lock(&former.shard.host.process).connections.keys().copied());
                if let Some(lane) = ctx.world.rng.pick(&lanes) {
                    ctx.cut(*lane);
                }
            }
        }
    }
}
