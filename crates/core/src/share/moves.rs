//! Share groups that move between the shards of a deployment.

use std::collections::BTreeSet;

use super::change::Kind;
use super::{ShareChange, ShareGroups, Shares};
use crate::codec::Encoder;

impl ShareGroups {
    /// Encodes some groups as a snapshot does.
    pub(crate) fn encode_some(&self, ids: &BTreeSet<String>) -> Vec<u8> {
        let mut e = Encoder::new();
        self.put_some(&mut e, |id| ids.contains(id));
        e.into_bytes()
    }

    /// Replaces these groups by those of `part`, and ends their sessions.
    pub(crate) fn replace(&mut self, ids: &BTreeSet<String>, mut part: Self) {
        for id in ids {
            self.apply(&ShareChange {
                group: id.clone(),
                kind: Kind::Deleted,
            });
            self.sessions.remove_group(id);
            self.groups.extend(part.groups.remove_entry(id));
        }
    }
}

impl Shares<'_> {
    /// Locks no further records of groups that are about to leave. Returns whether their members still hold some.
    pub fn prepare_departure(&mut self, ids: &BTreeSet<String>) -> bool {
        let mut has_locks = false;
        for (_, group) in self.all.groups.iter_mut().filter(|(id, _)| ids.contains(*id)) {
            group.is_leaving = true;
            has_locks |= group
                .partitions
                .values()
                .any(|partition| partition.index.locks > 0);
        }
        has_locks
    }

    /// Recovers groups that another owner has served. The sessions of their members begin after `grace_ms`.
    ///
    /// Locks and retry delays begin now: the former owner can have granted no lock that ends later.
    pub fn recover_arrived(&mut self, ids: &BTreeSet<String>, grace_ms: u64) {
        self.recover_some(|id| ids.contains(id), grace_ms);
    }
}
