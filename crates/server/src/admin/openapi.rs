//! The description of the API for other programs, `docs/openapi.json`: made from the types that are sent and the routes that
//! are served, and held against the file, so that neither has anything that the other has not.

use std::collections::BTreeSet;
use std::path::Path;

use schemars::generate::{SchemaGenerator, SchemaSettings};
use schemars::{JsonSchema, Schema};
use serde_json::{Value, json};

use super::broker_info::DescribedCluster;
use super::model::{self, Decisions, Order, Queues};
use super::{events, groups, messages, records, routes, topics};

/// What one path does with one method.
struct Operation {
    method: &'static str,
    path: &'static str,
    summary: &'static str,
    query: fn(&mut SchemaGenerator) -> Vec<Value>,
    body: Option<fn(&mut SchemaGenerator) -> Schema>,
    answer: fn(&mut SchemaGenerator) -> Schema,
}

fn get<A: JsonSchema>(path: &'static str, summary: &'static str) -> Operation {
    Operation {
        method: "get",
        path,
        summary,
        query: |_| Vec::new(),
        body: None,
        answer: SchemaGenerator::subschema_for::<A>,
    }
}

fn post<A: JsonSchema>(path: &'static str, summary: &'static str) -> Operation {
    Operation {
        method: "post",
        ..get::<A>(path, summary)
    }
}

impl Operation {
    fn query<Q: JsonSchema>(self) -> Self {
        Self {
            query: parameters::<Q>,
            ..self
        }
    }

    fn body<B: JsonSchema>(self) -> Self {
        Self {
            body: Some(SchemaGenerator::subschema_for::<B>),
            ..self
        }
    }
}

/// The fields of a struct as parameters of a query. Without descriptions of types that nobody but the query has.
fn parameters<Q: JsonSchema>(generator: &mut SchemaGenerator) -> Vec<Value> {
    let schema = Q::json_schema(generator).to_value();
    let fields = schema["properties"].as_object().expect("a query is a struct");
    let required = schema["required"].as_array().cloned().unwrap_or_default();
    let parameter = |(name, field): (&String, &Value)| {
        let mut schema = field.clone();
        let description = schema
            .as_object_mut()
            .and_then(|schema| schema.remove("description"));
        json!({ "name": name, "in": "query", "required": required.contains(&json!(name)), "description": description, "schema": schema })
    };
    fields.iter().map(parameter).collect()
}

