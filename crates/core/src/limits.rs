//! Every bound of the broker, in one place: name, default, unit, reason.
//!
//! Code uses the constant; `docs/reference/limits.md` is made from the same rows, in [`ALL`]. A bound that an operator can change
//! is named by the configuration key in `key`, and the constant is then its default (a test of the server holds the keys
//! against the constants). A row marked `internal` is a timer or a step size that no user can set or reach, and is left
//! out of that page. Whatever is sized by a peer has a row here; memory that no row bounds is a defect.

#[macro_use]
mod macros;
pub mod reached;
#[cfg(test)]
mod tests;

/// One bound, as people see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limit {
    /// What it belongs to: a heading of the documentation.
    pub group: &'static str,
    /// Name in documentation and messages, for instance `request.bytes.max`.
    pub name: &'static str,
    /// The value in force unless configured otherwise.
    pub default: u64,
    /// What the value counts.
    pub unit: &'static str,
    /// The configuration key that changes it; `None` if it is fixed.
    pub key: Option<&'static str>,
    /// Whether it matters only to those who change the code.
    pub is_internal: bool,
    /// Why there is such a bound, and why of this size.
    pub reason: &'static str,
}

use anabranch_wire::prim::DECODE_MEMORY_MAX;

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

limits! {
    "Connections and requests" {
        REQUEST_BYTES_MAX: usize = 100 * MIB, "request.bytes.max", "bytes", key "socket.request.max.bytes",
            "Largest request frame that is read. As in Kafka, so that a producer configured for Kafka fits.";
        REQUEST_MEMORY_BYTES_MAX: usize = 256 * MIB, "request.memory.bytes.max", "bytes", key "queued.max.request.bytes",
            "All request bodies held at one time, over all connections. Reading stops when it is used up, so memory is bounded whatever the clients do.";
        REQUEST_ELEMENTS_BYTES_MAX: usize = DECODE_MEMORY_MAX, "request.elements.bytes.max", "bytes",
            "Memory for the decoded elements of one request, strings and records aside: a frame full of one-byte elements would otherwise become gigabytes. A fetch for 10,000 partitions takes about 1 MiB.";
        RESPONSE_MEMORY_BYTES_MAX: usize = 256 * MIB, "response.memory.bytes.max", "bytes", key "queued.max.response.bytes",
            "Fetch responses in flight, over all connections. Further ones wait until clients have taken earlier ones.";
        CONNECTIONS_MAX: usize = 20_000, "connections.max", "connections", key "max.connections",
            "Open connections. Each costs a file descriptor and some ten kilobytes.";
        CONNECTIONS_PER_ADDRESS_MAX: usize = 20_000, "connections.per.address.max", "connections", key "max.connections.per.ip",
            "Open connections from one address. Not stricter than the total by default: a proxy may bring all clients.";
        CONNECTION_IDLE_MS_MAX: u64 = 600_000, "connection.idle.ms.max", "milliseconds", key "connections.max.idle.ms",
            "A connection without a request for so long is closed, as Kafka does, so that dead peers go away.";
        REQUEST_STALL_MS_MAX: u64 = 10_000, "request.stall.ms.max", "milliseconds", key "request.stall.timeout.ms",
            "Time without a further byte of a request that has begun to arrive. Longer is a peer that holds memory.";
        REQUEST_BYTES_PER_SECOND_MIN: usize = 64 * KIB, "request.bytes.per.second.min", "bytes per second",
            "Slowest delivery of a request, behind a first stall time. Slower is a peer that trickles bytes to hold memory.";
        RESPONSE_WRITE_MS_MAX: u64 = 30_000, "response.write.ms.max", "milliseconds", key "response.write.timeout.ms",
            "Time without progress while a response is written; then the peer does not read and the connection is closed.";
        REQUESTS_IN_FLIGHT_PER_CONNECTION_MAX: usize = 64, "requests.in.flight.per.connection.max", "requests",
            "Requests of one connection that wait for their responses. Clients keep 5; beyond 64 the broker stops reading.";
        REQUEST_BYTES_IN_FLIGHT_PER_CONNECTION_MAX: usize = 8 * MIB, "request.bytes.in.flight.per.connection.max", "bytes",
            "The same in bytes; one request is always admitted, whatever its size.";
        FORWARDED_REQUESTS_IN_FLIGHT_PER_CONNECTION_MAX: usize = 1_024, "upstream.requests.in.flight.per.connection.max", "requests",
            "Requests of one connection that wait for their responses in upstream mode, where each write takes a round trip to Kafka and librdkafka sends one per partition.";
        RECEIVE_BUFFER_BYTES_MAX: usize = 256 * KIB, "receive.buffer.bytes.max", "bytes" internal,
            "Receive buffer of a connection whose small requests come one close behind the other; it begins with a few kilobytes.";
        RECEIVE_BUFFERS_LARGE_MAX: usize = 256, "receive.buffers.large.max", "buffers" internal,
            "How many connections may have so large a buffer at one time; the others stay small and are served as well.";
    }

    "Topics and partitions" {
        TOPIC_NAME_BYTES_MAX: usize = 249, "topic.name.bytes.max", "bytes",
            "Kafka's bound on topic names, which clients check as well.";
        PARTITIONS_PER_TOPIC_MAX: usize = 10_000, "partitions.per.topic.max", "partitions",
            "Partitions of one topic: a typing error must not create a million logs. Kafka rejects more than this in one request, too.";
        PARTITIONS_TOTAL_MAX: usize = 100_000, "partitions.total.max", "partitions",
            "Partitions of the broker. Each costs about a kilobyte of memory and some bytes in every snapshot.";
        TOPICS_PER_REQUEST_MAX: usize = 10_000, "topics.per.request.max", "topics",
            "Topics that one administrative request may name; repeated names count once.";
        METADATA_TOPICS_MAX: usize = 20_000, "metadata.topics.max", "topics",
            "Topics that one Metadata request may name. A request for all topics is not bounded by it.";
        AUTO_CREATE_BURST: u64 = 500, "auto.create.burst", "topics",
            "Topics that Metadata requests may create at once. A test suite starts with some dozens.";
        AUTO_CREATE_PER_SECOND: u64 = 10, "auto.create.per.second", "topics per second",
            "Rate at which that allowance comes back, so that a client with random topic names cannot fill the broker; the refusal is a retriable error.";
        AUTO_CREATE_REFUSED_MS: u64 = 3_600_000, "auto.create.refused.ms", "milliseconds",
            "How long the name of a deleted topic is remembered, and so the largest `auto.create.topics.delay.after.delete.ms`.";
        DELETED_NAMES_MAX: usize = 10_000, "deleted.names.max", "names",
            "Deleted names that are remembered for that purpose; the oldest are forgotten first.";
        CONFIG_VALUE_BYTES_MAX: usize = 8 * KIB, "config.value.bytes.max", "bytes",
            "Length of one configuration value; the longest real ones are lists of a few names.";
        GROUP_CONFIGS_MAX: usize = 10_000, "group.configs.max", "groups",
            "Groups that have configuration overrides of their own.";
    }

    "Appending" {
        MESSAGE_BYTES_MAX: usize = 1_048_588, "message.bytes.max", "bytes", key "message.max.bytes",
            "Largest batch, compressed as it comes: 1 MiB and the 12 bytes of Kafka's log overhead, as in Kafka.";
        PRODUCERS_TOTAL_MAX: usize = 200_000, "producers.total.max", "producers",
            "Idempotent producers whose sequence numbers are remembered until they expire, counted once in each partition (200 to 400 bytes each).";
        PRODUCERS_ACTIVE_MAX: usize = 1_000_000, "producers.active.max", "producers",
            "Producers that are remembered while they may still retry a batch, counted in the same way.";
        PRODUCER_ACTIVE_MS: u64 = 900_000, "producer.active.ms", "milliseconds",
            "How long a producer is never evicted after its last batch, or after a start: three times the delivery timeout of librdkafka.";
        PRODUCER_BATCHES_KEPT: usize = 5, "producer.batches.kept", "batches",
            "Batches per producer and partition that are recognised when they come again: as many as a client may have in flight.";
        PRODUCER_EXPIRATION_MS: u64 = 86_400_000, "producer.expiration.ms", "milliseconds", key "producer.id.expiration.ms",
            "An idle producer is forgotten after so long, as in Kafka.";
        PRODUCER_ID_BLOCK: i64 = 1_000, "producer.id.block", "ids" internal,
            "Producer ids that one journal entry reserves. The rest of a block is skipped at a restart.";
        REFUSED_PRODUCERS_PER_LOG_MAX: usize = 64, "refused.producers.per.log.max", "producers",
            "Producers still unknown to a partition whose first batch was rejected, remembered so that the batch after it is rejected as well.";
        REFUSED_PRODUCER_MS: u64 = 120_000, "refused.producer.ms", "milliseconds",
            "How long such a rejection is remembered: the usual delivery timeout of clients.";
    }

    "Decompression" {
        DECOMPRESSED_BATCH_BYTES_MAX: usize = 128 * MIB, "decompressed.batch.bytes.max", "bytes",
            "Largest batch after decompression, whatever the ratio. A larger one is rejected with INVALID_RECORD.";
        VALIDATION_INLINE_BYTES_MAX: usize = 256 * KIB, "validation.inline.bytes.max", "bytes" internal,
            "Decompressed records of a Produce request that are validated on the thread that serves its connection, or eight times as many uncompressed ones. The rest goes to other threads.";
        VALIDATION_STEP_BYTES_MAX: usize = 8 * MIB, "validation.step.bytes.max", "bytes" internal,
            "Decompressed records that such a thread holds. Larger batches are validated one at a time in the whole broker.";
        VALIDATION_THREADS_MAX: usize = 8, "validation.threads.max", "threads" internal,
            "Such threads at a time. Further requests wait for their turn.";
        RECOMPRESSION_GROWTH_BYTES_MAX: usize = 64 * MIB, "recompression.growth.bytes.max", "bytes",
            "How much the batches of one Produce request may grow when they are converted to their topics' `compression.type`; further ones get MESSAGE_TOO_LARGE. All requests in flight may grow by twice that, and others wait.";
        RECORD_ERRORS_MAX: usize = 20_000, "record.errors.max", "records",
            "Invalid records that one Produce response lists in `record_errors`. The error message counts all of them.";
    }

    "Fetching" {
        FETCH_BYTES_MAX: usize = 55 * MIB, "fetch.bytes.max", "bytes", key "fetch.max.bytes",
            "Records in one Fetch response, whatever the client asks for; the first batch is always sent whole.";
        FETCH_WAIT_MS_MAX: u64 = 300_000, "fetch.wait.ms.max", "milliseconds",
            "Longest wait of a Fetch for new records; a longer one is shortened, not rejected.";
        FETCH_PARTITIONS_MAX: usize = 100_000, "fetch.partitions.max", "partitions",
            "Partitions that one Fetch may name: all that can exist.";
        FETCH_SESSIONS_MAX: usize = 1_000, "fetch.sessions.max", "sessions", key "max.incremental.fetch.session.cache.slots",
            "Fetch sessions, as in Kafka. A client that gets none sends full requests.";
        FETCH_SESSIONS_PER_CONNECTION_MAX: usize = 16, "fetch.sessions.per.connection.max", "sessions",
            "Fetch sessions of one connection; the one used longest ago is evicted. Some clients open one with every request.";
        FETCH_SESSION_BYTES_MAX: usize = 64 * MIB, "fetch.session.bytes.max", "bytes",
            "Memory of all fetch sessions: about 100 bytes for each partition in a session.";
        FETCH_SESSION_EVICTION_MS: u64 = 120_000, "fetch.session.eviction.ms", "milliseconds",
            "A full cache evicts a session that was idle for so long, or one of this age that has fewer partitions than the new one, as in Kafka.";
    }

    "Reading slices of a split partition" {
        SCAN_CACHE_BYTES_MAX: usize = 64 * MIB, "scan.cache.bytes.max", "bytes",
            "Batches that are kept with their records found, for all members that read slices of the same log: what they read is near together while a backlog is new, and drifts apart with their speed.";
        SLICE_SPILL_BYTES_MAX: u64 = 8 << 30, "slice.spill.bytes.max", "bytes", key "slice.spill.bytes",
            "Disk space for records that have left that cache while slower members still need them. At most a quarter of the free space is taken.";
        SLICE_SCAN_BYTES_MAX: usize = 8 * MIB, "slice.scan.bytes.max", "bytes" internal,
            "Records, decompressed, that one read of a slice looks at. A slice whose records are rare is searched in several turns, so that no other request waits for it.";
        SLICE_ANSWER_BYTES_MAX: usize = 256 * KIB, "slice.answer.bytes.max", "bytes",
            "Most records of a slice in one response: what is delivered to one member cannot move to another.";
        SURVEY_BYTES_MAX: usize = 2 * MIB, "survey.bytes.max", "bytes" internal,
            "Records that are read to learn how a backlog is spread over the slots at the time of a decision: counted if it has no more, sampled if it has. A decision is to take milliseconds, however large the backlog.";
        TALLY_STEP_BYTES: usize = 8 * MIB, "tally.step.bytes", "bytes" internal,
            "How much of a log one count of the planner reads on to know it exactly, once eight such steps reach its end.";
        TALLIES_MAX: usize = 256, "tallies.max", "logs",
            "Logs whose records are known by slot at a time; each costs up to `tally.bytes.max`, and 512 KiB for samples.";
        TALLY_BYTES_MAX: usize = MIB, "tally.bytes.max", "bytes",
            "Counts of records per slot along one log, kept ahead of decisions: 64 blocks, each twice as long whenever they do not suffice.";
    }

    "Groups" {
        GROUPS_MAX: usize = 50_000, "groups.max", "groups",
            "Groups of the broker, with or without members.";
        GROUP_ID_BYTES_MAX: usize = 32_767, "group.id.bytes.max", "bytes",
            "Length of a group id: what a short protocol string can hold.";
        GROUP_MEMBERS_MAX: usize = 5_000, "group.members.max", "members", key "group.max.size",
            "Members of one group. Each costs an assignment, and a change costs work for all of them.";
        MEMBER_METADATA_BYTES_MAX: usize = 1_000_000, "member.metadata.bytes.max", "bytes",
            "Subscription and user data of one member: it is kept in memory and in the journal.";
        MEMBER_ID_BYTES_MAX: usize = 4_096, "member.id.bytes.max", "bytes",
            "Length of a member id or an instance id: both are kept with every change of the member.";
        MEMBER_IDS_OFFERED_MAX: usize = 10_000, "member.ids.offered.max", "ids",
            "Member ids that were issued and not yet used to join. A client with a forgotten one gets another.";
        GROUP_ASSIGNMENT_BYTES_MAX: usize = 8 * MIB, "group.assignment.bytes.max", "bytes",
            "All assignments that the leader of a classic group may hand in at once: they are kept in memory and in the journal.";
        SUBSCRIPTION_REGEX_BYTES_MAX: usize = 4 * KIB, "subscription.regex.bytes.max", "bytes",
            "Length of a regular expression that a member subscribes with.";
        SUBSCRIPTION_REGEX_COMPILED_BYTES_MAX: usize = MIB, "subscription.regex.compiled.bytes.max", "bytes",
            "Memory that such an expression may take when compiled: nested repetitions make a small one large.";
        COMMIT_METADATA_BYTES_MAX: usize = 4_096, "commit.metadata.bytes.max", "bytes", key "offset.metadata.max.bytes",
            "Metadata string of a committed offset, as in Kafka.";
        SESSION_TIMEOUT_MS_MIN: u64 = 6_000, "session.timeout.ms.min", "milliseconds", key "group.min.session.timeout.ms",
            "Shortest session of a classic member, as in Kafka.";
        SESSION_TIMEOUT_MS_MAX: u64 = 1_800_000, "session.timeout.ms.max", "milliseconds", key "group.max.session.timeout.ms",
            "Longest session of a classic member, as in Kafka.";
        OFFSETS_RETENTION_MS: u64 = 604_800_000, "offsets.retention.ms", "milliseconds", key "offsets.retention.minutes",
            "Committed offsets of a group without members are forgotten after so long, as in Kafka.";
    }

    "Share groups" {
        SHARE_MEMBERS_MAX: usize = 200, "share.members.max", "members", key "group.share.max.size", "Of one group; Kafka's default.";
        SHARE_SESSIONS_MAX: usize = 2_000, "share.sessions.max", "sessions", key "group.share.max.share.sessions", "Kafka's default.";
        SHARE_SESSION_PARTITIONS_MAX: usize = 2_000_000, "share.session.partitions.max", "partitions", "Of all sessions together.";
        SHARE_RESPONSE_BYTES_MAX: usize = 4 * MIB, "share.response.bytes.max", "bytes", "Of one ShareFetch. A larger record comes alone.";
        SHARE_LOOK_AHEAD_PARTITION_MAX: usize = 4_000_000, "share.look.ahead.partition.max", "records",
            "Unfinished records of one partition that a group looks past to find other keys, at 6 bytes each.";
        SHARE_LOOK_AHEAD_TOTAL_MAX: usize = 8_000_000, "share.look.ahead.total.max", "records",
            "The same for all groups; the first record of a slot counts as 33. Beyond it each partition still has 256.";
        SHARE_WAITING_KEYS_MAX: usize = 16_384, "share.waiting.keys.max", "keys",
            "Keys of one partition that wait for a retry and hold up no other key. Without key order each record counts as one.";
        SHARE_BACKOFF_MS_MAX: u64 = 900_000, "share.backoff.ms.max", "milliseconds", "The delay before a retry doubles up to this.";
    }

    "Transactions" {
        TRANSACTIONAL_IDS_MAX: usize = 100_000, "transactional.ids.max", "ids", key "transactional.ids.max",
            "Transactional ids that the broker remembers, at about 400 bytes each.";
        TRANSACTIONAL_ID_BYTES_MAX: usize = 1_024, "transactional.id.bytes.max", "bytes",
            "Length of a transactional id. A longer one gets INVALID_REQUEST.";
        TRANSACTION_PARTITIONS_MAX: usize = 10_000, "transaction.partitions.max", "partitions",
            "Partitions of one transaction, whose markers are written together (1.4 MB). A further one gets POLICY_VIOLATION.";
        TRANSACTION_GROUPS_MAX: usize = 100, "transaction.groups.max", "groups",
            "Groups in which one transaction commits offsets. A further one gets POLICY_VIOLATION.";
        TRANSACTION_OFFSETS_MAX: usize = 10_000, "transaction.offsets.max", "offsets",
            "Offsets that one transaction commits. A request with more gets INVALID_COMMIT_OFFSET_SIZE.";
        LAG_SAMPLES_MAX: usize = 256, "lag.samples.max", "samples" internal,
            "Points of a partition at which the number of markers and aborted records is remembered. Lag is interpolated between them.";
    }

    "Metrics" {
        METRIC_SERIES_MAX: usize = 20_000, "metric.series.max", "series",
            "Series that one metric by group and partition may have: more of them cost Prometheus dearly. Sums by topic are always there, and a metric says how many are left out.";
    }

    "Disk space" {
        SEGMENT_BYTES_MIN: u64 = 4 << 20, "wal.segment.bytes.min", "bytes",
            "The size of the segments of an idle broker, unless `wal.segment.bytes` is less. They grow with the load.";
        DISK_FULL_WAIT_MS_MAX: u64 = 10_000, "disk.full.wait.ms.max", "milliseconds",
            "How long a response waits for a write that has no space, even in the reserve. Then its connection is closed; over HTTP the status is 503.";
    }

    "Administration over HTTP" {
        HTTP_CONNECTIONS_MAX: usize = 96, "http.connections.max", "connections",
            "Connections to the HTTP port, so that they leave file descriptors to Kafka clients. One more replaces the one that has been idle the longest; if all are busy, it is closed.";
        HTTP_IDLE_MS_MAX: u64 = 90_000, "http.idle.ms.max", "milliseconds",
            "An HTTP connection is closed after so long without a new request or a byte of a response. Event streams and the longest wait for a decision stay below it.";
        ADMIN_STREAMS_MAX: usize = 64, "admin.streams.max", "streams",
            "Streams of events at a time, about one for each browser with the console: each looks at topics and groups every second, though they share what was seen.";
        ADMIN_DISK_WAIT_MS_MAX: u64 = 5_000, "admin.disk.wait.ms.max", "milliseconds",
            "How long a response waits for its state to be durable; then it reports a stalled disk or a slow Kafka (503).";
        ADMIN_ROWS_MAX: usize = 1_000, "admin.rows.max", "rows",
            "Topics, groups, partitions or decisions in one response; what is left out is counted, and can be asked for by name.";
        ADMIN_PLACES_MAX: usize = 10_000, "admin.places.max", "rows",
            "Committed offsets of one group in one response.";
        ADMIN_VIEWS_MAX: usize = 64, "admin.views.max", "groups" internal,
            "Pictures of groups that are kept for a moment, so that many who look at one group cost as much as one.";
        ADMIN_SEARCH_RECORDS_MAX: u64 = 100_000, "admin.search.records.max", "records",
            "Records that one request for messages looks at; the response says where to continue.";
        ADMIN_SEARCH_BYTES_MAX: usize = 16 * MIB, "admin.search.bytes.max", "bytes",
            "The same in bytes of batches as they are stored.";
        ADMIN_ANSWER_BYTES_MAX: usize = 4 * MIB, "admin.answer.bytes.max", "bytes",
            "Keys and values in one response with messages; the last one may exceed it.";
    }

    "Decisions about elastic groups" {
        STANDING_SLICES_MAX: usize = 512, "standing.slices.max", "slices",
            "A standing split spreads each partition over fewer members if the group would have more slices than this. Every member gets at least one.";
        DECISIONS_PER_GROUP_MAX: usize = 512, "decisions.per.group.max", "entries",
            "Decisions and refusals that are kept of each group, the newest of them.";
        DECISIONS_PER_GROUP_BYTES_MAX: usize = MIB, "decisions.per.group.bytes.max", "bytes",
            "Size of the decisions and refusals that are kept of each group, with the inputs they were made from.";
        DECISIONS_BYTES_MAX: usize = 16 * MIB, "decisions.bytes.max", "bytes",
            "Size of the decisions and refusals of all groups of a broker or node. Beyond it the longest logs are shortened, each to one entry at least.";
        QUEUE_DECISIONS_PER_TOPIC_MAX: usize = 128, "queue.decisions.per.topic.max", "entries",
            "Decisions about the queues of a topic that are kept, the newest of them.";
    }

    "Histories of groups" {
        HISTORY_PER_GROUP_BYTES_MAX: usize = 2 * MIB, "history.per.group.bytes.max", "bytes",
            "Size of the events that are kept of each group, the newest of them.";
        HISTORY_BYTES_MAX: usize = 16 * MIB, "history.bytes.max", "bytes",
            "Size of the events of all groups of a broker or node. Each check for expired offsets shortens the longest histories to fit.";
        HISTORY_EXPIRED_MS: u64 = 7 * 24 * 3_600_000, "history.expired.ms", "ms",
            "How long after its last event the history of a group is kept that has expired, or no longer uses a node.";
        HISTORY_EXPIRED_GROUPS_MAX: usize = 1_000, "history.expired.groups.max", "groups",
            "Such groups whose history is kept, the latest of them. Beyond both limits, a node keeps the history of a group while it reports its lag.";
    }

    "Split cursors" {
        CHAIN_SLICES_MAX: usize = 8, "chain.slices.max", "slices" internal,
            "Slices that a member's chain may have before moves wait for its commits.";
        CHAIN_CLOSED_IDS_MAX: usize = 1_024, "chain.closed.ids.max", "ids" internal,
            "Ids of finished slices that a member's chain remembers, since a paused client may stand on any of them. Beyond half of it the member's next commit makes it forget the oldest; at the limit slots move from or to the member only after that.";
        HANDED_OUT_RECORDS_MAX: usize = 65_536, "handed.out.records.max", "records" internal,
            "Records delivered to a member and not yet committed that are remembered one by one (16 bytes each). Beyond it the oldest half is remembered as a block: slots in it move later, never earlier.";
        HANDED_OUT_RECORDS_MIN: u64 = 100, "handed.out.records.min", "records" internal,
            "Under `elastic.handover=seamless`, what a member may have taken and not committed, however slow it is. Under `revoke` that is half of `handed.out.records.max`.";
        HANDED_OUT_RECORDS_START: u64 = 1_000, "handed.out.records.start", "records" internal,
            "The same for a member of a group in which no member's speed is known yet; it doubles every second until the first commit.";
        GAPS_CROSSED_MIN: usize = 64, "gaps.crossed.min", "gaps" internal,
            "Gaps in the offsets of one slice that a member has to commit across before a stall in its group is no longer explained by them.";
        SLOW_SUSPECTS_MIN: usize = 500, "slow.suspects.min", "records" internal,
            "Of a member that stood still and went, at least so many of the first records in its hands are searched for the slow one: one poll of Kafka's clients.";
        SLOW_SUSPECTS_MAX: usize = 16_384, "slow.suspects.max", "records" internal,
            "And at most so many (16 bytes each). Between the two: twice what it did from one commit to the next.";
        SKIPPED_RECORDS_MAX: usize = 1_024, "skipped.records.max", "records",
            "Records that `group skip` keeps from a group in one partition.";
        DEAD_LETTER_SEARCHES_MAX: usize = 64, "dead.letter.searches.max", "searches",
            "Failing or slow records that are searched for at a time, in one consumer group.";
        DEAD_LETTERS_IN_A_ROW_MAX: usize = 3, "dead.letters.in.a.row.max", "records",
            "Dead letters of a consumer group, or of one of its partitions, before it has committed a record. An outage must not empty a topic.";
        DEAD_LETTERS_PER_SUCCESS_MAX: usize = 3, "dead.letters.per.success.max", "records",
            "Failing records for each one that a group commits or accepts. With more, the broker assumes an outage.";
        DEAD_LETTERS_SAVED_MAX: usize = 8, "dead.letters.saved.max", "records",
            "Dead letters in a row that the committed records of a consumer group allow, however many those were.";
        DEAD_LETTER_ISOLATION_MS: u64 = 15_000, "dead.letter.isolation.ms", "milliseconds" internal,
            "How long the search for a failing record withholds a member's other partitions before they get a turn: three automatic commits.";
        DEAD_LETTER_SEARCH_MS: u64 = 180_000, "dead.letter.search.ms", "milliseconds" internal,
            "How long that search delivers its suspects in portions after a failure.";
        SLOW_SEARCHES_MAX: usize = 8, "slow.searches.max", "searches",
            "Slow records that are looked for or known at a time, in one partition of a group. Beyond it the oldest is forgotten.";
        FAILING_KEYS_MAX: usize = 64, "failing.keys.max", "keys",
            "Failing keys that one group has set aside.";
        FAILING_TURN_WAIT_MS_MIN: u64 = 120_000, "failing.turn.wait.ms.min", "milliseconds",
            "A failing key waits for its turn beside another for as long as it has failed, and at least this long.";
        FAILING_TURN_WAIT_MS_MAX: u64 = 1_800_000, "failing.turn.wait.ms.max", "milliseconds",
            "The longest that a failing key waits for its turn, unless its member has no revocation left.";
        ORDERING_KEYS_MAX: usize = 4, "ordering.keys.max", "keys",
            "Different ordering keys that groups may set for one topic; its records are decompressed and parsed once for each.";
        SIBLING_TOPICS_MAX: usize = 64, "sibling.topics.max", "topics",
            "Co-partitioned topics that are split together; every move is journaled for each. A group with more is not split in those topics.";
        SERVED_CEILING_STEP: u64 = 65_536, "served.ceiling.step", "offsets" internal,
            "How far ahead the mark of what was delivered is made durable: one journal entry per so many offsets, and at most so many are read again after a restart.";
        SMALL_SLICE_IDS_RESERVED: u32 = 64, "small.slice.ids.reserved", "ids" internal,
            "Free slice ids below 128 that a partition keeps for groups whose clients may be JavaScript, which cannot represent the offsets of larger ones. Other groups get one of these only when no larger id is free.";
    }

    "Times of elastic groups" {
        COMMIT_INTERVAL_ASSUMED_MS: u64 = 5_000, "commit.interval.assumed.ms", "milliseconds" internal,
            "Time between two commits of a member that has not been seen to commit twice: the default of Kafka's clients. A longer measured handover counts as this, so that one stall does not prevent later steals.";
        HANDED_OUT_AHEAD_MS: u64 = 1_000, "handed.out.ahead.ms", "milliseconds of work" internal,
            "What a response has, in a group that may be split. Also what a window has beyond what its member processes until the next commit.";
        QUEUED_AHEAD_MS: u64 = 1_500, "queued.ahead.ms", "milliseconds of work" internal,
            "What waits of its slices in the client of a member that also holds a partition without a backlog. It grows to a batch for an application that needs more records at once.";
        SPLIT_FIRST_WORK_MS: u64 = 10_000, "split.first.work.ms", "milliseconds of work",
            "Unless `elastic.split.min.remaining` is set, a member is behind if it needs so long for its records, plus its time between two commits.";
        SPLIT_WORK_MS: u64 = 4_000, "split.work.ms", "milliseconds of work",
            "The least that a member must have left for its slice to be split again, unless `elastic.steal.min.remaining` is set. A member's first commit shows its speed only after this time.";
        BARRIER_WORK_MS: u64 = 20_000, "barrier.work.ms", "milliseconds of work",
            "Unless `elastic.split.min.remaining` is set, a partition is not split if its member would reach a record without its key within this time. After several such records it stays whole for as long again.";
        HANDOVER_ASSUMED_MS: u64 = 2_000, "handover.assumed.ms", "milliseconds" internal,
            "Time that a move by revocation is taken to need until one has been measured in the group. Unless `elastic.steal.min.ms` is set, a steal by revocation needs twice that time in remaining work. A backlog that is held back after a lull is delivered unsplit if no split is decided within this time.";
        MOVE_COOLDOWN_MS_MIN: u64 = 5_000, "move.cooldown.ms.min", "milliseconds",
            "The planner leaves a member alone for so long after its first move. Each further move doubles that.";
        MOVE_COOLDOWN_MS_MAX: u64 = 120_000, "move.cooldown.ms.max", "milliseconds",
            "The longest cooldown of a member. Each five minutes without a move take one doubling back, and a join or leave all of them.";
        STANDING_WAIT_MS: u64 = 30_000, "standing.wait.ms", "milliseconds",
            "A standing split is evened out when its members and partitions have not changed for so long.";
        STANDING_WAIT_MS_MAX: u64 = 300_000, "standing.wait.ms.max", "milliseconds",
            "It waits no longer than this for changes to end.";
        STANDING_START_MS: u64 = 10_000, "standing.start.ms", "milliseconds" internal,
            "The first members of a standing split do not wait, as long as each joins within this time of the one before.";
        SLOW_STILL_MS_MIN: u64 = 2_000, "slow.still.ms.min", "milliseconds" internal,
            "A member is stalled when it has committed none of its records for so long, and for three times its usual time between two commits. Members that commit more often get one record after the first gap of a slice, until one has committed across a gap.";
        SLOW_SEARCH_MS: u64 = 30_000, "slow.search.ms", "milliseconds" internal,
            "They are delivered in portions that get a member through all of them in this time. After twice this time no member is held back for them any more. The window of a member that has not committed for this long is twice what its speed asks for.";
        SLOW_WAIT_MS_MAX: u64 = 600_000, "slow.wait.ms.max", "milliseconds",
            "The key of a slow record waits for a member without work as long as its last member stood at it: at least 30 s, at most this.";
        SLICE_ID_QUARANTINE_MS: u64 = 604_800_000, "slice.id.quarantine.ms", "milliseconds",
            "How long a retired slice id rests before it names another slice: applications store offsets and come back to them. Ids below 128 can return sooner when they are short.";
        MEMBER_RECONNECT_MS: u64 = 5_000, "member.reconnect.ms", "milliseconds" internal,
            "How long a member may be without a connection before the broker stops taking other clients with its client id and address for it. The member stays in its group until its session expires.";
        MEMBER_RECONNECT_AFTER_RESTART_MS: u64 = 15_000, "member.reconnect.after.restart.ms", "milliseconds" internal,
            "The same for a member that has not connected since the broker started: by then clients wait up to 10 s between two attempts.";
        STRAY_FETCH_MS: u64 = 3_000, "stray.fetch.ms", "milliseconds" internal,
            "How long a Fetch outside a member's new slice waits for that member to fetch the slice, if it has the member's client id, address and library.";
        LOOKALIKE_WAIT_MS_MAX: u64 = 15_000, "lookalike.wait.ms.max", "milliseconds" internal,
            "How long such a Fetch waits for that member to revoke the partition, or to fetch its slice before the slices merge.";
        START_LOOKUP_MS: u64 = 30_000, "start.lookup.ms", "milliseconds" internal,
            "How long the new owner of a partition without a commit is told its predecessor's start as the end, from its first lookup on. Its first Fetch ends that.";
        EVICTED_REJOIN_MS: u64 = 10_000, "evicted.rejoin.ms", "milliseconds",
            "How long tools cannot reset or delete the offsets of a group whose members a node has removed, as at a release. The first member that joins again ends that.";
        SILENT_WAIT_MS_MIN: u64 = 300_000, "silent.wait.ms.min", "milliseconds",
            "How long beyond its session a member keeps its assignment that has stopped its heartbeats at a move of the broker, or three times its rebalance timeout if that is longer. elastic.removed.wait.ms replaces both.";
        RELEASE_PAUSE_MS_MAX: u64 = 7_000, "release.pause.ms.max", "milliseconds" internal,
            "How long a member of a released group waits for the others to revoke. It then gets partitions again until they have.";
        CONSUMING_SIGN_MS: u64 = 1_000, "consuming.sign.ms", "milliseconds" internal,
            "How long a Fetch shows that a member has not paused a partition. A commit with progress counts half a planning interval longer.";
        MEASURED_OVER_MS_MIN: u64 = 500, "measured.over.ms.min", "milliseconds" internal,
            "Shortest time over which a rate is measured.";
        LOAD_HORIZON_MS: u64 = 60_000, "load.horizon.ms", "milliseconds" internal,
            "The records that are expected within this time count beside the backlog in `anabranch_group_desired_members`, and those of half to twice this time in a split.";
        COUNT_WAIT_MS: u64 = 50, "count.wait.ms", "milliseconds" internal,
            "How long slots without an owner wait for their records to be counted before one member gets them all.";
        HEARTBEAT_WHILE_IDLE_MS: i32 = 500, "heartbeat.while.idle.ms", "milliseconds" internal,
            "Longest heartbeat interval of KIP-848 members while one is idle; twice this while a partition is split. Not for librdkafka.";
    }

    "Members and their connections" {
        CONNECTIONS_KNOWN_MAX: usize = 20_000, "connections.known.max", "connections",
            "Connections of which it is known which member speaks on them; the oldest is forgotten first. As many as can be open by default.";
        CONNECTION_MEMBERS_MAX: usize = 4, "connection.members.max", "members",
            "Members that are known by their connection, the latest of them. Client libraries have one on a connection.";
        FETCHES_WATCHED_MAX: usize = 200_000, "fetches.watched.max", "partitions",
            "Partitions, over all connections, of which the last Fetch is remembered. For others, only commits show seeks and pauses.";
        SLICES_SEEN_MAX: usize = 512, "slices.seen.max", "partitions",
            "Partitions of which a connection's last fetched slice is remembered; for others the slice is found by the member.";
        INTRODUCTIONS_MAX: usize = 20_000, "introductions.max", "clients",
            "Pairs of client id and address whose client software is remembered for connections on which it is not told.";
        CLIENT_ID_BYTES_REMEMBERED_MAX: usize = 256, "client.id.bytes.remembered.max", "bytes",
            "Length of a client id that is remembered so; longer ones are not made by client libraries.";
    }

    "Security" {
        LOGINS_PENDING_MAX: usize = 2_048, "logins.pending.max", "connections",
            "Connections in a TLS handshake or their first SASL exchange. Further ones are closed, and clients try again.";
        LOGINS_PENDING_PER_ADDRESS_MAX: usize = 512, "logins.pending.per.address.max", "connections",
            "The same from one address, so that one host cannot keep the others from logging in.";
        LOGIN_MS_MAX: u64 = 10_000, "login.ms.max", "milliseconds",
            "Time for the TLS handshake and the first SASL exchange together.";
        LOGIN_FRAME_BYTES_MAX: usize = 16 * KIB, "login.frame.bytes.max", "bytes",
            "Largest request before the SASL login, except for a token. A SCRAM or PLAIN message has a few hundred bytes.";
        LOGIN_TOKEN_BYTES_MAX: usize = 512 * KIB, "login.token.bytes.max", "bytes",
            "Largest request with a token of OAUTHBEARER, as in Kafka.";
        LOGIN_TOKENS_BUDGET_BYTES: usize = 64 * MIB, "login.tokens.budget.bytes", "bytes",
            "Memory for all such requests that exceed login.frame.bytes.max. Further ones wait.";
        LOGIN_FRAMES_MAX: usize = 8, "login.frames.max", "requests",
            "Requests before the SASL login. A client needs up to five.";
        LOGIN_FAILURE_DELAY_MS: u64 = 100, "login.failure.delay.ms", "milliseconds",
            "Delay of the response to a failed login, as in Kafka.";
        PASSWORD_CHECKS_MAX: usize = 2, "password.checks.max", "threads",
            "Passwords of PLAIN that are checked at one time. Each check takes milliseconds of CPU.";
        PASSWORD_CACHE_MS: u64 = 60_000, "password.cache.ms", "milliseconds",
            "How long a password that passed is recognized without such a check, unless its credential changes.";
        JWKS_BYTES_MAX: usize = MIB, "jwks.bytes.max", "bytes",
            "Size of the key set of OAUTHBEARER.";
        JWKS_TIMEOUT_MS: u64 = 5_000, "jwks.timeout.ms", "milliseconds",
            "Time to download the key set, and the longest that a login waits for it.";
        JWKS_RETRY_MS: u64 = 10_000, "jwks.retry.ms", "milliseconds",
            "Least time until the key set is read again, after a failure or for a token with an unknown key.";
        JWKS_GRACE_MS: u64 = 86_400_000, "jwks.grace.ms", "milliseconds",
            "How long keys that are due for a refresh stay in use while their source fails.";
        CONSOLE_SESSION_MS: u64 = 28_800_000, "console.session.ms", "milliseconds",
            "How long a login to the console lasts.";
        CONSOLE_SESSIONS_MAX: usize = 32, "console.sessions.max", "sessions",
            "Logins of one user to the console. A further one ends the oldest.";
        USERS_MAX: usize = 10_000, "users.max", "users",
            "SCRAM users. All are in memory and in every snapshot.";
        USER_NAME_BYTES_MAX: usize = 255, "user.name.bytes.max", "bytes",
            "Length of a user name.";
        SCRAM_SALT_BYTES_MAX: usize = 256, "scram.salt.bytes.max", "bytes",
            "Length of the salt of a credential.";
        SCRAM_ITERATIONS_MIN: u32 = 4_096, "scram.iterations.min", "iterations",
            "Fewest iterations of a credential, as in Kafka.";
        SCRAM_ITERATIONS_MAX: u32 = 16_384, "scram.iterations.max", "iterations",
            "Most iterations of a credential, as in Kafka.";
        ACLS_MAX: usize = 100_000, "acls.max", "rules",
            "ACLs. All are in memory and in every snapshot, and are copied at each change.";
        ACL_TEXT_BYTES_MAX: usize = 1_024, "acl.text.bytes.max", "bytes",
            "Length of the resource name or the principal of an ACL.";
        ACL_FILTERS_MAX: usize = 1_000, "acl.filters.max", "filters",
            "Filters in one DeleteAcls request. Each is compared with every rule.";
        QUOTA_ENTITIES_MAX: usize = 10_000, "quota.entities.max", "entities",
            "Users, client ids and pairs of them that have quotas.";
        QUOTA_NAME_BYTES_MAX: usize = 1_024, "quota.name.bytes.max", "bytes",
            "Length of a user or a client id in a quota. Client ids that agree in so many bytes share a default quota.";
        QUOTA_BUCKETS_MAX: usize = 10_000, "quota.buckets.max", "buckets",
            "Quotas in use that are counted by client id. Further client ids of a user share one.";
        QUOTA_BURST_MS: u64 = 11_000, "quota.burst.ms", "milliseconds",
            "How much of its rate an idle client may use at once. Kafka measures over the same time.";
        QUOTA_DEBT_MS_MAX: u64 = 60_000, "quota.debt.ms.max", "milliseconds",
            "Longest time that a client waits for what it has used.";
        QUOTA_SHORT_DELAY_MS_MAX: u64 = 1_000, "quota.short.delay.ms.max", "milliseconds" internal,
            "Longest single delay for consumer_byte_rate and request_percentage. Some clients send heartbeats and commits on the same connection.";
        TLS_SEND_BUFFER_BYTES_MAX: usize = 32 * KIB, "tls.send.buffer.bytes.max", "bytes" internal,
            "Encrypted bytes that a connection holds while its socket is full, besides the memory for responses.";
        TLS_FILE_BYTES_MAX: usize = 16 * MIB, "tls.file.bytes.max", "bytes",
            "Size of a file with certificates, a key or revocation lists.";
        TLS_RELOAD_MS: u64 = 30_000, "tls.reload.ms", "milliseconds",
            "How often those files are read to see whether they changed.";
    }

    "Retention" {
        RETENTION_CLOCK_SPEED: u64 = 24, "retention.clock.speed", "times real time",
            "How fast the clock that retention goes by may catch up with the wall clock. After a jump of a year nothing is deleted at once: the clock needs two weeks to get there; a weekend that the machine was off takes two hours.";
        RETENTION_CLOCK_NOTE_MS: u64 = 3_600_000, "retention.clock.note.ms", "milliseconds" internal,
            "How often that clock is written to the journal: what a restart may cost in deferred deletion.";
        RETENTION_CLOCK_SETBACK_MS_MAX: u64 = 30 * 86_400_000, "retention.clock.setback.ms.max", "milliseconds",
            "How long the broker runs with a wall clock before the latest time that it has seen, until it takes that time for the wrong one. Until then retention returns to it at once when the wall clock does.";
    }
}
