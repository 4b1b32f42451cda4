//! TLS for one listener: loads its files, reloads them, and accepts connections.

use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use anabranch_core::limits::{TLS_FILE_BYTES_MAX, TLS_SEND_BUFFER_BYTES_MAX, reached};
use anabranch_tls::{
    ClientVerifier, KeyError, Truststore, certified_key, explain_certificate_error, pem_sections, verify_host,
};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::SingleCertAndKey;
use rustls::{ServerConfig, SupportedCipherSuite};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::certificate::CertificateFacts;
use super::certificates::{CertificateKind, Expiry, TlsFiles};
use super::{ClientAuth, Principal, TlsConfig};

const KEYSTORE: &str = "ssl.keystore.location";
const KEY: &str = "ssl.keystore.key.location";
const TRUSTSTORE: &str = "ssl.truststore.location";
const REVOCATION_LISTS: &str = "ssl.truststore.crl.location";

/// The TLS side of a listener.
pub(crate) struct Tls {
    config: TlsConfig,
    current: Mutex<Arc<Loaded>>,
}

/// One consistent reading of the files.
struct Loaded {
    files: Files,
    server: Arc<ServerConfig>,
    certificate: CertificateDer<'static>,
    facts: CertificateFacts,
}

#[derive(PartialEq)]
struct Files {
    keystore: File,
    key: Option<File>,
    truststore: Option<File>,
    revocation_lists: Option<File>,
}

#[derive(PartialEq)]
struct File {
    /// The path and the setting, for messages.
    name: String,
    content: Vec<u8>,
}

impl Tls {
    /// Loads the files. The error names the file and what is wrong with it.
    pub(crate) fn load(config: &TlsConfig) -> Result<Self, String> {
        let loaded = Loaded::build(config, Files::read(config)?)?;
        Ok(Self {
            config: config.clone(),
            current: Mutex::new(Arc::new(loaded)),
        })
    }

    fn current(&self) -> Arc<Loaded> {
        Arc::clone(&self.current.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns when the broker's certificate expires.
    pub(super) fn expiry(&self) -> Expiry {
        Expiry {
            kind: CertificateKind::Listener,
            at_s: self.current().facts.expires_s,
        }
    }

    /// Returns whether the broker's certificate is valid for `host`, a name or an address.
    pub(crate) fn covers(&self, host: &str) -> bool {
        ServerName::try_from(host).is_ok_and(|host| verify_host(&self.current().certificate, &host).is_ok())
    }

    /// Returns the host to advertise to a client that dialled `local` and sent no server name. Java sends none for a
    /// name without a dot, and would reject an address that the certificate lacks.
    pub(crate) fn host_for(&self, local: IpAddr) -> String {
        let address = local.to_string();
        if self.covers(&address) {
            return address;
        }
        if local.is_loopback() && self.covers("localhost") {
            return "localhost".to_owned();
        }
        let current = self.current();
        let names = current.facts.dns_names.iter().filter(|name| !name.contains('*'));
        let best = names.min_by_key(|name| *name == "localhost");
        best.cloned().unwrap_or(address)
    }

    /// Performs the handshake. The error is a sentence for the log, or `None` if the client just went away.
    pub(crate) async fn accept<S>(&self, socket: S) -> Result<TlsStream<S>, Option<String>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let acceptor = TlsAcceptor::from(Arc::clone(&self.current().server));
        let accepting = acceptor.accept_with(socket, |connection| {
            connection.set_buffer_limit(Some(TLS_SEND_BUFFER_BYTES_MAX));
        });
        accepting.await.map_err(|error| {
            let error = error.get_ref()?.downcast_ref::<rustls::Error>()?;
            Some(format!("the TLS handshake failed: {}", explain(error)))
        })
    }

    /// Returns the principal of the client's certificate; `None` if it presented none.
    pub(crate) fn principal<S>(&self, stream: &TlsStream<S>) -> Result<Option<Principal>, String> {
        let Some([certificate, ..]) = stream.get_ref().1.peer_certificates() else {
            return Ok(None);
        };
        let subject = CertificateFacts::parse(certificate)?.subject;
        match self.config.principal_rules.apply(&subject) {
            Some(name) => Ok(Some(Principal::user(&name))),
            None => Err(format!(
                "no rule of ssl.principal.mapping.rules matches {subject:?}"
            )),
        }
    }
}

impl TlsFiles for Tls {
    fn reload(&self) -> Result<bool, String> {
        let files = Files::read(&self.config)?;
        if files == self.current().files {
            return Ok(false);
        }
        let loaded = Arc::new(Loaded::build(&self.config, files)?);
        *self.current.lock().unwrap_or_else(PoisonError::into_inner) = loaded;
        Ok(true)
    }

    fn expiries(&self) -> Vec<Expiry> {
        vec![self.expiry()]
    }
}

impl Files {
    fn read(config: &TlsConfig) -> Result<Self, String> {
        let optional = |path: &Option<PathBuf>, setting| {
            let path = path.as_deref();
            path.map(|path| File::read(path, setting)).transpose()
        };
        let verifies = config.client_auth != ClientAuth::None;
        let for_clients = |path, setting| {
            if verifies {
                optional(path, setting)
            } else {
                Ok(None)
            }
        };
        Ok(Self {
            keystore: optional(&config.keystore, KEYSTORE)?.ok_or(format!("{KEYSTORE} is not set"))?,
            key: optional(&config.key, KEY)?,
            truststore: for_clients(&config.truststore, TRUSTSTORE)?,
            revocation_lists: for_clients(&config.revocation_lists, REVOCATION_LISTS)?,
        })
    }
}

impl File {
    fn read(path: &Path, setting: &str) -> Result<Self, String> {
        use io::Read;
        let name = format!("{} ({setting})", path.display());
        let mut content = Vec::new();
        std::fs::File::open(path)
            .and_then(|file| file.take(TLS_FILE_BYTES_MAX as u64 + 1).read_to_end(&mut content))
            .map_err(|error| format!("cannot read {name}: {error}"))?;
        if reached::TLS_FILE_BYTES_MAX.when(content.len() > TLS_FILE_BYTES_MAX) {
            return Err(format!("{name} has more than {TLS_FILE_BYTES_MAX} bytes"));
        }
        Ok(Self { name, content })
    }

