use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use anabranch_core::limits::{LOGIN_FRAME_BYTES_MAX, LOGIN_FRAMES_MAX, LOGINS_PENDING_PER_ADDRESS_MAX};
use anabranch_core::security::ScramMechanism;
use anabranch_server::security::{ListenerSecurity, SaslConfig, SaslMechanism};
use anabranch_server::{Config, Server};
use anabranch_wire::ErrorCode;
use anabranch_wire::frame::encode_request;
use anabranch_wire::msg::*;
use tempfile::NamedTempFile;

use super::login::*;
use super::pki::Ca;
use crate::common::*;

const FAILED: i16 = ErrorCode::SaslAuthenticationFailed as i16;
const SHA_256: &str = "SCRAM-SHA-256";

fn secure(config: &mut Config, users: &NamedTempFile, session_lifetime: Duration) {
    let sasl = SaslConfig {
        mechanisms: SaslMechanism::ALL.into(),
        session_lifetime,
        ..SaslConfig::default()
    };
    config.security.listeners.insert(
        0,
        ListenerSecurity {
            tls: None,
            sasl: Some(sasl),
        },
    );
    config.security.initial_users_file = Some(users.path().to_owned());
}

fn users(text: &str) -> NamedTempFile {
    let mut file = NamedTempFile::new().unwrap();
    file.write_all(text.as_bytes()).unwrap();
    file
}

async fn start(session_lifetime: Duration) -> TestServer {
    let users = users("ann=pässword\n");
    TestServer::with(|config| secure(config, &users, session_lifetime)).await
}

async fn logged_in(server: &TestServer, user: &str, password: &str) -> Client {
    let mut client = server.client().await;
    assert_eq!(log_in(&mut client, SHA_256, user, password).await.error_code, 0);
    client
}

async fn login_code(server: &TestServer, mechanism: &str, user: &str, password: &str) -> i16 {
    log_in(&mut server.client().await, mechanism, user, password)
        .await
        .error_code
}

async fn alter(client: &mut Client, request: &AlterUserScramCredentialsRequest) -> i16 {
    client.call(0, request).await.results[0].error_code
}

async fn assert_closed_at_next_request(mut client: Client) {
    client.send(12, &MetadataRequest::default()).await;
    client.expect_end().await;
}

#[tokio::test]
async fn each_mechanism_admits_the_right_password_only_and_all_failures_look_alike() {
    let (ca, users) = (Ca::new(), users("ann=pässword"));
    let server = TestServer::with(|config| {
        secure(config, &users, Duration::ZERO);
        config.security.listeners.get_mut(&0).unwrap().tls = Some(ca.listener());
    })
    .await;
    for mechanism in [SHA_256, "SCRAM-SHA-512", "PLAIN"] {
        let mut client = ca.client(server.address(), None).await;
        client.call(0, &ApiVersionsRequest::default()).await;
        let response = log_in(&mut client, mechanism, "ann", "pässword").await;
        assert_eq!((response.error_code, response.session_lifetime_ms), (0, 0));
        client.create_topic(mechanism, 1, &[]).await;
        let mut failures = Vec::new();
        for (user, password) in [("ann", "password"), ("bob", "pässword")] {
            let mut client = ca.client(server.address(), None).await;
            failures.push(log_in(&mut client, mechanism, user, password).await);
            client.expect_end().await;
        }
        assert_eq!((failures[0].error_code, &failures[0]), (FAILED, &failures[1]));
    }
    let metrics = server.running.metrics();
    assert_eq!((metrics.logins.get(), metrics.logins_failed.get()), (3, 6));
}

#[tokio::test]
async fn no_request_is_served_before_in_or_after_a_failed_login() {
    let server = start(Duration::ZERO).await;
    let frame = |token: &str| {
        let request = SaslAuthenticateRequest {
            auth_bytes: token.to_owned().into(),
        };
        encode_request(0, None, &request, 2).unwrap().to_bytes()
    };
    let create = encode_request(0, None, &create_topic("t", 1, &[]), 7)
        .unwrap()
        .to_bytes();
    for (mechanism, token) in [
        (None, None),
        (None, Some("\0ann\0pässword")),
        (Some("PLAIN"), None),
        (Some("PLAIN"), Some("\0ann\0wrong")),
        (Some("PLAIN"), Some("bob\0ann\0pässword")),
        (Some(SHA_256), Some("n,,n=ann,r=nonce")),
        (Some("GSSAPI"), None),
    ] {
        let mut client = server.client().await;
        if let Some(mechanism) = mechanism {
            let response = handshake(&mut client, 1, mechanism).await;
            assert_eq!(
                (response.error_code == 0, response.mechanisms.len()),
                (mechanism != "GSSAPI", 4)
            );
        }
        client
            .write(&[token.map(frame).unwrap_or_default(), create.clone()].concat())
            .await;
        assert!(client.frame().await.is_none() || client.frame().await.is_none());
    }
    // What is sent directly after a login that succeeds is served.
    let mut client = server.client().await;
    handshake(&mut client, 1, "PLAIN").await;
    client.write(&[frame("\0ann\0pässword"), create].concat()).await;
    assert_eq!(
        client.receive::<SaslAuthenticateRequest>(0, 2).await.error_code,
        0
    );
    assert_eq!(
        client.receive::<CreateTopicsRequest>(0, 7).await.topics[0].error_code,
        0
    );
}

