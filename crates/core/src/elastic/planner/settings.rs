//! What an elastic group goes by: typed values of the `elastic.*` keys.

use std::borrow::Cow;

use crate::config::{Layers, Reader, Scope, Source, Values, lookup, shown_value};
use crate::elastic::SignKind;

/// How a topic follows the size of its groups (`elastic.mode`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The unread records of a partition are divided by key, in enabled groups. It holds unless something else is set.
    Slices,
    /// The number of queues follows the largest group. Only a group with a declared order is split.
    Queues,
    /// Not at all.
    Off,
}

/// Which commit proves that records are done (`elastic.commit.evidence`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CommitEvidence {
    /// The distinct one before the newest: for clients that commit ahead of their work.
    #[default]
    Previous,
    /// The newest: for clients whose commit means done.
    Latest,
}

/// How slots change owner between living members (`elastic.handover`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Handover {
    /// Only by a revocation and an assignment, so that the application's rebalance callbacks run.
    #[default]
    Revoke,
    /// By release, fence and grant where possible, without callbacks.
    Seamless,
}

/// What the operator says that an application needs of a partition (`elastic.order`), from the strictest on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum RecordOrder {
    /// The order of the whole partition, as on Kafka, so the group is not split.
    #[default]
    Partition,
    /// The order of each key, and nothing else.
    Key,
    /// Nothing: records are independent of each other.
    None,
}

impl CommitEvidence {
    /// How many commits with progress it takes until what was handed out is proven.
    pub fn commits(self) -> u64 {
        match self {
            Self::Previous => 2,
            Self::Latest => 1,
        }
    }
}

/// What one topic goes by in one group: the group's value of a key if it has one, else the topic's, else the broker's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ElasticSettings {
    /// `elastic.mode`.
    pub mode: Mode,
    /// `elastic.commit.evidence`.
    pub evidence: CommitEvidence,
    /// `elastic.handover`.
    pub handover: Handover,
    /// `elastic.slices.max`: members that share one partition.
    pub slices_max: u32,
    /// `elastic.split.min.remaining`, records.
    pub split_min_remaining: u64,
    /// `elastic.split.cooldown.ms`, milliseconds.
    pub split_cooldown_ms: u64,
    /// `elastic.steal.min.remaining`, records.
    pub steal_min_remaining: u64,
    /// `elastic.steal.min.ms`, milliseconds of work.
    pub steal_min_ms: u64,
    /// `elastic.merge.delay.ms`, milliseconds.
    pub merge_delay_ms: u64,
    /// `elastic.fence.timeout.ms`, milliseconds.
    pub fence_timeout_ms: u64,
    /// `elastic.watchdog.commit.ms`, milliseconds.
    pub watchdog_commit_ms: u64,
    /// `elastic.watchdog.fetch.ms`, milliseconds.
    pub watchdog_fetch_ms: u64,
    /// Which thresholds the operator has left to the planner.
    pub adaptive: Adaptive,
    /// Whether each member has a cooldown and a budget of revocations. No setting turns that off.
    pub is_budgeted: bool,
}

/// The thresholds that the planner may adapt to what it measures: those that are set in no scope.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Adaptive {
    /// `elastic.split.min.remaining`: fewer records are enough if they take long.
    pub split_records: bool,
    /// `elastic.steal.min.remaining`: fewer records are enough if they take long.
    pub steal_records: bool,
    /// `elastic.steal.min.ms`: more work is needed if a steal costs revocations.
    pub steal_ms: bool,
}

/// What a group goes by as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupElasticSettings {
    /// `elastic.interval.ms`, milliseconds.
    pub interval_ms: u64,
    /// `elastic.balance.cooldown.ms`, milliseconds.
    pub balance_cooldown_ms: u64,
    /// `elastic.split.standing`. In a snapshot it is false unless the group is declared.
    pub is_standing: bool,
    /// `elastic.keepers`.
    pub keepers: u16,
}

/// The keys of a topic with its overrides in a group with others, to be read one by one.
#[derive(Clone, Copy, Debug)]
pub struct ElasticKeys<'a> {
    group: &'a Values,
    of_group: Reader<'a>,
    of_topic: Reader<'a>,
}

impl<'a> ElasticKeys<'a> {
    /// Keys with these overrides of the topic, and these of the group, which go before them.
    pub fn new(topic: &'a Values, group: &'a Values, layers: Layers<'a>) -> Self {
        Self {
            group,
            of_group: Reader {
                scope: Scope::Group,
                own: Some((group, Source::Group)),
                layers,
            },
            of_topic: Reader {
                scope: Scope::Topic,
                own: Some((topic, Source::Topic)),
                layers,
            },
        }
    }

