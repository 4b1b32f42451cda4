//! Reads the environment: our own variables, those of Kafka's container images, and what our image sets.
//!
//! The images of Apache and Confluent take `num.partitions` from `KAFKA_NUM_PARTITIONS`, and Bitnami's from
//! `KAFKA_CFG_NUM_PARTITIONS`. After the prefix, `_` is a dot, `__` an underscore and `___` a dash.

use super::source::{Dialect, Entry, Origin, Reading};
use super::{ENV_PREFIX, KAFKA_ENV_PREFIX, OTHER_VARIABLES, security};

const BITNAMI_PREFIX: &str = "KAFKA_CFG_";

/// Set by our image: its own volume, which is the default data directory there.
pub(super) const IMAGE_DATA: &str = "ANABRANCH_IMAGE_DATA";

/// Set by our image's start script: the default listener.
pub(super) const IMAGE_LISTEN: &str = "ANABRANCH_IMAGE_LISTEN";

/// Set by our image's start script: the default `log.dirs` of another Kafka image, if a volume is mounted there.
pub(super) const IMAGE_VOLUME: &str = "ANABRANCH_IMAGE_VOLUME";

/// Returns the value of the variable `name`; `None` if it is unset or empty.
pub(super) fn value<'a>(env: &'a [(String, String)], name: &str) -> Option<&'a str> {
    let (_, text) = env.iter().find(|(variable, _)| variable == name)?;
    Some(text.as_str()).filter(|text| !text.is_empty())
}

/// Reads the entries of the environment, weakest first: Bitnami's names, Kafka's, our own.
pub(super) fn read(env: &[(String, String)]) -> Reading {
    let mut reading = Reading::default();
    let is_for_kafka = env.iter().any(|(name, _)| name.starts_with(KAFKA_ENV_PREFIX));
    for (variable, text) in env {
        if is_service_link(variable, text) {
            continue;
        }
        let origin = Origin::Env(variable.clone());
        if let Some((name, dialect)) = setting(variable, text) {
            reading.entries.push(Entry::new(&name, text, origin, dialect));
        } else if let Some(why) = without_effect(variable, is_for_kafka) {
            reading
                .warnings
                .push(format!("{origin} has no effect here: {why}"));
        }
    }
    reading.entries.sort_by_key(|entry| entry.dialect);
    reading
}

/// Returns the name of the setting that `variable` sets; `None` if it sets none.
fn setting(variable: &str, text: &str) -> Option<(String, Dialect)> {
    match variable {
        "ALLOW_PLAINTEXT_LISTENER" if security::is_no(text) => {
            return Some((security::ALLOW_PLAINTEXT.to_owned(), Dialect::Kafka));
        }
        "KAFKA_HOME" | "KAFKA_VERSION" => return None,
        _ if OTHER_VARIABLES.contains(&variable) || without_effect(variable, false).is_some() => return None,
        _ => {}
    }
    if let Some(rest) = variable.strip_prefix(ENV_PREFIX) {
        return Some((rest.to_ascii_lowercase().replace('_', "."), Dialect::Own));
    }
    let (rest, dialect) = match variable.strip_prefix(BITNAMI_PREFIX) {
        Some(rest) => (rest, Dialect::Bitnami),
        None => (variable.strip_prefix(KAFKA_ENV_PREFIX)?, Dialect::Kafka),
    };
    let parts: Vec<String> = rest
        .replace("___", "-")
        .split("__")
        .map(|part| part.replace('_', "."))
        .collect();
    Some((parts.join("_").to_ascii_lowercase(), dialect))
}

/// Returns why `variable`, which is not a broker setting in Kafka either, has no effect here.
fn without_effect(variable: &str, is_for_kafka: bool) -> Option<&'static str> {
    let has_prefix = |prefixes: &[&str]| prefixes.iter().any(|prefix| variable.starts_with(prefix));
    match variable {
        "CLUSTER_ID" if is_for_kafka => Some(super::no_effect::CLUSTER_ID),
        "KAFKA_OPTS" | "KAFKA_HEAP_OPTS" | "KAFKA_GC_LOG_OPTS" | "KAFKA_JVM_PERFORMANCE_OPTS" => {
            Some("there is no JVM")
        }
        _ if has_prefix(&["KAFKA_JMX_"]) => Some("there is no JMX; metrics are at /metrics"),
        _ if has_prefix(&["KAFKA_LOG4J_", "KAFKA_TOOLS_LOG4J_"]) => Some("log.level sets how much is logged"),
        _ if variable == "ANABRANCH_PORT" || has_prefix(&["ANABRANCH_PORT_"]) => {
            Some("ANABRANCH_LISTEN sets the address and the port")
        }
        _ => None,
    }
}

/// Returns whether Kubernetes, or a Docker link, set `variable` for a service. A service can have any name, so only the
/// end counts: `_SERVICE_HOST`, `_SERVICE_PORT`, `_SERVICE_PORT_NAME`, `_PORT=tcp://...`, `_PORT_80_TCP`,
/// `_PORT_80_TCP_ADDR`.
fn is_service_link(variable: &str, text: &str) -> bool {
    let is_protocol = |word: &str| {
        ["TCP", "UDP", "SCTP"]
            .iter()
            .any(|one| one.eq_ignore_ascii_case(word))
    };
    let words: Vec<&str> = variable.split('_').collect();
    match words.as_slice() {
        [.., "SERVICE", "HOST"] => true,
        [.., "PORT", port, protocol] | [.., "PORT", port, protocol, "PROTO" | "PORT" | "ADDR"]
            if port.parse::<u16>().is_ok() && is_protocol(protocol) =>
        {
            true
        }
        [.., "PORT"]
            if text
                .split_once("://")
                .is_some_and(|(scheme, _)| is_protocol(scheme)) =>
        {
            true
        }
        _ => words.windows(2).any(|pair| pair == ["SERVICE", "PORT"]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_follow_the_container_images() {
        let name = |variable| setting(variable, "1").map(|(name, _)| name);
        assert_eq!(name("KAFKA_NUM_PARTITIONS").as_deref(), Some("num.partitions"));
        assert_eq!(
            name("KAFKA_CFG_NUM_PARTITIONS").as_deref(),
            Some("num.partitions")
        );
        assert_eq!(name("KAFKA_A__B_C___D").as_deref(), Some("a_b.c-d"));
        assert_eq!(name("KAFKA_HEAP_OPTS"), None);
        assert_eq!(name("HOME"), None);
    }
}
