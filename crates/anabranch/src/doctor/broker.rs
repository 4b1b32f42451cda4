//! The broker itself: whether its HTTP listener answers, and what its metrics complain of.

use anabranch_server::settings::{HostPort, Settings};

use super::finding::Finding;
use super::network::{Bound, judge_listener, try_bind};
use crate::client::{AdminApi, AdminUrl};
use crate::failure::{Exit, Outcome};
use crate::top::series::samples;

/// Offsets that have stood still for so long, seconds, are worth a word.
const STUCK_S: f64 = 300.0;

/// A transaction that has been open for so long, in seconds, is worth a warning: twice the default timeout of clients.
const OPEN_TRANSACTION_S: f64 = 120.0;

pub(super) fn examine(settings: &Settings, admin: &AdminUrl) -> Vec<Finding> {
    const CHECK: &str = "http";
    let mut findings = Vec::new();
    let listener: Option<HostPort> = settings.server.http.as_ref().and_then(|http| http.parse().ok());
    if let Some(address) = &listener {
        match try_bind(address) {
            // What answers there is asked below.
            Bound::Taken => {}
            bound => findings.push(judge_listener(CHECK, address, &bound)),
        }
    }
    match admin.open().and_then(|api| ask(&api)) {
        Ok(found) => findings.extend(found),
        Err(failure) if failure.exit == Exit::Unreachable && !admin.is_given() => {}
        Err(failure) => {
            let remedy = failure
                .hint
                .unwrap_or_else(|| "--admin URL names another".to_owned());
            findings.push(Finding::error(CHECK, failure.message, remedy));
        }
    }
    findings
}

fn ask(api: &AdminApi) -> Outcome<Vec<Finding>> {
    let metrics = api.metrics()?;
    let mut findings = vec![Finding::good(
        "http",
        format!("{} is a running broker", api.base()),
    )];
    findings.extend(super::data_format::of_broker(api));
    findings.extend(judge(&metrics));
    Ok(findings)
}

/// What the metrics complain of.
fn judge(metrics: &str) -> Vec<Finding> {
    const CHECK: &str = "broker";
    let mut findings = Vec::new();
    let (mut open, mut most) = (0.0, 0.0);
    for sample in samples(metrics) {
        let group = sample.label("consumergroup");
        match sample.name {
            "anabranch_disk_almost_full" if sample.value > 0.0 => findings.push(Finding::error(
                CHECK,
                "its disk is almost full: it takes no records",
                "shorten retention, delete topics, or add space",
            )),
            "anabranch_errors_total" if sample.label("error") == "KafkaStorageError" && sample.value > 0.0 => {
                findings.push(Finding::error(
                    CHECK,
                    format!("it could not read or write its disk {} times since its start", sample.value),
                    "its log names the file; look at the system's log for errors of the disk",
                ));
            }
            "anabranch_connections_refused_total" if sample.value > 0.0 => findings.push(Finding::warning(
                CHECK,
                format!("it has refused {} connections since its start because of a limit", sample.value),
                "its log says which limit; docs/reference/limits.md explains them",
            )),
            "anabranch_group_stuck_seconds" if sample.value > STUCK_S => findings.push(Finding::warning(
                CHECK,
                format!(
                    "group {group:?} has committed nothing in a partition of {:?} for {} s, though records wait",
                    sample.label("topic"),
                    sample.value.round()
                ),
                format!("`anabranch group describe {group}` shows where, and whose it is"),
            )),
            "anabranch_partition_open_transaction_seconds" if sample.value > OPEN_TRANSACTION_S => {
                findings.push(Finding::warning(
                    CHECK,
                    format!(
                        "a transaction has been open in {}-{} for {} s; readers of committed records wait for it",
                        sample.label("topic"),
                        sample.label("partition"),
                        sample.value.round()
                    ),
                    "`anabranch txn list` names it, `anabranch txn abort ID` ends it",
                ));
            }
            "anabranch_compaction_failing" => findings.push(Finding::error(
                CHECK,
                format!(
                    "it cannot compact partition {} of {:?}, which grows meanwhile",
                    sample.label("partition"),
                    sample.label("topic")
                ),
                "its log says why; `anabranch backup` verifies a copy of all records",
            )),
            "anabranch_compaction_held" => findings.push(Finding::warning(
                CHECK,
                format!("the compacted topic {:?} is from an older version and keeps all its records", sample.label("topic")),
                "start the broker once with log.cleaner.enable=true to have it compacted",
            )),
            "anabranch_group_bottleneck" => findings.push(bottleneck(group, sample.label("cause"))),
            "process_open_fds" => open = sample.value,
            "process_max_fds" => most = sample.value,
            _ => {}
        }
    }
    if most > 0.0 && open > most * 0.8 {
        findings.push(Finding::warning(
            CHECK,
            format!("it has {open} files and sockets open, and may have {most}"),
            "LimitNOFILE= of a systemd unit, --ulimit nofile= of a container, ulimit -n of a shell",
        ));
    }
    findings
}

