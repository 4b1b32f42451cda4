//! Keeps the session in Kafka of a member that has stopped its heartbeats because the node withholds its assignment.
//!
//! franz-go sends none from a changed assignment until its batch is done. Kafka knows nothing of that change. It would remove
//! the member, and give its partitions to others. So the node sends the heartbeats for as long as its own coordinator
//! would wait for the member, and the group is taken only after that batch.
//!
//! Kafka may raise the member's epoch meanwhile. The member hears of that with the response to its next heartbeat, and until
//! then the node replaces the epoch in its requests.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anabranch_core::group::state::Partitions;
use anabranch_wire::msg::ConsumerGroupHeartbeatRequest;
use tokio::time::Instant;

use super::consumer::to_assignment;
use super::{Forwarder, Passage};
use crate::cluster::{Cluster, TIMEOUT, Target};
use crate::lock;
use crate::shard::group_lock::Lock;
use crate::shard::{Host, Shard};

/// The least time between two heartbeats for a member, whatever Kafka asks for.
const INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The members that were told to revoke and have sent no heartbeat since, by id.
#[derive(Default)]
pub(super) struct SilentMembers(BTreeMap<String, SilentMember>);

struct SilentMember {
    told_at: Instant,
    told_epoch: i32,
    kafkas_epoch: i32,
}

/// Returns for how long after its last heartbeat a member's session is kept up; zero if not at all.
fn wait_for(shard: &Shard<impl Host>, group: &str, member_id: &str) -> Duration {
    Duration::from_millis(shard.host.with(|core| {
        let node = core.node();
        let now = core.group_clock.now(core.now);
        node.groups()
            .silence_wait_ms(now, &node.partitions(), group, member_id)
    }))
}

impl<H: Host> Forwarder<H> {
    /// Returns the epoch that Kafka has for a member whose request has `epoch`.
    pub(super) fn epoch_in_kafka(&self, member_id: &str, epoch: i32) -> i32 {
        match self.passage().silent.0.get(member_id) {
            Some(member) if member.told_epoch == epoch => member.kafkas_epoch,
            _ => epoch,
        }
    }

    /// Notes the response to a member's heartbeat, which the copy has seen. Takes the heartbeats over if the member may stop them.
    pub(super) fn keep_session(
        &self,
        passage: &mut Passage,
        (group, member_id): (&str, &str),
        epoch: i32,
        interval_ms: i32,
    ) {
        let members = &mut passage.silent.0;
        members.retain(|id, _| id != member_id && self.is_member(group, id));
        if wait_for(&self.shard, group, member_id).is_zero() {
            return;
        }
        let member = SilentMember {
            told_at: self.shard.now(),
            told_epoch: epoch,
            kafkas_epoch: epoch,
        };
        let session = KeptSession {
            shard: self.shard.clone(),
            entry: Arc::clone(&self.entered.lock),
            cluster: self.shard.locks.forwarding.named(&self.caller.client_id),
            version: self.version,
            group: group.to_owned(),
            member_id: member_id.to_owned(),
            told_at: member.told_at,
        };
        members.insert(member_id.to_owned(), member);
        let interval = INTERVAL_MIN.max(Duration::from_millis(interval_ms.unsigned_abs().into()));
        self.shard.spawn_for(group, session.run(interval));
    }
}

/// The task that sends the heartbeats of one silent member.
struct KeptSession<H> {
    shard: Shard<H>,
    entry: Arc<Lock>,
    cluster: Arc<Cluster>,
    version: i16,
    group: String,
    member_id: String,
    told_at: Instant,
}

impl<H: Host> KeptSession<H> {
    async fn run(self, interval: Duration) {
        self.shard.runtime.wait(interval).await;
        while let Some(request) = self.next_heartbeat() {
            let target = Target::Group(&self.group);
            let versions = self.version..=self.version;
            let response = self.cluster.call(target, versions, &request, TIMEOUT).await;
            let accepted = response.ok().filter(|response| {
                let target = Target::Group(&self.group);
                self.cluster.check(target, response.error_code).is_ok()
            });
            self.note_response(accepted.map(|response| response.member_epoch));
            self.shard.runtime.wait(interval).await;
        }
    }

    /// Returns `None` once the member is back, has failed, or has been waited for long enough.
    fn next_heartbeat(&self) -> Option<ConsumerGroupHeartbeatRequest> {
        let member_epoch = {
            let passage = lock(&self.entry.passage);
            let member = passage.silent.0.get(&self.member_id)?;
            (member.told_at == self.told_at).then_some(member.kafkas_epoch)?
        };
        if self.shard.now() >= self.told_at + wait_for(&self.shard, &self.group, &self.member_id) {
            return None;
        }
        // With these, Kafka frees none of the member's partitions, and accepts its epoch after a lost response.
        let mut owned = Partitions::new();
        self.shard.read(|node| {
            let consumer = node.groups().groups().get(&self.group)?.consumer()?;
            let current = &consumer.members.get(&self.member_id)?.current;
            for (topic, held) in current.assigned.iter().chain(&current.revoking) {
                owned.entry(*topic).or_default().extend(held.keys().copied());
            }
            Some(())
        })?;
        let owned = owned.into_iter().map(|(topic, all)| (topic, Vec::from_iter(all)));
        Some(ConsumerGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.member_id.clone(),
            member_epoch,
            rebalance_timeout_ms: -1,
            topic_partitions: Some(to_assignment(owned.collect()).topic_partitions),
            ..Default::default()
        })
    }

    /// Notes the epoch in Kafka's response; `None` if there was none, or an error.
    fn note_response(&self, epoch: Option<i32>) {
        let mut passage = lock(&self.entry.passage);
        // Kafka sends an assignment only once, so the member's next heartbeat has to ask for it.
        passage.verified.remove(&self.member_id);
        if let Some((member, epoch)) = passage.silent.0.get_mut(&self.member_id).zip(epoch) {
            member.kafkas_epoch = member.kafkas_epoch.max(epoch);
        }
    }
}
