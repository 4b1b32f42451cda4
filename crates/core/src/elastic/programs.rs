//! Ready-made consumers, which teams configure and do not write: whether each may be split, and with which
//! settings.
//!
//! The broker, `advise`, `group enable` and `docs/reference/programs.md` go by this table. A client id may
//! hold a split back, and never allows one.

/// Kafka Connect calls the consumers of a sink `connector-consumer-NAME-TASK`.
const CONNECT_TASK_PREFIX: &str = "connector-consumer-";

/// librdkafka's default client id, which many programs keep.
pub const LIBRDKAFKA_CLIENT_ID: &str = "rdkafka";

/// Whether a program may be split. All assume that its configuration stores no offset as an id or a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Safety {
    /// With its default settings, if its records and what it writes to pass items 1 and 12 of the checklist.
    Safe,
    /// Only with other settings, or at a price.
    Conditional,
    /// With no settings.
    Never,
    /// It is not known.
    Unknown,
}

impl Safety {
    /// Returns the verdict in a few words.
    pub fn words(self) -> &'static str {
        match self {
            Self::Safe => "safe only if its data allows",
            Self::Conditional => "safe only on conditions",
            Self::Never => "never safe",
            Self::Unknown => "not known to be safe",
        }
    }
}

/// One row of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Program {
    /// Its name.
    pub name: &'static str,
    /// The verdict.
    pub safety: Safety,
    /// The reason, as a clause.
    pub reason: &'static str,
    /// What to set or avoid, as a clause; empty if there is nothing.
    pub settings: &'static str,
    /// The version that was run in a split group; `None` if its source was only read.
    pub run_version: Option<&'static str>,
    /// Its default client id, or the beginning of that if it ends in a hyphen.
    pub client_id: Option<&'static str>,
    /// Its classes, if it is a sink connector.
    pub classes: &'static [&'static str],
    /// Whether a split can lose or misorder records with its usual settings. That is a sign against a split.
    pub is_harmed: bool,
}

const fn row(name: &'static str, safety: Safety, reason: &'static str) -> Program {
    Program {
        name,
        safety,
        reason,
        settings: "",
        run_version: None,
        client_id: None,
        classes: &[],
        is_harmed: false,
    }
}

/// All known programs.
pub const PROGRAMS: &[Program] = &[
    Program {
        settings: "name the connector with `anabranch group enable --connector CLASS`",
        run_version: Some("4.3.1"),
        client_id: Some(CONNECT_TASK_PREFIX),
        ..row(
            "Kafka Connect",
            Safety::Conditional,
            "the worker flushes and commits at a revocation, so it depends on the connector",
        )
    },
    Program {
        settings: "do not set `pk.mode=kafka`",
        classes: &["io.confluent.connect.jdbc.JdbcSinkConnector"],
        ..row(
            "Confluent's JDBC sink",
            Safety::Safe,
            "it leaves offsets to the worker, but rows go stale unless each has one key, and foreign keys or unique values across rows make tasks fail",
        )
    },
    Program {
        classes: &["io.aiven.kafka.connect.http.HttpSinkConnector"],
        ..row(
            "Aiven's HTTP sink",
            Safety::Safe,
            "it leaves offsets to the worker, but the endpoint gets more requests at once, in order only for each key",
        )
    },
    Program {
        settings: "set `external.version.header`, or `key.ignore=true`, with which a repeated record can become a second document",
        classes: &["io.confluent.connect.elasticsearch.ElasticsearchSinkConnector"],
        ..row(
            "Confluent's Elasticsearch sink",
            Safety::Conditional,
            "by default offsets are its document versions, so it loses updates after a split",
        )
    },
    Program {
        settings: "set `ignorePartitionsWhenBatching=true`, and never `exactlyOnce`",
        classes: &["com.clickhouse.kafka.connect.ClickHouseSinkConnector"],
        ..row(
            "ClickHouse's sink",
            Safety::Conditional,
            "by default it fails when offsets fall",
        )
    },
    Program {
        classes: &["io.confluent.connect.s3.S3SinkConnector"],
        ..row(
            "Confluent's S3 sink",
            Safety::Never,
            "offsets name its files, so a retry may not overwrite the first attempt",
        )
    },
    Program {
        classes: &[
            "com.snowflake.kafka.connector.SnowflakeSinkConnector",
            "com.snowflake.kafka.connector.SnowflakeStreamingSinkConnector",
        ],
        ..row("Snowflake's sink", Safety::Never, "it keeps offsets of its own")
    },
    Program {
        run_version: Some("4.22"),
        ..row(
            "Apache Camel",
            Safety::Safe,
            "it processed each record once and in key order",
        )
    },
    Program {
        settings: "set `message_marking.after: true`, and turn the exporter's `sending_queue` off",
        run_version: Some("0.165"),
        client_id: Some("otel-collector"),
        is_harmed: true,
        ..row(
            "OpenTelemetry Collector",
            Safety::Conditional,
            "with its default marking it loses records at a revocation",
        )
    },
    Program {
        settings: "store `_offset % 70368744177664` in place of `_offset`",
        run_version: Some("26.11"),
        client_id: Some("ClickHouse-"),
        is_harmed: true,
        ..row(
            "ClickHouse's Kafka engine",
            Safety::Conditional,
            "a `ReplacingMergeTree` with `_offset` as its version ignores updates after a split",
        )
    },
    Program {
        settings: "set `queue.type=\"Direct\"`",
        run_version: Some("8.2302"),
        client_id: Some(LIBRDKAFKA_CLIENT_ID),
        ..row("rsyslog", Safety::Conditional, "its queue breaks key order")
    },
    Program {
        settings: "set `enable_auto_commit=False`",
        run_version: Some("2.48"),
        client_id: Some(LIBRDKAFKA_CLIENT_ID),
        ..row(
            "Arroyo",
            Safety::Conditional,
            "with automatic commits it stops committing when offsets fall",
        )
    },
    Program {
        settings: "do not split the groups that it follows either",
        client_id: Some(LIBRDKAFKA_CLIENT_ID),
        ..row(
            "Sentry's post-processing",
            Safety::Never,
            "it compares offsets across groups, and stalls",
        )
    },
    Program {
        settings: "use a record listener, or throw `BatchListenerFailedException` for every failure of a batch listener, and leave `seekAfterError` on; `asyncAcks` work with 3.3.14, where a handover can repeat a few records",
        run_version: Some("3.3.4, 3.3.14 and 4.2.0"),
        ..row(
            "Spring Kafka",
            Safety::Conditional,
            "its error handler retries a failed batch even after a revocation, which breaks key order, and behind `CommonDelegatingErrorHandler` 3.3.14 then loses records; asynchronous acknowledgements stall in 3.3.4",
        )
    },
    Program {
        settings: "turn `acknowledgements` on",
        client_id: Some("vector"),
        ..row(
            "Vector",
            Safety::Conditional,
            "with acknowledgements it drains its records at a revocation",
        )
    },
    row(
        "Dapr",
        Safety::Safe,
        "nothing in version 1.18 breaks the checklist",
    ),
    Program {
        settings: "split it only if it needs no key order",
        client_id: Some("logstash-"),
        is_harmed: true,
        ..row(
            "Logstash",
            Safety::Conditional,
            "it commits records that are only queued",
        )
    },
    Program {
        settings: "split it only if it needs no key order",
        ..row(
            "Fluent Bit",
            Safety::Conditional,
            "it commits records that are only queued",
        )
    },
    Program {
        settings: "set `kafka_version`",
        client_id: Some("Telegraf"),
        ..row(
            "Telegraf",
            Safety::Conditional,
            "each handover repeats up to 1,000 records for each member",
        )
    },
    Program {
        settings: "use the input `kafka` with `checkpoint_limit: 1`",
        ..row(
            "Bento",
            Safety::Conditional,
            "each handover repeats up to 1,024 records, and the library of `kafka_franz` is too old",
        )
    },
    Program {
        settings: "never set `elastic.handover=seamless`",
        ..row(
            "Knative",
            Safety::Conditional,
            "a handover repeats the calls in flight, and event ids that are made from offsets change",
        )
    },
    row("Filebeat", Safety::Unknown, "it uses a fork of sarama"),
];

