//! The HTTP port of a node that relays logins: Kafka checks the password and the permissions.

use anabranch_core::security::Operation::{AlterConfigs, DescribeConfigs};
use anabranch_wire::api::ApiKey;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::*;
use crate::security::http::{ROUTES, basic, basic_of, open_at, session_at};
use crate::security::login::alter_user;
use crate::upstream::spread::start_spreading;

/// A cluster with the topics `t` and `hidden`, and the files that its nodes need.
struct Site {
    kafka: TestServer,
    upstream: UpstreamConfig,
    _account: tempfile::NamedTempFile,
}

impl Site {
    async fn new() -> Self {
        let (kafka, upstream, account) = secured_kafka(with_sasl()).await;
        kafka.client().await.create_topic("hidden", 1, &[]).await;
        Self {
            kafka,
            upstream,
            _account: account,
        }
    }

    /// Returns the settings of a node whose only listener needs a login.
    fn config() -> anabranch_server::Config {
        let mut config = node_config();
        config.security.listeners.insert(0, with_sasl());
        config
    }

    async fn node(&self) -> Node {
        Node::start(Self::config(), self.upstream.clone()).await.unwrap()
    }

    async fn grant(&self, rights: &[secured::Right]) {
        grant(&mut self.kafka.client().await, rights).await;
    }
}

async fn super_user(node: &Node) -> Client {
    let mut client = Client::connect(node.endpoint()).await;
    assert_eq!(
        log_in(&mut client, "PLAIN", "node", "node-secret")
            .await
            .error_code,
        0
    );
    client
}

/// Has a member join a group through a node, and read a topic.
async fn join_group(node: &Node, group: &str, topic: &str) {
    let mut client = super_user(node).await;
    until(async || {
        let request = JoinGroupRequest {
            session_timeout_ms: 600_000,
            ..join(group, "", "range", subscription(topic))
        };
        let joined = client.call(3, &request).await;
        joined.error_code == 0
            && crate::common::group::sync(&mut client, group, &joined)
                .await
                .error_code
                == 0
    })
    .await;
    until(async || client.fetch(topic, 0, 0, 0).await.error_code == 0).await;
}

async fn status(node: &Node, method: &str, path: &str, headers: &str) -> u16 {
    open_at(node.http_address().unwrap(), method, path, headers)
        .await
        .0
}

async fn page(node: &Node, path: &str, headers: &str) -> String {
    let head = format!("Host: localhost\r\n{headers}");
    http_with(node.http_address().unwrap(), &format!("GET {path}"), &head, "").await
}

#[tokio::test]
async fn every_route_needs_its_rights_in_kafka() {
    let site = Site::new().await;
    let sets: [&[secured::Right]; 6] = [
        &[],
        &[(Cluster, Describe)],
        &[(Group, Describe), (Topic, Describe)],
        &[(Group, Read)],
        &[(Group, Read), (Topic, Read)],
        &[(Group, AlterConfigs), (Topic, Describe)],
    ];
    for (number, rights) in sets.into_iter().enumerate() {
        site.grant(rights).await;
        // A new node remembers no permission.
        let upstream = UpstreamConfig {
            name: format!("set{number}"),
            ..site.upstream.clone()
        };
        let node = Node::start(Site::config(), upstream).await.unwrap();
        let has = |right: &secured::Right| {
            rights.contains(right) || (right.1 == Describe && rights.contains(&(right.0, Read)))
        };
        // A node rejects a reset before it looks at the topic in the body.
        for (method, path, needed) in ROUTES.iter().filter(|route| !route.1.ends_with("/reset")) {
            let found = status(&node, method, path, &basic(PASSWORD)).await;
            assert!(
                found != 401 && (found != 403) == needed.iter().all(has),
                "{path} with {rights:?}: {found}"
            );
        }
    }
}

