//! The fields of an X.509 certificate of any version. Those that webpki interprets keep their bytes.

use der::asn1::{Any, BitString, OctetString};
use der::oid::AssociatedOid;
use der::{Decode, Encode, Sequence};
use x509_cert::Version;
use x509_cert::ext::pkix::{BasicConstraints, KeyUsage, KeyUsages};
use x509_cert::time::Validity;

/// Returns when a certificate in DER expires, in seconds since 1970; `None` if it cannot be parsed.
pub fn expires_s(certificate: &[u8]) -> Option<u64> {
    let validity = Certificate::from_der(certificate).ok()?.content.validity;
    let validity: Validity = Validity::from_der(&validity.to_der().ok()?).ok()?;
    Some(validity.not_after.to_unix_duration().as_secs())
}

#[derive(Clone, Debug, Sequence)]
pub(crate) struct Certificate {
    pub(crate) content: Content,
    algorithm: Any,
    signature: BitString,
}

/// The signed part, `TBSCertificate` of RFC 5280.
#[derive(Clone, Debug, Sequence)]
pub(crate) struct Content {
    #[asn1(context_specific = "0", default = "Default::default")]
    pub(crate) version: Version,
    pub(crate) serial: Any,
    algorithm: Any,
    pub(crate) issuer: Any,
    validity: Any,
    pub(crate) subject: Any,
    pub(crate) public_key: Any,
    #[asn1(context_specific = "3", tag_mode = "EXPLICIT", optional = "true")]
    extensions: Option<Vec<Extension>>,
}

#[derive(Clone, Debug, Sequence)]
struct Extension {
    id: Any,
    #[asn1(default = "Default::default")]
    is_critical: bool,
    value: OctetString,
}

impl Content {
    /// Decodes an extension. Returns `None` if it is absent.
    pub(crate) fn extension<'a, T>(&'a self) -> der::Result<Option<T>>
    where
        T: AssociatedOid + Decode<'a, Error = der::Error>,
    {
        let found = self
            .extensions
            .iter()
            .flatten()
            .find(|one| one.id.value() == T::OID.as_bytes());
        found.map(|one| T::from_der(one.value.as_bytes())).transpose()
    }

    /// Adds or replaces an extension.
    pub(crate) fn set_extension<T: AssociatedOid + Encode>(&mut self, value: &T) -> der::Result<()> {
        let id = Any::encode_from(&T::OID)?;
        let extensions = self.extensions.get_or_insert_default();
        extensions.retain(|one| one.id != id);
        extensions.push(Extension {
            id,
            is_critical: false,
            value: OctetString::new(value.to_der()?)?,
        });
        Ok(())
    }

    /// Returns whether the key may be used for `usage`. Without the extension, every use is allowed.
    pub(crate) fn allows(&self, usage: KeyUsages) -> bool {
        let listed = self.extension::<KeyUsage>();
        listed.is_ok_and(|listed| listed.is_none_or(|listed| listed.0.contains(usage)))
    }

    /// Returns whether the certificate may sign others. One of v1 cannot say so, and counts if it is a root.
    pub(crate) fn is_ca(&self) -> bool {
        match self.extension::<BasicConstraints>() {
            Ok(Some(constraints)) => constraints.ca && self.allows(KeyUsages::KeyCertSign),
            Ok(None) => self.version == Version::V1 && self.subject == self.issuer,
            Err(_) => false,
        }
    }
}
