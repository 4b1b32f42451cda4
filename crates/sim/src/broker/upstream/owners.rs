//! Which node serves what, and whether all are at rest. The directory here is the model Kafka's, which is never behind.

use anabranch_core::meta::{Command, Resource};
use anabranch_core::node::Node;
use anabranch_upstream::directory::Item;

use super::instance::Instance;
use super::kafka::Table;
use super::node::Term;
use super::spread::Location;
use super::{Cluster, Layout, SHARDS, lock};
use crate::oracle::commits::Key;
use crate::oracle::{Oracles, Verdict, Violation, moves};
use crate::run::Ctx;

/// The sentence about the directory.
const ONE_SHARD: &str = "no two shards serve one topic or group";

impl Cluster {
    /// Looks at the directory. Returns `None` on fixed shards.
    pub(super) fn with_table<T>(&self, look: impl FnOnce(&Table) -> T) -> Option<T> {
        Some(look(&lock(&self.kafka).shards.as_ref()?.table))
    }

    /// Returns whether another node has waited for an owner's lease to end.
    pub(super) fn is_superseded(&self, term: Term) -> bool {
        self.latest
            .get(&term.journal)
            .is_some_and(|latest| term < *latest)
    }

    /// Returns whether the oracles of the embedded log judge an owner's state.
    pub(super) fn is_heard(&self, term: Term) -> bool {
        !self.is_superseded(term) && (term.journal == 0 || self.upstream.layout == Layout::Spread)
    }

    /// Returns the owner of a journal, if it serves and is not superseded.
    pub(super) fn owner(&self, journal: u16) -> Option<&Instance> {
        let owner = self.instances.get(self.latest.get(&journal)?);
        owner.filter(|owner| owner.life.is_some())
    }

    /// Returns the journal that has a group, or that the group is on its way to; `None` if it has no state.
    pub(super) fn journal_of(&self, group: &str) -> Option<u16> {
        self.with_table(|table| table.journal_of(Item::Group(group)))
            .unwrap_or(Some(u16::from(group == moves::GROUP)))
    }

    /// Returns whether a journal has groups that the oracles of the embedded log judge.
    pub(super) fn has_judged_groups(&self, ctx: &Ctx<'_>, journal: u16) -> bool {
        let mut groups = ctx.oracle.replay.node().group_ids();
        journal == 0 || groups.any(|id| self.journal_of(id) == Some(journal))
    }

    pub(super) fn coordinator(&self, group: &str) -> Option<&Instance> {
        self.owner(self.journal_of(group)?)
    }

    /// Returns the owner that takes the connections to a node, in the default layout.
    pub(super) fn serving_at(&self, node: usize) -> Option<&Instance> {
        let mut all = self.instances.values();
        all.find(|one| one.shard.host.link.node == node && one.life.is_some())
    }

    /// Returns the owners of all shards; `None` while a shard has none, or state is in transit.
    fn all_owners(&self) -> Option<Vec<&Instance>> {
        let of_table = |table: &Table| {
            let is_settled = table.version > 0
                && table.transfers.is_empty()
                && table.shards.values().all(|shard| !shard.is_closing);
            is_settled.then(|| Vec::from_iter(table.shards.keys().copied()))
        };
        let journals = self.with_table(of_table).unwrap_or(Some((0..SHARDS).collect()))?;
        journals.into_iter().map(|journal| self.owner(journal)).collect()
    }

    /// Looks at the state of the groups that the oracles of the embedded log judge. Returns `None` unless all have an owner.
    pub(in crate::broker) fn with_node<T>(
        &self,
        oracle: &Oracles,
        look: impl FnOnce(&Node) -> T,
    ) -> Option<T> {
        match self.upstream.layout {
            Layout::Fixed => Some(look(lock(&self.owner(0)?.shard.host.process).node())),
            Layout::Spread => self.all_owners().map(|_| look(oracle.replay.node())),
        }
    }

    /// Returns the committed offset that a group's coordinator shows, or else Kafka's. `node` is that of [`Self::with_node`].
    pub fn shown_offset(&self, node: &Node, key: &Key) -> Option<i64> {
        let of = |node: &Node| node.groups().committed(&key.0, key.1);
        let own = match self.upstream.layout {
            Layout::Fixed => of(node),
            // That of a split rests on volatile state too.
            Layout::Spread => self
                .coordinator(&key.0)
                .and_then(|owner| of(lock(&owner.shard.host.process).node())),
        };
        own.or_else(|| self.committed(key))
    }

