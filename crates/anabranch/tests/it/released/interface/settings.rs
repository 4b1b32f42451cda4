//! Lists the settings of the broker, of topics and of groups, with their defaults and their other names.

use serde_json::Value;

use super::Entries;
use crate::released::fixture::{Server, elements, text};
use crate::support::{finish, program};

/// Kafka's names for settings that have another name here, each with a valid value.
const KAFKA_NAMES: &[(&str, &str)] = &[
    ("log.dirs", "/data"),
    ("log.dir", "/data"),
    ("listeners", "PLAINTEXT://127.0.0.1:9092"),
    ("advertised.listeners", "127.0.0.1:9092"),
    ("broker.id", "7"),
];

/// Kafka settings that are accepted, but that no command lists.
const UNLISTED: &str = "process.roles controller.quorum.voters controller.quorum.bootstrap.servers \
    controller.listener.names listener.security.protocol.map inter.broker.listener.name \
    security.inter.broker.protocol zookeeper.connect metadata.log.dir \
    share.coordinator.state.topic.replication.factor share.coordinator.state.topic.min.isr";

/// Settings that take one of a few words, and the words.
const VALUES: &[(&str, &str)] = &[
    ("durability", "durable relaxed"),
    ("http", "none"),
    ("log.level", "error warn info debug trace"),
    ("log.format", "text json"),
    ("elastic.mode", "slices queues off"),
    ("elastic.order", "partition key none"),
    ("elastic.handover", "revoke seamless"),
    ("elastic.commit.evidence", "previous latest"),
    ("group.consumer.assignors", "uniform range"),
    (
        "group.coordinator.rebalance.protocols",
        "classic classic,consumer",
    ),
    ("log.cleanup.policy", "delete compact"),
    ("log.message.timestamp.type", "CreateTime LogAppendTime"),
];

pub(super) fn observe(server: &Server, entries: &mut Entries) {
    let defaults = list(&[], &[]).expect("`config list` works");
    let rows = elements(&defaults);
    for row in rows {
        add(
            entries,
            "broker",
            text(&row["name"]),
            Some(text(&row["value"])).filter(|value| *value != "-"),
        );
    }
    observe_variables(rows, entries);

    for (name, value) in KAFKA_NAMES {
        let changed = list(&["--changed", "--set", &format!("{name}={value}")], &[]);
        for row in changed.iter().flat_map(elements) {
            entries.insert(format!("setting broker {} alias {name}", text(&row["name"])));
        }
    }
    let accepts = |name: &str, value: &str| list(&["--set", &format!("{name}={value}")], &[]).is_some();
    let is_known = |name: &&str| accepts(name, "1") || accepts(name, "broker,controller");
    for name in UNLISTED.split(' ').filter(is_known) {
        add(entries, "broker", name, None);
    }
    for (name, values) in VALUES {
        for value in values.split(' ').filter(|value| accepts(name, value)) {
            entries.insert(format!("setting broker {name} accepts {value}"));
        }
    }

    // DescribeConfigs also has the settings that are accepted without effect. This broker's values are not
    // all defaults, so only the names count; a new topic and an unknown group inherit none of the changed
    // ones.
    for (name, _) in server.settings(4, "1") {
        add(entries, "broker", &name, None);
    }
    server.run("topic create defaults").expect(0);
    for (scope, resource_type) in [("topic", 2), ("group", 32)] {
        for (name, value) in server.settings(resource_type, "defaults") {
            add(entries, scope, &name, value.as_deref());
        }
    }
}

fn add(entries: &mut Entries, scope: &str, name: &str, default: Option<&str>) {
    entries.insert(format!("setting {scope} {name}"));
    entries.extend(default.map(|value| format!("setting {scope} {name} default = {}", Value::from(value))));
}

/// Gives every setting a value through the environment, and records which variables took effect.
fn observe_variables(rows: &[Value], entries: &mut Entries) {
    for prefix in ["ANABRANCH", "KAFKA"] {
        let variable = |row: &Value| {
            let name = text(&row["name"]).to_uppercase().replace('.', "_");
            let value = match text(&row["value"]) {
                "-" => "1",
                value => value,
            };
            (format!("{prefix}_{name}"), value.to_owned())
        };
        let variables: Vec<_> = rows.iter().map(variable).collect();
        for row in list(&["--changed"], &variables).iter().flat_map(elements) {
            let (name, _) = variable(row);
            if text(&row["origin"]).contains(&name) {
                entries.insert(format!("setting broker {} variable {name}", text(&row["name"])));
            }
        }
    }
}

/// Runs `config list`. Returns `None` if it rejects the flags or variables.
fn list(flags: &[&str], variables: &[(String, String)]) -> Option<Value> {
    let mut command = program();
    command.args(["config", "list", "--format", "json"]).args(flags);
    // The default of `data` depends on this variable.
    command
        .env("XDG_DATA_HOME", "/XDG_DATA_HOME")
        .envs(variables.iter().cloned());
    let run = finish(&mut command, b"");
    (run.code == 0).then(|| run.json())
}
