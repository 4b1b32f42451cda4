//! What happens at each limit, and how often it has happened in this process.
//!
//! The counters are statics, so that any check can count. No decision reads them, so the core stays deterministic.

use std::sync::atomic::{AtomicU64, Ordering};

/// Counts how often one limit was reached.
#[derive(Debug)]
pub struct Counter {
    constant: &'static str,
    effect: &'static str,
    count: AtomicU64,
}

impl Counter {
    /// Counts once.
    pub fn count(&self) {
        self.count.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts if `is_reached`, and returns that.
    pub fn when(&self, is_reached: bool) -> bool {
        if is_reached {
            self.count();
        }
        is_reached
    }

    /// Returns the count.
    pub fn get(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    /// Returns the [name](super::Limit::name) of the limit.
    pub fn limit(&self) -> String {
        self.constant.to_lowercase().replace('_', ".")
    }
}

macro_rules! counters {
    ($($($constant:ident),+: $effect:literal;)*) => {
        $($(
            #[doc = $effect]
            pub static $constant: Counter = Counter {
                constant: stringify!($constant),
                effect: $effect,
                count: AtomicU64::new(0),
            };
        )+)*

        /// All counters.
        pub static ALL: &[&Counter] = &[$($(&$constant,)+)*];
    };
}

counters! {
    REQUEST_BYTES_MAX, REQUEST_ELEMENTS_BYTES_MAX, CONNECTION_IDLE_MS_MAX, REQUEST_STALL_MS_MAX, RESPONSE_WRITE_MS_MAX,
    TOPICS_PER_REQUEST_MAX, METADATA_TOPICS_MAX, HTTP_IDLE_MS_MAX, LOGIN_MS_MAX, LOGIN_FRAME_BYTES_MAX,
    LOGIN_TOKEN_BYTES_MAX, LOGIN_FRAMES_MAX:
        "The connection is closed.";
    CONNECTIONS_MAX, CONNECTIONS_PER_ADDRESS_MAX, LOGINS_PENDING_MAX, LOGINS_PENDING_PER_ADDRESS_MAX:
        "The new connection is closed.";
    HTTP_CONNECTIONS_MAX: "An idle connection is closed, or else the new one.";
    REQUEST_MEMORY_BYTES_MAX, RESPONSE_MEMORY_BYTES_MAX: "The request waits.";

    TOPIC_NAME_BYTES_MAX: "INVALID_TOPIC_EXCEPTION.";
    PARTITIONS_PER_TOPIC_MAX, PARTITIONS_TOTAL_MAX: "INVALID_PARTITIONS.";
    AUTO_CREATE_BURST: "A retriable error.";
    DELETED_NAMES_MAX: "The topic with the oldest name can be created automatically again.";
    CONFIG_VALUE_BYTES_MAX: "INVALID_CONFIG.";
    GROUP_CONFIGS_MAX, TRANSACTION_PARTITIONS_MAX, TRANSACTION_GROUPS_MAX, USERS_MAX, QUOTA_ENTITIES_MAX:
        "POLICY_VIOLATION.";

    MESSAGE_BYTES_MAX, RECOMPRESSION_GROWTH_BYTES_MAX: "MESSAGE_TOO_LARGE.";
    DECOMPRESSED_BATCH_BYTES_MAX: "INVALID_RECORD.";
    PRODUCERS_TOTAL_MAX:
        "The longest idle producers expire early, but none within `producer.active.ms` or in a transaction. They can continue; a batch that one of them retries after that time is stored again.";
    PRODUCERS_ACTIVE_MAX: "A producer that is new to its partition gets KAFKA_STORAGE_ERROR, and retries.";
    REFUSED_PRODUCERS_PER_LOG_MAX:
        "One is evicted. For `refused.producer.ms` it gets KAFKA_STORAGE_ERROR unless it begins at sequence 0.";

    FETCH_WAIT_MS_MAX: "The response comes earlier.";
    FETCH_PARTITIONS_MAX: "INVALID_REQUEST for a Fetch; for other requests the connection is closed.";
    FETCH_SESSIONS_MAX, FETCH_SESSIONS_PER_CONNECTION_MAX, FETCH_SESSION_BYTES_MAX:
        "A session is evicted or not created, and its client sends full requests.";
    TALLIES_MAX: "A log is counted again when it is needed.";

    GROUPS_MAX, GROUP_MEMBERS_MAX, SHARE_MEMBERS_MAX: "GROUP_MAX_SIZE_REACHED.";
    SHARE_SESSIONS_MAX, SHARE_SESSION_PARTITIONS_MAX: "SHARE_SESSION_LIMIT_REACHED.";
    GROUP_ID_BYTES_MAX: "INVALID_GROUP_ID.";
    MEMBER_METADATA_BYTES_MAX, MEMBER_ID_BYTES_MAX, GROUP_ASSIGNMENT_BYTES_MAX, TRANSACTIONAL_ID_BYTES_MAX:
        "INVALID_REQUEST.";
    MEMBER_IDS_OFFERED_MAX: "The oldest is evicted, and its client joins again.";
    SUBSCRIPTION_REGEX_BYTES_MAX, SUBSCRIPTION_REGEX_COMPILED_BYTES_MAX: "INVALID_REGULAR_EXPRESSION.";
    COMMIT_METADATA_BYTES_MAX: "OFFSET_METADATA_TOO_LARGE.";
    SESSION_TIMEOUT_MS_MIN, SESSION_TIMEOUT_MS_MAX: "INVALID_SESSION_TIMEOUT.";

    TRANSACTIONAL_IDS_MAX:
        "An idle id expires early, and its producer gets INVALID_PRODUCER_ID_MAPPING. POLICY_VIOLATION if all have an open transaction.";
    TRANSACTION_OFFSETS_MAX: "INVALID_COMMIT_OFFSET_SIZE.";

    METRIC_SERIES_MAX: "Further series are left out.";
    DISK_FULL_WAIT_MS_MAX: "The request fails; its write may still take effect.";
    ADMIN_STREAMS_MAX, ADMIN_DISK_WAIT_MS_MAX: "Status 503.";

    SKIPPED_RECORDS_MAX: "Those that the group has passed are forgotten; if there are none, the command fails.";
    SHARE_WAITING_KEYS_MAX: "Each further waiting key holds up one in 4,096 of the others.";
    DEAD_LETTER_SEARCHES_MAX: "The search with the fewest failures ends; no record is skipped.";
    DEAD_LETTERS_IN_A_ROW_MAX: "Further records are delivered again until a member commits one.";
    FAILING_KEYS_MAX: "A further one stops its partition or slice, as on Kafka.";
    SLOW_SEARCHES_MAX: "The oldest search ends; no record is skipped.";
    CONNECTIONS_KNOWN_MAX, CONNECTION_MEMBERS_MAX: "The oldest is evicted, until the member's next request shows it again.";
    FETCHES_WATCHED_MAX: "Seeks and pauses in further partitions are seen only in commits.";
    SLICES_SEEN_MAX: "The slice is found by the member.";
    INTRODUCTIONS_MAX, CLIENT_ID_BYTES_REMEMBERED_MAX: "A client's software is known only where the client names it.";

    USER_NAME_BYTES_MAX, SCRAM_SALT_BYTES_MAX, SCRAM_ITERATIONS_MIN, SCRAM_ITERATIONS_MAX: "UNACCEPTABLE_CREDENTIAL.";
    ACLS_MAX, ACL_TEXT_BYTES_MAX, ACL_FILTERS_MAX, QUOTA_NAME_BYTES_MAX: "The change is rejected.";
    JWKS_BYTES_MAX, TLS_FILE_BYTES_MAX: "The file is rejected with an error.";
    CONSOLE_SESSIONS_MAX: "The oldest login ends.";
    QUOTA_DEBT_MS_MAX: "The client is not throttled for the rest.";
    QUOTA_BUCKETS_MAX: "Further client ids are throttled together.";
}

/// The limits that only pace or portion work, or are counted with another one: the effect, and their names.
#[rustfmt::skip]
const UNCOUNTED: &[(&str, &[&str])] = &[
    ("See `request.stall.ms.max`.", &["request.bytes.per.second.min"]),
    ("See `auto.create.burst`.", &["auto.create.per.second"]),
    ("A retry of an older batch gets OUT_OF_ORDER_SEQUENCE_NUMBER.", &["producer.batches.kept"]),
    ("The request waits.", &[
        "requests.in.flight.per.connection.max", "request.bytes.in.flight.per.connection.max", "validation.threads.max",
        "password.checks.max", "login.tokens.budget.bytes",
    ]),
    ("The work takes more steps.", &[
        "receive.buffer.bytes.max", "receive.buffers.large.max", "validation.inline.bytes.max",
        "validation.step.bytes.max", "slice.scan.bytes.max", "tls.send.buffer.bytes.max", "quota.short.delay.ms.max",
    ]),
    ("The next request gets the rest.", &[
        "fetch.bytes.max", "slice.answer.bytes.max", "admin.search.records.max", "admin.search.bytes.max",
        "admin.answer.bytes.max", "share.response.bytes.max",
    ]),
    ("The response counts what it leaves out.", &["record.errors.max", "admin.rows.max", "admin.places.max"]),
    ("What does not fit is read again.", &["scan.cache.bytes.max", "slice.spill.bytes.max", "admin.views.max"]),
    ("An estimate gets coarser.", &["survey.bytes.max", "tally.bytes.max", "lag.samples.max", "slow.suspects.max"]),
    ("The oldest entry leaves the history.", &[
        "decisions.per.group.max", "decisions.per.group.bytes.max", "decisions.bytes.max", "queue.decisions.per.topic.max",
    ]),
    ("Later records wait, and `group explain` says so.", &["share.look.ahead.partition.max", "share.look.ahead.total.max"]),
    ("Slots move later.", &["chain.slices.max", "chain.closed.ids.max", "handed.out.records.max"]),
    ("The topics stay unsplit, and `group explain` says so.", &["sibling.topics.max"]),
];

/// Returns what happens at the limit of this name, and whether that is counted. `None` for a timing or a threshold.
pub fn effect(limit: &str) -> Option<(&'static str, bool)> {
    let counted = ALL.iter().find(|counter| counter.limit() == limit);
    counted.map(|counter| (counter.effect, true)).or_else(|| {
        let (effect, _) = UNCOUNTED.iter().find(|(_, names)| names.contains(&limit))?;
        Some((*effect, false))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_effect_belongs_to_a_limit() {
        let uncounted = UNCOUNTED
            .iter()
            .flat_map(|(_, names)| *names)
            .map(|name| (*name).to_owned());
        for name in ALL.iter().map(|counter| counter.limit()).chain(uncounted) {
            assert!(
                crate::limits::ALL.iter().any(|limit| limit.name == name),
                "{name}"
            );
        }
    }
}
