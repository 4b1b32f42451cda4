//! Why a request got no response.

use std::io;

use anabranch_wire::api::ApiKey;

use crate::Address;

/// A failure, with the broker that it concerns.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{address}: {kind}")]
pub struct Error {
    /// The broker.
    pub address: Address,
    /// What failed.
    pub kind: ErrorKind,
}

/// What failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ErrorKind {
    /// No TCP connection was made.
    #[error("{0}")]
    Unreachable(String),
    /// The broker did not respond in time.
    #[error("no response in time")]
    Timeout,
    /// The connection ended.
    #[error("{0}")]
    Closed(String),
    /// The connection ended after a request was sent that must not be sent twice.
    #[error("the connection ended before the response to {0}, so the change may or may not have been made")]
    Unconfirmed(ApiKey),
    /// The listener is not of the configured kind.
    #[error("{0}")]
    Foreign(Foreign),
    /// One side rejected the other's certificate or its TLS parameters.
    #[error("{0}")]
    Tls(String),
    /// The SASL login failed.
    #[error("{0}")]
    Login(String),
    /// The login of a [`ServiceLogin`](crate::ServiceLogin) or a node's TLS handshake failed, although an earlier one had succeeded.
    #[error("{0}")]
    LoginInterrupted(String),
    /// The broker and the caller have no version of the API in common.
    #[error("the broker does not offer {0}, or not in a version that this client has")]
    Unsupported(ApiKey),
    /// A request cannot be encoded, or a response cannot be decoded.
    #[error("{0}")]
    Protocol(String),
    /// The cluster named no broker for the request.
    #[error("{text}")]
    Rejected {
        /// Kafka's error code.
        code: i16,
        /// The broker's message, or the meaning of the code.
        text: String,
    },
}

/// What listens at an address in place of the expected listener.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Foreign {
    /// An HTTP server.
    #[error("an HTTP server answers there, no Kafka broker")]
    Http,
    /// A listener with TLS, for a client without.
    #[error("the listener there speaks TLS")]
    Tls,
    /// A listener without TLS, for a client with.
    #[error("the listener there speaks no TLS")]
    Plaintext,
    /// A listener with SASL, for a client without. Has the mechanisms that it offers.
    #[error("the listener there requires a login, by {0}")]
    Sasl(String),
    /// A listener without SASL, for a client with.
    #[error("the listener there takes no logins by SASL")]
    NoSasl,
    /// Any other protocol.
    #[error("something answers there that is no Kafka broker")]
    Other,
}

impl ErrorKind {
    /// Returns whether another attempt may succeed.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Unreachable(_) | Self::Timeout | Self::Closed(_) | Self::LoginInterrupted(_) => true,
            Self::Rejected { code, .. } => crate::is_moved(*code),
            _ => false,
        }
    }

    pub(crate) fn at(self, address: &Address) -> Error {
        Error {
            address: address.clone(),
            kind: self,
        }
    }
}

impl From<io::Error> for ErrorKind {
    fn from(error: io::Error) -> Self {
        match crate::explain_tls_error(&error) {
            Some(text) => Self::Tls(text),
            None if error.kind() == io::ErrorKind::UnexpectedEof => {
                Self::Closed("the broker closed the connection".to_owned())
            }
            None => Self::Closed(reason(&error)),
        }
    }
}

/// Returns the system's text for an error, in lower case and without its number.
pub(crate) fn reason(error: &io::Error) -> String {
    let text = error.to_string();
    text.split(" (os error").next().unwrap_or_default().to_lowercase()
}

/// Returns whether a character is a control character, one of Unicode's line separators, or a bidirectional control.
pub fn is_control(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Escapes the control characters of a text that a broker sent, so that it cannot steer a terminal or forge a log line.
pub fn printable(text: &str) -> String {
    let mut printable = String::with_capacity(text.len());
    for c in text.chars() {
        if is_control(c) {
            printable.extend(c.escape_default());
        } else {
            printable.push(c);
        }
    }
    printable
}
