//! The topic settings under which Kafka keeps the state.

use std::time::Duration;

use crate::topics::Configs;

const RETENTION_MS: &str = "retention.ms";
const RETENTION_BYTES: &str = "retention.bytes";

const RETENTION_MS_MIN: i64 = 600_000;
const RETENTION_BYTES_MIN: i64 = 128 << 20;
const SNAPSHOT_INTERVAL_MIN: Duration = Duration::from_secs(1);
const SNAPSHOT_INTERVAL_MAX: Duration = Duration::from_secs(3_600);

/// A topic setting that matters to the state.
pub(super) struct Setting {
    pub(super) key: &'static str,
    /// The values to ask for, the best first.
    pub(super) values: &'static [&'static str],
    /// Returns whether Kafka keeps the state under a value.
    is_safe: fn(&str) -> bool,
}

pub(super) fn settings(replicas: usize) -> [Setting; 8] {
    fn is_at_least(value: &str, least: i64) -> bool {
        value
            .parse()
            .ok()
            .is_none_or(|value: i64| value < 0 || value >= least)
    }
    let setting =
        |key, values: &'static [&'static str], is_safe: fn(&str) -> bool| Setting { key, values, is_safe };
    [
        setting("cleanup.policy", &["delete"], |value| value == "delete"),
        setting(RETENTION_MS, &["-1", "2592000000", "604800000"], |value| {
            is_at_least(value, RETENTION_MS_MIN)
        }),
        setting(RETENTION_BYTES, &["-1", "1073741824"], |value| {
            is_at_least(value, RETENTION_BYTES_MIN)
        }),
        setting("unclean.leader.election.enable", &["false"], |value| {
            value == "false"
        }),
        if replicas > 2 {
            setting("min.insync.replicas", &["2"], |value| is_at_least(value, 2))
        } else {
            setting("min.insync.replicas", &["1"], |_| true)
        },
        setting("max.message.bytes", &["1048588"], |value| {
            is_at_least(value, 1_000_000)
        }),
        setting("segment.bytes", &["67108864"], |_| true),
        setting("message.timestamp.type", &["LogAppendTime"], |_| true),
    ]
}

/// Returns the better value of each setting under which Kafka could lose state.
pub(super) fn corrections(configs: &Configs, replicas: usize) -> Configs {
    let is_wrong = |setting: &Setting| {
        configs
            .get(setting.key)
            .is_some_and(|value| !(setting.is_safe)(value))
    };
    best_values(settings(replicas).into_iter().filter(is_wrong))
}

pub(super) fn best_values(settings: impl IntoIterator<Item = Setting>) -> Configs {
    let best = |setting: Setting| (setting.key.to_owned(), setting.values[0].to_owned());
    settings.into_iter().map(best).collect()
}

/// Formats settings as `KEY=VALUE,KEY=VALUE`.
pub fn setting_list(configs: &Configs) -> String {
    Vec::from_iter(configs.iter().map(|(key, value)| format!("{key}={value}"))).join(",")
}

/// The limits beyond which Kafka deletes a topic's records. `None` is no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    /// `retention.ms`
    pub time: Option<Duration>,
    /// `retention.bytes`
    pub bytes: Option<u64>,
}

impl Retention {
    pub(crate) fn of(configs: &Configs) -> Self {
        let limit = |key: &str| configs.get(key)?.parse::<u64>().ok();
        Self {
            time: limit(RETENTION_MS).map(Duration::from_millis),
            bytes: limit(RETENTION_BYTES),
        }
    }

    /// Returns how often a snapshot must be written so that Kafka always has one; `None` if records never expire.
    pub(crate) fn snapshot_interval(self) -> Option<Duration> {
        self.time
            .map(|time| (time / 10).clamp(SNAPSHOT_INTERVAL_MIN, SNAPSHOT_INTERVAL_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configs(text: &str) -> Configs {
        let pairs = text.split(',').filter_map(|pair| pair.split_once('='));
        pairs
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect()
    }

    #[test]
    fn only_settings_that_could_lose_state_are_corrected() {
        for (found, replicas, expected) in [
            (
                "retention.ms=604800000,retention.bytes=1073741824,segment.bytes=1",
                1,
                "",
            ),
            (
                "retention.ms=599999,retention.bytes=1000000",
                1,
                "retention.bytes=-1,retention.ms=-1",
            ),
            (
                "cleanup.policy=compact,max.message.bytes=262144",
                1,
                "cleanup.policy=delete,max.message.bytes=1048588",
            ),
            (
                "unclean.leader.election.enable=true,min.insync.replicas=1",
                2,
                "unclean.leader.election.enable=false",
            ),
            ("min.insync.replicas=1", 3, "min.insync.replicas=2"),
        ] {
            assert_eq!(setting_list(&corrections(&configs(found), replicas)), expected);
        }
    }

    #[test]
    fn snapshots_come_ten_times_within_the_retention_and_at_least_hourly() {
        let interval = |text| {
            Retention::of(&configs(text))
                .snapshot_interval()
                .map(|time| time.as_secs())
        };
        assert_eq!(interval("retention.ms=-1,retention.bytes=1073741824"), None);
        assert_eq!(interval("retention.ms=0"), Some(1));
        assert_eq!(interval("retention.ms=600000"), Some(60));
        assert_eq!(interval("retention.ms=604800000"), Some(3_600));
    }
}
