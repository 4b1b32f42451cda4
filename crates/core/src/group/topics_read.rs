//! Which topics a group reads. Committed offsets do not tell, since they outlive a subscription by days.

use std::collections::BTreeSet;

use regex::Regex;

use super::coordinator::GroupCoordinator;
use super::history::SubscribedTopics;
use super::hooks::Hooks;

/// The topics that a group reads. The default has every topic, and stands for a group of which that is not known.
#[derive(Clone, Debug, Default)]
pub struct TopicsRead(Option<Selection>);

#[derive(Clone, Debug)]
struct Selection {
    names: BTreeSet<String>,
    patterns: Vec<Regex>,
}

impl TopicsRead {
    /// Returns whether the group reads the topic with this name.
    pub fn contains(&self, topic: &str) -> bool {
        self.0.as_ref().is_none_or(|Selection { names, patterns }| {
            names.contains(topic) || patterns.iter().any(|pattern| pattern.is_match(topic))
        })
    }
}

impl<H: Hooks> GroupCoordinator<H> {
    pub(crate) fn topics_read(&self, group: &str) -> TopicsRead {
        let subscribed = self.subscribed_topics(group);
        let selection = subscribed.filter(|all| !all.is_empty()).map(|all| {
            let compile = |pattern: &String| self.regexes.compiled(pattern, &self.settings);
            Selection {
                patterns: all.patterns.iter().filter_map(compile).collect(),
                names: all.names,
            }
        });
        TopicsRead(selection)
    }

    /// Returns what a group's members subscribe to, or else its last ones; `None` if that is not known.
    fn subscribed_topics(&self, group: &str) -> Option<SubscribedTopics> {
        let view = self.model.view(group);
        if view.passed().is_some_and(|passed| passed.has_direct_members) {
            return None;
        }
        if view.members().next().is_some() {
            return Some(SubscribedTopics::of_members(
                view.members().map(|state| &state.member),
            ));
        }
        if self.has_members(group) {
            let barrier = self.barriers.get(group)?;
            let members = barrier.members.values().map(|member| &member.seat);
            return SubscribedTopics::of_generation(&barrier.protocol_type, members);
        }
        self.model.histories().get(group)?.last_subscriptions()
    }
}

#[cfg(test)]
mod tests {
    use crate::group::ConsumerHeartbeat;
    use crate::group::history::EventKind;
    use crate::group::tests::fixture::Bench;

    const TOPICS: [&str; 3] = ["old", "new", "other"];

    fn bench() -> Bench {
        Bench::new(&TOPICS.map(|name| (name, 1)))
    }

    fn read(bench: &Bench) -> Vec<&'static str> {
        let read = bench.coordinator.topics_read("g");
        TOPICS.into_iter().filter(|name| read.contains(name)).collect()
    }

    fn heartbeat(member: &str, member_epoch: i32) -> ConsumerHeartbeat {
        ConsumerHeartbeat {
            version: 1,
            group_id: "g".to_owned(),
            member_id: member.to_owned(),
            member_epoch,
            rebalance_timeout_ms: 300_000,
            ..ConsumerHeartbeat::default()
        }
    }

    fn join(bench: &mut Bench, member: &str, topics: &[&str], regex: Option<&str>) {
        let request = ConsumerHeartbeat {
            topic_names: Some(topics.iter().map(|name| (*name).to_owned()).collect()),
            topic_regex: regex.map(str::to_owned),
            owned: Some(Vec::new()),
            ..heartbeat(member, 0)
        };
        bench.consumer(&request).unwrap();
    }

    fn leave(bench: &mut Bench, member: &str) {
        bench.consumer(&heartbeat(member, -1)).unwrap();
    }

    #[test]
    fn a_topic_that_a_deploy_has_dropped_is_not_read_after_a_stop_and_a_restart_either() {
        let mut bench = bench();
        assert_eq!(read(&bench), TOPICS);
        join(&mut bench, "a", &["old", "new"], None);
        join(&mut bench, "b", &["new"], None);
        assert_eq!(read(&bench), ["old", "new"]);
        leave(&mut bench, "a");
        assert_eq!(read(&bench), ["new"]);
        leave(&mut bench, "b");
        bench.restart();
        assert_eq!(read(&bench), ["new"]);
        let events = Vec::from_iter(bench.coordinator.histories()["g"].events());
        assert!(
            events
                .iter()
                .all(|event| event.kind != EventKind::Assign || event.text.is_empty())
        );

        bench.commit("", -1, "other", 0, 1);
        assert_eq!(read(&bench), ["new", "other"]);
        join(&mut bench, "c", &[], Some("ol.*"));
        assert_eq!(read(&bench), ["old"]);
        leave(&mut bench, "c");
        bench.restart();
        assert_eq!(read(&bench), ["old"]);
    }

    #[test]
    fn members_with_different_topics_that_stop_together_are_all_the_last_ones() {
        for (gap_ms, expected) in [(30_000, &["old", "new"][..]), (61_000, &["new"])] {
            let mut bench = bench();
            join(&mut bench, "a", &["old"], None);
            join(&mut bench, "b", &["new"], None);
            leave(&mut bench, "a");
            bench.now.wall_ms += gap_ms;
            leave(&mut bench, "b");
            assert_eq!(read(&bench), expected);
        }
    }

    #[test]
    fn a_group_with_an_assignor_of_its_own_is_known_by_its_metadata() {
        let mut bench = bench();
        let (joined, _) = bench.enter("", "custom", &["new"]);
        assert_eq!(read(&bench), ["new"]);
        bench.leave(&joined.member_id, None);
        bench.restart();
        assert_eq!(read(&bench), ["new"]);
    }
}
