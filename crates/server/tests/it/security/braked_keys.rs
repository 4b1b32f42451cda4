//! The keys that have a brake are names of tenants. Only a user who may read the group's topics sets or learns them.

use anabranch_core::security::Operation::{AlterConfigs, Describe, DescribeConfigs, Read};
use anabranch_core::security::ResourceType::{Cluster, Group, Topic};
use anabranch_wire::batch::BatchBuilder;
use anabranch_wire::msg::{DescribeConfigsRequest, describe_configs};

use super::http::{ROUTES, basic, start_with_admin};
use super::secured::*;
use crate::common::*;

async fn send(server: &TestServer, line: &str, body: &str) -> String {
    let head = format!("Host: localhost\r\n{}", basic(PASSWORD));
    http_with(server.http(), line, &head, body).await
}

#[tokio::test]
async fn a_key_is_braked_and_shown_only_with_read_on_the_topics() {
    let (server, mut admin) = start_with_admin(|_| {}).await;
    admin.create_topic("t", 1, &[]).await;
    let mut batch = BatchBuilder::new();
    for key in ["t002", "t166"] {
        batch.append(0, Some(key.as_bytes()), Some(b"a job"), &[]);
    }
    admin.produce("t", 0, batch.finish().unwrap()).await;
    admin.call(7, &request::commit("g", 0, 0)).await;
    admin
        .call(1, &request::set_config(32, "g", "elastic.order", "key"))
        .await;
    let post =
        async |verb: &str, body: &str| send(&server, &format!("POST /api/v1/groups/g/{verb}"), body).await;
    let without_read = [
        (Group, AlterConfigs),
        (Group, Describe),
        (Topic, Describe),
        (Cluster, Describe),
        (Cluster, DescribeConfigs),
    ];

    grant(
        &mut admin,
        &[(Group, AlterConfigs), (Group, Describe), (Topic, Read)],
    )
    .await;
    let suspended = post("suspend", r#"{"key":"t002"}"#).await;
    assert!(
        suspended.contains(r#""parts":[{"key":"t002","suspended":true"#),
        "{suspended}"
    );

    let reset = r#"{"key":"t002","to":"latest"}"#;
    assert_eq!(parts(&post("reset-key", reset).await).0, 403);
    grant(&mut admin, &[(Group, Read), (Topic, Describe)]).await;
    assert!(post("reset-key", reset).await.contains("needs Read"));
    grant(&mut admin, &[(Group, Read), (Topic, Read)]).await;
    let planned = post("reset-key", reset).await;
    assert!(planned.contains(r#""skipped_records":1,"#), "{planned}");

    grant(&mut admin, &without_read).await;
    for (verb, body) in [
        ("suspend", r#"{"key":"t166"}"#),
        ("continue", r#"{"key":"t002"}"#),
        ("limit", r#"{"key":"t166","records_per_second":5}"#),
    ] {
        let response = post(verb, body).await;
        assert!(
            parts(&response).0 == 403 && response.contains("needs Read"),
            "{response}"
        );
    }
    let listed = post("limit", r#"{"topic":"t","records_per_second":5}"#).await;
    assert!(listed.contains(r#""parts":[{"suspended":true"#), "{listed}");
    let reads = ROUTES
        .iter()
        .filter(|(method, path, _)| *method == "GET" && !path.contains("/events"));
    for (_, path, _) in reads {
        let path = path.replace("{group}", "g").replace("{topic}", "t");
        let response = send(&server, &format!("GET {path}"), "").await;
        assert!(
            !response.contains("t002") && !response.contains("t166"),
            "{path}: {response}"
        );
    }
    let request = DescribeConfigsRequest {
        resources: vec![describe_configs::DescribeConfigsResource {
            resource_type: 32,
            resource_name: "g".to_owned(),
            configuration_keys: None,
        }],
        include_synonyms: true,
        ..Default::default()
    };
    let described = format!("{:?}", admin.call(4, &request).await);
    assert!(
        described.contains("t=5") && !described.contains("t002"),
        "{described}"
    );

    grant(&mut admin, &[(Group, AlterConfigs), (Group, Describe)]).await;
    let hidden = post("suspend", r#"{"topic":"t"}"#).await;
    assert_eq!(parts(&hidden).0, 404, "{hidden}");
    let listed = send(&server, "GET /api/v1/groups/g/brakes", "").await;
    assert!(!listed.contains(r#""topic""#), "{listed}");
}
