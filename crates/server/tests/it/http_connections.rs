//! Connections of the HTTP port are bounded, and idle ones are closed.

use std::time::Duration;

use anabranch_testkit::Wait;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::common::*;

/// Less than the default idle timeout, which would close the connection too.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(60);

async fn expect_closed(mut stream: TcpStream) {
    // A reset is an end too.
    let wait = Wait::begin("the server to close the connection").within(CLOSE_TIMEOUT);
    let _ = bounded(wait, stream.read_to_end(&mut Vec::new())).await;
}

/// Opens an event stream and waits for its first event.
async fn event_stream(server: &TestServer) -> TcpStream {
    let mut stream = listen(server, "").await;
    hear(&mut stream, |text| text.contains("overview")).await;
    stream
}

async fn expect_news(server: &TestServer, stream: &mut TcpStream) {
    server.client().await.create_topic("news", 1, &[]).await;
    hear(stream, |text| text.contains("\"news\"")).await;
}

#[tokio::test]
async fn new_connections_replace_idle_ones_and_never_an_event_stream() {
    let server = TestServer::with(|config| {
        http_too(config);
        config.limits.http_connections_max = 3;
    })
    .await;
    let mut events = event_stream(&server).await;
    let mut idle = Vec::new();
    for _ in 0..20 {
        idle.push(TcpStream::connect(server.http()).await.unwrap());
    }
    assert_eq!(parts(&http_get(server.http(), "/healthz").await).0, 200);
    for stream in idle.drain(..19) {
        expect_closed(stream).await;
    }
    expect_news(&server, &mut events).await;
}

#[tokio::test]
async fn a_connection_is_rejected_while_all_are_busy() {
    let server = TestServer::with(|config| {
        http_too(config);
        config.limits.http_connections_max = 1;
    })
    .await;
    let mut events = event_stream(&server).await;
    expect_closed(TcpStream::connect(server.http()).await.unwrap()).await;
    expect_news(&server, &mut events).await;
}

#[tokio::test]
async fn idle_connections_are_closed_and_event_streams_go_on() {
    let server = TestServer::with(|config| {
        http_too(config);
        config.limits.http_idle_timeout = Duration::from_secs(4);
    })
    .await;
    let mut events = event_stream(&server).await;
    let mut idle = Vec::new();
    for sent in [
        "",
        "GET /healthz HTT",
        "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n",
    ] {
        let mut stream = TcpStream::connect(server.http()).await.unwrap();
        stream.write_all(sent.as_bytes()).await.unwrap();
        idle.push(stream);
    }
    for stream in idle {
        expect_closed(stream).await;
    }
    expect_news(&server, &mut events).await;
}
