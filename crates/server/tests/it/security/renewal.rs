//! The TLS files of a node's own connections are replaced while it runs.

use std::net::SocketAddr;
use std::time::Duration;

use anabranch_server::security::{ClientAuth, ListenerSecurity, TlsConfig};
use anabranch_server::upstream::{Checked, Node, UpstreamConfig, check};
use anabranch_testkit::Wait;
use tempfile::TempDir;

use super::login::log_in;
use super::pki::{Ca, Pair};
use super::relayed::{file, with_sasl};
use super::secured::{PASSWORD, ann_at};
use crate::common::*;
use crate::upstream::{in_front_of, node_config};

const EXPIRY: &str = "anabranch_tls_certificate_expiry_timestamp_seconds";
const RELOAD_FAILED: &str = r#"anabranch_tls_reload_failed{listener="upstream"}"#;
const LOGIN_FAILURES: &str = "anabranch_upstream_login_failures_total";

/// The starts of these years, in seconds since 1970.
const YEAR_2100: i64 = 4_102_444_800;
const YEAR_2101: i64 = 4_133_980_800;
const YEAR_4096: i64 = 67_090_118_400;

const FILES: &str = "ssl.ca.location=ca.crt\nssl.certificate.location=tls.crt\nssl.key.location=tls.key";

/// A Kubernetes Secret as it is mounted: each file is a link through `..data`, and an update replaces that link.
struct Secret(TempDir);

impl Secret {
    fn new(ca: &Ca, pair: &Pair) -> Self {
        let secret = Self(tempfile::tempdir().unwrap());
        secret.update(ca, pair);
        for name in ["ca.crt", "tls.crt", "tls.key"] {
            std::os::unix::fs::symlink(format!("..data/{name}"), secret.0.path().join(name)).unwrap();
        }
        secret
    }

    fn update(&self, ca: &Ca, pair: &Pair) {
        let version = tempfile::tempdir_in(&self.0).unwrap().keep();
        std::fs::write(version.join("ca.crt"), ca.pem()).unwrap();
        std::fs::write(version.join("tls.crt"), &pair.certificate).unwrap();
        std::fs::write(version.join("tls.key"), &pair.key).unwrap();
        let link = self.0.path().join("..data_tmp");
        std::os::unix::fs::symlink(version, &link).unwrap();
        std::fs::rename(link, self.0.path().join("..data")).unwrap();
    }

    /// Writes one file in place.
    fn write(&self, name: &str, content: &str) {
        std::fs::write(self.0.path().join(name), content).unwrap();
    }
}

/// A cluster with the topic `t`, whose second listener requires a client certificate, and the files of a node.
struct Site {
    kafka: TestServer,
    /// The CA of all certificates at the start. Its directory has Kafka's files.
    ca: Ca,
    secret: Secret,
    upstream: UpstreamConfig,
}

impl Site {
    async fn start(has_sasl: bool, more_properties: &str) -> Self {
        let ca = Ca::new();
        let security = ListenerSecurity {
            tls: Some(TlsConfig {
                keystore: Some(ca.write("kafka.pem", ca.issue("kafka", &["127.0.0.1"]))),
                client_auth: ClientAuth::Required,
                ..ca.listener()
            }),
            sasl: with_sasl().sasl.filter(|_| has_sasl),
        };
        let users = file(&format!("ann={PASSWORD}\nnode=node-secret"));
        let kafka = TestServer::with(|config| {
            *config = config.clone().listen_secured("127.0.0.1:0", security);
            config.broker.insert("elastic.mode".to_owned(), "off".to_owned());
            config.security.initial_users_file = has_sasl.then(|| users.path().to_owned());
        })
        .await;
        kafka.client().await.create_topic("t", 1, &[]).await;
        let secret = Secret::new(&ca, &ca.issue_until(2100));
        let protocol = if has_sasl {
            "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.username=node\nsasl.password=node-secret"
        } else {
            "security.protocol=SSL"
        };
        secret.write("account", &format!("{protocol}\n{FILES}\n{more_properties}"));
        let upstream = UpstreamConfig {
            properties: Some(secret.0.path().join("account")),
            listener_names: vec![Some("PLAINTEXT".to_owned())],
            ..in_front_of(kafka.running.addresses()[1])
        };
        Self {
            kafka,
            ca,
            secret,
            upstream,
        }
    }

    async fn node(&self) -> Node {
        Node::start(node_config(), self.upstream.clone()).await.unwrap()
    }

    /// Makes Kafka accept only the client certificates of `ca`.
    async fn let_kafka_trust(&self, ca: &Ca) {
        self.ca.write("ca.pem", ca.pem());
        self.kafka.running.reload_certificates().await;
    }

    async fn let_kafka_present(&self, ca: &Ca) {
        self.ca.write("kafka.pem", ca.issue("kafka", &["127.0.0.1"]));
        self.kafka.running.reload_certificates().await;
    }
}

async fn metric(http: SocketAddr, series: &str) -> Option<i64> {
    let page = http_get(http, "/metrics").await;
    let value = page
        .lines()
        .find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    value?.parse().ok()
}

async fn expiry(http: SocketAddr, name: &str) -> Option<i64> {
    metric(http, &format!("{EXPIRY}{{listener=\"{name}\"}}")).await
}

/// Returns whether a write is stored. A client's first one needs a new connection to Kafka.
async fn writes(client: &mut Client) -> bool {
    let request = produce("t", 0, -1, batch(&["a"]));
    client.send(9, &request).await;
    let Some(frame) = client.frame().await else {
        return false;
    };
    let (_, response): (_, anabranch_wire::msg::ProduceResponse) =
        anabranch_wire::frame::decode_response(frame, 9).unwrap();
    response.responses[0].partition_responses[0].error_code == 0
}