/// Returns whether a client id is the default one of a sink's task.
pub fn is_connect_task(client_id: &str) -> bool {
    client_id.starts_with(CONNECT_TASK_PREFIX)
}

/// Returns the shortest alias that Kafka Connect accepts for a class: `S3Sink` for
/// `io.confluent.connect.s3.S3SinkConnector`.
fn alias(class: &str) -> &str {
    let name = class.rsplit('.').next().unwrap_or(class);
    name.strip_suffix("Connector").unwrap_or(name)
}

impl Program {
    /// Iterates over the programs whose default client id this is.
    pub fn with_client_id(client_id: &str) -> impl Iterator<Item = &'static Self> {
        let fits = move |own: &str| own == client_id || (own.ends_with('-') && client_id.starts_with(own));
        PROGRAMS
            .iter()
            .filter(move |program| program.client_id.is_some_and(fits))
    }

    /// Returns the connector of a `connector.class`. Several vendors use the same aliases, so only a full
    /// name finds a safe one.
    pub fn of_connector(class: &str) -> Option<&'static Self> {
        PROGRAMS.iter().find(|program| {
            let may_be_alias = program.safety != Safety::Safe && !class.contains('.');
            let fits =
                |own: &&str| *own == class || (may_be_alias && alias(own).eq_ignore_ascii_case(alias(class)));
            program.classes.iter().any(fits)
        })
    }

    /// Returns the name and the [verdict](Self::verdict), without a full stop.
    pub fn sentence(&self) -> String {
        format!("{} {}", self.name, self.verdict())
    }

    /// Returns the safety, its reason and the settings, in words that follow the name.
    pub fn verdict(&self) -> String {
        let separator = if self.settings.is_empty() { "" } else { "; " };
        let evidence = self
            .run_version
            .map_or("source read, not run".to_owned(), |version| {
                format!("run with {version}")
            });
        let data = if self.safety == Safety::Conditional && !self.classes.is_empty() {
            "; its data must allow a split too (checklist items 1 and 12)"
        } else {
            ""
        };
        format!(
            "is {} ({evidence}): {}{separator}{}{data}",
            self.safety.words(),
            self.reason,
            self.settings
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alias_finds_only_connectors_that_are_not_safe() {
        for (class, safety) in [
            ("S3Sink", Some(Safety::Never)),
            ("S3SinkConnector", Some(Safety::Never)),
            ("io.confluent.connect.jdbc.JdbcSinkConnector", Some(Safety::Safe)),
            ("JdbcSinkConnector", None),
            ("org.example.JdbcSinkConnector", None),
        ] {
            assert_eq!(
                Program::of_connector(class).map(|program| program.safety),
                safety,
                "{class}"
            );
        }
    }
}
