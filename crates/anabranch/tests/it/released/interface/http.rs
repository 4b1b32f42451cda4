//! Lists HTTP routes, the JSON schemas of the API, and metrics.

use serde_json::Value;

use super::Entries;
use crate::released::fixture::{Server, text};
use crate::support::run;

/// A test of the server crate checks this file against the routes and types that the broker serves.
const OPENAPI: &str = include_str!("../../../../../../docs/openapi.json");

/// Routes outside the API.
const PLAIN_ROUTES: [&str; 4] = ["/", "/healthz", "/readyz", "/metrics"];

/// Metrics that have a sample only once a background task has measured or decided something.
const MEASURED_LATER: &[&str] = &[
    "anabranch_handover_seconds",
    "anabranch_group_stuck_seconds",
    "anabranch_refusals_total",
    "anabranch_errors_total",
    "anabranch_decisions",
    "anabranch_group_desired_members",
    "anabranch_group_hottest_slot_share",
    "anabranch_group_lag_seconds",
];

pub(super) fn observe(server: &Server, entries: &mut Entries) {
    for path in PLAIN_ROUTES.iter().filter(|path| server.get(path).is_some()) {
        entries.insert(format!("route GET {path}"));
    }
    let openapi: Value = serde_json::from_str(OPENAPI).unwrap();
    for (path, operations) in fields(&openapi["paths"]) {
        for (method, operation) in fields(operations) {
            observe_route(
                &format!("route {} {path}", method.to_uppercase()),
                operation,
                entries,
            );
        }
    }
    for (name, schema) in fields(&openapi["components"]["schemas"]) {
        observe_schema(&format!("schema {name}"), schema, entries);
    }
    observe_metrics(server, entries);
}

/// Returns the fields of an object, and nothing for any other value.
fn fields(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

/// Returns the elements of an array, and nothing for any other value.
fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn observe_route(route: &str, operation: &Value, entries: &mut Entries) {
    entries.insert(route.to_owned());
    for parameter in items(&operation["parameters"]) {
        let name = format!("{route} {} {}", text(&parameter["in"]), text(&parameter["name"]));
        observe_schema(&name, &parameter["schema"], entries);
    }
    let responses =
        fields(&operation["responses"]).map(|(status, body)| (format!("response {status}"), body));
    for (name, body) in responses.chain([("request".to_owned(), &operation["requestBody"])]) {
        for (media_type, content) in fields(&body["content"]) {
            observe_schema(
                &format!("{route} {name} {media_type}"),
                &content["schema"],
                entries,
            );
        }
    }
}

/// Adds the types, values and fields that a JSON schema allows.
fn observe_schema(name: &str, schema: &Value, entries: &mut Entries) {
    let types = items(&schema["type"])
        .chain([&schema["type"], &schema["$ref"]])
        .filter_map(Value::as_str);
    for kind in types.filter(|kind| *kind != "null") {
        entries.insert(format!(
            "{name} is {}",
            kind.trim_start_matches("#/components/schemas/")
        ));
    }
    for value in items(&schema["enum"]).chain(schema.get("const")) {
        entries.insert(format!("{name} can be {value}"));
    }
    entries.extend(
        schema
            .get("default")
            .map(|value| format!("{name} default = {value}")),
    );
    for alternative in ["oneOf", "anyOf", "allOf"]
        .iter()
        .flat_map(|key| items(&schema[key]))
    {
        observe_schema(name, alternative, entries);
    }
    for (field, inner) in fields(&schema["properties"]) {
        observe_schema(&format!("{name}.{field}"), inner, entries);
    }
    for (index, inner) in items(&schema["prefixItems"]).enumerate() {
        observe_schema(&format!("{name}[{index}]"), inner, entries);
    }
    if let Some(inner) = schema.get("items") {
        observe_schema(&format!("{name}[]"), inner, entries);
    }
}

/// Adds every metric that the broker documents, and the samples that it serves for the fixture.
fn observe_metrics(server: &Server, entries: &mut Entries) {
    let page = run(&["config", "metrics"]).expect(0).text().replace('`', "");
    for row in page
        .lines()
        .filter(|line| line.starts_with("| ") && !line.starts_with("| metric "))
    {
        let cells: Vec<_> = row.split('|').map(str::trim).collect();
        entries.insert(format!("metric {} type = {}", cells[1], cells[2]));
        let labels = cells[3].split(", ").filter(|label| !label.is_empty());
        entries.extend(labels.map(|label| format!("metric {} label {label}", cells[1])));
    }
    let scrape = server.get("/metrics").unwrap_or_default();
    for sample in scrape.lines().filter(|line| !line.starts_with('#')) {
        let name = sample.split(['{', ' ']).next().unwrap_or_default();
        if !MEASURED_LATER.iter().any(|prefix| name.starts_with(prefix)) {
            entries.insert(format!("metric {name} is served"));
        }
    }
}