fn operations() -> Vec<Operation> {
    use model::ChangedTopic;
    vec![
        get::<super::outlook::OverviewWithOutlooks>("/api/v1/overview", "List all topics and groups, with rates and unread records")
            .query::<routes::Rows>(),
        get::<model::BrokerInfo>("/api/v1/broker", "Describe the broker: version, listeners, disk"),
        get::<model::BrokerConfigs>("/api/v1/broker/configs", "List the broker's settings"),
        get::<DescribedCluster>("/api/v1/cluster", "List the nodes and shards of upstream mode; a standby responds too"),
        get::<model::DataFormat>("/api/v1/cluster/format", "Show the data format in use, and the newest supported"),
        get::<model::Group>("/api/v1/groups/{group}", "Describe a group: members, partitions, slices")
            .query::<groups::How>(),
        get::<model::Offsets>("/api/v1/groups/{group}/offsets", "List a group's committed offsets and lag"),
        get::<Decisions>("/api/v1/groups/{group}/plan", "Show what the planner would decide now (a dry run)"),
        get::<model::ResetStep>("/api/v1/groups/{group}/reset-plan", "Count the records that a reset of one partition would skip and repeat")
            .query::<super::reset_plan::Proposal>(),
        get::<model::Custody>("/api/v1/groups/{group}/custody", "Show whether Kafka or the node coordinates a group (upstream mode)"),
        get::<model::Health>("/api/v1/groups/{group}/health", "Diagnose a group: its state in a sentence, stalls and hot keys"),
        get::<model::LagHistory>("/api/v1/groups/{group}/lag", "List a group's lag in the last hour, with joins and splits"),
        get::<model::GroupHistory>("/api/v1/groups/{group}/history", "List a group's history: joins, moves, stalls, resets, decisions")
            .query::<super::history::Window>(),
        get::<model::Ordering>("/api/v1/groups/{group}/ordering", "Show a group's ordering keys, and whether a change of its order holds yet")
            .query::<super::ordering::RecordQuery>(),
        get::<super::signs::Signs>("/api/v1/groups/{group}/signs", "Sample a group's records, and list the signs against a split as `group enable` does")
            .query::<super::signs::Trial>(),
        get::<model::Owners>("/api/v1/groups/{group}/owners", "Name the members that had a record or a key")
            .query::<super::history::owners::Question>(),
        get::<model::FoundRecord>("/api/v1/topics/{topic}/record", "Read one record").query::<records::Address>(),
        get::<model::Topic>("/api/v1/topics/{topic}", "Describe a topic: partitions, sizes, settings, groups")
            .query::<topics::Part>(),
        get::<model::Messages>("/api/v1/topics/{topic}/messages", "Read records of one partition")
            .query::<messages::Wanted>(),
        get::<Queues>("/api/v1/topics/{topic}/queues", "Describe a topic in queue mode"),
        get::<Decisions>("/api/v1/decisions", "List decisions and refusals, or wait for the next")
            .query::<routes::Wanted>(),
        get::<String>(
            "/api/v1/events",
            "Stream server-sent events: `overview` (Overview) every second, `group` (Group) every second and after a \
             decision, `gone` (a group's id), `decisions` (Decisions), `health` (Health), `lag` (LagHistory)",
        )
        .query::<events::Watch>(),
        get::<model::Counters>("/api/v1/counters", "Read counters that start with the process"),
        post::<model::SearchResponse>(
            "/api/v1/topics/{topic}/search",
            "Search all partitions by key, value and header; changes nothing and needs no token",
        )
        .body::<model::SearchRequest>(),
        post::<Decisions>("/api/v1/groups/{group}/split", "Split a partition for one more member").body::<Order>(),
        post::<Decisions>("/api/v1/groups/{group}/merge", "Merge the slices of a partition").body::<Order>(),
        post::<Decisions>("/api/v1/groups/{group}/pause", "Pause the planner for a group; its members keep consuming"),
        post::<Decisions>("/api/v1/groups/{group}/resume", "Resume the planner for a group; the response also has `suspended`, which this does not change"),
        get::<model::GroupBrakes>("/api/v1/groups/{group}/brakes", "The suspensions and the limits of a group, and of its keys, topics and partitions"),
        post::<model::GroupBrakes>("/api/v1/groups/{group}/suspend", "Start taking all partitions from the members of a group, or keys, topics or partitions; the body may be empty")
            .body::<model::BrakeTarget>(),
        post::<model::GroupBrakes>("/api/v1/groups/{group}/continue", "End the suspension of a group, or of keys, topics or partitions; the body may be empty")
            .body::<model::BrakeTarget>(),
        post::<model::GroupBrakes>("/api/v1/groups/{group}/limit", "Limit the records a second of a group, a key, a topic or a partition, or the members of a partition")
            .body::<model::GroupLimits>(),
        get::<model::Deferral>("/api/v1/groups/{group}/deferral", "Show whether a group reads new records first, with both lags"),
        post::<model::Deferral>(
            "/api/v1/groups/{group}/defer",
            "Start letting a group read new records first, change its keepers or cancel that, or show the plan",
        )
        .body::<model::DeferRequest>(),
        post::<model::Enable>("/api/v1/groups/{group}/enable", "Turn splitting on for a group, and declare its order")
            .body::<model::Enable>(),
        post::<model::Custody>(
            "/api/v1/groups/{group}/release",
            "Start giving a group back to Kafka (upstream mode); responds with its custody before that",
        )
        .body::<model::Release>(),
        post::<model::Reset>(
            "/api/v1/groups/{group}/reset",
            "Reset the committed offsets of a group that is suspended or has no members, or show what that would do",
        )
        .body::<model::ResetOrder>(),
        post::<model::KeyReset>(
            "/api/v1/groups/{group}/reset-key",
            "Discard or replay the records of one suspended key, or show what that would do",
        )
        .body::<model::KeyResetOrder>(),
        post::<model::DrillStatus>("/api/v1/groups/{group}/drill", "Carry out one action of `anabranch group drill`")
            .body::<model::DrillRequest>(),
        post::<model::Skip>("/api/v1/groups/{group}/skip", "Keep one record from a group")
            .body::<model::Skip>(),
        post::<model::DataFormat>("/api/v1/cluster/finalize", "Raise the data format to the newest; older releases cannot run afterwards"),
        post::<DescribedCluster>("/api/v1/cluster/nodes/{node}/drain", "Have a node give its work away, and take none (upstream mode)"),
        post::<DescribedCluster>("/api/v1/cluster/nodes/{node}/undrain", "Have a node take work, whatever has hindered it (upstream mode)"),
        post::<Queues>("/api/v1/topics/{topic}/queues/wish", "Override a topic's queue count")
            .body::<model::QueueWish>(),
        post::<Queues>("/api/v1/topics/{topic}/queues/force", "Remove queues without waiting until they are read"),
        post::<ChangedTopic>("/api/v1/topics/{topic}/create", "Create a topic").body::<model::NewTopic>(),
        post::<ChangedTopic>("/api/v1/topics/{topic}/configure", "Set or unset settings of a topic")
            .body::<model::ConfigChanges>(),
        post::<ChangedTopic>("/api/v1/topics/{topic}/partitions", "Add partitions to a topic")
            .body::<model::PartitionCount>(),
        post::<ChangedTopic>("/api/v1/topics/{topic}/delete", "Delete a topic with all its records")
            .body::<model::TopicDeletion>(),
        post::<model::ProducedRecord>("/api/v1/topics/{topic}/produce", "Produce one record").body::<model::NewRecord>(),
    ]
}

