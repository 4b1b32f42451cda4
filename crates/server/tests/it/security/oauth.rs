//! OAUTHBEARER through the sockets, with keys from a file and from a server of the test.

use std::sync::Arc;
use std::time::Duration;

use anabranch_core::security::Operation::Create;
use anabranch_core::security::ResourceType::Topic;
use anabranch_server::security::{OAuthConfig, SaslMechanism};
use anabranch_wire::msg::*;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as P256, EcdsaKeyPair, Ed25519KeyPair, KeyPair};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::login::{handshake, send_token};
use super::pki::Ca;
use super::secured::{grant, start};
use crate::common::*;

struct Issuer {
    id: &'static str,
    key: EcdsaKeyPair,
}

fn now_s() -> u64 {
    std::time::UNIX_EPOCH.elapsed().unwrap().as_secs()
}

/// Returns the signed part of a token for `ann`, with some claims changed; null removes one.
fn unsigned(header: &Value, changed: &Value) -> String {
    let mut claims =
        json!({"iss": "issuer", "aud": ["other", "kafka"], "sub": "ann", "exp": now_s() + 3_600});
    let all = claims.as_object_mut().unwrap();
    all.extend(changed.as_object().unwrap().clone());
    all.retain(|_, value| !value.is_null());
    [header, &claims]
        .map(|part| BASE64.encode(part.to_string()))
        .join(".")
}

impl Issuer {
    fn new(id: &'static str) -> Self {
        let random = SystemRandom::new();
        let stored = EcdsaKeyPair::generate_pkcs8(&P256, &random).unwrap();
        let key = EcdsaKeyPair::from_pkcs8(&P256, stored.as_ref(), &random).unwrap();
        Self { id, key }
    }

    fn keys(&self) -> String {
        let (x, y) = self.key.public_key().as_ref()[1..].split_at(32);
        json!({"keys": [{"kty": "EC", "crv": "P-256", "kid": self.id, "x": BASE64.encode(x), "y": BASE64.encode(y)}]}).to_string()
    }

    fn token(&self, changed: &Value) -> String {
        let signed = unsigned(&json!({"alg": "ES256", "kid": self.id}), changed);
        let signature = self.key.sign(&SystemRandom::new(), signed.as_bytes()).unwrap();
        format!("{signed}.{}", BASE64.encode(signature))
    }
}

async fn start_with(url: &str, change: impl FnOnce(&mut OAuthConfig)) -> TestServer {
    start(|config| {
        let sasl = config
            .security
            .listeners
            .get_mut(&1)
            .unwrap()
            .sasl
            .as_mut()
            .unwrap();
        sasl.mechanisms.push(SaslMechanism::OAuthBearer);
        sasl.oauth.keys = Some(url.parse().unwrap());
        (sasl.oauth.issuer, sasl.oauth.audiences) = (Some("issuer".to_owned()), vec!["kafka".to_owned()]);
        change(&mut sasl.oauth);
    })
    .await
}

async fn present(client: &mut Client, acts_as: &str, token: &str) -> SaslAuthenticateResponse {
    assert_eq!(handshake(client, 1, "OAUTHBEARER").await.error_code, 0);
    send_token(client, &format!("n,{acts_as},\x01auth=Bearer {token}\x01\x01")).await
}

async fn connect(server: &TestServer) -> Client {
    Client::connect(server.running.addresses()[1]).await
}

async fn passes(server: &TestServer, token: &str) -> bool {
    present(&mut connect(server).await, "", token).await.error_code == 0
}

#[tokio::test]
async fn a_token_logs_in_at_the_http_port_of_a_broker_and_of_a_node_in_front_of_it() {
    use anabranch_server::upstream::{Node, UpstreamConfig};
    let issuer = Issuer::new("one");
    let files = Ca::new();
    let server = start(|config| {
        http_too(config);
        let sasl = config
            .security
            .listeners
            .get_mut(&1)
            .unwrap()
            .sasl
            .as_mut()
            .unwrap();
        sasl.mechanisms.push(SaslMechanism::OAuthBearer);
        let url = format!("file:{}", files.write("keys", issuer.keys()).display());
        sasl.oauth.keys = Some(url.parse().unwrap());
        sasl.oauth.issuer = Some("issuer".to_owned());
        sasl.oauth.audiences = vec!["kafka".to_owned()];
        let super_users = &mut config.security.authorizer.as_mut().unwrap().super_users;
        super_users.insert("User:ann".to_owned());
    })
    .await;
    let account =
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=ann\nsasl.password=ann-secret";
    let upstream = UpstreamConfig {
        properties: Some(files.write("account", account)),
        ..crate::upstream::in_front_of(server.running.addresses()[1])
    };
    let mut listener = super::relayed::with_sasl();
    listener.sasl.as_mut().unwrap().mechanisms = vec![SaslMechanism::OAuthBearer];
    let mut config = crate::upstream::node_config();
    config.security.listeners.insert(0, listener);
    let node = Node::start(config, upstream).await.unwrap();
    for http in [server.http(), node.http_address().unwrap()] {
        for (claims, expected) in [
            (json!({}), 200),
            (json!({"sub": "bob"}), 403),
            (json!({"exp": now_s() - 600}), 401),
        ] {
            let header = format!("Authorization: Bearer {}\r\n", issuer.token(&claims));
            let (status, _) = super::http::open_at(http, "GET", "/api/v1/broker", &header).await;
            assert_eq!(status, expected, "{claims}");
        }
    }
}

