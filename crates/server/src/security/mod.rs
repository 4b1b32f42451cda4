//! TLS, SASL and ACLs.
//!
//! ```text
//! accept -> TLS handshake -> SASL exchange -> requests, each under the connection's principal
//!           (tls)            (net::session, scram, logins)
//! ```
//!
//! | file | what it owns |
//! |---|---|
//! | `config` | what a listener is configured with |
//! | `tls`, `client_tls` | the loaded files of one listener; those of the broker's own connections to one service |
//! | `certificates` | reloading all of them, and their expiry |
//! | `certificate`, `principal_rules` | from a client certificate to a principal |
//! | `scram`, `logins` | the cryptography; which logins rest on which credential |
//! | `oauth`, `jwks`, `key_set`, `jwt` | OAUTHBEARER: the keys in use; reading them; parsing them; checking a token |
//! | `first_users` | the users of a new data directory; turning ACLs on and off |
//! | `kafka_users` | the users of a node's HTTP port, whom Kafka checks |
//! | `access` | what a client may do; the rule of each API is in `api::rules` |

mod access;
mod certificate;
pub(crate) mod certificates;
pub(crate) mod client_tls;
mod config;
mod decisions;
pub(crate) mod first_users;
mod jwks;
mod jwt;
pub(crate) mod kafka_users;
mod key_set;
pub(crate) mod logins;
pub(crate) mod oauth;
mod principal_rules;
pub(crate) mod scram;
mod tls;

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use anabranch_core::security::{ANONYMOUS, Subject};

pub(crate) use access::{Access, RelayedClient, Rights};
pub use config::{
    ClientAuth, ListenerSecurity, OAuthConfig, SaslConfig, SaslMechanism, SecurityConfig, TlsConfig,
};
pub use jwks::JwksUrl;
pub use principal_rules::PrincipalRules;
pub use scram::salted_password;
pub(crate) use tls::Tls;

/// Who a request comes from, as Kafka writes it: `User:NAME`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Principal(Arc<str>);

impl Principal {
    pub(crate) fn user(name: &str) -> Self {
        Self(format!("User:{name}").into())
    }

    /// Returns the principal of clients that have not authenticated.
    pub(crate) fn anonymous() -> Self {
        Self(ANONYMOUS.into())
    }

    /// Returns the name after `User:`.
    pub(crate) fn name(&self) -> &str {
        self.0.strip_prefix("User:").unwrap_or(&self.0)
    }

    /// Returns this principal as a client at `peer`.
    pub(crate) fn at(&self, peer: SocketAddr) -> Subject<'_> {
        Subject {
            principal: &self.0,
            host: Some(peer.ip().to_canonical()),
        }
    }
}

/// Escapes control characters, which the subject of a certificate may have.
impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.chars().try_for_each(|c| match c.is_control() {
            true => c.escape_default().fmt(f),
            false => fmt::Write::write_char(f, c),
        })
    }
}

/// Loads the files of `config` as a start would, and returns warnings about the certificate. `advertised` is the host
/// that clients are told.
///
/// # Errors
/// Why a broker would not start with these files.
pub fn check_tls(config: &TlsConfig, advertised: Option<&str>) -> Result<Vec<String>, String> {
    let tls = Tls::load(config)?;
    let warnings = [
        tls.expiry().warning(),
        advertised.and_then(|host| host_warning(&tls, host)),
    ];
    Ok(warnings.into_iter().flatten().collect())
}

/// Returns a warning if the certificate does not cover the advertised `host`.
pub(crate) fn host_warning(tls: &Tls, host: &str) -> Option<String> {
    (!tls.covers(host)).then(|| {
        format!("clients are told {host}, which is not a subject alternative name of the certificate; clients that check it will fail")
    })
}