#[tokio::test]
async fn only_the_health_routes_need_no_login() {
    let site = Site::new().await;
    let token = file("0123456789abcdef");
    let mut config = Site::config();
    config.admin_token_file = Some(token.path().to_owned());
    let node = Node::start(config, site.upstream.clone()).await.unwrap();
    for (method, path, _) in ROUTES {
        let expected = if *path == "/" { 303 } else { 401 };
        assert_eq!(status(&node, method, path, "").await, expected, "{path}");
    }
    assert_eq!(status(&node, "GET", "/healthz", "").await, 200);
    until(async || status(&node, "GET", "/readyz", "").await == 200).await;
    let bearer = "Authorization: Bearer 0123456789abcdef\r\n";
    for wrong in [
        basic("wrong"),
        basic_of("nobody", PASSWORD),
        bearer.replace('0', "1"),
    ] {
        assert_eq!(status(&node, "GET", "/api/v1/overview", &wrong).await, 401);
    }
    for token in [bearer.to_owned(), basic_of("", "0123456789abcdef")] {
        assert_eq!(status(&node, "GET", "/metrics", &token).await, 200);
        let record = "/api/v1/topics/t/record?partition=0&offset=0";
        assert_eq!(status(&node, "GET", record, &token).await, 403);
    }
}