async fn new_producer_writes(node: &Node) -> bool {
    writes(&mut Client::connect(node.addresses()[0]).await).await
}

#[tokio::test]
async fn a_pair_is_used_once_both_of_its_files_are_whole() {
    let site = Site::start(false, "").await;
    let node = site.node().await;
    let http = node.http_address().unwrap();
    assert_eq!(expiry(http, "upstream-ca").await, Some(YEAR_4096));
    let next_ca = Ca::new();
    let renewed = next_ca.issue_until(2101);
    for (name, content) in [
        ("tls.key", &renewed.key[..100]),
        ("tls.key", &renewed.key[..]),
        ("tls.crt", ""),
        ("tls.crt", &renewed.certificate[..300]),
    ] {
        site.secret.write(name, content);
        node.reload_certificates().await;
        assert_eq!(metric(http, RELOAD_FAILED).await, Some(1), "{name}");
        assert_eq!(expiry(http, "upstream").await, Some(YEAR_2100));
        promptly(until(async || new_producer_writes(&node).await)).await;
    }
    site.secret.write("tls.crt", &renewed.certificate);
    site.let_kafka_trust(&next_ca).await;
    node.reload_certificates().await;
    assert_eq!(metric(http, RELOAD_FAILED).await, Some(0));
    assert_eq!(expiry(http, "upstream").await, Some(YEAR_2101));
    promptly(until(async || new_producer_writes(&node).await)).await;
}

#[tokio::test]
async fn a_rejected_certificate_is_read_again_at_once() {
    for version in ["TLSv1.2", "TLSv1.3"] {
        let site = Site::start(false, &format!("ssl.enabled.protocols={version}")).await;
        let node = site.node().await;
        let next_ca = Ca::new();
        site.secret.update(&site.ca, &next_ca.issue_until(2101));
        site.let_kafka_trust(&next_ca).await;
        promptly(until(async || new_producer_writes(&node).await)).await;
        let failures = metric(node.http_address().unwrap(), LOGIN_FAILURES).await;
        assert!(failures >= Some(1), "{version}: {failures:?}");
    }
}

#[tokio::test]
async fn relayed_clients_follow_a_replaced_ca() {
    let site = Site::start(true, "").await;
    let config = node_config().listen_secured("127.0.0.1:0", with_sasl());
    let node = Node::start(config, site.upstream.clone()).await.unwrap();
    let mut earlier = ann_at(node.addresses()[1]).await;
    let next_ca = Ca::new();
    site.secret.update(&next_ca, &next_ca.issue_until(2101));
    site.let_kafka_trust(&next_ca).await;
    site.let_kafka_present(&next_ca).await;
    promptly(until(async || writes(&mut earlier).await)).await;
    let mut later = Client::connect(node.addresses()[1]).await;
    assert_eq!(log_in(&mut later, "PLAIN", "ann", PASSWORD).await.error_code, 0);
    promptly(until(async || writes(&mut later).await)).await;
}

async fn until_locked_out(node: &Node) {
    let http = node.http_address().unwrap();
    while !http_get(http, "/readyz")
        .await
        .contains("the node cannot log in to Kafka")
    {
        assert!(!new_producer_writes(node).await);
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// The timers of connections keep real time.
#[tokio::test]
async fn a_node_is_unready_while_kafka_rejects_its_certificate_in_depth() {
    let site = Site::start(false, "").await;
    let node = site.node().await;
    let http = node.http_address().unwrap();
    site.secret.update(&site.ca, &site.ca.issue_until(2001));
    node.reload_certificates().await;
    let is_locked_out = until_locked_out(&node);
    bounded(
        Wait::begin("30 s of failed logins").within(Duration::from_secs(200)),
        is_locked_out,
    )
    .await;
    site.secret.update(&site.ca, &site.ca.issue_until(2101));
    until(async || new_producer_writes(&node).await).await;
    until(async || parts(&http_get(http, "/readyz").await).0 == 200).await;
}

#[tokio::test]
async fn an_expired_certificate_ends_the_start_and_doctor_names_it() {
    let site = Site::start(false, "").await;
    site.secret.update(&site.ca, &site.ca.issue_until(2001));
    let started = soon(Node::start(node_config(), site.upstream.clone())).await;
    let error = started.err().unwrap().to_string();
    assert!(error.contains("rejects the client's certificate"), "{error}");
    let found = check(&node_config(), &site.upstream).await;
    assert!(
        matches!(&found[..], [Checked::Warning(expiry, _), Checked::Error(rejection, _)]
            if expiry.contains("has expired") && rejection.contains("rejects the client's certificate")),
        "{found:?}"
    );
}

#[tokio::test]
async fn the_files_of_a_schema_registry_are_reloaded() {
    let ca = Ca::new();
    let secret = Secret::new(&ca, &ca.issue_until(2100));
    secret.write("registry", &FILES.replace("ssl.", "schema.registry.ssl."));
    let server = TestServer::with(|config| {
        http_too(config);
        config.schema_registry_url = Some("https://127.0.0.1:1".to_owned());
        config.schema_registry_config = Some(secret.0.path().join("registry"));
    })
    .await;
    assert_eq!(expiry(server.http(), "schema-registry").await, Some(YEAR_2100));
    secret.update(&ca, &ca.issue_until(2101));
    server.running.reload_certificates().await;
    assert_eq!(expiry(server.http(), "schema-registry").await, Some(YEAR_2101));
}
