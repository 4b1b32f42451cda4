//! The signs that refuse `group enable`. The command, its HTTP route and `advise` gather the facts, each in its own way, and
//! all judge them here.
//!
//! ```text
//! the group's id, members and topics -> GroupFacts::signs -.
//! a sample of its records -----------> Evidence::report ---+-> Signs::to_accept: empty, or the group is refused
//! ```

use std::collections::{BTreeMap, BTreeSet};

use anabranch_core::elastic::names::{CONNECT_PREFIX, changelog_prefixes, is_changelog};
use anabranch_core::elastic::programs::{Program, is_connect_task};
use anabranch_core::elastic::{Sign, SignKind};
use serde::{Serialize, Serializer};

/// Everything that speaks against splitting a group. In JSON it is the list of [`Self::sentences`].
#[derive(Clone, Debug, Default)]
pub struct Signs {
    /// Each refuses the group until its kind is accepted.
    pub lasting: Vec<Sign>,
    /// What is worth a look and refuses nothing, such as a single partition or a stalled member.
    pub remarks: Vec<String>,
}

impl Signs {
    /// Iterates over the texts of the lasting signs, and then the remarks.
    pub fn sentences(&self) -> impl Iterator<Item = &String> {
        self.lasting.iter().map(|sign| &sign.text).chain(&self.remarks)
    }

    /// Iterates over the signs that refuse the group.
    pub fn refusing<'a>(&'a self, accepted: &'a BTreeSet<SignKind>) -> impl Iterator<Item = &'a Sign> {
        self.lasting.iter().filter(|sign| !accepted.contains(&sign.kind))
    }

    /// Returns the kinds that must be added to `accepted` before the group can be enabled.
    pub fn to_accept(&self, accepted: &BTreeSet<SignKind>) -> BTreeSet<SignKind> {
        self.refusing(accepted).map(|sign| sign.kind).collect()
    }
}

impl Serialize for Signs {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.sentences())
    }
}

/// Returns the text of a sign after the name that accepts it.
pub fn labelled(sign: &Sign) -> String {
    format!("[{}] {}", sign.kind.name(), sign.text)
}

/// Returns whether a kind of sign is found in the keys of records, and so does not apply where they need no order.
pub fn is_about_keys(kind: SignKind) -> bool {
    use SignKind::{KeySchemas, OrderingKey, UniqueKeys};
    matches!(kind, KeySchemas | OrderingKey | UniqueKeys)
}

/// Returns whether accepting a kind of sign gives up order that the group has. Only an operator may do that, so no
/// command that `advise` or `group explain` proposes accepts it.
pub fn gives_up_order(kind: SignKind) -> bool {
    matches!(kind, SignKind::MissingKeys | SignKind::OrderingKey)
}

/// Returns kinds as a value of `--accept` or `elastic.accept`.
pub fn accept_value(kinds: &BTreeSet<SignKind>) -> String {
    Vec::from_iter(kinds.iter().map(|kind| kind.name())).join(",")
}

/// What the cluster says of a topic.
#[derive(Clone, Copy, Debug, Default)]
pub struct TopicFacts {
    /// Its partition count; 0 if that is not known.
    pub partitions: usize,
    /// Whether it is known to be compacted.
    pub is_compacted: bool,
    /// Whether it has `elastic.mode=off` of its own.
    pub is_off: bool,
}

/// What is known of a group without its records.
#[derive(Debug, Default)]
pub struct GroupFacts<'a> {
    /// Its id.
    pub id: &'a str,
    /// The topics that it reads.
    pub topics: BTreeMap<&'a str, TopicFacts>,
    /// The client id of each member.
    pub client_ids: Vec<&'a str>,
    /// The assignor of its members; empty without members, and while they rebalance.
    pub assignor: &'a str,
    /// The cluster's topics that are named as changelogs.
    pub changelogs: Vec<&'a str>,
    /// Whether the operator names the group's Kafka Connect connector.
    pub has_connector: bool,
    /// The signs that the broker reports.
    pub reported: Vec<Sign>,
    /// Whether the broker sees the members. It then knows more than names can suggest.
    pub are_members_seen: bool,
}

