//! TLS for a client: which certificates it trusts and presents.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use anabranch_tls::{
    KeyError, Keystore, ServerVerifier, StoreError, Truststore, certified_key, decrypt_key,
    explain_certificate_error, pem_sections, provider,
};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::SingleCertAndKey;
use rustls::{AlertDescription, CertificateError, ClientConfig, SupportedProtocolVersion};

use crate::config::read_file;
use crate::{Secret, printable};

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

/// PEM text or a store, with the name of the property that gave it.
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

    /// Returns all PEM sections of one kind, at least one.
    fn sections<T: PemObject>(&self, kind: &str) -> Result<Vec<T>, String> {
        let sections = pem_sections(&self.read()?).map_err(|reason| self.wrong(&reason))?;
        if sections.is_empty() {
            return Err(self.wrong(&format!("has no {kind}: expected PEM, PKCS#12 or JKS")));
        }
        Ok(sections)
    }

    /// Returns the store that the file is, if it is one. `property` names its password.
    fn store(&self, password: Option<&Secret>, property: &str) -> Result<Option<Keystore>, String> {
        Keystore::read(&self.read()?, password.map(|password| password.0.as_str()))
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
        let text = String::from_utf8_lossy(&self.read()?).into_owned();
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
#[derive(Clone, Debug, Default)]
pub(crate) struct TlsSettings {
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
        let verifier = if self.skips_verification {
            ServerVerifier::Insecure
        } else if self.skips_host_name {
            ServerVerifier::AnyHost(self.truststore()?)
        } else {
            ServerVerifier::Full(self.truststore()?)
        };
        let versions = match &self.versions[..] {
            [] => rustls::ALL_VERSIONS,
            versions => versions,
        };
        let builder = ClientConfig::builder_with_provider(Arc::new(provider()))
            .with_protocol_versions(versions)
            .map_err(|error| error.to_string())?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let config = match (&self.certificate, &self.key) {
            (None, None) => builder.with_no_client_auth(),
            (None, Some(key)) => return Err(key.wrong("needs a certificate: set ssl.certificate.location")),
            // The key may be in the certificate's file.
            (Some(certificate), key) => {
                let key = key.as_ref().unwrap_or(certificate);
                let (chain, private_key) = self.identity(certificate, key)?;
                let certified = certified_key(chain, &private_key).map_err(|error| match error {
                    KeyError::Mismatch => certificate.wrong("does not belong to the key"),
                    KeyError::Unsupported(why) => key.wrong(&format!("cannot be used: {why}")),
                })?;
                builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(certified)))
            }
        };
        Ok(Tls(Arc::new(config)))
    }

    fn identity(
        &self,
        certificate: &Pem,
        key: &Pem,
    ) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), String> {
        let password = self.key_password.as_ref().or(self.keystore_password.as_ref());
        let password = password.map_or("", |password| &password.0);
        match certificate.store(self.keystore_password.as_ref(), "ssl.keystore.password")? {
            Some(_) if self.key.is_some() => {
                Err(key.wrong("cannot be combined with a keystore, which has its own key"))
            }
            Some(store) => store
                .into_identity(password)
                .map_err(|error| certificate.unreadable(&error, "ssl.key.password")),
            None => Ok((certificate.sections("certificate")?, key.private_key(password)?)),
        }
    }

    fn truststore(&self) -> Result<Truststore, String> {
        let certificates = match &self.ca {
            None => rustls_native_certs::load_native_certs().certs,
            Some(Pem::File(_, path)) if path.is_dir() => {
                rustls_native_certs::load_certs_from_paths(None, Some(path)).certs
            }
            Some(pem) => match pem.store(self.truststore_password.as_ref(), "ssl.truststore.password")? {
                Some(store) => store.into_trusted(),
                None => pem.sections("certificate")?,
            },
        };
        Truststore::of_parsable(certificates).ok_or_else(|| match &self.ca {
            Some(pem) => pem.wrong("has no certificate that can be used"),
            None => "this system has no CA certificates: set ssl.ca.location".to_owned(),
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
