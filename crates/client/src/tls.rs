//! TLS for a client: which certificates it trusts and presents.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anabranch_tls::{
    KeyError, Keystore, ServerVerifier, StoreError, Truststore, certified_key, decrypt_key, expires_s,
    explain_certificate_error, pem_sections, provider, reloading_https_agent,
};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{AlertDescription, CertificateError, ClientConfig, SupportedProtocolVersion};
use tokio::time::Instant;

use crate::config::read_file;
use crate::handshakes::Handshakes;
use crate::{Error, Secret, printable};

/// Loaded TLS settings.
#[derive(Clone)]
pub struct Tls {
    /// Shared with all clones, so that a reload reaches each of them.
    current: Arc<Mutex<Arc<Loaded>>>,
    pub(crate) handshakes: Option<Arc<Handshakes>>,
}

impl Tls {
    /// Returns rustls's configuration, for another protocol with the same certificates.
    pub fn rustls(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.current().config)
    }

    fn current(&self) -> MutexGuard<'_, Arc<Loaded>> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns an HTTP client whose new connections follow each reload.
    pub(crate) fn https_agent(&self, config: ureq::config::Config) -> ureq::Agent {
        let tls = self.clone();
        reloading_https_agent(config, move || tls.rustls())
    }

    /// Returns the settings that are in use.
    pub fn settings(&self) -> TlsSettings {
        self.current().files.settings.clone()
    }

    /// Reads the files of `settings` for all new connections, and returns whether anything has changed. Blocks.
    ///
    /// # Errors
    /// A file cannot be used. The old ones then stay in use.
    pub fn reload(&self, settings: &TlsSettings) -> Result<bool, String> {
        let files = Files::read(settings)?;
        if files == self.current().files {
            return Ok(false);
        }
        // A new configuration resumes no session, which would go on under the old certificate.
        let loaded = Arc::new(Loaded::build(files)?);
        *self.current() = loaded;
        Ok(true)
    }

    /// Returns when the client's certificate expires, in seconds since 1970; `None` if there is none.
    pub fn expires_s(&self) -> Option<u64> {
        self.current().expires_s
    }

    /// Returns when the last of the trusted certificates expires, in seconds since 1970; `None` for the system's.
    pub fn ca_expires_s(&self) -> Option<u64> {
        self.current().ca_expires_s
    }

    /// Returns these certificates for a program that must outlast failed handshakes. After the first success,
    /// each failure counts as an interrupted login, and calls `on_failure`, which may block.
    pub fn for_service(&self, on_failure: impl Fn(&Error) + Send + Sync + 'static) -> Self {
        Self {
            current: Arc::clone(&self.current),
            handshakes: Some(Arc::new(Handshakes::new(Box::new(on_failure)))),
        }
    }

    /// Returns whether all handshakes of a [service](Self::for_service) have failed for 30 s up to `now`.
    pub fn is_locked_out(&self, now: Instant) -> bool {
        let handshakes = self.handshakes.as_ref();
        handshakes.is_some_and(|handshakes| handshakes.is_locked_out(now))
    }
}

impl std::fmt::Debug for Tls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Tls")
    }
}

/// PEM text or a store, with the name of the property that gave it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Pem {
    File(String, PathBuf),
    Inline(String, Secret),
}

impl Pem {
    fn read(&self) -> Result<Content, String> {
        let bytes = match self {
            Self::File(name, path) => read_file(path).map_err(|reason| format!("{name}: {reason}"))?,
            // A properties file joins the lines of a value.
            Self::Inline(_, text) => {
                let parts = text
                    .0
                    .split("-----")
                    .enumerate()
                    .map(|(index, part)| match index % 2 {
                        0 => part.replace("\\n", "").split_whitespace().collect(),
                        _ => format!("\n-----{part}-----\n"),
                    });
                parts.collect::<String>().into_bytes()
            }
        };
        Ok(Content {
            source: self.clone(),
            bytes,
        })
    }

    fn wrong(&self, reason: &str) -> String {
        match self {
            Self::File(name, path) => format!("{name}: {} {reason}", path.display()),
            Self::Inline(name, _) => format!("{name} {reason}"),
        }
    }
}

/// The bytes of a [`Pem`] at one moment.
#[derive(PartialEq)]
struct Content {
    source: Pem,
    bytes: Vec<u8>,
}

impl Content {
    fn wrong(&self, reason: &str) -> String {
        self.source.wrong(reason)
    }

