//! The names that frameworks give to their topics and groups.

/// Quix Streams names its changelog topics `changelog__GROUP--TOPIC--STORE`.
const CHANGELOG_PREFIX: &str = "changelog__";

/// Kafka Streams and Faust name theirs `GROUP-STORE-changelog`.
pub(super) const CHANGELOG_SUFFIX: &str = "-changelog";

/// Kafka Connect names the group of a sink connector `connect-NAME`.
pub const CONNECT_PREFIX: &str = "connect-";

/// Returns whether a topic is named as a changelog.
pub fn is_changelog(topic: &str) -> bool {
    topic.starts_with(CHANGELOG_PREFIX) || topic.ends_with(CHANGELOG_SUFFIX)
}

/// Returns how the names of a group's changelogs begin: in Quix Streams, and in Kafka Streams and Faust.
pub fn changelog_prefixes(group: &str) -> [String; 2] {
    [format!("{CHANGELOG_PREFIX}{group}--"), format!("{group}-")]
}
