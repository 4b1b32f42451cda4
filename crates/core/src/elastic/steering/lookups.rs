//! What a member's lookups of an end offset or a time mean beyond the connection that they came on.

use super::Steering;
use super::readers::Watched;
use crate::group::Connection;
use crate::group::model::{GroupView, Model, TopicPartition};
use crate::group::state::Member;
use crate::ids::Offset;

/// Client ids that the admin clients of an application share with its consumers unless it sets others.
const DEFAULT_CLIENT_IDS: [&str; 2] = ["rdkafka", "kafkajs"];

/// The end offset that a member has looked up on connections that are closed.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum ClosedLookup {
    #[default]
    None,
    Once(Offset),
    /// A lag monitor may open a connection for each lookup.
    Repeated,
}

/// Returns whether a lookup on a connection that is like a member's counts as that member's.
fn is_by(member: &Member, has_fetched: bool) -> bool {
    has_fetched || !DEFAULT_CLIENT_IDS.contains(&member.client_id.as_str())
}

/// Returns whether a group reads a partition, or is about to.
fn reads(group: GroupView<'_>, tp: TopicPartition) -> bool {
    group.owners(tp).is_some()
        || group.cursor(tp).is_some()
        || group.members().any(|state| state.target.contains_key(&tp.0))
}

impl Steering {
    /// Passes the end offsets that a closing connection has noted on to its members: a job still stops there.
    pub(super) fn keep_noted_ends(&mut self, model: &Model, connection: Connection) {
        let notes: Vec<_> = self.readers.noted_ends(connection).collect();
        if notes.is_empty() {
            return;
        }
        for group in model.views() {
            let members = group.members().map(|state| &state.member);
            for member in members.filter(|member| self.readers.is_like(connection, member)) {
                for &(tp, end, has_fetched) in &notes {
                    if !reads(group, tp) || !is_by(member, has_fetched) {
                        continue;
                    }
                    let progress = self.progress.get_or_default(group.id, tp, &member.member_id);
                    progress.closed_lookup = match progress.closed_lookup {
                        ClosedLookup::None => ClosedLookup::Once(end),
                        ClosedLookup::Once(_) | ClosedLookup::Repeated => ClosedLookup::Repeated,
                    };
                }
            }
        }
    }

    /// Returns the highest end offset that a member has looked up once, and may stop at.
    pub(in crate::elastic) fn noted_end(
        &self,
        group: GroupView<'_>,
        member: &Member,
        tp: TopicPartition,
    ) -> Option<Offset> {
        let open = self.readers.like(member, tp).map(|(_, watched)| watched);
        let lookups = open.filter(|watched| watched.has_listed() && is_by(member, watched.fetch.is_some()));
        // Each move in a split partition is an assignment, after which every lag monitor would stop the next one.
        let noted = |watched: &Watched| {
            watched
                .noted_end
                .or(watched.renoted_end.filter(|_| !group.is_split(tp)))
        };
        lookups.map(noted).max().unwrap_or_else(|| {
            match self.progress.get(group.id, tp, &member.member_id)?.closed_lookup {
                ClosedLookup::Once(end) => Some(end),
                ClosedLookup::None | ClosedLookup::Repeated => None,
            }
        })
    }

    /// Returns whether a member's seek to a time has ended its chain, and it still waits at that log offset.
    pub(super) fn waits_at_time(
        &self,
        group: GroupView<'_>,
        member_id: &str,
        tp: TopicPartition,
        offset: Offset,
    ) -> bool {
        let member = group.member(member_id).map(|state| &state.member);
        let mut connections = member
            .into_iter()
            .flat_map(|member| self.readers.like(member, tp));
        group.held_chain(tp, member_id).is_none()
            && connections.any(|(_, watched)| {
                watched.has_listed_time && watched.fetch.is_some_and(|(request, _)| request.offset == offset)
            })
    }
}