#[tokio::test]
async fn only_a_valid_token_logs_in() {
    let (issuer, files) = (Issuer::new("one"), Ca::new());
    let server = start_with(
        &format!("file:{}", files.write("keys", issuer.keys()).display()),
        |_| {},
    )
    .await;
    let changes = [
        json!({"exp": now_s() - 600}),
        json!({"exp": null}),
        json!({"nbf": now_s() + 600}),
        json!({"iss": "other"}),
        json!({"iss": null}),
        json!({"aud": "other"}),
        json!({"aud": null}),
        json!({"sub": null}),
        json!({"sub": "a\nb"}),
    ];
    let mut wrong = Vec::from_iter(changes.iter().map(|changed| issuer.token(changed)));
    wrong.extend(["one", "two"].map(|id| Issuer::new(id).token(&json!({}))));
    wrong.push(unsigned(&json!({"alg": "none", "kid": "one"}), &json!({})) + ".");
    // The public key as the secret of an HMAC.
    let signed = unsigned(&json!({"alg": "HS256", "kid": "one"}), &json!({}));
    let secret = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, issuer.key.public_key().as_ref());
    wrong.push(format!(
        "{signed}.{}",
        BASE64.encode(ring::hmac::sign(&secret, signed.as_bytes()))
    ));
    for (number, token) in wrong.iter().enumerate() {
        let mut client = connect(&server).await;
        assert_eq!(present(&mut client, "", token).await.error_code, 58, "{number}");
        client.expect_end().await;
    }
    for (acts_as, code) in [("a=root", 58), ("a=ann", 0), ("", 0)] {
        let response = present(&mut connect(&server).await, acts_as, &issuer.token(&json!({}))).await;
        assert_eq!(response.error_code, code);
    }
}

#[tokio::test]
async fn a_token_may_be_as_large_as_on_kafka() {
    let (issuer, files) = (Issuer::new("one"), Ca::new());
    let url = format!("file:{}", files.write("keys", issuer.keys()).display());
    let server = start_with(&url, |_| {}).await;
    assert!(passes(&server, &issuer.token(&json!({"roles": "r".repeat(390_000)}))).await);
    let mut client = connect(&server).await;
    handshake(&mut client, 1, "OAUTHBEARER").await;
    client.write(&524_289_u32.to_be_bytes()).await;
    client.expect_end().await;
}

#[tokio::test]
async fn a_token_is_checked_against_each_key_that_it_may_mean() {
    let pairs = [1, 2, 3].map(|seed| Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap());
    let mut set: Value = serde_json::from_str(&Issuer::new("one").keys()).unwrap();
    for pair in &pairs[..2] {
        let key =
            json!({"kty": "OKP", "crv": "Ed25519", "kid": "one", "x": BASE64.encode(pair.public_key())});
        set["keys"].as_array_mut().unwrap().push(key);
    }
    let files = Ca::new();
    let url = format!("file:{}", files.write("keys", set.to_string()).display());
    let server = start_with(&url, |_| {}).await;
    for header in [json!({"alg": "EdDSA"}), json!({"alg": "EdDSA", "kid": "one"})] {
        let signed = unsigned(&header, &json!({}));
        for (pair, expected) in pairs.iter().zip([true, true, false]) {
            let token = format!("{signed}.{}", BASE64.encode(pair.sign(signed.as_bytes())));
            assert_eq!(passes(&server, &token).await, expected);
        }
    }
}

