//! Turns client properties into a [`Config`]. It knows the names of the Java client and those of librdkafka.

mod tokens;

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use rustls::version::{TLS12, TLS13};

use crate::tls::{Pem, TlsSettings};
use crate::tokens::aws::AwsSettings;
use crate::tokens::command;
use crate::tokens::oauth::OAuthSettings;
use crate::{Config, Credentials, Family, Scram, Secret, Tls, Token, TokenEndpoint, jaas};

const MECHANISMS: &str = "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or AWS_MSK_IAM";

/// MSK takes the same identities by OAUTHBEARER, which this client sends in its place.
const AWS_MSK_IAM: &str = "AWS_MSK_IAM";

/// What a property does to a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It sets `security.protocol`.
    Protocol,
    /// It applies if the protocol has TLS.
    Tls,
    /// It applies if the protocol has SASL.
    Sasl,
    /// It is about security, and this client does not need it, such as a time for refreshing tickets.
    Needless,
    /// It applies to every connection, and librdkafka has it under the same name.
    Connection,
    /// This client does not know it.
    Unknown,
    /// It opens a store or a key. Unlike [`Effect::Tls`], it is no sign that TLS was meant.
    StorePassword,
    /// It applies if tokens come from an OAuth token endpoint.
    TokenRequest,
}

/// Properties that have been read one by one. Of two that mean the same, the later counts.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    config: Config,
    has_tls: bool,
    has_sasl: bool,
    tls: TlsSettings,
    mechanism: Option<String>,
    user: Option<String>,
    password: Option<Secret>,
    token: Option<Token>,
    oauth: OAuthSettings,
    aws: AwsSettings,
    /// Whether the callback handler is Amazon's.
    has_aws_handler: bool,
    /// Shared with clones, so that a command requests one token.
    endpoint: Arc<OnceLock<Result<TokenEndpoint, String>>>,
    extensions: Vec<(String, String)>,
    /// Properties that cannot be honoured, with the reason. They are errors once TLS or SASL is used.
    unsupported: Vec<(Effect, String, String)>,
}

impl Settings {
    /// Reads a property. A relative path in it starts at `directory`.
    ///
    /// # Errors
    /// The value is wrong. The text has no secret.
    pub fn set(&mut self, name: &str, value: &str, directory: &Path) -> Result<Effect, String> {
        self.unsupported.retain(|(_, earlier, _)| earlier != name);
        self.endpoint = Arc::default();
        if self.set_token_request(name, value, directory) {
            return Ok(Effect::TokenRequest);
        }
        let number = || {
            value
                .parse::<u32>()
                .map_err(|_| "expected a whole number".to_owned())
        };
        let time = || number().map(|ms| Duration::from_millis(ms.into()));
        match name {
            "security.protocol" => {
                (self.has_tls, self.has_sasl) = match value.to_uppercase().as_str() {
                    "PLAINTEXT" => (false, false),
                    "SSL" => (true, false),
                    "SASL_PLAINTEXT" => (false, true),
                    "SASL_SSL" => (true, true),
                    _ => {
                        return Err(format!(
                            "{value:?} is not PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"
                        ));
                    }
                };
                return Ok(Effect::Protocol);
            }
            "client.id" => value.clone_into(&mut self.config.client_id),
            "client.software.name" => self.config.software_name = software(value),
            "client.software.version" => self.config.software_version = software(value),
            "socket.connection.setup.timeout.ms" => self.config.connect_timeout = time()?,
            "retry.backoff.ms" => self.config.retry_backoff = time()?,
            "receive.message.max.bytes" => self.config.response_bytes_max = number()? as usize,
            "broker.address.family" => {
                self.config.family = match value.to_lowercase().as_str() {
                    "any" => Family::Any,
                    "v4" => Family::V4,
                    "v6" => Family::V6,
                    _ => return Err("expected any, v4 or v6".to_owned()),
                };
            }
            _ if name.starts_with("sasl.") || name.starts_with("enable.sasl.") => {
                return self.set_sasl(name, value, directory);
            }
            _ if name.starts_with("ssl.") || name.starts_with("enable.ssl.") => {
                return self.set_tls(name, value, directory);
            }
            _ => return Ok(Effect::Unknown),
        }
        Ok(Effect::Connection)
    }

