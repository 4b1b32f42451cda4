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
        "I1",
        "backlog, 8 default librdkafka members, fraction of the ideal",
        "i1_8.librdkafka",
        AbsoluteAtLeast(0.85),
    )
    .sides(
        "Parallel Consumer, 8 threads",
        Sides::Rival("i1_8.librdkafka", "i1_8.parallel"),
    ),
    main(
        "I1",
        "backlog, 64 default librdkafka members, fraction of the ideal",
        "i1_64.librdkafka",
        AbsoluteAtLeast(0.85),
    )
    .sides(
        "Parallel Consumer, 64 threads",
        Sides::Rival("i1_64.librdkafka", "i1_64.parallel"),
    ),
    main(
        "E2",
        "8 members, uniform keys, fraction of 8-fold",
        "e2_uniform_8.share_of_n",
        AbsoluteAtLeast(0.92),
    )
    .sides(
        "itself with 1 member",
        Sides::Itself("e2_uniform_8.records_s", "e2_1.records_s"),
    ),
    main(
        "E2",
        "8 members, uniform keys",
        "e2_parallel_1.records_s",
        AtLeast(KafkaStock, 1.0),
    )
    .rival("Parallel Consumer, 1 process"),
    main(
        "E2",
        "8 members, uniform keys",
        "e2_parallel_8.records_s",
        AtLeast(KafkaStock, 1.0),
    )
    .rival("Parallel Consumer, 8 processes"),
    main(
        "E2",
        "8 members, Zipf 1.0",
        "e2_share_group.records_s",
        AtLeast(KafkaStock, 1.0),
    )
    .rival(SHARE_GROUP),
    main(
        "E2",
        "8 members, Zipf 1.0",
        "e2_partitions_8.records_s",
        AtLeast(KafkaStock, 1.3),
    )
    .rival("Kafka, 8 partitions"),
    main(
        "E2",
        "8 members, Zipf 1.0",
        "e2_partitions_1.records_s",
        AtLeast(KafkaStock, 6.0),
    )
    .rival("Kafka, 1 partition"),
    main("E2", "records out of order", "e2.order_breaks", Absolute(0.0)),
    main(
        "E6",
        "CPU for each byte, 8 slices to one reader",
        "e6_8.cpu_to_alone",
        Absolute(2.5),
    )
    .sides(
        "itself, unsplit",
        Sides::Itself("e6_8.cpu_s_per_gb", "e6_1.cpu_s_per_gb"),
    ),
    main(
        "E6",
        "bytes read for each delivered, 8 members",
        "e6_8.read",
        Absolute(2.0),
    ),
    main(
        "G1",
        "key order, 8 members, 10 ms, Zipf 1.0, times one member",
        "g1_zipf.speed_up",
        AtLeastBeside(KafkaStock, 6.5),
    )
    .rival(SHARE_GROUP),
    main(
        "N1",
        "unsplit catch-up through a node",
        "n1.to_direct",
        AbsoluteAtLeast(0.6),
    )
    .sides("Kafka, read directly", Sides::Rival("n1.mb_s", "n1.direct_mb_s")),
    main("N1", "the node's CPU for that", "n1.cpu_s_per_gb", Absolute(1.0)),
    main(
        "P6",
        "librdkafka producer, 1 KB",
        "p6_librdkafka_1024.records_s",
        AtLeastOrWrites(KafkaStock, 1.15),
    ),
    main(
        "P6",
        "Java producer, 1 KB",
        "p6_java_1024.records_s",
        AtLeastOrWrites(KafkaStock, 1.15),
    ),
    promised(
        "P1",
        "produce 1 KB, 1 partition",
        "p1.mb_s",
        Durable,
        AtLeastOrWrites(KafkaStock, 1.5),
    ),
    main(
        "U1",
        "CPU-s per GB produced",
        "p1.cpu_s_per_gb",
        AtMost(KafkaStock, 0.25),
    ),
    main(
        "P5",
        "64 synchronous producers",
        "p5.records_s",
        AtLeast(KafkaStock, 1.0),
    ),
    main(
        "P5",
        "a lone synchronous producer, time of an ack",
        "p5_1.ack_us",
        AtMostWithSync(KafkaStock, 1.25),
    ),
    main(
        "C2",
        "catch-up, 3 GB",
        "c2_3.mb_s",
        AtLeastOrReads(KafkaStock, 1.2),
    ),
    main(
        "C2",
        "catch-up, CPU/GB",
        "c2_3.cpu_s_per_gb",
        AtMost(KafkaStock, 0.8),
    ),
    main("L1", "end to end 1k/s, p50", "l1.p50_us", AtMost(KafkaStock, 1.0)),
    main(
        "L1",
        "end to end 1k/s, p99",
        "l1.p99_us",
        AtMostWithSlowSync(KafkaStock, 1.0),
    ),
    main(
        "E14",
        "ack p99 with scrapes and a snapshot, 100,000 partitions, 10,000 groups",
        "e14.to_quiet",
        Absolute(3.0),
    )
    .sides(
        "itself without them",
        Sides::Itself("e14.busy_p99_ms", "e14.quiet_p99_ms"),
    ),
    main("W1", "ack p99 during compaction", "k1.p99_ratio", Absolute(2.0))
        .sides("itself before", Sides::Itself("k1.p99_ms", "k1.before_p99_ms")),
];