    /// Returns all PEM sections of one kind, at least one.
    fn sections<T: PemObject>(&self, kind: &str) -> Result<Vec<T>, String> {
        let sections = pem_sections(&self.bytes).map_err(|reason| self.wrong(&reason))?;
        if sections.is_empty() {
            return Err(self.wrong(&format!("has no {kind}: expected PEM, PKCS#12 or JKS")));
        }
        Ok(sections)
    }

    /// Returns the store that the file is, if it is one. `property` names its password.
    fn store(&self, password: Option<&Secret>, property: &str) -> Result<Option<Keystore>, String> {
        Keystore::read(&self.bytes, password.map(|password| password.0.as_str()))
            .map_err(|error| self.unreadable(&error, property))
    }

    fn unreadable(&self, error: &StoreError, password_property: &str) -> String {
        match error {
            StoreError::StorePassword | StoreError::KeyPassword => {
                self.wrong(&format!("{error}: check {password_property}"))
            }
            _ => self.wrong(&error.to_string()),
        }
    }

    fn private_key(&self, password: &str) -> Result<PrivateKeyDer<'static>, String> {
        let text = String::from_utf8_lossy(&self.bytes);
        let encrypted = text
            .split("-----")
            .skip_while(|part| *part != "BEGIN ENCRYPTED PRIVATE KEY")
            .nth(1);
        match (self.sections("private key"), encrypted) {
            (Err(_), Some(section)) => {
                let der = STANDARD.decode(String::from_iter(section.split_whitespace()));
                let der = der.map_err(|_| self.wrong("has a malformed PEM section"))?;
                decrypt_key(&der, password).map_err(|error| self.unreadable(&error, "ssl.key.password"))
            }
            (keys, _) => Ok(keys?.swap_remove(0)),
        }
    }
}

/// TLS settings whose files are not read yet.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TlsSettings {
    /// `None` trusts the system's CAs.
    pub(crate) ca: Option<Pem>,
    pub(crate) certificate: Option<Pem>,
    pub(crate) key: Option<Pem>,
    pub(crate) truststore_password: Option<Secret>,
    pub(crate) keystore_password: Option<Secret>,
    pub(crate) key_password: Option<Secret>,
    pub(crate) skips_host_name: bool,
    pub(crate) skips_verification: bool,
    /// Empty is TLS 1.2 and 1.3.
    pub(crate) versions: Vec<&'static SupportedProtocolVersion>,
}

impl TlsSettings {
    pub(crate) fn load(&self) -> Result<Tls, String> {
        let loaded = Loaded::build(Files::read(self)?)?;
        Ok(Tls {
            current: Arc::new(Mutex::new(Arc::new(loaded))),
            handshakes: None,
        })
    }

    /// Checks that a running program can change to the settings `new`.
    ///
    /// # Errors
    /// The change would give the program an identity or take it away, or would make it trust the system's CAs.
    /// A file of properties that is only half written looks like that too.
    pub fn check_change(&self, new: &Self) -> Result<(), String> {
        if self.certificate.is_some() != new.certificate.is_some() {
            return Err("adding or removing the client certificate needs a restart".to_owned());
        }
        if self.ca.is_some() && new.ca.is_none() {
            return Err("changing to the system's CAs needs a restart".to_owned());
        }
        Ok(())
    }
}

/// One reading of the files.
#[derive(PartialEq)]
struct Files {
    settings: TlsSettings,
    trust: Trust,
    certificate: Option<Content>,
    key: Option<Content>,
}

#[derive(PartialEq)]
enum Trust {
    /// The server's certificate is not verified.
    Unverified,
    /// The certificates of the system, or those in a directory.
    Collected(Vec<CertificateDer<'static>>),
    File(Content),
}

impl Files {
    fn read(settings: &TlsSettings) -> Result<Self, String> {
        let trust = match &settings.ca {
            _ if settings.skips_verification => Trust::Unverified,
            None => Trust::Collected(rustls_native_certs::load_native_certs().certs),
            Some(Pem::File(_, path)) if path.is_dir() => {
                Trust::Collected(rustls_native_certs::load_certs_from_paths(None, Some(path)).certs)
            }
            Some(pem) => Trust::File(pem.read()?),
        };
        if let (None, Some(key)) = (&settings.certificate, &settings.key) {
            return Err(key.wrong("needs a certificate: set ssl.certificate.location"));
        }
        Ok(Self {
            settings: settings.clone(),
            trust,
            certificate: settings.certificate.as_ref().map(Pem::read).transpose()?,
            key: settings.key.as_ref().map(Pem::read).transpose()?,
        })
    }

