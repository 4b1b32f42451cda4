//! A node that starts while Kafka is down.

use anabranch_wire::api::ApiKey;

use super::link::Link;
use super::*;

fn waiting(link: &Link) -> UpstreamConfig {
    UpstreamConfig {
        waits_for_kafka: true,
        ..in_front_of(link.address)
    }
}

#[tokio::test]
async fn a_waiting_node_is_alive_and_unready_until_kafka_is_up() {
    let link = Link::start().await;
    link.set(|faults| faults.is_down = true);
    let free = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let http = free.local_addr().unwrap();
    drop(free);
    let config = Config {
        http: Some(http.to_string()),
        ..node_config()
    };
    let starting = tokio::spawn(Node::start(config, waiting(&link)));
    let impatient = Node::start(node_config(), in_front_of(link.address)).await;
    let error = impatient.err().unwrap().to_string();
    assert!(error.contains("upstream.start.wait=true"), "{error}");

    until(async || tokio::net::TcpStream::connect(http).await.is_ok()).await;
    assert_eq!(parts(&http_get(http, "/healthz").await).0, 200);
    let page = http_get(http, "/readyz").await;
    assert!(
        parts(&page).0 == 503 && page.contains("waiting for Kafka"),
        "{page}"
    );

    link.set(|faults| faults.is_down = false);
    let _node = soon(starting).await.unwrap().unwrap();
    until(async || parts(&http_get(http, "/readyz").await).0 == 200).await;
}

#[tokio::test]
async fn a_node_does_not_wait_for_a_kafka_that_is_too_old() {
    let link = Link::start().await;
    link.set(|faults| faults.newest = Some((ApiKey::Metadata, 9)));
    let started = soon(Node::start(node_config(), waiting(&link))).await;
    let error = started.err().unwrap().to_string();
    assert!(error.contains("Metadata"), "{error}");
}
