use anabranch_server::security::{ClientAuth, ListenerSecurity, TlsConfig, check_tls};
use anabranch_wire::frame::{decode_response, encode_request};
use anabranch_wire::msg::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::pki::{Ca, connect, tunnel};
use crate::common::*;

async fn start(tls: TlsConfig) -> TestServer {
    TestServer::with(|config| {
        http_too(config);
        let security = ListenerSecurity {
            tls: Some(tls),
            sasl: None,
        };
        config.security.listeners.insert(0, security);
    })
    .await
}

/// Returns whether a client with this certificate gets a response.
async fn is_served(ca: &Ca, server: &TestServer, identity: Option<&str>) -> bool {
    let Ok(tls) = connect(server.address(), ca.client_config(identity)).await else {
        return false;
    };
    let mut client = tunnel(tls).await;
    let request = encode_request(1, None, &ApiVersionsRequest::default(), 0).unwrap();
    client.stream.write_all(&request.to_bytes()).await.is_ok() && client.frame().await.is_some()
}

#[tokio::test]
async fn requests_in_one_record_or_in_many_and_responses_into_a_full_socket_all_arrive() {
    let ca = Ca::new();
    let server = start(ca.listener()).await;
    let mut client = ca.client(server.address(), None).await;
    client.create_topic("t", 1, &[]).await;
    let value = "x".repeat(900_000);
    assert_eq!(client.produce("t", 0, batch(&[&value])).await.error_code, 0);

    let mut tls = connect(server.address(), ca.client_config(None)).await.unwrap();
    let request = |id| {
        encode_request(id, None, &fetch("t", 0, 0, 0), 12)
            .unwrap()
            .to_bytes()
    };
    for byte in request(0) {
        tls.write_all(&[byte]).await.unwrap();
    }
    // More than the sockets hold, then more requests in one record than one read takes.
    tls.write_all(&(1..12).flat_map(request).collect::<Vec<u8>>())
        .await
        .unwrap();
    let small = |id| {
        encode_request(id, None, &ListGroupsRequest::default(), 0)
            .unwrap()
            .to_bytes()
    };
    tls.write_all(&(12..1_000).flat_map(small).collect::<Vec<u8>>())
        .await
        .unwrap();
    tls.flush().await.unwrap();
    for id in 0..1_000_i32 {
        let mut frame = vec![0; soon(tls.read_u32()).await.unwrap() as usize];
        soon(tls.read_exact(&mut frame)).await.unwrap();
        assert_eq!(frame[..4], id.to_be_bytes());
        if id < 12 {
            let (_, response) = decode_response::<FetchResponse>(frame.into(), 12).unwrap();
            assert!(values(&response.responses[0].partitions[0]) == [value.as_str()]);
        }
    }
}

#[tokio::test]
async fn clients_are_told_a_host_that_the_certificate_covers() {
    let ca = Ca::new();
    let server = start(ca.listener()).await;
    for sends_name in [true, false] {
        let mut config = ca.client_config(None);
        config.enable_sni = sends_name;
        let mut client = tunnel(connect(server.address(), config).await.unwrap()).await;
        assert_eq!(
            client.call(12, &MetadataRequest::default()).await.brokers[0].host,
            "localhost"
        );
    }
}

#[tokio::test]
async fn a_client_without_tls_gets_no_response() {
    let ca = Ca::new();
    let server = start(ca.listener()).await;
    let mut client = server.client().await;
    client.send(0, &ApiVersionsRequest::default()).await;
    let mut received = Vec::new();
    let _ = soon(client.stream.read_to_end(&mut received)).await;
    assert!(received.is_empty() || received[0] == 21, "a TLS alert at most");
    assert_eq!(server.running.metrics().tls_handshakes_failed.get(), 1);
}

#[tokio::test]
async fn a_client_certificate_must_be_trusted_mapped_and_not_revoked() {
    let ca = Ca::new();
    let (ann, bob) = (ca.issue("ann", &[]), ca.issue("bob", &[]));
    let (unmapped, foreign) = (ca.issue("x1", &[]), Ca::new().issue("ann", &[]));
    for client_auth in [ClientAuth::Requested, ClientAuth::Required] {
        let server = start(TlsConfig {
            client_auth,
            principal_rules: "RULE:CN=([a-z]+)/$1/".parse().unwrap(),
            revocation_lists: Some(ca.write("crl.pem", ca.revoke(&["old"]))),
            ..ca.listener()
        })
        .await;
        assert_eq!(
            is_served(&ca, &server, None).await,
            client_auth == ClientAuth::Requested
        );
        assert!(!is_served(&ca, &server, Some(&foreign)).await);
        assert!(!is_served(&ca, &server, Some(&unmapped)).await);
        assert!(is_served(&ca, &server, Some(&bob)).await);
        ca.write("crl.pem", ca.revoke(&["old"]) + &ca.revoke(&["bob"]));
        server.running.reload_certificates().await;
        assert!(!is_served(&ca, &server, Some(&bob)).await);
        assert!(is_served(&ca, &server, Some(&ann)).await);
    }
}