    /// A value that an older version stored and this one refuses counts as not set.
    fn reader(&self, key: &str) -> &Reader<'a> {
        let is_set = |value: &String| {
            lookup(Scope::Group, key).is_some_and(|key| key.check(shown_value(key.name, value)).is_ok())
        };
        match self.group.get(key) {
            Some(value) if is_set(value) => &self.of_group,
            _ => &self.of_topic,
        }
    }

    fn text(&self, key: &str) -> Cow<'a, str> {
        self.reader(key).text(key)
    }

    fn count(&self, key: &str) -> u64 {
        self.reader(key).count(key)
    }

    fn is_default(&self, key: &str) -> bool {
        self.reader(key).is_default(key)
    }

    /// `elastic.mode`. That a topic is in queue mode is not a group's to say; it can only be off for the group, which then
    /// does not count.
    pub fn mode(&self) -> Mode {
        let mode = mode(self.text("elastic.mode").trim());
        match (self.mode_of_topic(), mode) {
            (Mode::Queues, Mode::Slices) => Mode::Queues,
            (Mode::Off, Mode::Slices) if self.yields_to_topic() => Mode::Off,
            _ => mode,
        }
    }

    /// Returns whether the topic's own mode goes before that of the group. It does in an enabled group, which may have begun to
    /// read the topic without a check, unless the operator has accepted that the topic is off.
    fn yields_to_topic(&self) -> bool {
        let of_topic = self.of_topic.own;
        let accepted = self.group.get(SignKind::SETTING).map_or("", String::as_str);
        of_topic.is_some_and(|(own, _)| own.contains_key("elastic.mode"))
            && self.order() != RecordOrder::Partition
            && !SignKind::listed_in(accepted).any(|kind| kind == SignKind::TopicOff)
    }

    /// The same for the topic, whatever the group says.
    pub fn mode_of_topic(&self) -> Mode {
        mode(self.of_topic.text("elastic.mode").trim())
    }

    /// `elastic.commit.evidence`.
    pub fn evidence(&self) -> CommitEvidence {
        match self.text("elastic.commit.evidence").trim() {
            "latest" => CommitEvidence::Latest,
            _ => CommitEvidence::Previous,
        }
    }

    /// `elastic.handover`.
    pub fn handover(&self) -> Handover {
        match self.text("elastic.handover").trim() {
            "seamless" => Handover::Seamless,
            _ => Handover::Revoke,
        }
    }

    /// Returns `elastic.order`.
    pub(crate) fn order(&self) -> RecordOrder {
        match self.text("elastic.order").trim() {
            "key" => RecordOrder::Key,
            "none" => RecordOrder::None,
            _ => RecordOrder::Partition,
        }
    }

    /// Returns `elastic.quiet.wait.ms`.
    pub(crate) fn quiet_wait_ms(&self) -> u64 {
        self.count("elastic.quiet.wait.ms")
    }

    /// Returns `elastic.failing.key.ms`, or `None` if it is -1.
    pub(crate) fn failing_key_ms(&self) -> Option<u64> {
        self.text("elastic.failing.key.ms").trim().parse().ok()
    }

    /// Returns `elastic.removed.wait.ms`, or `None` if it is -1.
    pub(crate) fn removed_wait_ms(&self) -> Option<u64> {
        self.text("elastic.removed.wait.ms").trim().parse().ok()
    }

    /// Returns those that the planner goes by.
    pub fn all(&self) -> ElasticSettings {
        ElasticSettings {
            mode: self.mode(),
            evidence: self.evidence(),
            handover: self.handover(),
            slices_max: u32::try_from(self.count("elastic.slices.max")).unwrap_or(u32::MAX),
            split_min_remaining: self.count("elastic.split.min.remaining"),
            split_cooldown_ms: self.count("elastic.split.cooldown.ms"),
            steal_min_remaining: self.count("elastic.steal.min.remaining"),
            steal_min_ms: self.count("elastic.steal.min.ms"),
            merge_delay_ms: self.count("elastic.merge.delay.ms"),
            fence_timeout_ms: self.count("elastic.fence.timeout.ms"),
            watchdog_commit_ms: self.count("elastic.watchdog.commit.ms"),
            watchdog_fetch_ms: self.count("elastic.watchdog.fetch.ms"),
            adaptive: Adaptive {
                split_records: self.is_default("elastic.split.min.remaining"),
                steal_records: self.is_default("elastic.steal.min.remaining"),
                steal_ms: self.is_default("elastic.steal.min.ms"),
            },
            is_budgeted: true,
        }
    }
}

impl GroupElasticSettings {
    /// The settings of a group with these overrides.
    pub fn new(group: &Values, layers: Layers<'_>) -> Self {
        let read = Reader {
            scope: Scope::Group,
            own: Some((group, Source::Group)),
            layers,
        };
        Self {
            interval_ms: read.count("elastic.interval.ms"),
            balance_cooldown_ms: read.count("elastic.balance.cooldown.ms"),
            keepers: u16::try_from(read.count("elastic.keepers")).unwrap_or(u16::MAX),
            is_standing: read
                .text("elastic.split.standing")
                .trim()
                .eq_ignore_ascii_case("true"),
        }
    }
}

impl Default for ElasticSettings {
    /// As it is unless somebody sets something.
    fn default() -> Self {
        let none = Values::new();
        ElasticKeys::new(&none, &none, nothing_set(&none)).all()
    }
}

