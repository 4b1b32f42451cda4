//! A peer's own certificate, in a form that webpki accepts.
//!
//! Java and OpenSSL accept three forms that webpki rejects: X.509 v1, `CA:TRUE`, and a host that is named only
//! by the common name. webpki therefore validates a normalized copy, while the issuer's signature is verified
//! over the bytes that the peer sent. The copy is a function of those bytes, and is never an issuer.

use der::asn1::{AnyRef, Ia5String};
use der::oid::ObjectIdentifier;
use der::{Decode, Encode, Reader, SliceReader};
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, DnsName, InvalidSignature, ServerName,
    SignatureVerificationAlgorithm,
};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, Error};
use x509_cert::Version;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{BasicConstraints, KeyUsages, SubjectAltName};
use x509_cert::name::Name;

use crate::certificate::{Certificate, Content};
use crate::provider::{ALGORITHMS, Algorithm};

const COMMON_NAME: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.3");

/// Checks that a certificate names `host`: among its alternative names or, if none of those is a DNS name, as
/// its common name. Does not check that the certificate is trusted.
///
/// # Errors
/// The certificate is malformed, or for other hosts.
pub fn verify_host(certificate: &CertificateDer<'_>, host: &ServerName<'_>) -> Result<(), Error> {
    Leaf::new(certificate, Some(host))?.verify_host(host)
}

#[derive(Debug)]
pub(crate) struct Leaf<'a> {
    pub(crate) original: &'a [u8],
    pub(crate) normalized: CertificateDer<'static>,
    original_content: &'a [u8],
    normalized_content: Vec<u8>,
}

impl<'a> Leaf<'a> {
    /// Normalizes a certificate. `host` is the name that it will be checked against, if any.
    pub(crate) fn new(original: &'a [u8], host: Option<&ServerName<'_>>) -> Result<Self, Error> {
        Self::normalize(original, host).map_err(|_| CertificateError::BadEncoding.into())
    }

    fn normalize(original: &'a [u8], host: Option<&ServerName<'_>>) -> der::Result<Self> {
        let original_content = SliceReader::new(AnyRef::from_der(original)?.value())?.tlv_bytes()?;
        let mut certificate = Certificate::from_der(original)?;
        let content = &mut certificate.content;
        content.version = Version::V3;
        if content.allows(KeyUsages::DigitalSignature) {
            content.set_extension(&BasicConstraints {
                ca: false,
                path_len_constraint: None,
            })?;
        }
        // As an alternative name, the common name is also subject to the name constraints of its CAs.
        if let Some(ServerName::DnsName(_)) = host
            && let Some(names) = with_common_name(content)
        {
            content.set_extension(&names)?;
        }
        Ok(Self {
            original,
            original_content,
            normalized_content: content.to_der()?,
            normalized: certificate.to_der()?.into(),
        })
    }

    pub(crate) fn verify_host(&self, host: &ServerName<'_>) -> Result<(), Error> {
        rustls::client::verify_server_name(&ParsedCertificate::try_from(&self.normalized)?, host)
    }

    /// Returns the algorithms with which webpki is to validate the path of the normalized certificate.
    pub(crate) fn algorithms(&self) -> Vec<OverOriginal<'_>> {
        let all = ALGORITHMS.all.iter();
        all.map(|inner| OverOriginal {
            inner: *inner,
            leaf: self,
        })
        .collect()
    }
}

/// Returns the alternative names with the most specific common name added. Returns `None` if they have a DNS
/// name, or if the common name is no host name.
fn with_common_name(content: &Content) -> Option<SubjectAltName> {
    let mut names = content.extension::<SubjectAltName>().ok()?.unwrap_or_default();
    if names.0.iter().any(|name| matches!(name, GeneralName::DnsName(_))) {
        return None;
    }
    let subject: Name = content.subject.decode_as().ok()?;
    let attribute = subject.iter().filter(|one| one.oid == COMMON_NAME).last()?;
    let name = std::str::from_utf8(attribute.value.value()).ok()?;
    DnsName::try_from(name.strip_prefix("*.").unwrap_or(name)).ok()?;
    names.0.push(GeneralName::DnsName(Ia5String::new(name).ok()?));
    Some(names)
}

/// An algorithm that verifies the signature of a normalized leaf over its original, and any other as it is.
#[derive(Debug)]
pub(crate) struct OverOriginal<'a> {
    inner: Algorithm<'static>,
    leaf: &'a Leaf<'a>,
}

impl SignatureVerificationAlgorithm for OverOriginal<'_> {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let is_leaf = message == self.leaf.normalized_content;
        let signed = if is_leaf {
            self.leaf.original_content
        } else {
            message
        };
        self.inner.verify_signature(key, signed, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.signature_alg_id()
    }
}
