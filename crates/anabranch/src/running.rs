//! A broker in this process, on its embedded log or in front of Kafka.

use std::net::SocketAddr;

use anabranch_core::elastic::Mode;
use anabranch_server::upstream::{Node, UpstreamConfig};
use anabranch_server::{Config, Server};

pub(crate) enum Running {
    Embedded(anabranch_server::Running),
    /// With the settings that it was started with.
    Upstream(Node, Splitting),
}

/// What holds for the topics and groups that have no settings of their own.
#[derive(Clone, Copy)]
pub(crate) struct Splitting {
    pub(crate) mode: Mode,
    /// Whether the broker's `elastic.order` is `key` or `none`.
    pub(crate) enables_all_groups: bool,
}

impl Running {
    /// Starts a broker within the current runtime. The error says what to do.
    pub(crate) async fn start(config: Config, upstream: &UpstreamConfig) -> Result<Running, String> {
        if upstream.is_on() {
            let has = |name: &str, value: &str| {
                config
                    .broker
                    .get(name)
                    .is_some_and(|set| set.trim().eq_ignore_ascii_case(value))
            };
            let splitting = Splitting {
                mode: if has("elastic.mode", "off") {
                    Mode::Off
                } else {
                    Mode::Slices
                },
                enables_all_groups: has("elastic.order", "key") || has("elastic.order", "none"),
            };
            let node = Node::start(config, upstream.clone())
                .await
                .map_err(|error| error.to_string())?;
            return Ok(Running::Upstream(node, splitting));
        }
        if upstream.needs_cluster() {
            return Err("upstream.* is set, but no cluster is named: add --upstream HOST:PORT".to_owned());
        }
        Server::start(config)
            .await
            .map(Running::Embedded)
            .map_err(|error| error.to_string())
    }

    pub(crate) fn addresses(&self) -> &[SocketAddr] {
        match self {
            Running::Embedded(server) => server.addresses(),
            Running::Upstream(node, _) => node.addresses(),
        }
    }

    pub(crate) fn http_address(&self) -> Option<SocketAddr> {
        match self {
            Running::Embedded(server) => server.http_address(),
            Running::Upstream(node, _) => node.http_address(),
        }
    }

    pub(crate) fn splitting(&self) -> Splitting {
        match self {
            Running::Embedded(server) => Splitting {
                mode: server.elastic_mode(),
                enables_all_groups: server.enables_all_groups(),
            },
            Running::Upstream(_, splitting) => *splitting,
        }
    }

    /// Returns the shards that this node owns; `None` on the embedded log.
    pub(crate) fn owned_shards(&self) -> Option<Vec<u16>> {
        match self {
            Running::Embedded(_) => None,
            Running::Upstream(node, _) => Some(node.owned_shards()),
        }
    }

    pub(crate) async fn reload_certificates(&self) {
        match self {
            Running::Embedded(server) => server.reload_certificates().await,
            Running::Upstream(node, _) => node.reload_certificates().await,
        }
    }

    /// Returns whether a listener, or one of the broker's own connections, has TLS files.
    pub(crate) fn has_tls_files(&self) -> bool {
        match self {
            Running::Embedded(server) => server.has_tls_files(),
            Running::Upstream(node, _) => node.has_tls_files(),
        }
    }

    /// Resolves with the reason if the broker cannot go on.
    pub(crate) async fn failed(&self) -> String {
        match self {
            Running::Embedded(server) => server.failed().await.to_string(),
            Running::Upstream(node, _) => node.failed().await.to_string(),
        }
    }

    pub(crate) async fn shutdown(self) -> Result<(), String> {
        match self {
            Running::Embedded(server) => server.shutdown().await.map_err(|failure| failure.to_string()),
            Running::Upstream(node, _) => {
                node.shutdown().await;
                Ok(())
            }
        }
    }
}