    /// Returns whether a member of a group is silent within the longer first session that a takeover has given it.
    pub fn awaits_member(&self, oracle: &Oracles, group: &str, now_ms: u64) -> bool {
        let owner = self
            .coordinator(group)
            .filter(|owner| now_ms < owner.grace_until_ms);
        owner.is_some_and(|owner| owner.silent.iter().any(|id| oracle.replay.is_member(group, id)))
    }

    /// Returns whether each shard has one owner, and no fault of a node lasts.
    pub(super) fn is_steady(&self, now_ms: u64) -> bool {
        let shards = match self.upstream.layout {
            Layout::Fixed => SHARDS.into(),
            Layout::Spread => self.machines.len(),
        };
        self.instances.len() == shards
            && self.all_owners().is_some_and(|owners| owners.len() == shards)
            && self.has_healed(now_ms)
    }

    /// Returns whether no node is frozen, stopping, down or unable to write. Those faults do not end with the others.
    pub fn has_healed(&self, now_ms: u64) -> bool {
        let mut rejections = self.upstream.rejections.iter();
        self.machines.iter().all(|machine| machine.is_well(now_ms))
            && rejections.all(|rejection| now_ms >= rejection.healed_ms())
    }

    /// Returns whether [`Self::with_node`] shows all that has happened, and no former owner runs.
    pub(in crate::broker) fn is_at_rest(&self, oracle: &Oracles) -> bool {
        if self.upstream.layout == Layout::Spread {
            let owners = self.all_owners().filter(|all| all.len() == self.instances.len());
            return !oracle.replay.is_in_doubt
                && owners.is_some_and(|all| all.into_iter().all(Instance::is_durable));
        }
        let is_current = |node: &Node| {
            node.logs().all(|log| {
                lock(&self.kafka).logs.offsets((log.topic(), log.partition()))
                    == (log.start()..log.high_watermark())
            })
        };
        self.owner(0).is_some_and(Instance::is_durable)
            && self.instances.keys().next() == self.latest.get(&0)
            && self.with_node(oracle, is_current) == Some(true)
    }

    /// Returns whether the directory, every engine and the oracles have the same settings of topics.
    pub(super) fn settings_agree(&self, oracle: &Oracles) -> bool {
        let (Some(owners), Some(settings)) =
            (self.all_owners(), self.with_table(|table| table.settings.clone()))
        else {
            return false;
        };
        let agrees = |node: &Node| {
            let mut missing = node.adopt_settings(&settings).into_iter();
            !missing.any(|one| {
                matches!(
                    one,
                    Command::SetConfigs {
                        resource: Resource::Topic(_),
                        ..
                    }
                )
            })
        };
        agrees(oracle.replay.node())
            && owners
                .into_iter()
                .all(|owner| owner.is_durable() && agrees(lock(&owner.shard.host.process).node()))
    }

    /// Checks that an owner's state is what the writes that count lead to.
    pub(super) fn check_state(&self, ctx: &Ctx<'_>, term: Term, node: &Node) -> Verdict {
        let kafka = lock(&self.kafka);
        match &kafka.shards {
            Some(shards) if !kafka.journals.is_fenced(term) => shards.check_owner(ctx, term.journal, node),
            None if self.is_heard(term) => ctx.oracle.replay.compare_state(node),
            _ => Ok(()),
        }
    }

    /// Checks the state of every owner, while all are at rest.
    pub(in crate::broker) fn audit(&self, ctx: &mut Ctx<'_>) {
        for (term, owner) in &self.instances {
            let verdict = self.check_state(ctx, *term, lock(&owner.shard.host.process).node());
            ctx.oracle.judge(verdict);
        }
    }

    /// Checks that no two owners with a lease take a topic or a group for theirs.
    pub(super) fn check_one_shard(&self) -> Verdict {
        let serving = self.instances.values().filter(|one| one.life.is_some());
        let leased = Vec::from_iter(serving.filter(|one| one.shard.lease.holds()));
        let check = |item: Item<'_>| {
            let owners = leased
                .iter()
                .filter(|one| one.shard.locate(item) == Location::Here);
            match Vec::from_iter(owners.map(|one| one.shard.host.term)) {
                terms if terms.len() > 1 => {
                    Err(Violation::new(ONE_SHARD, format!("{terms:?} serve {item:?}")))
                }
                _ => Ok(()),
            }
        };
        self.with_table(|table| table.items().try_for_each(check))
            .unwrap_or(Ok(()))
    }
}