    fn set_tls(&mut self, name: &str, value: &str, directory: &Path) -> Result<Effect, String> {
        let file = (!value.is_empty()).then(|| Pem::File(name.to_owned(), directory.join(value)));
        let inline = (!value.is_empty()).then(|| Pem::Inline(name.to_owned(), Secret(value.to_owned())));
        let (tls, lower) = (&mut self.tls, value.to_lowercase());
        match name {
            "ssl.ca.location" if value == "probe" => tls.ca = None,
            "ssl.ca.location" | "ssl.truststore.location" => tls.ca = file,
            "ssl.ca.pem" | "ssl.truststore.certificates" => tls.ca = inline,
            "ssl.certificate.location" | "ssl.keystore.location" => tls.certificate = file,
            "ssl.certificate.pem" | "ssl.keystore.certificate.chain" => tls.certificate = inline,
            "ssl.key.location" => tls.key = file,
            "ssl.key.pem" | "ssl.keystore.key" => tls.key = inline,
            // The content tells the format. Java, too, reads PKCS#12 under the default type, JKS.
            "ssl.keystore.type" | "ssl.truststore.type"
                if matches!(lower.as_str(), "pem" | "pkcs12" | "jks") => {}
            "ssl.keystore.type" | "ssl.truststore.type" => {
                self.reject(Effect::Tls, name, "only PEM, PKCS12 and JKS are supported");
            }
            "ssl.endpoint.identification.algorithm" => {
                tls.skips_host_name = match lower.as_str() {
                    "https" => false,
                    "none" | "" => true,
                    _ => return Err("expected https, none or nothing".to_owned()),
                };
            }
            "enable.ssl.certificate.verification" => {
                tls.skips_verification = !lower.parse::<bool>().map_err(|_| "expected true or false")?;
            }
            "ssl.protocol" if matches!(lower.as_str(), "tls" | "tlsv1.3") => {}
            "ssl.protocol" | "ssl.enabled.protocols" => {
                let is_listed = |version| lower.split(',').any(|one| one.trim() == version);
                let versions = [("tlsv1.2", &TLS12), ("tlsv1.3", &TLS13)].into_iter();
                tls.versions = versions
                    .filter(|(name, _)| is_listed(*name))
                    .map(|(_, version)| version)
                    .collect();
                if tls.versions.is_empty() {
                    return Err("expected TLSv1.2 or TLSv1.3".to_owned());
                }
            }
            "ssl.cipher.suites"
            | "ssl.curves.list"
            | "ssl.sigalgs.list"
            | "ssl.crl.location"
            | "ssl.provider"
            | "ssl.providers"
            | "ssl.engine.location"
            | "ssl.engine.factory.class" => {
                if !value.is_empty() {
                    self.reject(Effect::Tls, name, "this client cannot honour it; remove it");
                }
            }
            "ssl.key.password" | "ssl.keystore.password" | "ssl.truststore.password" => {
                let password = match name {
                    "ssl.key.password" => &mut tls.key_password,
                    "ssl.keystore.password" => &mut tls.keystore_password,
                    _ => &mut tls.truststore_password,
                };
                *password = (!value.is_empty()).then(|| Secret(value.to_owned()));
                return Ok(Effect::StorePassword);
            }
            "ssl.engine.id"
            | "ssl.keymanager.algorithm"
            | "ssl.trustmanager.algorithm"
            | "ssl.ca.certificate.stores"
            | "ssl.secure.random.implementation" => return Ok(Effect::Needless),
            _ => return Ok(Effect::Unknown),
        }
        Ok(Effect::Tls)
    }