#[tokio::test]
async fn a_login_has_the_user_and_the_lifetime_of_its_token() {
    let (issuer, files) = (Issuer::new("one"), Ca::new());
    let url = format!("file:{}", files.write("keys", issuer.keys()).display());
    let server = start_with(&url, |oauth| {
        (oauth.user_claim, oauth.user_prefix) = ("azp".to_owned(), "a".to_owned());
        oauth.clock_skew_s = 3_600;
    })
    .await;
    grant(&mut server.client().await, &[(Topic, Create)]).await;
    let ann = issuer.token(&json!({"azp": "nn"}));
    let mut client = connect(&server).await;
    let lifetime_ms = present(&mut client, "", &ann).await.session_lifetime_ms;
    assert!((3_000_000..=3_600_000).contains(&lifetime_ms), "{lifetime_ms}");
    client.create_topic("t", 1, &[]).await;

    // It re-authenticates, and that token's life counts from then on.
    let expiring = issuer.token(&json!({"azp": "nn", "exp": now_s()}));
    assert_eq!(
        present(&mut client, "", &expiring).await.session_lifetime_ms,
        2_000
    );
    tokio::time::sleep(Duration::from_millis(2_001)).await;
    client.send(4, &ListGroupsRequest::default()).await;
    client.expect_end().await;

    let mut client = connect(&server).await;
    present(&mut client, "", &ann).await;
    assert_eq!(
        present(&mut client, "", &issuer.token(&json!({"azp": "dmin"})))
            .await
            .error_code,
        58
    );
}

#[tokio::test]
async fn keys_are_replaced_by_their_source_and_outlive_its_failure() {
    let (old, new, files) = (Issuer::new("old"), Issuer::new("new"), Ca::new());
    let url = format!("file:{}", files.write("keys", "not yet").display());
    let server = start_with(&url, |oauth| oauth.refresh = Duration::ZERO).await;
    let (old_token, new_token) = (old.token(&json!({})), new.token(&json!({})));
    assert!(!passes(&server, &old_token).await);
    for content in [old.keys(), "broken".to_owned(), " ".repeat(1 << 20) + &new.keys()] {
        files.write("keys", content);
        assert!(passes(&server, &old_token).await && !passes(&server, &new_token).await);
    }
    files.write("keys", new.keys());
    assert!(passes(&server, &new_token).await && !passes(&server, &old_token).await);
}

/// Serves `keys` over HTTPS at `/keys`, and a redirect to them at any other path. Returns the port.
async fn serve_keys(ca: &Ca, keys: String) -> u16 {
    let pem = ca.issue("issuer", &["127.0.0.1"]).into_bytes();
    let (chain, key) = (
        CertificateDer::from_pem_slice(&pem),
        PrivateKeyDer::from_pem_slice(&pem),
    );
    let provider = Arc::clone(ca.client_config(None).crypto_provider());
    let builder = rustls::ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = builder
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![chain.unwrap()], key.unwrap());
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config.unwrap()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let Ok(mut stream) = acceptor.accept(socket).await else {
                continue;
            };
            let mut head = Vec::new();
            while !head.ends_with(b"\r\n\r\n") {
                head.push(stream.read_u8().await.unwrap());
            }
            let status = if head.starts_with(b"GET /keys ") {
                "200 OK"
            } else {
                "302 Found\r\nLocation: /keys"
            };
            let response = format!(
                "HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{keys}",
                keys.len()
            );
            stream.write_all(response.as_bytes()).await.unwrap();
            let _ = stream.shutdown().await;
        }
    });
    port
}

#[tokio::test]
async fn keys_come_from_a_trusted_server_without_a_redirect() {
    let (issuer, ca, other) = (Issuer::new("one"), Ca::new(), Ca::new());
    let no_ca = Ca::without_authority();
    for (path, signer, trusted, expected) in [
        ("keys", &ca, &ca, true),
        ("keys", &ca, &other, false),
        ("keys", &no_ca, &no_ca, false),
        ("moved", &ca, &ca, false),
    ] {
        let port = serve_keys(signer, issuer.keys()).await;
        let url = format!("https://127.0.0.1:{port}/{path}");
        let server = start_with(&url, |oauth| oauth.truststore = trusted.listener().truststore).await;
        assert_eq!(
            passes(&server, &issuer.token(&json!({}))).await,
            expected,
            "{path}"
        );
    }
}

#[tokio::test]
async fn a_source_that_hangs_holds_up_no_other_mechanism() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server = start_with(&format!("http://{}/keys", silent.local_addr().unwrap()), |_| {}).await;
    let _request = soon(silent.accept()).await.unwrap();
    super::secured::ann(&server).await;
    assert!(!passes(&server, &Issuer::new("one").token(&json!({}))).await);
}
