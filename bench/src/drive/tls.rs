//! TLS for the raw driver: one certificate and one cipher suite, the same for every contender.

use anyhow::{Context, Result};
use rustls::crypto::{CryptoProvider, ring};
use rustls::{ClientConfig, ClientConnection, RootCertStore};
use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

const HOST: &str = "localhost";
const HANDSHAKE_MAX: Duration = Duration::from_secs(60);

/// A client's settings.
#[derive(Clone, Debug)]
pub(crate) struct Tls(Arc<ClientConfig>);

impl Tls {
    /// Makes a certificate. Returns the settings that trust it, and the broker's key store as PEM.
    pub(crate) fn generate() -> Result<(Self, String)> {
        let made = rcgen::generate_simple_self_signed([HOST.to_owned()])?;
        let mut roots = RootCertStore::empty();
        roots.add(made.cert.der().clone())?;
        #[expect(deprecated, reason = "the provider that the broker uses")]
        let provider = CryptoProvider {
            // The first choice of Java and of OpenSSL.
            cipher_suites: vec![ring::cipher_suite::TLS13_AES_256_GCM_SHA384],
            ..ring::default_provider()
        };
        let config = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let store = made.signing_key.serialize_pem() + &made.cert.pem();
        Ok((Self(Arc::new(config)), store))
    }

    /// Completes a handshake on a blocking socket.
    pub(crate) fn handshake(&self, stream: &mut TcpStream) -> Result<ClientConnection> {
        let mut tls = ClientConnection::new(Arc::clone(&self.0), HOST.try_into()?)?;
        stream.set_read_timeout(Some(HANDSHAKE_MAX))?;
        tls.complete_io(stream).context("the TLS handshake failed")?;
        Ok(tls)
    }
}

/// Sends what is encrypted already, and then encrypts some of `bytes`. Returns how many.
pub(super) fn write(tls: &mut ClientConnection, stream: &mut impl Write, bytes: &[u8]) -> io::Result<usize> {
    while tls.wants_write() {
        if tls.write_tls(stream)? == 0 {
            return Err(ErrorKind::WriteZero.into());
        }
    }
    match bytes.is_empty() {
        true => Ok(0),
        false => tls.writer().write(bytes),
    }
}

/// Reads decrypted bytes, as a non-blocking socket would give them.
pub(super) fn read(tls: &mut ClientConnection, stream: &mut impl Read, room: &mut [u8]) -> io::Result<usize> {
    while tls.wants_read() && tls.read_tls(stream)? > 0 {
        tls.process_new_packets().map_err(io::Error::other)?;
    }
    tls.reader().read(room)
}