    /// Returns the client's certificate with its key; `None` if there is none.
    fn identity(&self) -> Result<Option<CertifiedKey>, String> {
        let Some(certificate) = &self.certificate else {
            return Ok(None);
        };
        // The key may be in the certificate's file.
        let key = self.key.as_ref().unwrap_or(certificate);
        let store_password = self.settings.keystore_password.as_ref();
        let password = self.settings.key_password.as_ref().or(store_password);
        let password = password.map_or("", |password| &password.0);
        let (chain, private_key) = match certificate.store(store_password, "ssl.keystore.password")? {
            Some(_) if self.key.is_some() => {
                return Err(key.wrong("cannot be combined with a keystore, which has its own key"));
            }
            Some(store) => store
                .into_identity(password)
                .map_err(|error| certificate.unreadable(&error, "ssl.key.password"))?,
            None => (certificate.sections("certificate")?, key.private_key(password)?),
        };
        let certified = certified_key(chain, &private_key).map_err(|error| match error {
            KeyError::Mismatch => certificate.wrong("does not belong to the key"),
            KeyError::Unsupported(why) => key.wrong(&format!("cannot be used: {why}")),
        })?;
        Ok(Some(certified))
    }

    fn trusted(&self) -> Result<Vec<CertificateDer<'static>>, String> {
        let password = self.settings.truststore_password.as_ref();
        match &self.trust {
            Trust::Unverified => Ok(Vec::new()),
            Trust::Collected(certificates) => Ok(certificates.clone()),
            Trust::File(file) => match file.store(password, "ssl.truststore.password")? {
                Some(store) => Ok(store.into_trusted()),
                None => file.sections("certificate"),
            },
        }
    }

    fn verifier(&self, trusted: Vec<CertificateDer<'static>>) -> Result<ServerVerifier, String> {
        if self.trust == Trust::Unverified {
            return Ok(ServerVerifier::Insecure);
        }
        let truststore = Truststore::of_parsable(trusted).ok_or_else(|| match &self.settings.ca {
            Some(pem) => pem.wrong("has no certificate that can be used"),
            None => "this system has no CA certificates: set ssl.ca.location".to_owned(),
        })?;
        Ok(if self.settings.skips_host_name {
            ServerVerifier::AnyHost(truststore)
        } else {
            ServerVerifier::Full(truststore)
        })
    }
}

/// Files that can be used together.
struct Loaded {
    files: Files,
    config: Arc<ClientConfig>,
    expires_s: Option<u64>,
    ca_expires_s: Option<u64>,
}

impl Loaded {
    fn build(files: Files) -> Result<Self, String> {
        let trusted = files.trusted()?;
        let configured = trusted.iter().filter(|_| files.settings.ca.is_some());
        let ca_expires_s = configured.filter_map(|ca| expires_s(ca)).max();
        let versions = match &files.settings.versions[..] {
            [] => rustls::ALL_VERSIONS,
            versions => versions,
        };
        let builder = ClientConfig::builder_with_provider(Arc::new(provider()))
            .with_protocol_versions(versions)
            .map_err(|error| error.to_string())?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(files.verifier(trusted)?));
        let identity = files.identity()?;
        let expires_s = identity
            .as_ref()
            .and_then(|identity| expires_s(&identity.cert[0]));
        let config = match identity {
            Some(identity) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity))),
            None => builder.with_no_client_auth(),
        };
        Ok(Self {
            files,
            config: Arc::new(config),
            expires_s,
            ca_expires_s,
        })
    }
}

/// Returns the cause and the remedy of an error of TLS; `None` for any other error.
pub fn explain_tls_error(error: &io::Error) -> Option<String> {
    Some(explain(error.get_ref()?.downcast_ref()?))
}

fn explain(error: &rustls::Error) -> String {
    use AlertDescription::{
        BadCertificate, CertificateExpired, CertificateRequired, CertificateRevoked, CertificateUnknown,
        DecryptError, UnknownCA,
    };
    use rustls::Error::{AlertReceived, InvalidCertificate};
    let text = printable(&error.to_string());
    match error {
        InvalidCertificate(CertificateError::UnknownIssuer) => {
            "no trusted CA has signed the broker's certificate; ssl.ca.location names the CA".to_owned()
        }
        InvalidCertificate(CertificateError::NotValidForNameContext { .. }) => {
            format!("{text}; use one of the certificate's alternative names")
        }
        AlertReceived(CertificateRequired) => {
            "the listener requires a client certificate; ssl.certificate.location names it".to_owned()
        }
        AlertReceived(
            alert @ (BadCertificate | CertificateExpired | CertificateRevoked | CertificateUnknown
            | DecryptError | UnknownCA),
        ) => format!("the listener rejects the client's certificate, or its absence ({alert:?})"),
        _ => format!("TLS failed: {}", explain_certificate_error(error).unwrap_or(text)),
    }
}
