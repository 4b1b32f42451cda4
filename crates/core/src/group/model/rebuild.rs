//! The state of groups as changes, for a snapshot.

use super::change::{GroupChange, header};
use super::state::{Group, Kind};

/// The changes that build these groups from nothing.
pub(crate) fn rebuild<'a>(groups: impl IntoIterator<Item = (&'a String, &'a Group)>) -> Vec<GroupChange> {
    let mut changes = Vec::new();
    for (id, group) in groups {
        match &group.kind {
            Kind::Simple => {}
            Kind::Consumer(consumer) => {
                changes.push(header(id, consumer, group.empty_since_ms));
                if consumer.led.is_some() {
                    changes.push(GroupChange::Led {
                        group: id.clone(),
                        generation: consumer.led.clone(),
                    });
                }
                for (member_id, state) in &consumer.members {
                    let group = id.clone();
                    let member_id = member_id.clone();
                    changes.push(GroupChange::Member {
                        group: group.clone(),
                        member: state.member.clone(),
                    });
                    changes.push(GroupChange::Target {
                        group: group.clone(),
                        member_id: member_id.clone(),
                        partitions: state.target.clone(),
                    });
                    changes.push(GroupChange::Current {
                        group,
                        member_id,
                        current: state.current.clone(),
                    });
                }
                changes.extend(consumer.shared.iter().map(|((topic, partition), sharers)| {
                    GroupChange::Shared {
                        group: id.clone(),
                        topic: *topic,
                        partition: *partition,
                        sharers: sharers.clone(),
                    }
                }));
            }
            Kind::Classic(generation) => changes.push(GroupChange::Generation {
                group: id.clone(),
                generation: generation.clone(),
                empty_since_ms: group.empty_since_ms,
            }),
        }
        let cursors: Vec<_> = group
            .cursors
            .iter()
            .map(|((t, p), c)| (*t, *p, c.clone()))
            .collect();
        if !cursors.is_empty() || group.kind == Kind::Simple {
            changes.push(GroupChange::Cursors {
                group: id.clone(),
                cursors,
            });
        }
        if !group.pending.is_empty() {
            changes.push(GroupChange::Pending {
                group: id.clone(),
                partitions: group.pending.clone().into_iter().collect(),
            });
        }
        if group.has_transactional_slices {
            let group = id.clone();
            changes.push(GroupChange::TransactionalSlices { group, is_set: true });
        }
        for (key, offsets) in group.skipped.clone() {
            let group = id.clone();
            changes.push(GroupChange::Skipped { group, key, offsets });
        }
        if let Some(change) = group.starts.rebuild() {
            let group = id.clone();
            changes.push(GroupChange::Starts { group, change });
        }
        if group.paused {
            changes.push(GroupChange::Paused {
                group: id.clone(),
                paused: true,
            });
        }
        if group.never_split.is_some() {
            changes.push(GroupChange::NeverSplit {
                group: id.clone(),
                reason: group.never_split.clone(),
            });
        }
    }
    changes
}