#[tokio::test]
async fn a_handshake_of_version_0_is_followed_by_bare_messages() {
    async fn exchange(client: &mut Client, token: &str) -> Option<bytes::Bytes> {
        client
            .write(&[&(token.len() as u32).to_be_bytes(), token.as_bytes()].concat())
            .await;
        client.frame().await
    }
    let server = start(Duration::ZERO).await;
    let mut client = server.client().await;
    handshake(&mut client, 0, SHA_256).await;
    let challenge = exchange(&mut client, &scram_first("ann")).await.unwrap();
    let (last, signature) = scram_final(ScramMechanism::Sha256, "ann", "pässword", &challenge);
    assert_eq!(exchange(&mut client, &last).await.unwrap(), signature);
    client.create_topic("t", 1, &[]).await;
    for (token, response) in [("\0ann\0pässword", Some(bytes::Bytes::new())), ("\0ann\0x", None)] {
        let mut client = server.client().await;
        handshake(&mut client, 0, "PLAIN").await;
        assert_eq!(exchange(&mut client, token).await, response);
    }
}

#[tokio::test]
async fn a_connection_that_has_not_logged_in_is_bounded_in_bytes_requests_and_time() {
    let server = start(Duration::ZERO).await;
    let mut client = server.client().await;
    client
        .write(&(LOGIN_FRAME_BYTES_MAX as u32 + 1).to_be_bytes())
        .await;
    client.expect_end().await;
    let mut client = server.client().await;
    for _ in 0..LOGIN_FRAMES_MAX {
        client.call(0, &ApiVersionsRequest::default()).await;
    }
    client.expect_end().await;
    // Takes ten seconds, and no CPU.
    assert_eq!(
        server.client().await.frame().await,
        None,
        "the connection is closed"
    );
}

#[tokio::test]
async fn connections_that_have_not_logged_in_are_bounded_in_number() {
    let mut files = rustix::process::getrlimit(rustix::process::Resource::Nofile);
    files.current = files.maximum;
    rustix::process::setrlimit(rustix::process::Resource::Nofile, files).unwrap();
    let server = start(Duration::ZERO).await;
    let mut member = logged_in(&server, "ann", "pässword").await;
    let mut strangers = Vec::new();
    for _ in 0..LOGINS_PENDING_PER_ADDRESS_MAX {
        strangers.push(server.client().await);
    }
    server.client().await.expect_end().await;
    assert_eq!(server.running.metrics().connections_refused.get(), 1);
    member.create_topic("t", 1, &[]).await;
    drop(strangers);
    until(async || server.running.metrics().connections_now.get() == 1).await;
    logged_in(&server, "ann", "pässword").await;
}

#[tokio::test]
async fn users_are_set_described_and_deleted_and_a_deletion_ends_their_connections() {
    let server = start(Duration::ZERO).await;
    let mut admin = logged_in(&server, "ann", "pässword").await;
    assert_eq!(alter(&mut admin, &alter_user("bob", Some("one"))).await, 0);
    let described = admin
        .call(0, &DescribeUserScramCredentialsRequest { users: None })
        .await
        .results;
    let described: Vec<_> = described
        .iter()
        .map(|one| (one.user.as_str(), one.credential_infos.len()))
        .collect();
    assert_eq!(described, [("ann", 2), ("bob", 1)]);
    assert_eq!(login_code(&server, "SCRAM-SHA-512", "bob", "one").await, FAILED);
    assert_eq!(login_code(&server, "PLAIN", "bob", "one").await, 0);

    let mut bob = logged_in(&server, "bob", "one").await;
    let mut halfway = server.client().await;
    handshake(&mut halfway, 1, SHA_256).await;
    let challenge = send_token(&mut halfway, &scram_first("bob")).await.auth_bytes;
    assert_eq!(alter(&mut admin, &alter_user("bob", Some("two"))).await, 0);
    let (last, _) = scram_final(ScramMechanism::Sha256, "bob", "one", &challenge);
    assert_eq!(send_token(&mut halfway, &last).await.error_code, FAILED);
    assert_eq!(
        login_code(&server, "PLAIN", "bob", "one").await,
        FAILED,
        "not from the cache"
    );
    bob.create_topic("t", 1, &[]).await;

    assert_eq!(alter(&mut admin, &alter_user("bob", None)).await, 0);
    assert_eq!(
        alter(&mut admin, &alter_user("bob", None)).await,
        ErrorCode::ResourceNotFound.code()
    );
    assert_eq!(alter(&mut admin, &alter_user("bob", Some("two"))).await, 0);
    assert_closed_at_next_request(bob).await;

    let mut twice = alter_user("bob", Some("three"));
    twice.deletions = alter_user("bob", None).deletions;
    assert_eq!(
        alter(&mut admin, &twice).await,
        ErrorCode::DuplicateResource.code()
    );
    let mut unknown = alter_user("bob", Some("three"));
    unknown.upsertions[0].mechanism = 3;
    assert_eq!(
        alter(&mut admin, &unknown).await,
        ErrorCode::UnsupportedSaslMechanism.code()
    );
    logged_in(&server, "bob", "two").await;
}