#[tokio::test]
async fn kafkas_unused_topics_and_groups_are_shown_only_by_kafkas_rights() {
    let site = Site::new().await;
    site.grant(&[(Group, Describe), (Topic, Describe)]).await;
    for (group, topic) in [("g", "t"), ("g", "hidden"), ("hidden-group", "t")] {
        let mut commit = request::commit(group, 0, 0);
        topic.clone_into(&mut commit.topics[0].name);
        assert_eq!(
            site.kafka.client().await.call(7, &commit).await.topics[0].partitions[0].error_code,
            0
        );
    }
    let token = file("0123456789abcdef");
    let mut config = Site::config();
    config.admin_token_file = Some(token.path().to_owned());
    let node = Node::start(config, site.upstream.clone()).await.unwrap();
    let bearer = "Authorization: Bearer 0123456789abcdef\r\n";
    let ann = basic(PASSWORD);
    // What is hidden cannot be told from what does not exist.
    for (login, route, name, expected) in [
        (bearer, "topics/NAME", "t", 404),
        (bearer, "groups/NAME/offsets", "g", 404),
        (bearer, "groups/NAME/health", "g", 404),
        (&ann, "topics/NAME", "hidden", 403),
        (&ann, "groups/NAME/health", "hidden-group", 403),
    ] {
        let ask =
            async |name: &str| page(&node, &format!("/api/v1/{}", route.replace("NAME", name)), login).await;
        let existing = ask(name).await;
        let absent = ask("other").await.replace("\\\"other", &format!("\\\"{name}"));
        assert_eq!(parts(&existing), (expected, parts(&absent).1), "{route}");
    }
    assert_eq!(status(&node, "GET", "/api/v1/topics/t", &ann).await, 200);
    assert_eq!(
        status(&node, "GET", "/api/v1/topics/t/record?partition=0&offset=0", &ann).await,
        403
    );
    let offsets = page(&node, "/api/v1/groups/g/offsets", &ann).await;
    assert!(
        offsets.contains(r#""topic":"t""#) && !offsets.contains("hidden"),
        "{offsets}"
    );
    let all = page(&node, "/api/v1/overview", bearer).await;
    assert!(!all.contains("hidden"), "{all}");
}

#[tokio::test]
async fn a_listener_that_lends_the_account_to_this_machine_opens_the_port_to_no_other() {
    let (_kafka, node) = relaying().await;
    let proxied = "X-Forwarded-For: 192.0.2.7\r\n";
    let overview = async |headers: &str| status(&node, "GET", "/api/v1/overview", headers).await;
    assert_eq!(overview("").await, 200);
    assert_eq!(overview(proxied).await, 401);
    assert_eq!(overview(&(basic(PASSWORD) + proxied)).await, 200);
}

#[tokio::test]
async fn a_scrape_shows_what_kafka_shows_and_asks_about_all_groups_at_once() {
    const GROUPS: u64 = 12;
    let site = Site::new().await;
    site.grant(&[(Cluster, Describe), (Group, Describe), (Topic, Describe)])
        .await;
    let node = site.node().await;
    for number in 0..GROUPS {
        join_group(&node, &format!("g{number}"), "t").await;
    }
    join_group(&node, "hidden-group", "hidden").await;
    let all = page(&node, "/metrics", &basic_of("node", "node-secret")).await;
    assert!(
        all.contains("\"hidden-group\"") && all.contains("\"hidden\""),
        "{all}"
    );
    let metrics = site.kafka.running.metrics();
    let lookups = || metrics.requests(ApiKey::FindCoordinator.number());
    let before = lookups();
    for _ in 0..3 {
        let shown = page(&node, "/metrics", &basic(PASSWORD)).await;
        assert!(
            shown.contains("consumergroup=\"g11\"") && !shown.contains("\"hidden"),
            "{shown}"
        );
    }
    let asked = lookups() - before;
    assert!(asked < GROUPS, "{asked}");
}

#[tokio::test]
async fn a_scrape_learns_that_kafka_is_gone_and_nothing_else() {
    let site = Site::new().await;
    site.grant(&[(Cluster, Describe), (Group, Describe), (Topic, Describe)])
        .await;
    let node = site.node().await;
    join_group(&node, "g", "t").await;
    assert!(
        page(&node, "/metrics", &basic(PASSWORD))
            .await
            .contains("consumergroup=\"g\"")
    );
    site.kafka.running.shutdown().await.unwrap();
    until(async || status(&node, "GET", "/api/v1/cluster", &basic(PASSWORD)).await == 503).await;
    until(async || {
        let shown = page(&node, "/metrics", &basic(PASSWORD)).await;
        assert!(!shown.contains("consumergroup=\"g\""), "{shown}");
        shown.contains("anabranch_upstream_info")
    })
    .await;
    assert_eq!(status(&node, "GET", "/metrics", &basic("wrong")).await, 503);
}

#[tokio::test]
async fn a_revoked_right_or_password_ends_requests_streams_and_sessions() {
    let site = Site::new().await;
    site.grant(&[(Group, Describe)]).await;
    let node = site.node().await;
    let http = node.http_address().unwrap();
    let cookie = session_at(http, "ann", PASSWORD).await;
    let (opened, mut events) = open_at(http, "GET", "/api/v1/events?group=g", &cookie).await;
    assert_eq!(opened, 200);
    site.grant(&[]).await;
    soon(events.read_to_end(&mut Vec::new())).await.unwrap();
    until(async || status(&node, "GET", "/api/v1/decisions?group=g", &cookie).await == 403).await;

    let (opened, mut events) = open_at(http, "GET", "/api/v1/events", &cookie).await;
    assert_eq!(opened, 200);
    let mut admin = site.kafka.client().await;
    let mut deletion = alter_user("ann", None);
    deletion.deletions[0].mechanism = 2;
    for change in [deletion, alter_user("ann", Some("another"))] {
        assert_eq!(admin.call(0, &change).await.results[0].error_code, 0);
    }
    soon(events.read_to_end(&mut Vec::new())).await.unwrap();
    for old in [cookie, basic(PASSWORD)] {
        until(async || status(&node, "GET", "/api/v1/overview", &old).await == 401).await;
    }
    assert_eq!(
        status(&node, "GET", "/api/v1/overview", &basic("another")).await,
        200
    );
}

#[tokio::test]
async fn another_node_shows_only_what_kafka_allows_and_gets_no_password() {
    let site = Site::new().await;
    site.grant(&[(Group, Read), (Topic, Read)]).await;
    let start = async || {
        start_spreading(Site::config(), site.upstream.clone())
            .await
            .unwrap()
    };
    let owner = start().await;
    join_group(&owner, "g", "t").await;
    join_group(&owner, "hidden-group", "hidden").await;
    let other = start().await;
    until(async || {
        let all = page(&other, "/api/v1/overview", &basic_of("node", "node-secret")).await;
        all.contains("\"hidden-group\"") && all.contains("\"g\"")
    })
    .await;
    for node in [&owner, &other] {
        until(async || {
            let shown = page(node, "/api/v1/overview", &basic(PASSWORD)).await;
            assert!(!shown.contains("hidden"), "{shown}");
            shown.contains("\"group\":\"g\"") && shown.contains("\"topic\":\"t\"")
        })
        .await;
        let record = "/api/v1/topics/t/record?partition=0&offset=0";
        until(async || page(node, record, &basic(PASSWORD)).await.contains("secret")).await;
        let skip = r#"{"topic":"hidden","partition":0,"offset":0}"#;
        let head = format!("Host: localhost\r\n{}", basic(PASSWORD));
        let skipped = http_with(
            node.http_address().unwrap(),
            "POST /api/v1/groups/g/skip",
            &head,
            skip,
        )
        .await;
        assert_eq!(parts(&skipped).0, 403, "{skipped}");
    }

    let mut mailbox = Vec::new();
    let mut reader = site.kafka.client().await;
    let topic = "_anabranch.default.shards";
    let described = reader.call(12, &request::metadata(&[topic])).await;
    for partition in &described.topics[0].partitions {
        let mut earliest = request::list_offsets(topic, -2);
        earliest.topics[0].partitions[0].partition_index = partition.partition_index;
        let start = reader.call(5, &earliest).await.topics[0].partitions[0].offset;
        let records = reader
            .fetch(topic, partition.partition_index, start, 0)
            .await
            .records;
        mailbox.extend(records.unwrap_or_default().into_bytes());
    }
    let mailbox = String::from_utf8_lossy(&mailbox);
    assert!(mailbox.contains("\"user\":\"ann\""));
    let encoded = basic(PASSWORD);
    assert!(!mailbox.contains(PASSWORD) && !mailbox.contains(encoded.trim().rsplit(' ').next().unwrap()));

    let mut streams = Vec::new();
    for node in [&owner, &other] {
        let mut events = TcpStream::connect(node.http_address().unwrap()).await.unwrap();
        let request = format!(
            "GET /api/v1/events?group=g HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{}\r\n",
            basic(PASSWORD)
        );
        events.write_all(request.as_bytes()).await.unwrap();
        let heard = hear(&mut events, |text| text.contains("event: overview")).await;
        assert!(!heard.contains("hidden"), "{heard}");
        streams.push(events);
    }
    site.grant(&[]).await;
    for mut events in streams {
        soon(events.read_to_end(&mut Vec::new())).await.unwrap();
    }
}

#[tokio::test]
async fn the_settings_of_a_group_need_the_permissions_that_kafka_demands() {
    let (kafka, node) = relaying().await;
    let errors = async |client: &mut Client| {
        let describe = DescribeConfigsRequest {
            resources: vec![describe_configs::DescribeConfigsResource {
                resource_type: 32,
                resource_name: "g".to_owned(),
                configuration_keys: None,
            }],
            ..Default::default()
        };
        let replace = AlterConfigsRequest {
            resources: vec![alter_configs::AlterConfigsResource {
                resource_type: 32,
                resource_name: "g".to_owned(),
                configs: Vec::new(),
            }],
            validate_only: false,
        };
        [
            client.call(4, &describe).await.results[0].error_code,
            crate::share::consumer::configure(client, "elastic.order", "none").await,
            client.call(2, &replace).await.responses[0].error_code,
        ]
    };
    for (operation, expected) in [
        (Describe, [30, 30, 30]),
        (Read, [30, 30, 30]),
        (Operation::Delete, [30, 30, 30]),
        (DescribeConfigs, [0, 30, 30]),
        (AlterConfigs, [0, 0, 0]),
    ] {
        grant(&mut kafka.client().await, &[(Group, operation)]).await;
        for mut client in [
            ann(&kafka).await,
            ann_at(node.addresses()[1]).await,
            ann_by_scram(&node).await,
        ] {
            assert_eq!(errors(&mut client).await, expected, "{operation:?}");
        }
    }
}
