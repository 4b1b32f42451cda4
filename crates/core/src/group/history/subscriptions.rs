//! What the last members of a group have subscribed to.
//!
//! A member's subscription is stored when it leaves and no other member has any of its topics. So the last member's
//! is always stored, and that of a member which a rolling deploy has replaced is not. The entry is an assignment
//! without partitions, which [`History::events`] leaves out in every release.

use std::collections::BTreeSet;

use super::{Event, EventKind, History};
use crate::codec::Decoder;
use crate::group::join::CONSUMER;
use crate::group::protocol::Subscription;
use crate::group::state::{GenerationMember, Member};

/// Members that leave within this time before the last one have stopped together with it. That is longer than a pod's
/// default grace period, and than the default session timeout.
const TOGETHER_MS_MAX: u64 = 60_000;

/// The subscriptions of some members.
#[derive(Debug, Default)]
pub(crate) struct SubscribedTopics {
    pub(crate) names: BTreeSet<String>,
    pub(crate) patterns: BTreeSet<String>,
}

impl SubscribedTopics {
    pub(crate) fn of_members<'a>(members: impl IntoIterator<Item = &'a Member>) -> Self {
        let mut names = BTreeSet::new();
        let mut patterns = BTreeSet::new();
        for member in members {
            names.extend(&member.topics);
            patterns.extend(member.regex.iter().filter(|pattern| !pattern.is_empty()));
        }
        Self {
            names: names.into_iter().cloned().collect(),
            patterns: patterns.into_iter().cloned().collect(),
        }
    }

    /// Reads the metadata of members that a client leads. Returns `None` unless all of it is that of consumers.
    pub(crate) fn of_generation<'a>(
        protocol_type: &str,
        members: impl IntoIterator<Item = &'a GenerationMember>,
    ) -> Option<Self> {
        let mut all = Self::default();
        for member in members {
            let (_, metadata) = member.protocols.first().filter(|_| protocol_type == CONSUMER)?;
            all.names.extend(Subscription::parse(metadata).ok()?.topics);
        }
        Some(all)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.names.is_empty() && self.patterns.is_empty()
    }

    /// Returns whether a member has one of these names or patterns.
    pub(crate) fn overlaps(&self, member: &Member) -> bool {
        let has_pattern = |pattern: &String| self.patterns.contains(pattern);
        !self.names.is_disjoint(&member.topics) || member.regex.as_ref().is_some_and(has_pattern)
    }

    /// Returns the entry for the subscription of members that leave at once, which have one pattern at most.
    pub(crate) fn into_event(self) -> Option<Event> {
        debug_assert!(self.patterns.len() <= 1, "{self:?}");
        if self.is_empty() {
            return None;
        }
        let names = Vec::from_iter(self.names).join(",");
        let pattern = self.patterns.first().map_or("", String::as_str);
        Some(Event::new(EventKind::Assign, &format!("{names}\n{pattern}")))
    }

    fn add_event(&mut self, event: &Event) {
        let (names, pattern) = event.text.split_once('\n').unwrap_or_default();
        let names = names.split(',').filter(|name| !name.is_empty());
        self.names.extend(names.map(str::to_owned));
        self.patterns
            .extend((!pattern.is_empty()).then(|| pattern.to_owned()));
    }
}

impl Event {
    /// Returns whether it is the entry of a subscription, whose text must be stored whole.
    pub(crate) fn is_subscription(&self) -> bool {
        self.kind == EventKind::Assign && self.partitions.is_empty()
    }
}

impl History {
    /// Returns the subscriptions of the last members of an empty group, with the topics that clients without a membership
    /// have committed in since. Returns `None` if the history does not have them.
    pub(crate) fn last_subscriptions(&self) -> Option<SubscribedTopics> {
        let mut subscribed = SubscribedTopics::default();
        let mut committed = BTreeSet::new();
        let mut emptied_ms: Option<i64> = None;
        for stored in self.events.iter().rev() {
            let decode = || Event::get(&mut Decoder::new(&stored.encoded)).ok();
            match (stored.kind, emptied_ms) {
                (EventKind::Join, _) => break,
                (_, Some(at_ms)) if at_ms.abs_diff(stored.at_ms) > TOGETHER_MS_MAX => break,
                (EventKind::Leave, None) => emptied_ms = Some(stored.at_ms),
                (EventKind::Reset, None) => {
                    committed.extend(decode().filter(Event::is_reset_by_tool).map(|event| event.topic));
                }
                (EventKind::Assign, Some(_)) => {
                    if let Some(event) = decode().filter(Event::is_subscription) {
                        subscribed.add_event(&event);
                    }
                }
                _ => {}
            }
        }
        if subscribed.is_empty() {
            return None;
        }
        subscribed.names.append(&mut committed);
        Some(subscribed)
    }
}