#[tokio::test]
async fn a_pinned_client_certificate_admits_only_itself() {
    let (ca, partner) = (Ca::new(), Ca::without_authority());
    let server = start(TlsConfig {
        client_auth: ClientAuth::Required,
        truststore: partner.listener().truststore,
        ..ca.listener()
    })
    .await;
    assert!(is_served(&ca, &server, Some(&partner.identity())).await);
    assert!(!is_served(&ca, &server, Some(&partner.issue("admin", &[]))).await);
}

#[test]
fn keystores_of_keytool_and_openssl_are_loaded() {
    for name in ["keytool-p256", "keytool-p521", "v1"] {
        let path = format!("{}/../tls/tests/fixtures/{name}.pem", env!("CARGO_MANIFEST_DIR"));
        let config = TlsConfig {
            keystore: Some(path.into()),
            ..TlsConfig::default()
        };
        assert_eq!(check_tls(&config, Some("localhost")), Ok(Vec::new()), "{name}");
    }
}

#[tokio::test]
async fn a_reload_keeps_connections_and_survives_a_broken_file() {
    let (old, new) = (Ca::new(), Ca::new());
    let server = start(old.listener()).await;
    let mut open = old.client(server.address(), None).await;
    let failed = async || {
        let metrics = http_get(server.http(), "/metrics").await;
        metrics.contains(&format!(
            "anabranch_tls_reload_failed{{listener=\"{}\"}} 1",
            server.address()
        ))
    };
    old.write("broker.pem", "half written");
    server.running.reload_certificates().await;
    assert!(failed().await && is_served(&old, &server, None).await);
    old.write("broker.pem", new.issue("broker", &["localhost"]));
    server.running.reload_certificates().await;
    assert!(!failed().await && is_served(&new, &server, None).await);
    assert!(!is_served(&old, &server, None).await);
    open.create_topic("t", 1, &[]).await;
}

#[tokio::test]
async fn only_the_configured_versions_and_cipher_suites_are_served() {
    let ca = Ca::new();
    let suite = "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256";
    for (protocols, cipher_suites, expected) in [
        (vec![], vec!["TLS_AES_128_GCM_SHA256"], "TLS13_AES_128_GCM_SHA256"),
        (vec!["TLSv1.2"], vec!["TLS_AES_128_GCM_SHA256", suite], suite),
    ] {
        let server = start(TlsConfig {
            protocols: protocols.into_iter().map(str::to_owned).collect(),
            cipher_suites: cipher_suites.into_iter().map(str::to_owned).collect(),
            ..ca.listener()
        })
        .await;
        let tls = connect(server.address(), ca.client_config(None)).await.unwrap();
        assert_eq!(
            tls.get_ref()
                .1
                .negotiated_cipher_suite()
                .unwrap()
                .suite()
                .as_str(),
            Some(expected)
        );
    }
}

#[test]
fn unusable_files_are_named_with_their_cause() {
    let ca = Ca::new();
    let key_at = |pem: &str| pem.find("-----BEGIN PRIVATE").unwrap();
    let (one, other) = (ca.issue("a", &[]), ca.issue("b", &[]));
    let certificate = &one[..key_at(&one)];
    for (content, why) in [
        (vec![0xfe, 0xed, 0xfe, 0xed], "is not PEM"),
        (certificate.into(), "has no private key"),
        (
            one.replace("PRIVATE", "ENCRYPTED PRIVATE").into(),
            "encrypted key",
        ),
        (
            [certificate, &other[key_at(&other)..]].concat().into(),
            "does not belong",
        ),
    ] {
        let config = TlsConfig {
            keystore: Some(ca.write("bad.pem", content)),
            ..TlsConfig::default()
        };
        let error = check_tls(&config, None).unwrap_err();
        assert!(error.contains("bad.pem") && error.contains(why), "{error}");
    }
    assert_eq!(check_tls(&ca.listener(), Some("localhost")), Ok(Vec::new()));
    assert!(check_tls(&ca.listener(), Some("other")).unwrap()[0].contains("clients are told other"));
}