#[tokio::test]
async fn users_and_decoys_survive_a_restart_which_ignores_the_initial_file() {
    async fn salt_of_stranger(server: &TestServer) -> String {
        let mut client = server.client().await;
        handshake(&mut client, 1, SHA_256).await;
        let challenge = send_token(&mut client, &scram_first("nobody")).await.auth_bytes;
        String::from_utf8_lossy(&challenge)
            .split_once(",s=")
            .unwrap()
            .1
            .to_owned()
    }
    let server = start(Duration::ZERO).await;
    let mut admin = logged_in(&server, "ann", "pässword").await;
    std::fs::set_permissions(server.folder(), PermissionsExt::from_mode(0o755)).unwrap();
    assert_eq!(alter(&mut admin, &alter_user("bob", Some("one"))).await, 0);
    assert_eq!(
        std::fs::metadata(server.folder()).unwrap().permissions().mode() & 0o777,
        0o750
    );
    let salt = salt_of_stranger(&server).await;

    let TestServer { running, folder } = server;
    soon(running.shutdown()).await.unwrap();
    let mut config = Config {
        data_dir: folder.path().to_owned(),
        ..Config::default()
    }
    .listen("127.0.0.1:0");
    config.storage.free_bytes_min = 0;
    let changed = users("ann=other\neve=other");
    secure(&mut config, &changed, Duration::ZERO);
    let server = TestServer {
        running: soon(Server::start(config)).await.unwrap(),
        folder,
    };
    logged_in(&server, "ann", "pässword").await;
    logged_in(&server, "bob", "one").await;
    assert_eq!(login_code(&server, SHA_256, "eve", "other").await, FAILED);
    assert_eq!(salt_of_stranger(&server).await, salt);
}

#[tokio::test]
async fn a_session_ends_unless_the_same_user_logs_in_again_by_the_same_mechanism() {
    for lifetime in anabranch_testkit::lengthening(Duration::from_secs(2)) {
        if renews_a_session(lifetime).await {
            return;
        }
    }
}

/// Returns false if the renewed session was over too before its first request was served.
async fn renews_a_session(lifetime: Duration) -> bool {
    let server = start(lifetime).await;
    let mut clients = Vec::new();
    for _ in 0..4 {
        clients.push(logged_in(&server, "ann", "pässword").await);
    }
    let [late, mut renewed, mut other_user, mut other_mechanism] = clients.try_into().ok().unwrap();
    assert_eq!(
        log_in(&mut other_user, SHA_256, "bob", "x").await.error_code,
        FAILED
    );
    assert_closed_at_next_request(other_user).await;
    assert_ne!(handshake(&mut other_mechanism, 1, "PLAIN").await.error_code, 0);
    assert_closed_at_next_request(other_mechanism).await;

    tokio::time::sleep(lifetime).await;
    assert_closed_at_next_request(late).await;
    let renewed_at = std::time::Instant::now();
    let response = log_in(&mut renewed, SHA_256, "ann", "pässword").await;
    assert_eq!(
        (response.error_code, response.session_lifetime_ms),
        (0, lifetime.as_millis() as i64)
    );
    renewed.send(12, &MetadataRequest::default()).await;
    let is_served = renewed.frame().await.is_some();
    assert!(
        is_served || renewed_at.elapsed() >= lifetime,
        "the session has ended early"
    );
    is_served
}

#[tokio::test]
async fn a_reauthentication_keeps_the_order_of_responses() {
    let server = start(Duration::from_secs(3_600)).await;
    let mut client = server.client().await;
    log_in(&mut client, "PLAIN", "ann", "pässword").await;
    client.create_topic("t", 1, &[]).await;
    let parked = client.send(12, &fetch("t", 0, 0, 100)).await;
    let again = client
        .send(
            1,
            &SaslHandshakeRequest {
                mechanism: "PLAIN".to_owned(),
            },
        )
        .await;
    let token = client
        .send(
            2,
            &SaslAuthenticateRequest {
                auth_bytes: "\0ann\0pässword".into(),
            },
        )
        .await;
    let next = client.send(12, &MetadataRequest::default()).await;
    client.receive::<FetchRequest>(parked, 12).await;
    assert_eq!(
        client.receive::<SaslHandshakeRequest>(again, 1).await.error_code,
        0
    );
    assert_eq!(
        client
            .receive::<SaslAuthenticateRequest>(token, 2)
            .await
            .error_code,
        0
    );
    client.receive::<MetadataRequest>(next, 12).await;
}