    fn set_sasl(&mut self, name: &str, value: &str, directory: &Path) -> Result<Effect, String> {
        let given = Some(value.to_owned()).filter(|value| !value.is_empty());
        let starts = |prefixes: &[&str]| prefixes.iter().any(|prefix| name.starts_with(prefix));
        match name {
            "sasl.mechanism" | "sasl.mechanisms" => self.mechanism = Some(value.to_uppercase()),
            "sasl.username" => self.user = given,
            "sasl.password" => self.password = given.map(Secret),
            "sasl.jaas.config" => self.set_jaas(name, value, directory)?,
            "sasl.oauthbearer.token" => self.token = given.map(|token| Token::Given(Secret(token))),
            command::PROPERTY => {
                self.token =
                    given.map(|line| Token::Endpoint(command::issuer(Secret(line), directory.to_owned())));
            }
            "sasl.oauthbearer.token.endpoint.url" => match value.strip_prefix("file:") {
                Some(path) => {
                    let path: PathBuf = directory.join(path.strip_prefix("//").unwrap_or(path));
                    self.token = Some(Token::File(path));
                }
                None => (self.token, self.oauth.url) = (None, given.map(Secret)),
            },
            "sasl.oauthbearer.extensions" => {
                self.extensions.clear();
                for pair in value.split(',').filter(|pair| !pair.trim().is_empty()) {
                    let (name, value) = pair.split_once('=').ok_or("expected NAME=VALUE,NAME=VALUE")?;
                    self.extend(name.trim(), value.trim())?;
                }
            }
            _ if name.ends_with(".class") => self.set_class(name, value),
            _ if starts(&[
                "sasl.kerberos.",
                "sasl.login.",
                "sasl.oauthbearer.",
                "enable.sasl.oauthbearer.",
            ]) =>
            {
                return Ok(Effect::Needless);
            }
            _ => return Ok(Effect::Unknown),
        }
        Ok(Effect::Sasl)
    }

    fn set_jaas(&mut self, name: &str, value: &str, directory: &Path) -> Result<(), String> {
        let (module, options) = jaas::parse(value)?;
        if ![
            "PlainLoginModule",
            "ScramLoginModule",
            "OAuthBearerLoginModule",
            "IAMLoginModule",
        ]
        .contains(&module.as_str())
        {
            self.reject(
                Effect::Sasl,
                name,
                &format!("only the login modules for {MECHANISMS} are supported"),
            );
            return Ok(());
        }
        for (option, value) in options {
            match (option.as_str(), option.strip_prefix("extension_")) {
                ("username", _) => self.user = Some(value),
                ("password", _) => self.password = Some(Secret(value)),
                (_, Some(extension)) => self.extend(extension, &value)?,
                // Only Kerberos reads it.
                ("serviceName", _) => {}
                _ if module == "IAMLoginModule"
                    || (module == "OAuthBearerLoginModule" && option.starts_with("aws")) =>
                {
                    if let Err(why) = self.aws.set(&option, value) {
                        self.reject(Effect::Sasl, name, why);
                    }
                }
                _ if module == "OAuthBearerLoginModule" => {
                    if let Err(why) = self.set_oauth_option(&option, &value, directory) {
                        self.reject(Effect::Sasl, name, &why);
                    }
                }
                _ => self.reject(
                    Effect::Sasl,
                    name,
                    "only the options username and password are supported",
                ),
            }
        }
        Ok(())
    }

    fn extend(&mut self, name: &str, value: &str) -> Result<(), String> {
        let is_name = !name.is_empty() && name != "auth" && name.chars().all(|c| c.is_ascii_alphabetic());
        if !is_name || value.contains(char::is_control) {
            return Err(
                "an extension needs a name of letters other than auth, and a printable value".to_owned(),
            );
        }
        self.extensions.push((name.to_owned(), value.to_owned()));
        Ok(())
    }

    fn reject(&mut self, effect: Effect, name: &str, reason: &str) {
        self.unsupported
            .push((effect, name.to_owned(), reason.to_owned()));
    }

