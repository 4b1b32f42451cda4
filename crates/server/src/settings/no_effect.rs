//! Settings of Kafka and of its images that have nothing to act on here, each with the reason.
//!
//! Those that the broker also shows to administration tools are in core's table of broker keys, which goes first.

pub(super) const CLUSTER_ID: &str = "a new data directory gets a random cluster id";

/// The reason, and the names that it holds for. A name that ends in a dot stands for all that begin with it. The
/// first match counts.
#[rustfmt::skip] // One name a line would be three screens.
const REASONS: &[(&str, &[&str])] = &[
    ("there is no separate controller; its listeners are not opened", &["controller.listener.names"]),
    ("there is no separate controller",
        &["controller.quorum.voters", "controller.quorum.bootstrap.servers", "initial.controllers",
          "process.roles", "controller.", "broker.heartbeat.interval.ms", "broker.session.timeout.ms",
          "initial.broker.registration.timeout.ms", "early.start.listeners", "server.max.startup.time.ms",
          "control.plane.listener.name", "enable.kraft", "kraft.version", "skip.kraft.storage.init"]),
    (CLUSTER_ID, &["cluster.id", "kraft.cluster.id"]),
    ("clients may use every listener", &["client.listener.name"]),
    ("there is one node",
        &["inter.broker.", "security.inter.broker.protocol", "replica.", "replication.quota.", "follower.", "leader.",
          "unclean.", "controlled.shutdown.", "broker.id.generation.enable", "reserved.broker.max.id",
          "request.timeout.ms", "socket.connection.setup."]),
    ("there is no ZooKeeper", &["zookeeper."]),
    ("metadata is stored in the data directory", &["metadata.", "internal.metadata."]),
    ("there is one data directory",
        &["alter.log.dirs.", "cordoned.log.dirs", "log.dir.failure.timeout.ms", "num.replica.alter.log.dirs.threads"]),
    ("share groups need no share coordinator or assignor here", &["share.", "group.share."]),
    ("there are no streams groups", &["group.streams."]),
    ("a transaction ends with one write to the journal, which also keeps its state",
        &["transaction.", "transactional.", "add.partitions.to.txn."]),
    ("there is no tiered storage", &["remote.", "log.local.retention."]),
    ("the cleaner has one thread, and buffers of a fixed size", &["log.cleaner."]),
    ("quotas allow a burst of 11 s, and are set by kafka-configs.sh alone", &["quota.", "client.quota."]),
    ("max.connections and max.connections.per.ip are the only limits on connections",
        &["max.connection.creation.rate", "max.connections.per.ip.overrides"]),
    ("record batches always have format 2", &["log.message.format.version", "log.message.downconversion.enable"]),
    ("committed offsets are kept in the journal of the broker, not in a topic",
        &["offsets.commit.", "offsets.load.", "offsets.topic."]),
    ("all partitions share one log", &["log.flush.", "log.roll.jitter.", "log.initial.task.delay.ms"]),
    ("metrics are at /metrics", &["metric.reporters", "metrics.", "kafka.metrics.", "telemetry."]),
    ("the broker loads no Java classes",
        &["alter.config.policy.class.name", "create.topic.policy.class.name", "principal.builder.class",
          "config.providers", "config.providers.", "security.providers"]),
    ("it is for clients, or for a part of Kafka's security that this broker does not have",
        &["ssl.", "tls.", "sasl.", "authorizer.", "super.users", "allow.everyone.if.no.acl.found", "security.protocol",
          "delegation.token.", "connection.failed.authentication.delay.ms"]),
    ("listeners have only TLS and SASL settings of their own", &["listener.name."]),
    ("it tunes a part of Kafka that this broker does not have",
        &["group.coordinator.append.linger.ms", "group.coordinator.threads", "group.coordinator.background.threads",
          "group.coordinator.cached.buffer.max.bytes", "group.consumer.assignment.interval.ms",
          "group.consumer.max.assignment.interval.ms", "group.consumer.min.assignment.interval.ms",
          "group.consumer.migration.policy", "group.consumer.regex.refresh.interval.ms",
          "delete.records.purgatory.", "fetch.purgatory.", "producer.purgatory.",
          "producer.id.expiration.check.interval.ms",
          "max.request.partition.size.limit", "socket.listen.backlog.size", "unstable."]),
    ("Kafka 3.0 removed it; use listeners and advertised.listeners",
        &["port", "host.name", "advertised.port", "advertised.host.name"]),
    ("it belongs to Confluent Platform", &["confluent.", "rest."]),
];

impl super::Settings {
    /// Returns the names that a file of settings may have. One that ends in a dot stands for all that begin with it.
    pub fn accepted_names() -> std::collections::BTreeSet<&'static str> {
        let own = super::ITEMS
            .iter()
            .flat_map(|item| item.kafka_names.iter().copied().chain([item.name]));
        let without_effect = REASONS.iter().flat_map(|(_, names)| names.iter().copied());
        own.chain(super::kafka::keys().map(|key| key.name))
            .chain(without_effect)
            .chain(["listener.security.protocol.map", super::security::ALLOW_PLAINTEXT])
            .collect()
    }
}

/// Returns why the setting `name` has no effect here; `None` if the table does not have it.
pub(super) fn reason(name: &str) -> Option<&'static str> {
    let matches = |known: &&str| *known == name || (known.ends_with('.') && name.starts_with(known));
    let (why, _) = REASONS.iter().find(|(_, names)| names.iter().any(matches))?;
    Some(why)
}
