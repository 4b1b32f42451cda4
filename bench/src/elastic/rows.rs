//! The rows of elastic groups in the table of results.

use crate::broker::Contender::{Durable, KafkaStock};
use crate::table::{Against, Row, row};

const fn most(id: &'static str, what: &'static str, metric: &'static str, target: f64) -> Row {
    row(id, what, metric, Durable, Against::Absolute(target))
}

const fn least(id: &'static str, what: &'static str, metric: &'static str, target: f64) -> Row {
    row(id, what, metric, Durable, Against::AbsoluteAtLeast(target))
}

const fn to_kafka(id: &'static str, what: &'static str, metric: &'static str, target: f64) -> Row {
    row(id, what, metric, Durable, Against::AtLeast(KafkaStock, target))
}

/// The rows beyond the default run, in the order of the printed table. The members' own waits in E1: a heartbeat and a commit, a second each.
/// A row that does not say "seamless" is measured with the default handover, except for the other rows of E3.
pub(crate) const ROWS: &[Row] = &[
    most(
        "E1",
        "join to first record, the broker's part, p99, ms",
        "e1.broker_p99_ms",
        50.0,
    ),
    most(
        "E1",
        "join to first record, librdkafka, KIP-848, slowest, ms",
        "e1_consumer.join_max_ms",
        2100.0,
    ),
    most(
        "E1",
        "join to first record, librdkafka, classic eager, slowest, ms",
        "e1_eager.join_max_ms",
        2100.0,
    ),
    most(
        "E1",
        "join to first record, librdkafka, classic cooperative, slowest, ms",
        "e1_cooperative.join_max_ms",
        2100.0,
    ),
    least(
        "E2",
        "2 members, uniform keys, share of 2-fold",
        "e2_uniform_2.share_of_n",
        0.85,
    ),
    least(
        "E2",
        "4 members, uniform keys, share of 4-fold",
        "e2_uniform_4.share_of_n",
        0.85,
    ),
    to_kafka(
        "E2",
        "8 members, Zipf 1.0, to Parallel Consumer in 1 process",
        "e2_parallel_zipf.records_s",
        1.0,
    ),
    least("E2", "4 members, Zipf 1.0, speed-up", "e2_zipf_4.speed_up", 3.5),
    least("E2", "8 members, Zipf 1.0, speed-up", "e2_zipf_8.speed_up", 6.3),
    to_kafka(
        "E2",
        "8 members, Zipf 1.0, to Kafka with 64 partitions",
        "e2_partitions_64.records_s",
        1.3,
    ),
    least(
        "E2",
        "seamless, 2 members, uniform keys, share of 2-fold",
        "e2_seamless_uniform_2.share_of_n",
        0.9,
    ),
    least(
        "E2",
        "seamless, 4 members, uniform keys, share of 4-fold",
        "e2_seamless_uniform_4.share_of_n",
        0.9,
    ),
    least(
        "E2",
        "seamless, 8 members, uniform keys, share of 8-fold",
        "e2_seamless_uniform_8.share_of_n",
        0.9,
    ),
    least(
        "E2",
        "seamless, 4 members, Zipf 1.0, speed-up",
        "e2_seamless_zipf_4.speed_up",
        3.5,
    ),
    least(
        "E2",
        "seamless, 8 members, Zipf 1.0, speed-up",
        "e2_seamless_zipf_8.speed_up",
        6.3,
    ),
    most(
        "E3",
        "seamless, decision to first record, p50, ms, worst backlog",
        "e3.decided_p50_ms",
        5.0,
    ),
    most("E3", "the same, largest to smallest backlog", "e3.slope", 1.5),
    most(
        "E3",
        "bytes written for a join and its split",
        "e3.state_bytes",
        4096.0,
    ),
    most("E6", "bytes read for each delivered, 2 members", "e6_2.read", 1.3),
    most(
        "E6",
        "bytes opened for each delivered, 2 members",
        "e6_2.opened",
        1.3,
    ),
    most(
        "E6",
        "bytes opened for each delivered, 8 members",
        "e6_8.opened",
        2.0,
    ),
    least("E7", "produce, slices to off, unsplit", "e7.produce", 0.97),
    least(
        "E7",
        "group of one, slices to off, unsplit",
        "e7.group_read",
        0.97,
    ),
    least(
        "E12",
        "exactly once, 8 members on one partition, times one member",
        "e12.speed_up",
        6.0,
    ),
    to_kafka(
        "E12",
        "exactly once, 8 members on one partition, records/s",
        "e12.records_s",
        6.0,
    ),
];
