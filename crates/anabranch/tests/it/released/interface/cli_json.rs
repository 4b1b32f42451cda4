//! Lists the fields of what commands print with `--format json`, by running them against the fixture.

use serde_json::Value;

use super::Entries;
use crate::released::fixture::{Fixture, Server, text};
use crate::support::{Run, finish, run};

/// Command lines, in an order in which each succeeds.
const COMMANDS: &[&str] = &[
    "version",
    "health",
    "cluster",
    "config list",
    "decisions",
    "top --once --group billing",
    "topic list",
    "topic describe orders",
    "topic queues jobs",
    "group list",
    "group describe billing",
    "group explain billing",
    "group plan billing",
    "group split billing orders:0 --dry-run",
    "group merge billing orders:0 --dry-run",
    "advise audit --watch 1s --rate 10 --members 2",
    "group enable audit --dry-run",
    "group enable audit",
    "group pause billing",
    "group resume billing",
    "group reset audit --topic refunds --to-offset 20",
    "group delete audit",
    "topic create scratch",
    "topic alter scratch --set retention.ms=60000",
    "produce scratch",
    "topic delete scratch",
    "consume orders --partition 1 --until-end --output json",
];

/// Fields that are null or not depending on the moment or the machine. They are listed without a type.
const SOMETIMES_NULL: &[&str] = &[
    "desired_members",
    "in_per_s",
    "lag_seconds",
    "next_in_ms",
    "out_per_s",
    "rate",
    "remedy",
    "settled_ms",
    "speed_up",
    "to",
];

pub(super) fn observe(fixture: &Fixture, server: &Server, entries: &mut Entries) {
    add_fields("json serve ", &server.started, entries);
    for line in COMMANDS {
        let has_subcommand = ["config ", "group ", "topic "]
            .iter()
            .any(|name| line.starts_with(name));
        let words = line.split(' ').take(if has_subcommand { 2 } else { 1 });
        let command = words.collect::<Vec<_>>().join(" ");
        add_output(&command, &server.run(&format!("{line} --format json")), entries);
    }

    // These two would otherwise look at the default data directory and ports.
    let http = text(&server.started["http"]).trim_start_matches("http://");
    let examine = |command: &str| {
        let mut program = server.program();
        program.args([
            command,
            "--format",
            "json",
            "--listen",
            &server.kafka,
            "--http",
            http,
            "--data",
        ]);
        finish(
            program.arg(fixture.path("data")).current_dir(fixture.path("")),
            b"",
        )
    };
    add_output("doctor", &examine("doctor"), entries);
    add_output("bundle", &examine("bundle"), entries);

    let demo = "demo --members 1 --records 100 --cost-us 1 --client own --format json";
    add_output("demo", &run(&demo.split(' ').collect::<Vec<_>>()), entries);

    let failed = server.run("topic describe missing --format json");
    add_fields(
        "json error ",
        &serde_json::from_str(&failed.err).unwrap_or_default(),
        entries,
    );
}

/// Adds the fields that only a share group or a dead letter has.
pub(super) fn observe_share_group(entries: &mut Entries) {
    let fixture = Fixture::of(include_bytes!("../../../released/share-groups.tar.gz"));
    let server = fixture.serve_with(&crate::released::share_groups::LASTING);
    server
        .run("topic create dlq.jobs -p 1 -c errors.deadletterqueue.group.enable=true")
        .expect(0);
    server.run("consume dlq.jobs --from start -n 2").expect(0);
    for command in ["group describe", "group explain", "group config", "group redrive"] {
        let run = server.run(&format!("{command} old --format json"));
        add_output(&format!("{command} (share group)"), &run, entries);
    }
}

/// Adds the fields that only a group with an ordering key has.
pub(super) fn observe_ordering_key(entries: &mut Entries) {
    let fixture = Fixture::of(include_bytes!("../../../released/format-8.tar.gz"));
    let server = fixture.serve_with(&["elastic.order=key"]);
    for (command, rest) in [
        ("group explain", "analytics"),
        ("top", "--once --group analytics"),
    ] {
        add_output(
            command,
            &server.run(&format!("{command} {rest} --format json")),
            entries,
        );
    }
}

/// Adds the fields of each document on standard output. A command that prints none shows up as missing
/// entries.
fn add_output(command: &str, run: &Run, entries: &mut Entries) {
    if run.code != 0 {
        eprintln!("`{command}` exited with {}: {}", run.code, run.err);
    }
    for document in serde_json::Deserializer::from_slice(&run.out)
        .into_iter()
        .map_while(Result::ok)
    {
        add_fields(&format!("json {command} "), &document, entries);
    }
}

fn add_fields(path: &str, value: &Value, entries: &mut Entries) {
    let kind = match value {
        Value::Null => None,
        Value::Bool(_) => Some("boolean"),
        Value::Number(_) => Some("number"),
        Value::String(_) => Some("string"),
        Value::Array(elements) => {
            for element in elements {
                add_fields(&format!("{path}[]"), element, entries);
            }
            Some("array")
        }
        Value::Object(fields) => {
            for (name, field) in fields {
                let path = format!("{path}.{name}");
                if !SOMETIMES_NULL.contains(&name.as_str()) {
                    add_fields(&path, field, entries);
                }
                entries.insert(path);
            }
            None
        }
    };
    entries.extend(kind.map(|kind| format!("{} type = {kind}", path.trim_end())));
}