impl GroupFacts<'_> {
    /// Returns the lasting signs in the group's members and topics.
    pub fn signs(&self) -> Vec<Sign> {
        let mut signs = self.reported.clone();
        let is_reported = |kind| self.reported.iter().any(|sign| sign.kind == kind);
        let mut add = |kind, texts: Vec<String>| {
            signs.extend(texts.into_iter().map(|text| Sign { kind, text }));
        };
        if !is_reported(SignKind::Compacted) {
            add(SignKind::Compacted, self.state_topics());
        }
        if !is_reported(SignKind::Client) && !self.are_members_seen {
            add(SignKind::Client, self.programs());
        }
        add(SignKind::CoPartitioned, self.co_partitioned());
        add(SignKind::TopicOff, self.topics_off());
        signs
    }

    fn state_topics(&self) -> Vec<String> {
        let read = self.topics.iter().filter_map(|(name, topic)| {
            if is_changelog(name) {
                Some(format!("topic {name} is a changelog"))
            } else {
                topic.is_compacted.then(|| format!("topic {name} is compacted"))
            }
        });
        let prefixes = changelog_prefixes(self.id);
        let named = self
            .changelogs
            .iter()
            .filter(|name| !self.are_members_seen && !self.topics.contains_key(*name))
            .filter(|name| prefixes.iter().any(|prefix| name.starts_with(prefix)))
            .map(|name| format!("the changelog topic {name} is named after the group"));
        let consequence = "so members may keep state by partition, or a table of all keys. After a split each sees only some keys";
        Vec::from_iter(read.chain(named).map(|fact| format!("{fact}, {consequence}")))
    }

    fn programs(&self) -> Vec<String> {
        let programs = self.client_ids.iter().flat_map(|id| Program::with_client_id(id));
        let harmed = programs.filter(|program| program.is_harmed).map(|program| {
            format!(
                "a member has the client id of {}, and {} ({})",
                program.name, program.reason, program.settings
            )
        });
        let mut texts = Vec::from_iter(BTreeSet::from_iter(harmed));
        let is_known_sink = self.has_connector || self.client_ids.iter().any(|id| is_connect_task(id));
        if self.id.starts_with(CONNECT_PREFIX) && !is_known_sink {
            texts.push(
                "the group's id is like that of a Kafka Connect sink, whose connector may keep offsets of its own; if it \
                 is one, name its connector.class with --connector"
                    .to_owned(),
            );
        }
        texts
    }

    fn co_partitioned(&self) -> Vec<String> {
        let assignor = match self.assignor {
            "range" => "the group has the range assignor",
            "" if !self.client_ids.is_empty() => {
                "the group may have the range assignor, which a rebalance hides"
            }
            _ => return Vec::new(),
        };
        let mut by_count: BTreeMap<usize, Vec<&str>> = BTreeMap::new();
        for (name, topic) in &self.topics {
            // A pattern may match an internal topic, which has no records to join with.
            if topic.partitions > 0 && !name.starts_with("__") {
                by_count.entry(topic.partitions).or_default().push(name);
            }
        }
        let sets = by_count.into_values().filter(|names| names.len() > 1);
        Vec::from_iter(sets.map(|names| {
            format!(
                "topics {} are co-partitioned: they have the same partition count, and {assignor}. If members join \
                 their records in memory, a split can move a key between two records that belong together",
                names.join(", ")
            )
        }))
    }

    fn topics_off(&self) -> Vec<String> {
        let off = self.topics.iter().filter(|(_, topic)| topic.is_off);
        Vec::from_iter(off.map(|(name, _)| {
            format!(
                "topic {name} has elastic.mode=off, so somebody has decided that it is not to be split. Enabling \
                 overrides that for this group"
            )
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reading(topics: &[(&'static str, usize)]) -> GroupFacts<'static> {
        let facts = |partitions| TopicFacts {
            partitions,
            ..TopicFacts::default()
        };
        GroupFacts {
            id: "g",
            topics: topics
                .iter()
                .map(|(name, count)| (*name, facts(*count)))
                .collect(),
            client_ids: vec!["a"],
            assignor: "range",
            ..GroupFacts::default()
        }
    }

    fn kinds(facts: &GroupFacts<'_>) -> Vec<SignKind> {
        facts.signs().iter().map(|sign| sign.kind).collect()
    }

    #[test]
    fn topics_are_co_partitioned_if_their_counts_are_equal_and_the_assignor_may_be_range() {
        assert_eq!(kinds(&reading(&[("t", 2), ("u", 3), ("__offsets", 2)])), []);
        let mut facts = reading(&[("t", 2), ("u", 2)]);
        for (assignor, count) in [("range", 1), ("uniform", 0), ("", 1)] {
            facts.assignor = assignor;
            assert_eq!(kinds(&facts), [SignKind::CoPartitioned].repeat(count));
        }
        facts.client_ids.clear();
        assert_eq!(kinds(&facts), []);
    }

    #[test]
    fn names_are_signs_only_while_the_broker_does_not_see_the_members() {
        let mut facts = GroupFacts {
            id: "connect-g",
            changelogs: vec!["connect-g-store-changelog", "other-store-changelog"],
            ..reading(&[("t", 1)])
        };
        assert_eq!(kinds(&facts), [SignKind::Compacted, SignKind::Client]);
        facts.has_connector = true;
        assert_eq!(kinds(&facts), [SignKind::Compacted]);
        facts.has_connector = false;
        facts.are_members_seen = true;
        assert_eq!(kinds(&facts), []);
    }

    #[test]
    fn a_sign_that_the_broker_reports_is_listed_once() {
        let mut facts = reading(&[("store-changelog", 1)]);
        assert_eq!(kinds(&facts), [SignKind::Compacted]);
        facts.reported = vec![Sign {
            kind: SignKind::Compacted,
            text: "reported".to_owned(),
        }];
        assert_eq!(facts.signs(), facts.reported);
    }
}
