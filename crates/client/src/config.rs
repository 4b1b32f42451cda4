//! How a client connects.

use std::fmt;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::error::reason;
use crate::{Scram, ServiceLogin, Tls, TokenEndpoint};

/// The largest file with certificates, a key or a token that is read.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// Everything about a connection except its address.
#[derive(Clone, Debug)]
pub struct Config {
    /// The client id of requests.
    pub client_id: String,
    /// The software name in ApiVersions.
    pub software_name: String,
    /// The software version in ApiVersions.
    pub software_version: String,
    /// `None` is plaintext.
    pub tls: Option<Tls>,
    /// The SASL login, if there is one.
    pub credentials: Option<Credentials>,
    /// Takes the place of `credentials` for a program that must outlast failed logins.
    pub service_login: Option<Arc<ServiceLogin>>,
    /// The time for one call, with all its retries.
    pub timeout: Duration,
    /// The time for one address of a host to accept a TCP connection.
    pub connect_timeout: Duration,
    /// The pause before the first retry. It doubles, up to a second.
    pub retry_backoff: Duration,
    /// Which of a host's addresses are used.
    pub family: Family,
    /// The largest response that is read.
    pub response_bytes_max: usize,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            client_id: "anabranch".to_owned(),
            software_name: "anabranch".to_owned(),
            software_version: env!("CARGO_PKG_VERSION").to_owned(),
            tls: None,
            credentials: None,
            service_login: None,
            timeout: Duration::from_secs(10),
            connect_timeout: Duration::from_secs(3),
            retry_backoff: Duration::from_millis(50),
            family: Family::Any,
            response_bytes_max: 100_000_000,
        }
    }
}

/// A kind of IP address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Family {
    /// Both kinds.
    Any,
    /// IPv4 only.
    V4,
    /// IPv6 only.
    V6,
}

/// A SASL mechanism with what it needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credentials {
    /// PLAIN or SCRAM.
    Password {
        /// `None` is PLAIN.
        scram: Option<Scram>,
        /// The user name.
        user: String,
        /// The password.
        password: Secret,
    },
    /// OAUTHBEARER.
    Token {
        /// The bearer token.
        token: Token,
        /// SASL extensions, by name.
        extensions: Vec<(String, String)>,
    },
}

impl Credentials {
    /// Returns the mechanism's name.
    pub fn mechanism(&self) -> &'static str {
        match self {
            Self::Password { scram, .. } => scram.map_or("PLAIN", Scram::name),
            Self::Token { .. } => "OAUTHBEARER",
        }
    }
}

/// Where a bearer token comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Token {
    /// The token itself.
    Given(Secret),
    /// A file that is read at each login, so that another program can renew the token.
    File(PathBuf),
    /// An OAuth token endpoint, a command, or the signer for Amazon MSK.
    Endpoint(TokenEndpoint),
}

impl Token {
    /// Returns the current token. May block.
    ///
    /// # Errors
    /// The file cannot be read, the endpoint gives no token, or the token is empty or not one word of ASCII.
    pub fn read(&self) -> Result<Secret, String> {
        self.read_for("")
    }

    /// Returns the current token for the broker on `host`. May block.
    pub(crate) fn read_for(&self, host: &str) -> Result<Secret, String> {
        let text = match self {
            Self::Given(token) => token.0.clone(),
            Self::File(path) => String::from_utf8_lossy(&read_file(path)?).into_owned(),
            Self::Endpoint(endpoint) => endpoint.token(Instant::now(), host)?.0,
        };
        let token = text.trim();
        if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err("the bearer token is empty, or has spaces or characters outside ASCII".to_owned());
        }
        Ok(Secret(token.to_owned()))
    }
}

/// A text that `Debug` does not show.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<secret>")
    }
}

pub(crate) fn read_file(path: &Path) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let read =
        std::fs::File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    match read {
        Ok(length) if length as u64 <= FILE_BYTES_MAX => Ok(bytes),
        Ok(_) => Err(format!(
            "{} is larger than {FILE_BYTES_MAX} bytes",
            path.display()
        )),
        Err(error) => Err(format!("cannot read {}: {}", path.display(), reason(&error))),
    }
}
