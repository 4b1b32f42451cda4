//! TLS handshakes that fail after one has succeeded, and HTTPS after a reload.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use anabranch_tls::{certified_key, pem_sections, provider};
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::SingleCertAndKey;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Instant;
use tokio_rustls::TlsAcceptor;

use super::mock::{Asked, Cluster};
use super::settings::config;
use crate::handshakes::Handshakes;
use crate::{Address, Config, Connection, ErrorKind};

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tls/tests/fixtures");

/// Returns a port, and TLS with a certificate of the CA in `ca.pem`.
async fn listen() -> (TcpListener, TlsAcceptor) {
    let pem = std::fs::read(format!("{FIXTURES}/v1.pem")).unwrap();
    let keys: Vec<PrivateKeyDer<'_>> = pem_sections(&pem).unwrap();
    let certified = certified_key(pem_sections(&pem).unwrap(), &keys[0]).unwrap();
    let config = ServerConfig::builder_with_provider(Arc::new(provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(certified)));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    (listener, Arc::new(config).into())
}

/// A broker with TLS that can close connections after the handshake, without an alert.
struct Broker {
    address: Address,
    closes: Arc<AtomicBool>,
}

fn as_usual(asked: &Asked<'_>) -> Option<Vec<u8>> {
    asked.usual()
}

impl Broker {
    async fn start() -> Self {
        let plain = Cluster::start(1, as_usual).addresses[0].to_string();
        let (listener, acceptor) = listen().await;
        let broker = Self {
            address: listener.local_addr().unwrap().to_string().parse().unwrap(),
            closes: Arc::default(),
        };
        let closes = Arc::clone(&broker.closes);
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let mut tls = acceptor.accept(socket).await.unwrap();
                if !closes.load(Ordering::Relaxed) {
                    let mut plain = TcpStream::connect(&plain).await.unwrap();
                    tokio::spawn(async move { tokio::io::copy_bidirectional(&mut tls, &mut plain).await });
                }
            }
        });
        broker
    }

    async fn open(&self, config: &Arc<Config>) -> Result<(), ErrorKind> {
        Connection::open_without_login(&self.address, config)
            .await
            .map(drop)
    }
}

/// Returns the configuration of a service, and the count of the failures that it has reported.
fn service(more: &str) -> (Arc<Config>, Arc<AtomicUsize>) {
    let lines = format!(
        "security.protocol=SSL\nssl.ca.location={FIXTURES}/ca.pem\nssl.endpoint.identification.algorithm=none\n{more}"
    );
    let mut config = config(&lines).unwrap();
    let failures = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&failures);
    config.tls = config.tls.map(|tls| {
        tls.for_service(move |_| {
            count.fetch_add(1, Ordering::Relaxed);
        })
    });
    (Arc::new(config), failures)
}

fn with_certificate() -> String {
    format!("ssl.keystore.location={FIXTURES}/v1.pem")
}

#[tokio::test]
async fn a_close_after_the_handshake_is_a_failed_login_only_if_the_certificate_may_be_the_cause() {
    let tls12 = format!("{}\nssl.enabled.protocols=TLSv1.2", with_certificate());
    for (more, is_failed_login) in [(with_certificate(), true), (tls12, false), (String::new(), false)] {
        let broker = Broker::start().await;
        let (config, failures) = service(&more);
        broker.closes.store(true, Ordering::Relaxed);
        let first = broker.open(&config).await.unwrap_err();
        assert!(matches!(first, ErrorKind::Closed(_)), "{first:?}");
        assert_eq!(
            first.to_string().contains("certificate"),
            is_failed_login,
            "{first}"
        );

        broker.closes.store(false, Ordering::Relaxed);
        assert_eq!(broker.open(&config).await, Ok(()));
        broker.closes.store(true, Ordering::Relaxed);
        let later = broker.open(&config).await.unwrap_err();
        assert_eq!(
            matches!(later, ErrorKind::LoginInterrupted(_)),
            is_failed_login,
            "{later:?}"
        );
        assert_eq!(failures.load(Ordering::Relaxed), usize::from(is_failed_login));
    }
}