    fn check_supported(&self, effect: Effect) -> Result<(), String> {
        let found = self.unsupported.iter().find(|(of, ..)| *of == effect);
        found.map_or(Ok(()), |(_, name, reason)| Err(format!("{name}: {reason}")))
    }

    /// Returns whether properties with this effect do anything under the chosen `security.protocol`.
    pub fn uses(&self, effect: Effect) -> bool {
        match effect {
            Effect::Protocol | Effect::Connection => true,
            Effect::Tls | Effect::StorePassword => self.has_tls,
            Effect::TokenRequest => {
                self.has_sasl && !self.uses_aws() && self.token.is_none() && self.oauth.url.is_some()
            }
            Effect::Sasl => self.has_sasl,
            Effect::Needless | Effect::Unknown => false,
        }
    }

    /// Returns whether the login has a user and lacks a password.
    pub fn lacks_password(&self) -> bool {
        self.has_sasl
            && self.user.is_some()
            && self.password.is_none()
            && !matches!(self.mechanism.as_deref(), Some("OAUTHBEARER" | AWS_MSK_IAM))
    }

    /// Sets the password.
    pub fn set_password(&mut self, password: Secret) {
        self.password = Some(password);
    }

    /// Reads the TLS files, whatever the protocol is.
    ///
    /// # Errors
    /// A file cannot be used, or a property cannot be honoured. The text names the property.
    pub fn tls(&self) -> Result<Tls, String> {
        self.tls_settings()?.load()
    }

    /// Returns the TLS settings without reading their files, whatever the protocol is.
    ///
    /// # Errors
    /// A property cannot be honoured. The text names it.
    pub fn tls_settings(&self) -> Result<TlsSettings, String> {
        self.check_supported(Effect::Tls)?;
        Ok(self.tls.clone())
    }

    /// Returns the TLS settings of the OAuth token endpoint without reading their files.
    pub fn token_endpoint_tls_settings(&self) -> TlsSettings {
        self.oauth.tls.clone()
    }

    /// Returns the login; `None` if the protocol has no SASL.
    ///
    /// # Errors
    /// A property is missing or cannot be honoured. The text names it.
    pub fn credentials(&self) -> Result<Option<Credentials>, String> {
        if !self.has_sasl {
            return Ok(None);
        }
        self.check_supported(Effect::Sasl)?;
        let mechanism = self
            .mechanism
            .as_deref()
            .ok_or(format!("sasl.mechanism is missing: set it to {MECHANISMS}"))?;
        if matches!(mechanism, "OAUTHBEARER" | AWS_MSK_IAM) {
            let token = self.token()?;
            let extensions = self.extensions.clone();
            return Ok(Some(Credentials::Token { token, extensions }));
        }
        let scram = Scram::ALL.into_iter().find(|scram| scram.name() == mechanism);
        if scram.is_none() && mechanism != "PLAIN" {
            return Err(format!("sasl.mechanism: {mechanism:?} is not {MECHANISMS}"));
        }
        let missing = |name| format!("{mechanism} needs {name}, or that option in sasl.jaas.config");
        Ok(Some(Credentials::Password {
            scram,
            user: self.user.clone().ok_or_else(|| missing("sasl.username"))?,
            password: self.password.clone().ok_or_else(|| missing("sasl.password"))?,
        }))
    }

    /// Returns the configuration, with its files read.
    ///
    /// # Errors
    /// As [`Settings::tls`] and [`Settings::credentials`]
    pub fn config(&self) -> Result<Config, String> {
        Ok(Config {
            tls: self.has_tls.then(|| self.tls()).transpose()?,
            credentials: self.credentials()?,
            ..self.config.clone()
        })
    }
}

/// Replaces what Kafka rejects in a software's name or version, as librdkafka does.
fn software(text: &str) -> String {
    let inner = text.trim_matches(|c: char| !c.is_ascii_alphanumeric());
    inner.replace(|c: char| !c.is_ascii_alphanumeric() && c != '.', "-")
}