fn bottleneck(group: &str, cause: &str) -> Finding {
    let (limit, remedy) = match cause {
        "kafka-quota" => (
            "a quota in Kafka",
            "raise the quota of the node's service account and client id",
        ),
        "read-rate" => ("the node's read rate", "raise upstream.read.bytes.per.second"),
        "cache" => (
            "the size of the broker's cache",
            "raise upstream.cache.disk.bytes at a node, or slice.spill.bytes, and check the free disk space",
        ),
        "cpu" => (
            "the broker's CPU",
            "give it more cores, or a faster disk if its cores are idle",
        ),
        other => (other, "`anabranch group explain` says what helps"),
    };
    Finding::warning(
        "broker",
        format!("group {group:?} is limited by {limit}, so more members do not help"),
        remedy,
    )
}

#[cfg(test)]
mod tests {
    use super::super::finding::Level;
    use super::*;

    #[test]
    fn a_transaction_that_is_open_for_long_is_a_finding() {
        let open_for = |seconds: u32| {
            judge(&format!(
                "anabranch_partition_open_transaction_seconds{{topic=\"t\",partition=\"3\"}} {seconds}\n"
            ))
        };
        assert_eq!(open_for(60), []);
        assert!(open_for(200)[0].message.contains("t-3 for 200 s"));
    }

    #[test]
    fn the_bottleneck_of_a_group_is_named() {
        let found = judge("anabranch_group_bottleneck{consumergroup=\"g\",cause=\"kafka-quota\"} 1\n");
        assert!(
            found[0].message.contains("\"g\" is limited by a quota"),
            "{found:?}"
        );
    }

    #[test]
    fn topics_that_are_not_compacted_are_named() {
        let found = judge("anabranch_compaction_held{topic=\"old\"} 1\n");
        assert_eq!(found[0].level, Level::Warning);
        assert!(found[0].message.contains("\"old\""), "{found:?}");
        let found = judge("anabranch_compaction_failing{topic=\"t\",partition=\"2\"} 1\n");
        assert_eq!(found[0].level, Level::Error);
        assert!(found[0].message.contains("partition 2 of \"t\""), "{found:?}");
    }

    #[test]
    fn complaints_of_the_metrics_are_findings() {
        let calm = "anabranch_disk_almost_full 0\nprocess_open_fds 50\nprocess_max_fds 1024\nanabranch_group_stuck_seconds{consumergroup=\"g\",topic=\"t\"} 20\nanabranch_connections_refused_total 0\n";
        assert_eq!(judge(calm), []);
        let bad = "anabranch_disk_almost_full 1\nprocess_open_fds 1000\nprocess_max_fds 1024\nanabranch_group_stuck_seconds{consumergroup=\"g\",topic=\"t\"} 900.4\nanabranch_connections_refused_total 3\nanabranch_errors_total{error=\"KafkaStorageError\"} 2\n";
        let found = judge(bad);
        let levels: Vec<Level> = found.iter().map(|finding| finding.level).collect();
        let (error, warning) = (Level::Error, Level::Warning);
        assert_eq!(levels, [error, warning, warning, error, warning]);
        assert!(found.iter().all(|finding| finding.remedy.is_some()));
        assert!(
            found[1].message.contains("\"g\"") && found[1].message.contains("900 s"),
            "{found:?}"
        );
    }
}
