//! The rows of the default run.

use super::Against::{
    Absolute, AbsoluteAtLeast, AtLeast, AtLeastBeside, AtLeastOrReads, AtLeastOrWrites, AtMost,
    AtMostWithSlowSync, AtMostWithSync,
};
use super::{Against, Row, Sides, promised, row};
use crate::broker::Contender::{Durable, KafkaStock};

const SHARE_GROUP: &str = "Kafka's share group, without order";

const fn main(id: &'static str, what: &'static str, metric: &'static str, against: Against) -> Row {
    row(id, what, metric, Durable, against)
}

impl Row {
    const fn rival(self, name: &'static str) -> Self {
        Self {
            rival: Some(name),
            ..self
        }
    }

    const fn sides(self, name: &'static str, sides: Sides) -> Self {
        Self {
            sides,
            ..self.rival(name)
        }
    }
}

pub(crate) const MAIN_ROWS: &[Row] = &[
    main(
        "E6",
        "The broker's CPU time for a partition that 8 members share",
        "e6_8.cpu_to_alone",
        Absolute(2.5),
    )
    .sides(
        "itself, unsplit",
        Sides::Itself("e6_8.cpu_s_per_gb", "e6_1.cpu_s_per_gb"),
    ),
    main(
        "E6",
        "Bytes read for each byte that those members get",
        "e6_8.read",
        Absolute(2.0),
    ),
    promised(
        "P1",
        "Producing 1 KB records to one partition",
        "p1.mb_s",
        Durable,
        AtLeastOrWrites(KafkaStock, 1.5),
    ),
    main(
        "U1",
        "The broker's CPU time for producing",
        "p1.cpu_s_per_gb",
        AtMost(KafkaStock, 0.25),
    ),
    main(
        "P5",
        "64 producers that wait for each acknowledgement",
        "p5.records_s",
        AtLeast(KafkaStock, 1.0),
    ),
    main(
        "P5",
        "The time of an acknowledgement for a lone producer",
        "p5_1.ack_us",
        AtMostWithSync(KafkaStock, 1.25),
    ),
    main(
        "C2",
        "Catching up on 3 GB",
        "c2_3.mb_s",
        AtLeastOrReads(KafkaStock, 1.2),
    ),
    main(
        "C2",
        "The broker's CPU time for a catch-up",
        "c2_3.cpu_s_per_gb",
        AtMost(KafkaStock, 0.8),
    ),
    main(
        "L1",
        "From producer to consumer at 1,000 records a second, median",
        "l1.p50_us",
        AtMost(KafkaStock, 1.0),
    ),
    main(
        "L1",
        "From producer to consumer at 1,000 records a second, p99",
        "l1.p99_us",
        AtMostWithSlowSync(KafkaStock, 1.0),
    ),
    main(
        "E14",
        "Acknowledgements (p99) beside scrapes and a snapshot of 100,000 partitions",
        "e14.to_quiet",
        Absolute(3.0),
    )
    .sides(
        "itself without them",
        Sides::Itself("e14.busy_p99_ms", "e14.quiet_p99_ms"),
    ),
    main(
        "W1",
        "Acknowledgements (p99) during compaction",
        "k1.p99_ratio",
        Absolute(2.0),
    )
    .sides("itself before", Sides::Itself("k1.p99_ms", "k1.before_p99_ms")),
];

/// The chief rows of share groups and of client libraries, which only `--only` measures.
pub(super) const CLIENT_ROWS: &[Row] = &[
    main(
        "G1",
        "Speed-up of 8 members in key order, with some hot keys",
        "g1_zipf.speed_up",
        AtLeastBeside(KafkaStock, 6.5),
    )
    .rival(SHARE_GROUP),
    main(
        "G1",
        "The same speed-up through a node",
        "g1_node.speed_up",
        AbsoluteAtLeast(5.0),
    ),
    main(
        "G2",
        "Speed-up of 64 members in key order on one partition",
        "g2_1.speed_up",
        AtLeastBeside(KafkaStock, 55.0),
    )
    .rival(SHARE_GROUP),
    main(
        "G4",
        "4 members without order or work",
        "g4_4.records_s",
        AtLeast(KafkaStock, 1.5),
    )
    .rival(SHARE_GROUP),
    main(
        "P6",
        "A librdkafka producer of 1 KB records",
        "p6_librdkafka_1024.records_s",
        AtLeastOrWrites(KafkaStock, 1.15),
    ),
    main(
        "P6",
        "A Java producer of 1 KB records",
        "p6_java_1024.records_s",
        AtLeastOrWrites(KafkaStock, 1.15),
    ),
];

/// The rows of N1. The default run leaves them to `node_page.py`.
pub(super) const NODE_ROWS: &[Row] = &[
    main(
        "N1",
        "Catching up on an unsplit partition",
        "n1.to_direct",
        AbsoluteAtLeast(0.85),
    )
    .sides("Kafka, read directly", Sides::Rival("n1.mb_s", "n1.direct_mb_s")),
    main(
        "N1",
        "The node's CPU time for that catch-up",
        "n1.cpu_s_per_gb",
        Absolute(1.0),
    ),
];

/// The chief rows of E2. The default run leaves drains to the incidents of `node_page.py`.
pub(super) const DRAIN_ROWS: &[Row] = &[
    main(
        "E2",
        "8 members drain one partition: the fraction of an eightfold speed-up",
        "e2_uniform_8.share_of_n",
        AbsoluteAtLeast(0.92),
    )
    .sides(
        "itself with 1 member",
        Sides::Itself("e2_uniform_8.records_s", "e2_1.records_s"),
    ),
    main(
        "E2",
        "8 members drain one partition",
        "e2_parallel_1.records_s",
        AtLeast(KafkaStock, 1.0),
    )
    .rival("Parallel Consumer, 1 process"),
    main(
        "E2",
        "8 members drain one partition",
        "e2_parallel_8.records_s",
        AtLeast(KafkaStock, 1.0),
    )
    .rival("Parallel Consumer, 8 processes"),
    main(
        "E2",
        "8 members drain a backlog with some hot keys",
        "e2_share_group.records_s",
        AtLeast(KafkaStock, 1.0),
    )
    .rival(SHARE_GROUP),
    main(
        "E2",
        "8 members drain a backlog with some hot keys",
        "e2_partitions_8.records_s",
        AtLeast(KafkaStock, 1.3),
    )
    .rival("Kafka, 8 partitions"),
    main(
        "E2",
        "8 members drain a backlog with some hot keys",
        "e2_partitions_1.records_s",
        AtLeast(KafkaStock, 6.0),
    )
    .rival("Kafka, 1 partition"),
    main(
        "E2",
        "Records out of key order in those drains",
        "e2.order_breaks",
        Absolute(0.0),
    ),
];
