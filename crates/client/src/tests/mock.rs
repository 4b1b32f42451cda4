//! A cluster of brokers whose responses a test scripts.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anabranch_wire::api::{ApiKey, advertised};
use anabranch_wire::frame::{Incoming, encode_response};
use anabranch_wire::msg::api_versions::ApiVersion;
use anabranch_wire::msg::metadata::MetadataResponseBroker;
use anabranch_wire::msg::{ApiVersionsResponse, MetadataResponse};
use anabranch_wire::prim::Message;

use crate::{Address, Client, Config};

/// A request as a script sees it.
pub(super) struct Asked<'a> {
    pub(super) node: i32,
    pub(super) key: ApiKey,
    /// How many requests of this API the cluster got before.
    pub(super) earlier: usize,
    pub(super) request: &'a Incoming,
    pub(super) addresses: &'a [Address],
}

impl Asked<'_> {
    pub(super) fn reply<T: Message>(&self, response: &T) -> Option<Vec<u8>> {
        let header = &self.request.header;
        let frame = encode_response(header.correlation_id, response, header.api_version);
        Some(frame.unwrap().to_bytes().to_vec())
    }

    pub(super) fn metadata(&self, controller_id: i32) -> MetadataResponse {
        let broker = |(address, node_id): (&Address, i32)| MetadataResponseBroker {
            node_id,
            host: address.host.clone(),
            port: address.port.into(),
            rack: None,
        };
        MetadataResponse {
            brokers: self.addresses.iter().zip(0..).map(broker).collect(),
            controller_id,
            ..Default::default()
        }
    }

    /// Responds to ApiVersions and Metadata, and closes the connection at any other request.
    pub(super) fn usual(&self) -> Option<Vec<u8>> {
        let range = |(key, versions): (ApiKey, std::ops::RangeInclusive<i16>)| ApiVersion {
            api_key: key.number(),
            min_version: *versions.start(),
            max_version: *versions.end(),
        };
        match self.key {
            ApiKey::ApiVersions => self.reply(&ApiVersionsResponse {
                api_keys: advertised().map(range).collect(),
                ..Default::default()
            }),
            ApiKey::Metadata => self.reply(&self.metadata(0)),
            _ => None,
        }
    }
}

/// Returns the bytes to send; `None` closes the connection.
type Script = fn(&Asked<'_>) -> Option<Vec<u8>>;

#[derive(Clone)]
pub(super) struct Cluster {
    pub(super) addresses: Vec<Address>,
    log: Arc<Mutex<Vec<(i32, ApiKey)>>>,
}

impl Cluster {
    pub(super) fn start(nodes: usize, script: Script) -> Self {
        let listeners: Vec<_> = (0..nodes)
            .map(|_| TcpListener::bind("127.0.0.1:0").unwrap())
            .collect();
        let address = |listener: &TcpListener| listener.local_addr().unwrap().to_string().parse().unwrap();
        let cluster = Self {
            addresses: listeners.iter().map(address).collect(),
            log: Arc::default(),
        };
        for (listener, node) in listeners.into_iter().zip(0..) {
            let cluster = cluster.clone();
            std::thread::spawn(move || {
                for stream in listener.incoming().take(100).flatten() {
                    let cluster = cluster.clone();
                    std::thread::spawn(move || cluster.serve(node, stream, script));
                }
            });
        }
        cluster
    }

    fn serve(&self, node: i32, mut stream: TcpStream, script: Script) -> Option<()> {
        loop {
            let mut length = [0; 4];
            stream.read_exact(&mut length).ok()?;
            let mut frame = vec![0; anabranch_wire::frame::length(length, 1 << 20).ok()?];
            stream.read_exact(&mut frame).ok()?;
            let request = Incoming::parse(frame.into()).ok()?;
            let key = request.header.api_key;
            let earlier = self.receivers(key).len();
            self.log.lock().unwrap().push((node, key));
            let asked = Asked {
                node,
                key,
                earlier,
                request: &request,
                addresses: &self.addresses,
            };
            stream.write_all(&script(&asked)?).ok()?;
        }
    }

    /// Returns the nodes that got requests of an API, in order.
    pub(super) fn receivers(&self, key: ApiKey) -> Vec<i32> {
        let log = self.log.lock().unwrap();
        log.iter()
            .filter(|(_, got)| *got == key)
            .map(|(node, _)| *node)
            .collect()
    }

    pub(super) async fn client(&self) -> Client {
        Client::connect(&self.addresses[..1], config()).await.unwrap()
    }
}

pub(super) fn config() -> Config {
    Config {
        timeout: Duration::from_secs(60),
        retry_backoff: Duration::from_millis(1),
        ..Config::default()
    }
}
