//! Takes the requests of clients to Kafka, or to an owner.
//!
//! On fixed shards a connection stays with the owner that it reached. In the default layout a client asks any node for
//! a topic's leader or a group's coordinator, and keeps to that one until it is sent away or loses a connection. One
//! connection of the model then stands for one to each node.

use anabranch_core::group::{ConsumerHeartbeat, Heartbeat};
use anabranch_core::ids::TopicId;
use anabranch_core::meta::Resource;
use anabranch_upstream::directory::Item;
use anabranch_wire::ErrorCode;

use super::instance::Instance;
use super::kafka::topic;
use super::node::Term;
use super::spread::{self, Location};
use super::{Cluster, Layout, lock};
use crate::message::{Answer, Request};
use crate::net::{CallId, Lane};
use crate::run::Ctx;
use crate::sights::Sight;

/// How long a Fetch waits if its client has partitions at other nodes too, in milliseconds. A real client has one in
/// flight to each node, and the model's has one in all.
const PARTIAL_WAIT_MS: u64 = 100;

/// What decides on the node of a request.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Target {
    Topic(String),
    Group(String),
}

impl Target {
    /// A deleted topic has no name, so any node gets its requests.
    fn topic(ctx: &Ctx<'_>, id: TopicId) -> Self {
        Self::Topic(topic(ctx, "", id).map_or("", |topic| topic.name).to_owned())
    }

    fn item(&self) -> Item<'_> {
        match self {
            Self::Topic(name) => Item::Topic(name),
            Self::Group(id) => Item::Group(id),
        }
    }
}

impl Cluster {
    /// Returns the owners that a client is connected to.
    fn connected(&self, lane: Lane) -> Vec<Term> {
        let hosts = self.instances.values().map(|instance| &instance.shard.host);
        let connected = hosts.filter(|host| lock(&host.process).connections.contains_key(&lane));
        connected.map(|host| host.term).collect()
    }

    /// Handles a request of a client.
    pub(in crate::broker) fn route(
        &mut self,
        ctx: &mut Ctx<'_>,
        lane: Lane,
        call: CallId,
        mut request: Request,
    ) {
        let is_producer = self.upstream.producers.contains(&lane.0);
        if let Some(answer) = lock(&self.kafka).serve_client(ctx, &request, is_producer) {
            ctx.net.is_orphan(call);
            return ctx.net.answer(ctx.world, lane, call, answer);
        }
        let term = match self.upstream.layout {
            Layout::Fixed => self.fixed_owner(ctx, lane, call),
            Layout::Spread => self.placed_owner(ctx, lane, call, &mut request),
        };
        let Some(term) = term else { return };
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

    /// Returns the owner that gets a request on fixed shards. Without one, the connection is refused.
    fn fixed_owner(&self, ctx: &mut Ctx<'_>, lane: Lane, call: CallId) -> Option<Term> {
        let journal = u16::from(self.upstream.visitors.contains(&lane.0));
        let mut serving = self
            .instances
            .iter()
            .filter(|(term, one)| term.journal == journal && one.life.is_some());
        let newest = serving.next_back();
        // With two owners it is not known which of them a broken connection went to.
        let takes_late = serving.next().is_none() && newest.is_some_and(|(_, one)| !self.is_frozen(ctx, one));
        if !takes_late && ctx.net.is_orphan(call) {
            return None;
        }
        let term = self.connected(lane).pop().or(newest.map(|(term, _)| *term));
        if term.is_none() {
            ctx.net.cut(ctx.world, lane, false);
        }
        term
    }

    /// Returns the owner that gets a request in the default layout. A Fetch keeps only the partitions of that one.
    fn placed_owner(
        &mut self,
        ctx: &mut Ctx<'_>,
        lane: Lane,
        call: CallId,
        request: &mut Request,
    ) -> Option<Term> {
        let client = lane.0;
        let term = match &mut *request {
            Request::Fetch { wants, wait_ms, .. } => {
                let mut owners = Vec::new();
                for want in wants.iter() {
                    let target = Target::topic(ctx, want.tp.0);
                    owners.push(self.look_up(ctx, client, target));
                }
                let first = owners.iter().flatten().next().copied();
                if owners.iter().any(|owner| *owner != first) {
                    *wait_ms = PARTIAL_WAIT_MS.min(*wait_ms);
                }
                let mut owners = owners.into_iter();
                wants.retain(|_| owners.next() == Some(first));
                first
            }
            Request::ListOffsets { tp, .. } => {
                let target = Target::topic(ctx, tp.0);
                self.look_up(ctx, client, target)
            }
            Request::AlterConfig {
                resource: Resource::Group(group),
                ..
            } => self.look_up(ctx, client, Target::Group(group.clone())),
            Request::AlterConfig {
                resource: Resource::Topic(topic),
                ..
            } => self.look_up(ctx, client, Target::Topic(topic.clone())),
            other => {
                let group = other.group().expect("all other requests go to Kafka");
                self.look_up(ctx, client, Target::Group(group.to_owned()))
            }
        };
        let takes_late = term.is_some_and(|term| !self.is_frozen(ctx, &self.instances[&term]));
        if !takes_late && ctx.net.is_orphan(call) {
            return None;
        }
        if term.is_none() {
            let error = match request.group() {
                Some(_) => ErrorCode::CoordinatorNotAvailable,
                None => ErrorCode::LeaderNotAvailable,
            };
            ctx.net.answer(ctx.world, lane, call, Answer::Refused(error));
        }
        term
    }

    /// Returns the owner that a client takes for a topic's leader or a group's coordinator.
    fn look_up(&mut self, ctx: &mut Ctx<'_>, client: usize, target: Target) -> Option<Term> {
        let key = (client, target);
        let known = self
            .routes
            .remove(&key)
            .and_then(|term| self.instances.get(&term));
        let owner = known.or_else(|| self.ask_any_node(ctx, key.1.item()))?;
        let term = owner.shard.host.term;
        // Otherwise this request gets an error, after which the client asks again.
        if owner.shard.locate(key.1.item()) == Location::Elsewhere {
            ctx.saw(Sight::Misdirected);
        } else {
            self.routes.insert(key, term);
        }
        Some(term)
    }

    /// Returns the owner that some node names, whose table may be outdated.
    pub(super) fn ask_any_node(&self, ctx: &mut Ctx<'_>, item: Item<'_>) -> Option<&Instance> {
        let serving = self.instances.values().filter(|one| one.life.is_some());
        let responding = Vec::from_iter(serving.filter(|one| !self.is_frozen(ctx, one)));
        let asked = ctx.world.rng.pick(&responding)?;
        self.serving_at(spread::node_of(&asked.shard, item)?)
    }

    /// Reports a broken connection to its owners.
    pub(in crate::broker) fn disconnected(&mut self, ctx: &mut Ctx<'_>, lane: Lane) {
        self.routes.retain(|(client, _), _| *client != lane.0);
        let terms = self.connected(lane);
        for term in &terms {
            self.with_instance(ctx, *term, |instance, ctx, _| {
                instance.inboxes.remove(&lane);
                lock(&instance.shard.host.process).disconnected(ctx, lane);
            });
        }
        if !terms.is_empty() {
            self.run(ctx);
        }
    }

    /// Lets some client give up its connection to an owner whose work is served elsewhere.
    pub(super) fn abandon_former_owners(&self, ctx: &mut Ctx<'_>) {
        for (term, former) in &self.instances {
            if self.is_superseded(*term)
                && (self.upstream.layout == Layout::Spread || self.owner(term.journal).is_some())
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
