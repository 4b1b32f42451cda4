//! Finds out which kind of listener is at an address, after it has closed a connection without a word.
//!
//! A broker that is only slow is never probed: a probe looks like a mistake in its log. No probe has a credential.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use anabranch_wire::ErrorCode;
use anabranch_wire::msg::{ApiVersionsRequest, SaslHandshakeRequest};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use crate::connection::{dial, encode};
use crate::sasl::HANDSHAKE_VERSION;
use crate::{Address, Config, Connection, Foreign, printable};

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The start of a TLS 1.2 ClientHello, up to its 32 random bytes.
const HELLO_HEAD: [u8; 11] = [22, 3, 1, 0, 45, 1, 0, 0, 41, 3, 3];

/// Its end: no session, one cipher suite, no compression. A listener responds to that, if only with an alert.
const HELLO_TAIL: [u8; 7] = [0, 0, 2, 0, 47, 1, 0];

/// Names the protocol of a response that does not start with a length.
pub(crate) fn identify(start: [u8; 4]) -> Foreign {
    match start {
        [21 | 22, 3, 0..=4, _] => Foreign::Tls,
        [b'H', b'T', b'T', b'P'] => Foreign::Http,
        _ => Foreign::Other,
    }
}

/// Returns the first bytes of the response to `message` on a new TCP connection.
async fn response_to(message: &[u8], address: &Address, config: &Config) -> Option<[u8; 4]> {
    let ask = async {
        let mut stream = dial(address, config).await.ok()?;
        stream.write_all(message).await.ok()?;
        Some(stream.read_u32().await.ok()?.to_be_bytes())
    };
    timeout(PROBE_TIMEOUT, ask).await.ok()?
}

pub(crate) async fn speaks_tls(address: &Address, config: &Config) -> bool {
    let hello = [&HELLO_HEAD[..], &[0; 32], &HELLO_TAIL].concat();
    response_to(&hello, address, config).await.map(identify) == Some(Foreign::Tls)
}

/// Says what listens there if the TLS handshake failed because the listener has no TLS.
pub(crate) async fn without_tls(error: &io::Error, address: &Address, config: &Config) -> Option<Foreign> {
    let cause: Option<&rustls::Error> = error.get_ref().and_then(|cause| cause.downcast_ref());
    if !matches!(cause, None | Some(rustls::Error::InvalidMessage(_))) {
        return None;
    }
    let request = encode(1, &config.client_id, &ApiVersionsRequest::default(), 0).ok()?;
    match response_to(&request, address, config).await? {
        [0, ..] => Some(Foreign::Plaintext),
        start => Some(identify(start)).filter(|foreign| *foreign != Foreign::Tls),
    }
}

/// Returns the listener's SASL mechanisms if it requires a login.
pub(crate) async fn required_login(address: &Address, config: &Arc<Config>) -> Option<Foreign> {
    let ask = async {
        let mut connection = Connection::open_without_login(address, config).await.ok()?;
        let request = SaslHandshakeRequest::default();
        connection.call(0..=HANDSHAKE_VERSION, &request).await.ok()
    };
    let response = timeout(PROBE_TIMEOUT, ask).await.ok()??;
    let offers =
        response.error_code == ErrorCode::UnsupportedSaslMechanism.code() && !response.mechanisms.is_empty();
    offers.then(|| Foreign::Sasl(printable(&response.mechanisms.join(" or "))))
}
