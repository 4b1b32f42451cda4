//! TLS for a client: which certificates it trusts and presents. The only user of rustls's provider in this crate.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
    SupportedProtocolVersion,
};

use crate::config::read_file;
use crate::{Secret, printable};

pub(crate) const CONVERT: &str = "only PEM is supported; convert a store with `openssl pkcs12 -in STORE -nodes -out FILE.pem`, \
                                  and JKS to PKCS#12 before that with `keytool -importkeystore`";

/// Loaded TLS settings.
#[derive(Clone)]
pub struct Tls(Arc<ClientConfig>);

impl Tls {
    /// Returns rustls's configuration, for another protocol with the same certificates.
    pub fn rustls(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.0)
    }
}

impl std::fmt::Debug for Tls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Tls")
    }
}

/// PEM text, with the name of the property that gave it.
#[derive(Clone, Debug)]
pub(crate) enum Pem {
    File(String, PathBuf),
    Inline(String, Secret),
}

impl Pem {
    fn read(&self) -> Result<Vec<u8>, String> {
        match self {
            Self::File(name, path) => read_file(path).map_err(|reason| format!("{name}: {reason}")),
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
                Ok(parts.collect::<String>().into_bytes())
            }
        }
    }

    fn wrong(&self, reason: &str) -> String {
        match self {
            Self::File(name, path) => format!("{name}: {} {reason}", path.display()),
            Self::Inline(name, _) => format!("{name} {reason}"),
        }
    }

    fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, String> {
        match CertificateDer::pem_slice_iter(&self.read()?).collect::<Result<Vec<_>, _>>() {
            Ok(certificates) if !certificates.is_empty() => Ok(certificates),
            Ok(_) => Err(self.wrong(&format!("has no certificate: {CONVERT}"))),
            Err(_) => Err(self.wrong("is malformed PEM")),
        }
    }

    fn key(&self) -> Result<PrivateKeyDer<'static>, String> {
        let bytes = self.read()?;
        let text = String::from_utf8_lossy(&bytes);
        if text.contains("BEGIN ENCRYPTED") || text.contains(",ENCRYPTED") {
            return Err(self.wrong("has an encrypted key; decrypt it with `openssl pkey`"));
        }
        PrivateKeyDer::from_pem_slice(&bytes)
            .map_err(|_| self.wrong(&format!("has no private key: {CONVERT}")))
    }
}

/// TLS settings whose files are not read yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct TlsSettings {
    /// `None` trusts the system's CAs.
    pub(crate) ca: Option<Pem>,
    pub(crate) certificate: Option<Pem>,
    pub(crate) key: Option<Pem>,
    pub(crate) skips_host_name: bool,
    pub(crate) skips_verification: bool,
    /// Empty is TLS 1.2 and 1.3.
    pub(crate) versions: Vec<&'static SupportedProtocolVersion>,
}

impl TlsSettings {
    pub(crate) fn load(&self) -> Result<Tls, String> {
        #[expect(
            deprecated,
            reason = "ring has no post-quantum key exchange; the broker uses it too"
        )]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let verifier = Verifier {
            roots: (!self.skips_verification).then(|| self.roots()).transpose()?,
            checks_name: !self.skips_host_name,
            algorithms: provider.signature_verification_algorithms,
        };
        let versions = match &self.versions[..] {
            [] => rustls::ALL_VERSIONS,
            versions => versions,
        };
        let builder = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(versions)
            .map_err(|error| error.to_string())?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let config = match (&self.certificate, &self.key) {
            (None, None) => builder.with_no_client_auth(),
            (None, Some(key)) => return Err(key.wrong("needs a certificate: set ssl.certificate.location")),
            // The key may be in the certificate's file.
            (Some(certificate), key) => builder
                .with_client_auth_cert(
                    certificate.certificates()?,
                    key.as_ref().unwrap_or(certificate).key()?,
                )
                .map_err(|error| match error {
                    rustls::Error::InconsistentKeys(_) => certificate.wrong("does not belong to the key"),
                    error => certificate.wrong(&format!("cannot be used: {}", explain(&error))),
                })?,
        };
        Ok(Tls(Arc::new(config)))
    }

    fn roots(&self) -> Result<RootCertStore, String> {
        let certificates = match &self.ca {
            None => rustls_native_certs::load_native_certs().certs,
            Some(Pem::File(_, path)) if path.is_dir() => {
                rustls_native_certs::load_certs_from_paths(None, Some(path)).certs
            }
            Some(pem) => pem.certificates()?,
        };
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates);
        match &self.ca {
            _ if !roots.is_empty() => Ok(roots),
            Some(pem) => Err(pem.wrong("has no certificate that can be used")),
            None => Err("this system has no CA certificates: set ssl.ca.location".to_owned()),
        }
    }
}

/// Runs rustls's checks of the chain and of the host name, each of which Kafka's properties can turn off.
#[derive(Debug)]
struct Verifier {
    roots: Option<RootCertStore>,
    checks_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if let Some(roots) = &self.roots {
            let parsed = ParsedCertificate::try_from(certificate)?;
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                roots,
                intermediates,
                now,
                self.algorithms.all,
            )?;
            if self.checks_name {
                verify_server_name(&parsed, name)?;
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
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
        InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
            "no trusted CA has signed the broker's certificate; ssl.ca.location names the CA".to_owned()
        }
        InvalidCertificate(CertificateError::NotValidForNameContext { .. }) => {
            format!("{text}; use one of the certificate's alternative names")
        }
        InvalidCertificate(_) if text.contains("CaUsedAsEndEntity") => {
            "the broker presents a CA's certificate as its own; it needs one with CA:FALSE".to_owned()
        }
        InvalidCertificate(_) if text.contains("UnsupportedCertVersion") => {
            "the certificate is not X.509 v3; issue it again, with extensions".to_owned()
        }
        AlertReceived(CertificateRequired) => {
            "the listener requires a client certificate; ssl.certificate.location names it".to_owned()
        }
        AlertReceived(
            alert @ (BadCertificate | CertificateExpired | CertificateRevoked | CertificateUnknown
            | DecryptError | UnknownCA),
        ) => format!("the listener rejects the client's certificate, or its absence ({alert:?})"),
        _ => format!("TLS failed: {text}"),
    }
}