impl Default for GroupElasticSettings {
    fn default() -> Self {
        let none = Values::new();
        Self::new(&none, nothing_set(&none))
    }
}

fn mode(text: &str) -> Mode {
    match text {
        "slices" => Mode::Slices,
        "queues" => Mode::Queues,
        _ => Mode::Off,
    }
}

fn nothing_set(none: &Values) -> Layers<'_> {
    Layers {
        broker: none,
        cluster: none,
        fixed: none,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(pairs: &[(&str, &str)]) -> Values {
        let owned = pairs
            .iter()
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        owned.collect()
    }

    #[test]
    fn the_narrower_scope_wins() {
        let (none, fixed) = (Values::new(), values(&[("elastic.split.min.remaining", "10")]));
        let layers = Layers {
            broker: &none,
            cluster: &none,
            fixed: &fixed,
        };
        let topic = values(&[("elastic.split.min.remaining", "20"), ("elastic.mode", "off")]);
        let group = values(&[("elastic.split.min.remaining", "30"), ("elastic.mode", "slices")]);
        let least = |topic: &Values, group: &Values| {
            let settings = ElasticKeys::new(topic, group, layers).all();
            (settings.split_min_remaining, settings.mode)
        };
        assert_eq!(least(&none, &none), (10, Mode::Slices));
        assert_eq!(least(&topic, &none), (20, Mode::Off));
        assert_eq!(least(&topic, &group), (30, Mode::Slices));
        assert_eq!(least(&none, &group), (30, Mode::Slices));
    }

    #[test]
    fn a_threshold_that_is_set_to_its_default_in_any_scope_is_not_adapted() {
        let (none, set) = (Values::new(), values(&[("elastic.split.min.remaining", "1000")]));
        for scope in 0..=5 {
            let of = |number| if number == scope { &set } else { &none };
            let layers = Layers {
                broker: of(1),
                cluster: of(2),
                fixed: of(3),
            };
            let adaptive = ElasticKeys::new(of(4), of(5), layers).all().adaptive;
            assert_eq!(adaptive.split_records, scope == 0, "scope {scope}");
            assert!(adaptive.steal_records && adaptive.steal_ms);
        }
    }

    #[test]
    fn the_cooldown_changes_nothing_but_its_own_time() {
        let none = Values::new();
        for split_cooldown_ms in [0, 1_000, 60_000] {
            let set = values(&[("elastic.split.cooldown.ms", &split_cooldown_ms.to_string())]);
            let expected = ElasticSettings {
                split_cooldown_ms,
                ..ElasticSettings::default()
            };
            assert_eq!(ElasticKeys::new(&set, &none, nothing_set(&none)).all(), expected);
        }
    }

    #[test]
    fn the_narrower_scope_declares_the_order_or_takes_it_back() {
        let none = Values::new();
        let [auto, key] = ["auto", "key"].map(|text| values(&[("elastic.order", text)]));
        for (broker, topic, group, expected) in [
            (&none, &none, &none, RecordOrder::Partition),
            (&key, &none, &none, RecordOrder::Key),
            (&key, &auto, &none, RecordOrder::Partition),
            (&none, &key, &none, RecordOrder::Key),
            (&none, &key, &auto, RecordOrder::Partition),
            (&none, &auto, &key, RecordOrder::Key),
        ] {
            let layers = Layers {
                broker,
                ..nothing_set(&none)
            };
            assert_eq!(ElasticKeys::new(topic, group, layers).order(), expected);
        }
    }

    #[test]
    fn queue_mode_is_the_topics_to_say() {
        let none = Values::new();
        let mode = |text: &str| values(&[("elastic.mode", text)]);
        let both = |topic, group| ElasticKeys::new(&mode(topic), &mode(group), nothing_set(&none)).mode();
        assert_eq!(both("queues", "slices"), Mode::Queues);
        assert_eq!(both("queues", "off"), Mode::Off, "a group that does not count");
        assert_eq!(both("slices", "off"), Mode::Off);
        assert_eq!(
            ElasticKeys::new(&mode("slices"), &mode("queues"), nothing_set(&none)).mode_of_topic(),
            Mode::Slices
        );
    }

    #[test]
    fn defaults_are_those_of_the_keys() {
        let settings = ElasticSettings::default();
        assert_eq!(settings.mode, Mode::Slices);
        assert_eq!(settings.split_min_remaining, 1000);
        assert_eq!(settings.slices_max, 64);
        assert_eq!(settings.evidence, CommitEvidence::Previous);
        assert_eq!(settings.handover, Handover::Revoke);
        assert_eq!(GroupElasticSettings::default().interval_ms, 1000);
    }

    #[test]
    fn a_value_that_an_older_version_stored_and_this_one_refuses_counts_as_the_default() {
        let none = Values::new();
        let odd = values(&[("elastic.mode", "sometimes"), ("elastic.slices.max", "many")]);
        let settings = ElasticKeys::new(&odd, &odd, nothing_set(&none)).all();
        assert_eq!((settings.mode, settings.slices_max), (Mode::Slices, 64));
    }
}
