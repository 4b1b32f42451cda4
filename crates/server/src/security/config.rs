//! The security part of [`crate::Config`].

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anabranch_core::security::{AuthorizerSettings, ScramMechanism};

use super::{JwksUrl, PrincipalRules};

/// How listeners are secured. The default secures nothing.
#[derive(Clone, Debug, Default)]
pub struct SecurityConfig {
    /// TLS and SASL by index into [`crate::Config::listeners`]. A listener without an entry is PLAINTEXT.
    pub listeners: BTreeMap<usize, ListenerSecurity>,
    /// A file of `NAME=PASSWORD` lines. Its users are created at a start that finds no user.
    pub initial_users_file: Option<PathBuf>,
    /// Turns ACLs on.
    pub authorizer: Option<AuthorizerSettings>,
    /// Lets the broker start without ACLs on a data directory that had them on.
    pub may_disable_acls: bool,
    /// TLS for the HTTP port.
    pub http_tls: Option<TlsConfig>,
    /// Serves `/metrics` without a login, although the other routes need one.
    pub opens_metrics: bool,
    /// Whether the broker is a node that has a login or a certificate at Kafka. The node sets this when it starts.
    pub has_service_account: bool,
}

impl SecurityConfig {
    /// Returns the SASL settings of each listener that has some.
    pub(crate) fn sasl(&self) -> impl Iterator<Item = &SaslConfig> {
        self.listeners
            .values()
            .filter_map(|listener| listener.sasl.as_ref())
    }
}

/// The security protocol of one listener, with its settings.
#[derive(Clone, Debug, Default)]
pub struct ListenerSecurity {
    /// Set for SSL and SASL_SSL.
    pub tls: Option<TlsConfig>,
    /// Set for SASL_PLAINTEXT and SASL_SSL.
    pub sasl: Option<SaslConfig>,
}

impl ListenerSecurity {
    /// Returns whether every client must prove who it is.
    pub(crate) fn needs_login(&self) -> bool {
        self.sasl.is_some()
            || self
                .tls
                .as_ref()
                .is_some_and(|tls| tls.client_auth == ClientAuth::Required)
    }

    /// Returns Kafka's name for the security protocol.
    pub fn protocol(&self) -> &'static str {
        match (&self.sasl, &self.tls) {
            (None, None) => "PLAINTEXT",
            (None, Some(_)) => "SSL",
            (Some(_), None) => "SASL_PLAINTEXT",
            (Some(_), Some(_)) => "SASL_SSL",
        }
    }
}

/// The TLS settings of a listener. All files are PEM, and are read again when they change.
#[derive(Clone, Debug, Default)]
pub struct TlsConfig {
    /// The certificate chain, the broker's certificate first; also the private key, unless `key` is set. Required.
    pub keystore: Option<PathBuf>,
    /// The unencrypted private key.
    pub key: Option<PathBuf>,
    /// The CAs of client certificates. Required unless `client_auth` is `None`.
    pub truststore: Option<PathBuf>,
    /// Revocation lists for client certificates.
    pub revocation_lists: Option<PathBuf>,
    /// Whether clients present certificates.
    pub client_auth: ClientAuth,
    /// Turns the subject of a client certificate into a user name.
    pub principal_rules: PrincipalRules,
    /// `TLSv1.2`, `TLSv1.3`; empty allows both.
    pub protocols: Vec<String>,
    /// IANA names of the allowed cipher suites; empty allows all that the broker has.
    pub cipher_suites: Vec<String>,
}

/// Kafka's `ssl.client.auth`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuth {
    /// Clients are not asked for a certificate.
    #[default]
    None,
    /// A client may present a certificate, which must then be valid.
    Requested,
    /// Every client must present a valid certificate.
    Required,
}

/// The SASL settings of a listener.
#[derive(Clone, Debug)]
pub struct SaslConfig {
    /// The mechanisms that clients may choose from.
    pub mechanisms: Vec<SaslMechanism>,
    /// How long a login lasts (KIP-368); zero: as long as the connection.
    pub session_lifetime: Duration,
    /// For OAUTHBEARER.
    pub oauth: OAuthConfig,
}

/// Which tokens OAUTHBEARER accepts. Without keys, an issuer and an audience it accepts none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OAuthConfig {
    /// Where the issuer's public keys are.
    pub keys: Option<JwksUrl>,
    /// A PEM file with the CAs of that server; `None`: those of the operating system.
    pub truststore: Option<PathBuf>,
    /// How old the keys may be before they are read again.
    pub refresh: Duration,
    /// The claim `iss`.
    pub issuer: Option<String>,
    /// The claim `aud` must have one of these.
    pub audiences: Vec<String>,
    /// The claim with the user name.
    pub user_claim: String,
    /// Put before that name.
    pub user_prefix: String,
    /// How many seconds the issuer's clock may differ.
    pub clock_skew_s: u64,
}

impl Default for OAuthConfig {
    fn default() -> Self {
        Self {
            keys: None,
            truststore: None,
            refresh: Duration::from_secs(3_600),
            issuer: None,
            audiences: Vec::new(),
            user_claim: "sub".to_owned(),
            user_prefix: String::new(),
            clock_skew_s: 30,
        }
    }
}

impl Default for SaslConfig {
    fn default() -> Self {
        Self {
            mechanisms: ScramMechanism::ALL.map(SaslMechanism::Scram).into(),
            session_lifetime: Duration::ZERO,
            oauth: OAuthConfig::default(),
        }
    }
}

/// A SASL mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SaslMechanism {
    /// The client sends its password, which is checked against the user's SCRAM credential.
    Plain,
    /// The client proves that it knows the password.
    Scram(ScramMechanism),
    /// The client sends a signed token.
    OAuthBearer,
}

impl SaslMechanism {
    /// All mechanisms that the broker has.
    pub const ALL: [Self; 4] = [
        Self::Scram(ScramMechanism::Sha256),
        Self::Scram(ScramMechanism::Sha512),
        Self::Plain,
        Self::OAuthBearer,
    ];

    /// Returns the mechanism's name in SASL.
    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::OAuthBearer => "OAUTHBEARER",
            Self::Scram(mechanism) => mechanism.name(),
        }
    }
}