    /// Returns all PEM sections of one kind, at least one. No error quotes the file, which may hold a key.
    fn sections<T: PemObject>(&self, kind: &str, hint: &str) -> Result<Vec<T>, String> {
        let name = &self.name;
        let sections = pem_sections(&self.content).map_err(|why| format!("{name} {why}"))?;
        if sections.is_empty() {
            return Err(format!("{name} has no {kind}{hint}"));
        }
        Ok(sections)
    }
}

impl Loaded {
    fn build(config: &TlsConfig, files: Files) -> Result<Self, String> {
        let keystore = &files.keystore;
        let chain: Vec<CertificateDer<'static>> = keystore.sections("certificate", "")?;
        let hint = format!("; append it, or name its file in {KEY}");
        let keys: Vec<PrivateKeyDer<'static>> = match &files.key {
            Some(file) => file.sections("private key", "")?,
            None => keystore.sections("private key", &hint)?,
        };
        let in_keystore = |why: String| format!("{}: {why}", keystore.name);
        let certified = certified_key(chain, &keys[0]).map_err(|error| match error {
            KeyError::Mismatch => {
                in_keystore("the private key does not belong to any of its certificates".to_owned())
            }
            KeyError::Unsupported(why) => format!("{}: {why}", files.key.as_ref().unwrap_or(keystore).name),
        })?;
        let certificate = certified.cert[0].clone();
        let facts = CertificateFacts::parse(&certificate).map_err(in_keystore)?;
        let provider = Arc::new(provider(&config.cipher_suites));
        let versions = [
            ("TLSv1.3", &rustls::version::TLS13),
            ("TLSv1.2", &rustls::version::TLS12),
        ];
        let versions: Vec<_> = versions
            .into_iter()
            .filter(|(name, _)| is_allowed(&config.protocols, name))
            .filter(|(_, version)| {
                provider
                    .cipher_suites
                    .iter()
                    .any(|suite| suite.version() == *version)
            })
            .map(|(_, version)| version)
            .collect();
        let mut server = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions)
            .map_err(|_| no_cipher_suite())?
            .with_client_cert_verifier(verifier(config.client_auth, &files)?)
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(certified)));
        // No resumption: every connection is checked against the CAs and revocation lists that are loaded now.
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        Ok(Self {
            files,
            server: Arc::new(server),
            certificate,
            facts,
        })
    }
}

/// Reads the certificates of a PEM file that `setting` names.
pub(super) fn read_certificates(path: &Path, setting: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    File::read(path, setting)?.sections("certificate", "")
}

fn is_allowed(names: &[String], name: &str) -> bool {
    names.is_empty() || names.iter().any(|one| one.eq_ignore_ascii_case(name))
}

fn provider(cipher_suites: &[String]) -> CryptoProvider {
    let mut provider = anabranch_tls::provider();
    provider
        .cipher_suites
        .retain(|suite| is_allowed(cipher_suites, &iana_name(suite)));
    provider
}

fn iana_name(suite: &SupportedCipherSuite) -> String {
    suite
        .suite()
        .as_str()
        .unwrap_or_default()
        .replace("TLS13_", "TLS_")
}

fn no_cipher_suite() -> String {
    let known: Vec<String> = provider(&[]).cipher_suites.iter().map(iana_name).collect();
    format!(
        "ssl.enabled.protocols and ssl.cipher.suites leave no cipher suite; the broker has TLSv1.3 and TLSv1.2 with {}",
        known.join(", ")
    )
}

fn verifier(client_auth: ClientAuth, files: &Files) -> Result<Arc<dyn ClientCertVerifier>, String> {
    if client_auth == ClientAuth::None {
        return Ok(WebPkiClientVerifier::no_client_auth());
    }
    let truststore = files.truststore.as_ref();
    let truststore = truststore.ok_or(format!("ssl.client.auth needs {TRUSTSTORE}"))?;
    let mut trusted = match &files.revocation_lists {
        Some(file) => Truststore::with_revocation_lists(&file.sections("revocation list", "")?)
            .map_err(|why| format!("{}: {why}", file.name))?,
        None => Truststore::default(),
    };
    for certificate in truststore.sections("certificate", "")? {
        trusted
            .add(certificate)
            .map_err(|why| format!("{}: {why}", truststore.name))?;
    }
    Ok(Arc::new(ClientVerifier::new(
        trusted,
        client_auth == ClientAuth::Required,
    )))
}

/// Adds the usual cause to an error of rustls.
fn explain(error: &rustls::Error) -> String {
    let text = error.to_string();
    let cause = match error {
        rustls::Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType) => {
            "the client does not speak TLS; set its security.protocol to SSL or SASL_SSL"
        }
        rustls::Error::NoCertificatesPresented => {
            "the client needs one from a trusted CA, with an RSA, P-256, P-384, P-521 or Ed25519 key"
        }
        rustls::Error::AlertReceived(_) => {
            "the client gave up; check that it trusts the broker's CA and host name"
        }
        _ => return explain_certificate_error(error).unwrap_or(text),
    };
    format!("{text}: {cause}")
}
