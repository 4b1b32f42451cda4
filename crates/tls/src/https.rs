//! TLS for the HTTP client, with the same trust and client certificate as for Kafka's protocol.

use std::io::{Read, Write};
use std::sync::Arc;

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, LazyBuffers, NextTimeout, TcpConnector, Transport,
    TransportAdapter,
};

/// Returns an HTTP client whose connections all use `tls`.
pub fn https_agent(config: ureq::config::Config, tls: Arc<ClientConfig>) -> ureq::Agent {
    reloading_https_agent(config, move || Arc::clone(&tls))
}

/// Returns an HTTP client that asks `current` for the TLS configuration of each new connection.
pub fn reloading_https_agent(
    config: ureq::config::Config,
    current: impl Fn() -> Arc<ClientConfig> + Send + Sync + 'static,
) -> ureq::Agent {
    let connector = ().chain(TcpConnector::default()).chain(Https(Box::new(current)));
    ureq::Agent::with_parts(config, connector, DefaultResolver::default())
}

/// Wraps each connection in TLS.
struct Https(Box<dyn Fn() -> Arc<ClientConfig> + Send + Sync>);

impl std::fmt::Debug for Https {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Https")
    }
}

impl<In: Transport> Connector<In> for Https {
    type Out = Encrypted;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        tcp: Option<In>,
    ) -> Result<Option<Encrypted>, ureq::Error> {
        let Some(tcp) = tcp else { return Ok(None) };
        let host = details.uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let name = ServerName::try_from(host.to_owned()).map_err(|_| ureq::Error::HostNotFound)?;
        let session = ClientConnection::new((self.0)(), name).map_err(std::io::Error::other)?;
        let config = details.config;
        Ok(Some(Encrypted {
            buffers: LazyBuffers::new(config.input_buffer_size(), config.output_buffer_size()),
            stream: StreamOwned::new(
                session,
                TransportAdapter::new(tcp.boxed(), details.current_time.clone()),
            ),
        }))
    }
}

struct Encrypted {
    buffers: LazyBuffers,
    stream: StreamOwned<ClientConnection, TransportAdapter>,
}

impl std::fmt::Debug for Encrypted {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Encrypted")
    }
}

impl Transport for Encrypted {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), ureq::Error> {
        self.stream.sock.set_timeout(timeout);
        self.stream.write_all(&self.buffers.output()[..amount])?;
        Ok(self.stream.flush()?)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, ureq::Error> {
        self.stream.sock.set_timeout(timeout);
        let amount = self.stream.read(self.buffers.input_append_buf())?;
        self.buffers.input_appended(amount);
        Ok(amount > 0)
    }

    fn is_open(&mut self) -> bool {
        self.stream.sock.get_mut().is_open()
    }

    fn is_tls(&self) -> bool {
        true
    }
}
