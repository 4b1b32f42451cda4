//! The signs against a split that the broker sees for certain, in a group's members and topics.
//!
//! They refuse `group enable`, and stop the splits of a group that is enabled, until the operator accepts them. A split
//! that they stop merges at one member, which keeps its slice offsets.

use std::collections::BTreeSet;

use super::{Clients, Family};
use crate::cursor::Cursor;
use crate::elastic::caveats::accept_hint;
use crate::elastic::enabled::{order_of, topics_read};
use crate::elastic::names::{CHANGELOG_SUFFIX, CONNECT_PREFIX, changelog_prefixes, is_changelog};
use crate::elastic::offset_maps::is_offset_map;
use crate::elastic::programs::is_connect_task;
use crate::elastic::{Sign, SignKind};
use crate::group::Topics;
use crate::group::model::GroupView;

const WORKS_AHEAD: &str = "its commits list records that are finished beyond the committed offset, as those of \
    Confluent's Parallel Consumer do, and a split would deliver these again";

impl Clients {
    /// Remembers a member that has committed an offset map. Its commits have none while all its records are finished.
    pub(in crate::elastic) fn note_commit_metadata(
        &mut self,
        group: GroupView<'_>,
        member_id: &str,
        metadata: &str,
    ) {
        if is_offset_map(metadata) && group.member(member_id).is_some() {
            let members = self.with_offset_maps.entry(group.id.to_owned()).or_default();
            if !members.contains(member_id) {
                members.retain(|id| group.member(id).is_some());
                members.insert(member_id.to_owned());
            }
        }
    }

    /// Lists the signs of a group, each once, whether or not it is enabled or has accepted them.
    pub(crate) fn signs(&self, group: GroupView<'_>, topics: &dyn Topics) -> Vec<Sign> {
        let kinds = [SignKind::Client, SignKind::Compacted];
        Vec::from_iter(kinds.into_iter().flat_map(|kind| {
            let texts = self.signs_of_kind(kind, group, topics);
            texts.into_iter().map(move |text| Sign { kind, text })
        }))
    }

    /// Returns why signs stop the splits of a group, with the command that accepts them all.
    pub(crate) fn objection(&self, group: GroupView<'_>, topics: &dyn Topics) -> Option<String> {
        let mut kinds = Vec::new();
        let mut texts = Vec::new();
        for kind in [SignKind::Client, SignKind::Compacted] {
            if !topics.accepts(group.id, kind)
                && let Some(text) = self.signs_of_kind(kind, group, topics).pop_first()
            {
                kinds.push(kind);
                texts.push(text);
            }
        }
        (!kinds.is_empty()).then(|| {
            let hint = accept_hint(group.id, order_of(group, topics), &kinds);
            format!("{}; {hint}", texts.join("; and "))
        })
    }

    fn signs_of_kind(&self, kind: SignKind, group: GroupView<'_>, topics: &dyn Topics) -> BTreeSet<String> {
        match kind {
            SignKind::Client => {
                let doubts = group.members().filter_map(|state| state.member.doubt());
                let of_members = doubts.map(|doubt| format!("a member may be unfit: {}", doubt.text));
                let works_ahead = self.works_ahead(group).then(|| WORKS_AHEAD.to_owned());
                of_members
                    .chain(connect_sink(group, topics))
                    .chain(works_ahead)
                    .collect()
            }
            SignKind::Compacted => state_topics(group, topics)
                .chain(own_changelog(group, topics))
                .collect(),
            // Only `group enable` looks for the others.
            _ => BTreeSet::new(),
        }
    }

    /// Returns whether a member has committed an offset map, or an unsplit partition has one stored.
    fn works_ahead(&self, group: GroupView<'_>) -> bool {
        let mut members = self.with_offset_maps.get(group.id).into_iter().flatten();
        let mut cursors = group.state.into_iter().flat_map(|state| state.cursors.values());
        members.any(|id| group.member(id).is_some())
            || cursors.any(|cursor| matches!(cursor, Cursor::Plain(plain) if is_offset_map(&plain.metadata)))
    }
}

/// Looks for a Kafka Connect sink whose connector is not named. A task with its default client id is rejected anyway.
fn connect_sink(group: GroupView<'_>, topics: &dyn Topics) -> Option<String> {
    let mut members = group.members().map(|state| &state.member);
    let is_sink = group.id.starts_with(CONNECT_PREFIX)
        && topics.connector(group.id).is_none()
        && members.any(|member| {
            matches!(member.habits().family, Family::JavaClassic | Family::JavaConsumer)
                && !is_connect_task(&member.client_id)
        });
    is_sink.then(|| {
        format!(
            "the group has Java members and an id that begins with {CONNECT_PREFIX:?}, like a Kafka Connect sink, \
             whose connector may keep offsets of its own"
        )
    })
}

/// Iterates over the signs in the compacted and changelog topics that a group reads.
fn state_topics<'a>(group: GroupView<'a>, topics: &'a dyn Topics) -> impl Iterator<Item = String> {
    BTreeSet::from_iter(topics_read(group, topics))
        .into_iter()
        .filter_map(|id| {
            let name = topics.by_id(id)?.name;
            let kind = if is_changelog(name) {
                "changelog"
            } else {
                topics.is_compacted(id).then_some("compacted")?
            };
            Some(format!(
                "the group subscribes to the {kind} topic {name}, so its members may keep state by partition"
            ))
        })
}

/// Looks for a changelog topic that is named after the group. Its members may read it by `assign()`.
fn own_changelog(group: GroupView<'_>, topics: &dyn Topics) -> Option<String> {
    let [quix, streams] = changelog_prefixes(group.id);
    let mut found = None;
    topics.each_with_prefix(&quix, &mut |topic| {
        found.get_or_insert_with(|| topic.name.to_owned());
    });
    topics.each_with_prefix(&streams, &mut |topic| {
        let stem = topic.name.strip_suffix(CHANGELOG_SUFFIX);
        if stem.is_some_and(|stem| is_named_after(group, stem)) {
            found.get_or_insert_with(|| topic.name.to_owned());
        }
    });
    found.map(|name| {
        format!(
            "the changelog topic {name} is named after the group, so its members may keep state by partition"
        )
    })
}

/// Returns whether `stem`, which begins with the group's id, is `GROUP-STORE` for this group and for none with a
/// longer id.
fn is_named_after(group: GroupView<'_>, stem: &str) -> bool {
    let mut ids = stem.rmatch_indices('-').filter_map(|(at, _)| stem.get(..at));
    ids.find(|id| group.model.existing(id).is_some()) == Some(group.id)
}