/// Fails each handshake with `broker` that is admitted in the 40 s up to `end`, and returns their count.
async fn fail_until(handshakes: &Arc<Handshakes>, broker: &Address, end: Instant) -> usize {
    let mut attempts = 0;
    for ms_left in (0..4_000).rev().map(|step| 10 * step) {
        let now = end - Duration::from_millis(ms_left);
        if handshakes.admit(broker, now).is_ok() {
            attempts += 1;
            let failure = ErrorKind::Tls("rejected".to_owned()).at(broker);
            assert!(handshakes.note_failure(failure, now).await.is_transient());
        }
        assert!(ms_left <= 10_000 || !handshakes.is_locked_out(now));
    }
    attempts
}

#[tokio::test]
async fn failing_handshakes_are_paced_by_broker_and_reported_while_they_last() {
    let handshakes = Arc::new(Handshakes::new(Box::new(|_| {})));
    let [failing, other]: [Address; 2] = ["a:1", "b:1"].map(|address| address.parse().unwrap());
    let end = Instant::now() + Duration::from_secs(40);
    let rejected = ErrorKind::Tls("rejected".to_owned());
    let before_any_success = handshakes.note_failure(rejected.clone().at(&failing), end);
    assert_eq!(before_any_success.await, rejected);

    handshakes.note_success(&other);
    handshakes.note_success(&failing);
    let attempts = fail_until(&handshakes, &failing, end).await;
    assert!((20..=45).contains(&attempts), "{attempts}");
    assert!(handshakes.is_locked_out(end));
    assert!(!handshakes.is_locked_out(end + Duration::from_secs(20)));
    assert_eq!(
        [handshakes.admit(&other, end), handshakes.admit(&other, end)],
        [Ok(()), Ok(())]
    );
    assert_eq!(handshakes.take_brokers_to_try(), std::slice::from_ref(&other));
    assert_eq!(handshakes.take_brokers_to_try(), []);
    handshakes.note_success(&other);
    assert!(!handshakes.is_locked_out(end));
}

#[tokio::test]
async fn one_failing_broker_does_not_lock_a_service_out() {
    let failing = Broker::start().await;
    let healthy = Broker::start().await;
    let (config, _) = service(&with_certificate());
    assert_eq!(failing.open(&config).await, Ok(()));
    assert_eq!(healthy.open(&config).await, Ok(()));
    let tls = config.tls.as_ref().unwrap();
    // The last pause is over.
    let end = Instant::now() - Duration::from_secs(2);
    fail_until(tls.handshakes.as_ref().unwrap(), &failing.address, end).await;
    assert!(tls.is_locked_out(end));

    failing.closes.store(true, Ordering::Relaxed);
    assert!(failing.open(&config).await.is_err());
    let unlocked = async {
        while tls.is_locked_out(end) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(120), unlocked)
        .await
        .unwrap();
}

#[tokio::test]
async fn an_http_client_follows_a_replaced_ca() {
    let (listener, acceptor) = listen().await;
    let url = format!("https://{}/", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            if let Ok(mut tls) = acceptor.accept(socket).await {
                let mut head = Vec::new();
                while !head.ends_with(b"\r\n\r\n") {
                    head.push(tls.read_u8().await.unwrap());
                }
                tls.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
                let _ = tls.shutdown().await;
            }
        }
    });
    let ca = tempfile::NamedTempFile::new().unwrap();
    std::fs::copy(format!("{FIXTURES}/ca-p384.pem"), &ca).unwrap();
    let (config, _) = service(&format!("ssl.ca.location={}", ca.path().display()));
    let tls = config.tls.clone().unwrap();
    let requests = tokio::task::spawn_blocking(move || {
        let agent = tls.https_agent(ureq::Agent::config_builder().proxy(None).build());
        assert!(agent.get(&url).call().is_err());
        assert_eq!(tls.reload(&tls.settings()), Ok(false));
        std::fs::copy(format!("{FIXTURES}/ca.pem"), &ca).unwrap();
        assert_eq!(tls.reload(&tls.settings()), Ok(true));
        assert_eq!(agent.get(&url).call().unwrap().status(), 204);
    });
    requests.await.unwrap();
}
