//! OAUTHBEARER and re-authentication. The command line's tests log in to the real broker with passwords and certificates.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_wire::api::ApiKey;
use anabranch_wire::msg::{
    ListGroupsRequest, ListGroupsResponse, SaslAuthenticateRequest, SaslAuthenticateResponse,
    SaslHandshakeResponse,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::mock::{Asked, Cluster, config};
use super::token_endpoint::{LOGIN, endpoint, mock};
use crate::connection::encode;
use crate::{Client, Config, Connection, Credentials, ErrorKind, Route, Secret, ServiceLogin, Token};

/// Accepts the token `good` for a millisecond.
fn oauth(asked: &Asked<'_>) -> Option<Vec<u8>> {
    match asked.key {
        ApiKey::SaslHandshake => asked.reply(&SaslHandshakeResponse::default()),
        ApiKey::SaslAuthenticate => {
            let request: SaslAuthenticateRequest = asked.request.decode().unwrap();
            let (error_code, message) = match &request.auth_bytes[..] {
                b"n,,\x01auth=Bearer good\x01pool=a\x01\x01" => (0, ""),
                b"\x01" | b"n,,\x01auth=Bearer denied\x01\x01" => (58, ""),
                _ => (0, "{\"status\":\"invalid_token\"}\x1b"),
            };
            asked.reply(&SaslAuthenticateResponse {
                error_code,
                auth_bytes: message.into(),
                session_lifetime_ms: 1,
                ..Default::default()
            })
        }
        ApiKey::ListGroups => asked.reply(&ListGroupsResponse::default()),
        _ => asked.usual(),
    }
}

fn with_token(token: &str) -> Config {
    Config {
        credentials: Some(Credentials::Token {
            token: Token::Given(Secret(token.to_owned())),
            extensions: vec![("pool".to_owned(), "a".to_owned())],
        }),
        ..config()
    }
}

const PAST_THE_SESSION: Duration = Duration::from_millis(2);

#[tokio::test]
async fn a_rejected_token_is_explained_and_not_tried_again() {
    let cluster = Cluster::start(2, oauth);
    let errors = Client::connect(&cluster.addresses, with_token("bad"))
        .await
        .err()
        .unwrap();
    let reason = "the login by OAUTHBEARER failed: {\"status\":\"invalid_token\"}\\u{1b}";
    assert_eq!(errors[0].kind, ErrorKind::Login(reason.to_owned()));
    assert_eq!(cluster.receivers(ApiKey::SaslHandshake), [0]);
}

#[tokio::test]
async fn a_rejected_token_is_replaced_as_soon_as_its_issuer_has_another() {
    let cluster = Cluster::start(1, oauth);
    let (url, _requests) = mock(&[
        (200, r#"{"access_token": "explained", "expires_in": 9000}"#),
        (200, r#"{"access_token": "denied", "expires_in": 9000}"#),
        (400, ""),
        (200, r#"{"access_token": "good", "expires_in": 9000}"#),
    ]);
    let issuer = endpoint(&url, LOGIN).unwrap();
    let config = Arc::new(Config {
        credentials: Some(Credentials::Token {
            token: Token::Endpoint(issuer.clone()),
            extensions: Vec::new(),
        }),
        ..config()
    });
    let began = Instant::now();
    let after = |seconds| issuer.token(began + Duration::from_secs(seconds), "").unwrap().0;
    assert_eq!(after(0), "explained");
    assert!(Connection::open(&cluster.addresses[0], &config).await.is_err());
    // A broker that rejects every token must not cause a request for each login.
    assert_eq!([after(0), after(1_000)], ["explained", "denied"]);
    assert!(Connection::open(&cluster.addresses[0], &config).await.is_err());
    assert_eq!(
        [after(2_000), after(3_000), after(4_000)],
        ["denied", "good", "good"]
    );
}

#[tokio::test]
async fn a_session_is_renewed_on_the_same_connection() {
    let cluster = Cluster::start(1, oauth);
    let mut client = Client::connect(&cluster.addresses, with_token("good"))
        .await
        .unwrap();
    let logins = cluster.receivers(ApiKey::SaslAuthenticate).len();
    tokio::time::sleep(PAST_THE_SESSION).await;
    client
        .call(Route::Any, 0..=5, &ListGroupsRequest::default(), |_| 0)
        .await
        .unwrap();
    assert_eq!(cluster.receivers(ApiKey::SaslAuthenticate).len(), logins + 1);
    assert_eq!(cluster.receivers(ApiKey::ApiVersions).len(), 1);
}

#[tokio::test]
async fn a_relay_hides_its_logins_and_passes_on_everything_before_it_finishes() {
    let cluster = Cluster::start(1, oauth);
    let connection = Connection::open(&cluster.addresses[0], &Arc::new(with_token("good")))
        .await
        .unwrap();
    tokio::time::sleep(PAST_THE_SESSION).await;
    let (mut library, mut other_end) = tokio::io::duplex(1 << 16);
    for id in 1..=5 {
        let frame = encode(id, "library", &ListGroupsRequest::default(), 0).unwrap();
        library.write_all(&frame).await.unwrap();
    }
    let (_finish, finished) = tokio::sync::watch::channel(true);
    connection.relay(&mut other_end, finished).await.unwrap();
    drop(other_end);
    let mut responses = Vec::new();
    library.read_to_end(&mut responses).await.unwrap();
    let ids: Vec<u8> = responses.chunks(14).map(|response| response[7]).collect();
    assert_eq!(ids, [1, 2, 3, 4, 5]);
    assert!(cluster.receivers(ApiKey::SaslAuthenticate).len() > 1);
}

fn credentials(token: &str) -> Credentials {
    with_token(token).credentials.unwrap()
}

#[tokio::test]
async fn a_service_login_fails_for_good_only_before_its_first_success() {
    let cluster = Cluster::start(1, oauth);
    let login = Arc::new(ServiceLogin::new(credentials("rotated"), |_| {
        Some(credentials("good"))
    }));
    let config = Arc::new(Config {
        service_login: Some(Arc::clone(&login)),
        ..with_token("rotated")
    });
    let open = async || Connection::open(&cluster.addresses[0], &config).await.map(drop);
    assert!(!open().await.unwrap_err().kind.is_transient());
    login.note_success();
    assert!(open().await.unwrap_err().kind.is_transient());
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert_eq!(open().await, Ok(()));
}

#[tokio::test]
async fn failing_logins_are_paced_and_reported_while_they_last() {
    let login = Arc::new(ServiceLogin::new(credentials("bad"), |_| None));
    login.note_success();
    let began = tokio::time::Instant::now();
    let at = |ms| began + Duration::from_millis(ms);
    let mut attempts = 0;
    for ms in (0..40_000).step_by(10) {
        if login.admit(at(ms)).is_ok() {
            attempts += 1;
            login.note_failure("rejected".to_owned(), at(ms)).await;
        }
        assert!(ms >= 30_000 || !login.is_locked_out(at(ms)));
    }
    assert!((20..=45).contains(&attempts), "{attempts}");
    assert!(login.is_locked_out(at(40_000)));
    assert!(!login.is_locked_out(at(60_000)), "no login is needed any more");
    login.note_success();
    assert!(!login.is_locked_out(at(40_000)));
    assert_eq!(
        [login.admit(at(40_000)), login.admit(at(40_000))],
        [Ok(()), Ok(())]
    );
}
