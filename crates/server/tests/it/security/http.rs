//! Every route of the HTTP port, with no login, no right, each single right and all rights.

use std::net::SocketAddr;

use anabranch_core::security::Operation::{
    Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Read, Write,
};
use anabranch_core::security::ResourceType::{Cluster, Group, Topic};
use anabranch_wire::msg::*;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::login::alter_user;
use super::pki::{Ca, connect};
use super::secured::*;
use crate::common::*;

const CLUSTER: Right = (Cluster, Describe);

/// Method, path, and the rights that are needed.
pub(super) const ROUTES: &[(&str, &str, &[Right])] = &[
    ("GET", "/", &[]),
    ("GET", "/metrics", &[CLUSTER]),
    ("GET", "/api/v1/overview", &[]),
    ("GET", "/api/v1/broker", &[CLUSTER]),
    ("GET", "/api/v1/broker/configs", &[(Cluster, DescribeConfigs)]),
    ("GET", "/api/v1/cluster", &[CLUSTER]),
    ("GET", "/api/v1/cluster/format", &[CLUSTER]),
    ("POST", "/api/v1/cluster/finalize", &[(Cluster, Alter)]),
    ("GET", "/api/v1/counters", &[CLUSTER]),
    ("GET", "/api/v1/decisions", &[]),
    ("GET", "/api/v1/decisions?group=g", &[(Group, Describe)]),
    ("GET", "/api/v1/events", &[]),
    ("GET", "/api/v1/events?group=g", &[(Group, Describe)]),
    ("GET", "/api/v1/groups/{group}", &[(Group, Describe)]),
    ("GET", "/api/v1/groups/{group}/offsets", &[(Group, Describe)]),
    ("GET", "/api/v1/groups/{group}/plan", &[(Group, Describe)]),
    ("GET", "/api/v1/groups/{group}/reset-plan", &[(Group, Describe)]),
    ("GET", "/api/v1/groups/{group}/custody", &[(Group, Describe)]),
    ("GET", "/api/v1/groups/{group}/health", &[(Group, Describe)]),
    ("GET", "/api/v1/groups/{group}/lag", &[(Group, Describe)]),
    ("GET", "/api/v1/groups/{group}/history", &[(Group, Describe)]),
    ("GET", "/api/v1/groups/{group}/owners", &[(Group, Describe)]),
    ("GET", "/api/v1/groups/{group}/ordering", &[(Group, Describe)]),
    ("GET", "/api/v1/groups/{group}/signs", &[(Group, Describe)]),
    ("GET", "/api/v1/topics/{topic}/record", &[(Topic, Read)]),
    ("GET", "/api/v1/topics/{topic}", &[(Topic, Describe)]),
    ("GET", "/api/v1/topics/{topic}/queues", &[(Topic, Describe)]),
    ("GET", "/api/v1/topics/{topic}/messages", &[(Topic, Read)]),
    ("POST", "/api/v1/topics/{topic}/search", &[(Topic, Read)]),
    ("POST", "/api/v1/topics/{topic}/produce", &[(Topic, Write)]),
    ("POST", "/api/v1/topics/{topic}/create", &[(Topic, Create)]),
    (
        "POST",
        "/api/v1/topics/{topic}/configure",
        &[(Topic, AlterConfigs)],
    ),
    ("POST", "/api/v1/topics/{topic}/partitions", &[(Topic, Alter)]),
    ("POST", "/api/v1/topics/{topic}/delete", &[(Topic, Delete)]),
    (
        "POST",
        "/api/v1/groups/{group}/split",
        &[(Group, AlterConfigs), (Topic, Describe)],
    ),
    (
        "POST",
        "/api/v1/groups/{group}/merge",
        &[(Group, AlterConfigs), (Topic, Describe)],
    ),
    ("POST", "/api/v1/cluster/nodes/{node}/drain", &[(Cluster, Alter)]),
    (
        "POST",
        "/api/v1/cluster/nodes/{node}/undrain",
        &[(Cluster, Alter)],
    ),
    ("POST", "/api/v1/groups/{group}/pause", &[(Group, AlterConfigs)]),
    ("POST", "/api/v1/groups/{group}/resume", &[(Group, AlterConfigs)]),
    ("GET", "/api/v1/groups/{group}/brakes", &[(Group, Describe)]),
    ("GET", "/api/v1/groups/{group}/deferral", &[(Group, Describe)]),
    ("POST", "/api/v1/groups/{group}/defer", &[(Group, AlterConfigs)]),
    ("POST", "/api/v1/groups/{group}/suspend", &[(Group, AlterConfigs)]),
    (
        "POST",
        "/api/v1/groups/{group}/continue",
        &[(Group, AlterConfigs)],
    ),
    ("POST", "/api/v1/groups/{group}/limit", &[(Group, AlterConfigs)]),
    ("POST", "/api/v1/groups/{group}/drill", &[(Group, AlterConfigs)]),
    ("POST", "/api/v1/groups/{group}/enable", &[(Group, AlterConfigs)]),
    ("POST", "/api/v1/groups/{group}/release", &[(Group, AlterConfigs)]),
    (
        "POST",
        "/api/v1/groups/{group}/reset",
        &[(Group, Read), (Topic, Read)],
    ),
    ("POST", "/api/v1/groups/{group}/reset-key", &[(Group, Read)]),
    (
        "POST",
        "/api/v1/groups/{group}/skip",
        &[(Group, Read), (Topic, Read)],
    ),
    (
        "POST",
        "/api/v1/topics/{topic}/queues/wish",
        &[(Topic, AlterConfigs)],
    ),
    (
        "POST",
        "/api/v1/topics/{topic}/queues/force",
        &[(Topic, AlterConfigs), (Topic, Delete)],
    ),
];

