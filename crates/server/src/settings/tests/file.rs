//! `server.properties`, as shipped and as edited.

use super::*;
use crate::settings::decode_file;

/// The settings of a single KRaft node.
const KRAFT: &str = "\
# One node
process.roles=broker,controller
node.id=4
controller.quorum.bootstrap.servers=localhost:9093
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
inter.broker.listener.name=PLAINTEXT
advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_SSL:SASL_SSL
num.io.threads=8
log.dirs=/srv/logs
num.partitions=6
share.coordinator.state.topic.min.isr=1
zookeeper.connection.timeout.ms=18000
";

#[test]
fn every_line_of_kafkas_file_takes_effect_or_is_named() {
    let resolved = accepted(&sources(KRAFT, &[]));
    assert_eq!(
        listeners(&resolved),
        ["PLAINTEXT://0.0.0.0:9092 as localhost:9092"]
    );
    assert_eq!(resolved.settings.server.node_id, 4);
    assert_eq!(resolved.settings.server.data_dir.to_str(), Some("/srv/logs"));
    assert_eq!(value(&resolved, "num.partitions"), Some("6"));
    for (at, line) in KRAFT.lines().enumerate().skip(1) {
        let origin = format!("server.properties:{}:1", at + 1);
        if !resolved
            .set_by_someone()
            .any(|(_, set)| set.to_string() == origin)
        {
            let (name, _) = line.split_once('=').unwrap();
            assert_warns(&resolved, &format!("{origin}: {name} has no effect here"));
        }
    }
}

#[test]
fn the_syntax_is_javas() {
    for text in [
        "num.partitions: 6",
        "  num.partitions   6  \t\r\n",
        "! note\rnum.partitions=6\r",
        "num.parti\\\n    tions=\\u0036",
        "num.partitions=6\\",
        "# in C:\\users\\kafka\\\nnum.partitions:6",
        "\u{a0} num.partitions\u{a0}=\u{a0}6",
        "node.id:1\n\u{feff}num.partitions=6",
    ] {
        let resolved = accepted(&sources(text, &[]));
        assert_eq!(value(&resolved, "num.partitions"), Some("6"), "{text:?}");
        assert_eq!(resolved.warnings, [""; 0], "{text:?}");
    }
    assert_rejected(
        &sources("node.id=1\nlog.dirs=C:\\users", &[]),
        "server.properties:2:1: \\u is not",
    );
}

#[test]
fn the_last_of_two_lines_counts() {
    let resolved = accepted(&sources("num.partitions=many\nnum.partitions=6", &[]));
    assert_eq!(value(&resolved, "num.partitions"), Some("6"));
    assert_warns(
        &resolved,
        ":1:1: num.partitions has no effect: server.properties:2:1 replaces it",
    );

    let resolved = accepted(&sources("node.id=2\nbroker.id=0\nlog.dirs=/a\nlog.dir=/b", &[]));
    assert_eq!(resolved.settings.server.node_id, 2);
    assert!(resolved.settings.upstream.has_node_id);
    assert!(
        !accepted(&sources("log.dirs=/a", &[]))
            .settings
            .upstream
            .has_node_id
    );
    assert_eq!(resolved.settings.server.data_dir.to_str(), Some("/a"));
    assert_warns(&resolved, "log.dir has no effect");
}

#[test]
fn an_unknown_name_is_a_warning_as_in_kafka() {
    for text in ["node.id=1\nnum.partition=6", "node.id:1\nnum.partition:6"] {
        assert_warns(&accepted(&sources(text, &[])), "did you mean \"num.partitions\"?");
    }
    assert_rejected(&sources("num.partitions=many", &[]), "`many` is not a value");
}

#[test]
fn other_files_are_not_taken_for_properties() {
    assert_rejected(
        &sources("services:\n  kafka: {}", &[]),
        "no line of this file is a broker setting",
    );
    assert_rejected(
        &sources("node.id=1\nKAFKA_LISTENERS=A://:1", &[]),
        "sets an environment variable",
    );
    assert_rejected(
        &named("broker.conf", "data = \"/a\"\nnode.id = one"),
        "not valid TOML",
    );
    assert_rejected(&named("notes.txt", "buy milk"), "not valid TOML");
    assert_rejected(&named("broker.toml", KRAFT), "end its name in .properties");
    assert_eq!(
        value(&accepted(&named("/dev/stdin", KRAFT)), "num.partitions"),
        Some("6")
    );
}

#[test]
fn toml_stays_toml_under_any_name() {
    let resolved = accepted(&sources("data = \"/a\" # here", &[]));
    assert_eq!(resolved.settings.server.data_dir.to_str(), Some("/a"));
}

#[test]
fn values_that_only_kafka_has_are_fitted_and_named() {
    let file = "broker.id=-1\nmax.connections=2147483647\nconnections.max.idle.ms=-1\nqueued.max.request.bytes=-1\n\
                group.coordinator.rebalance.protocols=classic,share";
    let resolved = accepted(&sources(file, &[]));
    assert_eq!(resolved.warnings.len(), 5, "{:?}", resolved.warnings);
    assert_eq!(resolved.settings.server.node_id, 1);
    assert_eq!(resolved.settings.server.limits.connections_max, 10_000_000);
    assert_eq!(
        resolved.settings.server.limits.idle_timeout.as_secs(),
        7 * 24 * 3600
    );
    assert_eq!(
        value(&resolved, "group.coordinator.rebalance.protocols"),
        Some("classic")
    );
    accepted(&sources(
        "default.replication.factor=3\ncompression.type=gzip",
        &[],
    ));
    assert_rejected(
        &named("broker.toml", "max.connections = 2147483647"),
        "out of range",
    );
    assert_rejected(&sources("max.connections.per.ip=0", &[]), "out of range");
}

#[test]
fn sizes_and_durations_take_units() {
    let resolved = accepted(&named(
        "broker.toml",
        "log.retention.bytes = \"10GB\"\nlog.retention.ms = \"7d\"",
    ));
    assert_eq!(value(&resolved, "log.retention.bytes"), Some("10000000000"));
    assert_eq!(value(&resolved, "log.retention.ms"), Some("604800000"));
    assert_rejected(&sources("log.retention.hours=7d", &[]), "`7d` is not a value");
}

#[test]
fn files_are_decoded_as_editors_save_them() {
    let text = "# Größe\r\nnum.partitions=6\r\n";
    let marked = format!("\u{feff}{text}");
    let utf16 =
        |text: &str, order: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(order).collect::<Vec<u8>>();
    for bytes in [
        text.as_bytes().to_vec(),
        marked.as_bytes().to_vec(),
        utf16(&marked, u16::to_le_bytes),
        utf16(&marked, u16::to_be_bytes),
    ] {
        assert_eq!(decode_file(&bytes).as_deref(), Ok(text), "{bytes:?}");
    }
    let appended = "super.users=User:ann\r\n";
    let mixed = decode_file(&[utf16(&marked, u16::to_le_bytes), appended.into()].concat()).unwrap();
    assert_rejected(&sources(&mixed, &[]), "save it as UTF-8");
    for bytes in [
        [&b"# Gr\xfc\xdfe\n"[..], "data = \"/srv/müller\"".as_bytes()].concat(),
        utf16(appended, u16::to_le_bytes),
        utf16(appended, u16::to_be_bytes),
        [text.into(), utf16(appended, u16::to_le_bytes)].concat(),
        marked.chars().flat_map(|c| u32::from(c).to_le_bytes()).collect(),
    ] {
        assert!(
            decode_file(&bytes).unwrap_err().contains("save it as UTF-8"),
            "{bytes:?}"
        );
    }
}