fn document() -> Value {
    let mut settings = SchemaSettings::draft2020_12();
    settings.definitions_path = "/components/schemas".into();
    settings.meta_schema = None;
    let mut generator = settings.into_generator();
    let mut paths = json!({});
    for operation in operations() {
        paths[operation.path][operation.method] = described(&operation, &mut generator);
    }
    generator.subschema_for::<model::Refusal>();
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Anabranch administration API",
            "version": "1",
            "description": "With ACLs, or where Kafka clients need a login, every request needs one too (Basic or Bearer), and the \
                            route's rights. Otherwise reading needs no credentials, and admin requests (POST, except a search) are accepted \
                            from the broker's machine, or with the token of the setting admin.token.file. \
                            A POST from a web page of another origin is always rejected. A request whose \
                            Host is no address, no localhost, no name without a dot and not in the setting admin.hosts gets 421. Ignore \
                            response fields that you do not know.",
        },
        "paths": paths,
        "components": {
            "schemas": generator.take_definitions(true),
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
        },
    })
}

fn described(operation: &Operation, generator: &mut SchemaGenerator) -> Value {
    let names = operation.path.split(['{', '}']).skip(1).step_by(2);
    let mut parameters: Vec<Value> = names
        .map(|name| json!({ "name": name, "in": "path", "required": true, "schema": { "type": "string" } }))
        .collect();
    parameters.extend((operation.query)(generator));
    let kind = match operation.path {
        "/api/v1/events" => "text/event-stream",
        _ => "application/json",
    };
    let refusal = json!({
        "description": "An error",
        "content": { "application/json": { "schema": { "$ref": "#/components/schemas/Refusal" } } },
    });
    let answer = (operation.answer)(generator);
    let mut described = json!({
        "summary": operation.summary,
        "parameters": parameters,
        "responses": {
            "200": { "description": "Success", "content": { kind: { "schema": answer } } },
            "default": refusal,
        },
    });
    if operation.method == "post" {
        described["security"] = json!([{}, { "token": [] }]);
    }
    if let Some(body) = operation.body {
        let schema = body(generator);
        let is_optional = operation.path.ends_with("/suspend") || operation.path.ends_with("/continue");
        described["requestBody"] =
            json!({ "required": !is_optional, "content": { "application/json": { "schema": schema } } });
    }
    described
}

#[test]
fn every_route_is_described_and_every_description_has_a_route() {
    let described: BTreeSet<(&str, &str)> = operations().iter().map(|one| (one.method, one.path)).collect();
    let reads = routes::reads()
        .into_iter()
        .chain(routes::gauges())
        .map(|(path, _)| ("get", path));
    let orders = routes::orders()
        .into_iter()
        .chain(routes::topic_orders())
        .chain(routes::searches())
        .map(|(path, _)| ("post", path));
    let served: BTreeSet<(&str, &str)> = reads.chain(orders).collect();
    assert_eq!(described, served);
    assert_eq!(described.len(), operations().len(), "a path is described twice");
}

#[test]
fn the_description_of_the_api_is_the_file() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/openapi.json");
    let made = format!("{:#}\n", document());
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(&file, &made).unwrap();
    }
    let kept = std::fs::read_to_string(&file).unwrap_or_default();
    assert!(
        made == kept,
        "docs/openapi.json is not what the server serves; run `cargo xtask docs`"
    );
}

/// Without words for its fields the file would be of no use.
#[test]
fn every_field_has_words() {
    let document = document();
    let schemas = document["components"]["schemas"].as_object().unwrap();
    for (name, schema) in schemas {
        assert!(schema["description"].is_string(), "{name} has no words");
        for (field, words) in schema["properties"].as_object().into_iter().flatten() {
            assert!(words["description"].is_string(), "{name}.{field} has no words");
        }
    }
}