pub(super) fn basic(password: &str) -> String {
    basic_of("ann", password)
}

pub(super) fn basic_of(user: &str, password: &str) -> String {
    format!(
        "Authorization: Basic {}\r\n",
        BASE64.encode(format!("{user}:{password}"))
    )
}

/// Logs in to the console, and returns the header with the cookie.
pub(super) async fn session_at(address: SocketAddr, user: &str, password: &str) -> String {
    let body = serde_json::json!({ "user": user, "password": password }).to_string();
    let response = http_post(address, "/console/login", &body).await;
    let set = response
        .lines()
        .find_map(|line| line.strip_prefix("set-cookie: "));
    format!("Cookie: {}\r\n", set.expect(&response).split(';').next().unwrap())
}

async fn open(server: &TestServer, method: &str, path: &str, headers: &str) -> (u16, TcpStream) {
    open_at(server.http(), method, path, headers).await
}

/// Sends a request. Returns its status, and the connection after the head of the response.
pub(super) async fn open_at(
    address: SocketAddr,
    method: &str,
    path: &str,
    headers: &str,
) -> (u16, TcpStream) {
    // The names are percent-encoded, which must not change the decision.
    let path = path
        .replace("{group}", "%67")
        .replace("{topic}", "%74")
        .replace("{node}", "%31");
    let body = r#"{"topic":"t","partition":0,"offset":0,"to":"earliest"}"#;
    let request = format!(
        "{method} {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{headers}Content-Type: application/json\r\n\
         Content-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    let head = hear(&mut stream, |text| text.contains("\r\n\r\n")).await;
    (parts(&head).0, stream)
}

/// Starts a broker on which anonymous clients have no rights on the HTTP port, and returns an administrator.
pub(super) async fn start_with_admin(
    change: impl FnOnce(&mut anabranch_server::Config),
) -> (TestServer, Client) {
    let server = start(|config| {
        http_too(config);
        config.security.authorizer.as_mut().unwrap().super_users = ["User:root".to_owned()].into();
        let users = config.security.initial_users_file.as_ref().unwrap();
        std::fs::write(users, format!("ann={PASSWORD}\nroot=root")).unwrap();
        change(config);
    })
    .await;
    let mut admin = Client::connect(server.running.addresses()[1]).await;
    super::login::log_in(&mut admin, "PLAIN", "root", "root").await;
    (server, admin)
}

#[tokio::test]
async fn every_route_needs_its_rights() {
    let described: serde_json::Value =
        serde_json::from_str(include_str!("../../../../../docs/openapi.json")).unwrap();
    for path in described["paths"].as_object().unwrap().keys() {
        assert!(ROUTES.iter().any(|route| route.1 == path), "{path} has no row");
    }
    let (server, mut admin) = start_with_admin(|_| {}).await;
    admin.create_topic("t", 1, &[]).await;
    let mut sets = vec![Vec::new(), single_rights()];
    sets.extend(single_rights().into_iter().map(|right| vec![right]));
    sets.extend(
        ROUTES
            .iter()
            .filter(|route| route.2.len() > 1)
            .map(|route| route.2.to_vec()),
    );
    for rights in sets {
        grant(&mut admin, &rights).await;
        let has = |(kind, operation): &Right| {
            let implying: &[_] = match operation {
                Describe => &[Describe, Read, Write, Delete, Alter],
                DescribeConfigs => &[DescribeConfigs, AlterConfigs],
                _ => &[*operation],
            };
            implying
                .iter()
                .any(|operation| rights.contains(&(*kind, *operation)))
        };
        for (method, path, needed) in ROUTES {
            let (status, _) = open(&server, method, path, &basic(PASSWORD)).await;
            // As in Kafka, these two rights count on the cluster too.
            let by_cluster =
                matches!(needed, [(Topic, operation @ (Create | Delete))] if has(&(Cluster, *operation)));
            assert!(
                status != 401 && (status != 403) == (by_cluster || needed.iter().all(has)),
                "{path} with {rights:?}: {status}"
            );
        }
    }
    for (method, path, _) in ROUTES {
        let expected = if *path == "/" { 303 } else { 401 };
        assert_eq!(open(&server, method, path, "").await.0, expected, "{path}");
    }
    for path in ["/healthz", "/readyz", "/console/app.js", "/console/login.html"] {
        assert_eq!(open(&server, "GET", path, "").await.0, 200);
    }
}

#[tokio::test]
async fn a_login_is_a_password_or_the_token_and_other_origins_stay_out() {
    let ca = Ca::new();
    let token = ca.write("token", "0123456789abcdef");
    let (server, mut admin) = start_with_admin(|config| config.admin_token_file = Some(token)).await;
    let status = async |method, path, headers: &str| open(&server, method, path, headers).await.0;
    let bearer = "Authorization: Bearer 0123456789abcdef\r\n";
    for wrong in [
        basic("wrong"),
        bearer.replace('0', "1"),
        "Authorization: Basic !\r\n".to_owned(),
    ] {
        assert_eq!(status("GET", "/", &wrong).await, 401);
    }
    assert_eq!(status("GET", "/metrics", bearer).await, 403);
    let to = |principal: &str| create_acls::AclCreation {
        principal: principal.to_owned(),
        ..permission(CLUSTER)
    };
    let creations = vec![
        to("User:admin-token"),
        to("User:ANONYMOUS"),
        permission((Group, AlterConfigs)),
    ];
    admin.call(3, &CreateAclsRequest { creations }).await;
    assert_eq!(
        (
            status("GET", "/metrics", bearer).await,
            status("GET", "/metrics", "").await
        ),
        (200, 200)
    );
    let pause = "/api/v1/groups/g/pause";
    assert_eq!(status("POST", pause, &basic(PASSWORD)).await, 404);
    assert_eq!(
        status(
            "POST",
            pause,
            &(basic(PASSWORD) + "Origin: http://other.example\r\n")
        )
        .await,
        403
    );
}

#[tokio::test]
async fn an_event_stream_ends_with_its_right_or_its_user() {
    let (server, mut admin) = start_with_admin(|_| {}).await;
    for (deletes_user, path) in [(false, "/api/v1/events?group=g"), (true, "/api/v1/events")] {
        grant(&mut admin, &[(Group, Describe)]).await;
        let (status, mut events) = open(&server, "GET", path, &basic(PASSWORD)).await;
        assert_eq!(status, 200);
        let mut deletion = alter_user("ann", None);
        deletion.deletions[0].mechanism = 2;
        match deletes_user {
            true => assert_eq!(admin.call(0, &deletion).await.results[0].error_code, 0),
            false => grant(&mut admin, &[]).await,
        }
        soon(events.read_to_end(&mut Vec::new())).await.unwrap();
    }
}

#[tokio::test]
async fn the_port_can_have_tls_and_a_silent_client_holds_up_no_other() {
    let ca = Ca::new();
    let (server, _) = start_with_admin(|config| config.security.http_tls = Some(ca.listener())).await;
    let _silent = TcpStream::connect(server.http()).await.unwrap();
    let mut tls = connect(server.http(), ca.client_config(None)).await.unwrap();
    let request = format!(
        "GET / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{}\r\n",
        basic(PASSWORD)
    );
    tls.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    soon(tls.read_to_string(&mut response)).await.unwrap();
    assert_eq!(parts(&response).0, 200);
}

#[tokio::test]
async fn a_session_has_its_users_rights_until_its_logout_or_the_users_deletion() {
    let (server, mut admin) = start_with_admin(|_| {}).await;
    grant(&mut admin, &[CLUSTER]).await;
    let post = async |path: &str, headers: &str, password: &str| {
        let head = format!("Host: localhost\r\n{headers}");
        let body = format!(r#"{{"user":"ann","password":"{password}"}}"#);
        http_with(server.http(), &format!("POST /console/{path}"), &head, &body).await
    };
    for (headers, password) in [("", "wrong"), ("Origin: http://other.example\r\n", PASSWORD)] {
        let response = post("login", headers, password).await;
        assert!(
            parts(&response).0 == 403 && !response.contains("set-cookie"),
            "{response}"
        );
    }
    for deletes_user in [false, true] {
        let response = post("login", "Origin: https://localhost\r\n", PASSWORD).await;
        let set = response
            .lines()
            .find_map(|line| line.strip_prefix("set-cookie: "))
            .unwrap();
        let (cookie, attributes) = set.split_once("; ").unwrap();
        assert_eq!(attributes, "Path=/; HttpOnly; SameSite=Strict; Secure");
        let (guessed, cookie) = (
            format!("Cookie: {cookie}x\r\n"),
            format!("Cookie: other=1; {cookie}\r\n"),
        );
        assert_eq!(open(&server, "GET", "/api/v1/overview", &guessed).await.0, 401);
        assert_eq!(
            open(&server, "GET", "/api/v1/topics/t/messages", &cookie).await.0,
            403
        );
        let (status, mut events) = open(&server, "GET", "/api/v1/events", &cookie).await;
        assert_eq!(status, 200);
        let mut deletion = alter_user("ann", None);
        deletion.deletions[0].mechanism = 2;
        match deletes_user {
            true => assert_eq!(admin.call(0, &deletion).await.results[0].error_code, 0),
            false => assert_eq!(parts(&post("logout", &cookie, "").await).0, 200),
        }
        soon(events.read_to_end(&mut Vec::new())).await.unwrap();
        assert_eq!(open(&server, "GET", "/api/v1/overview", &cookie).await.0, 401);
    }
}

#[tokio::test]
async fn a_new_password_ends_sessions_and_streams_but_no_kafka_connection() {
    // Ann's session rests on SCRAM-SHA-512, and the change is of SCRAM-SHA-256 first.
    let (server, mut admin) = start_with_admin(|_| {}).await;
    let mut connection = ann(&server).await;
    let mut deletion = alter_user("ann", None);
    deletion.deletions[0].mechanism = 2;
    let of_root = session_at(server.http(), "root", "root").await;
    for (password, change) in [
        (PASSWORD, alter_user("ann", Some("second"))),
        (PASSWORD, deletion),
        ("second", alter_user("ann", Some("third"))),
    ] {
        connection.call(12, &request::all_metadata()).await;
        let cookie = session_at(server.http(), "ann", password).await;
        let (status, mut events) = open(&server, "GET", "/api/v1/events", &basic(password)).await;
        assert_eq!(status, 200);
        assert_eq!(open(&server, "GET", "/api/v1/overview", &cookie).await.0, 200);
        assert_eq!(admin.call(0, &change).await.results[0].error_code, 0);
        assert_eq!(open(&server, "GET", "/api/v1/overview", &cookie).await.0, 401);
        soon(events.read_to_end(&mut Vec::new())).await.unwrap();
        if !change.deletions.is_empty() {
            connection = Client::connect(server.running.addresses()[1]).await;
            super::login::log_in(&mut connection, "PLAIN", "ann", "second").await;
        }
    }
    connection.call(12, &request::all_metadata()).await;
    assert_eq!(open(&server, "GET", "/api/v1/overview", &of_root).await.0, 200);
}

#[tokio::test]
async fn without_acls_the_port_needs_a_login_if_every_listener_does() {
    let ca = Ca::new();
    let server = start(|config| {
        http_too(config);
        config.admin_token_file = Some(ca.write("token", "0123456789abcdef"));
        config.security.authorizer = None;
        let sasl = config.security.listeners[&1].clone();
        config.security.listeners.insert(0, sasl);
    })
    .await;
    let logins = [
        basic(PASSWORD),
        session_at(server.http(), "ann", PASSWORD).await,
        session_at(server.http(), "", "0123456789abcdef").await,
        "Authorization: Bearer 0123456789abcdef\r\n".to_owned(),
    ];
    for (method, path, _) in ROUTES {
        let expected = if *path == "/" { 303 } else { 401 };
        assert_eq!(open(&server, method, path, "").await.0, expected, "{path}");
        for login in &logins {
            let (status, _) = open(&server, method, path, login).await;
            assert!(
                !matches!(status, 303 | 401 | 403),
                "{path} with {login}: {status}"
            );
        }
    }
}

#[tokio::test]
async fn a_listener_without_a_login_on_loopback_opens_the_port_only_to_this_machine() {
    let proxied = "X-Forwarded-For: 192.0.2.7\r\n";
    let mixed = start(|config| {
        http_too(config);
        config.security.authorizer = None;
    })
    .await;
    let open_broker = TestServer::with_http().await;
    for (server, headers, expected) in [
        (&mixed, String::new(), 200),
        (&mixed, proxied.to_owned(), 401),
        (&mixed, basic(PASSWORD) + proxied, 200),
        (&open_broker, String::new(), 200),
        (&open_broker, proxied.to_owned(), 200),
    ] {
        assert_eq!(
            open(server, "GET", "/api/v1/overview", &headers).await.0,
            expected,
            "{headers}"
        );
    }
}

#[tokio::test]
async fn where_listeners_demand_a_certificate_the_port_demands_it_or_a_login() {
    let ca = Ca::new();
    let tls = anabranch_server::security::TlsConfig {
        client_auth: anabranch_server::security::ClientAuth::Required,
        truststore: Some(ca.write("trusted", ca.pem())),
        ..ca.listener()
    };
    for (http_tls, expected) in [(ca.listener(), 401), (tls.clone(), 200)] {
        let server = TestServer::with(|config| {
            http_too(config);
            config.security.listeners.entry(0).or_default().tls = Some(tls.clone());
            config.security.http_tls = Some(http_tls);
        })
        .await;
        let identity = ca.issue("ann", &[]);
        let mut stream = connect(server.http(), ca.client_config(Some(&identity)))
            .await
            .unwrap();
        let request = "GET /api/v1/overview HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        soon(stream.read_to_string(&mut response)).await.unwrap();
        assert_eq!(parts(&response).0, expected);
    }
}
