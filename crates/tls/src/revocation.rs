//! Revocation lists. A file may have several of one CA, in any order.

use std::cmp::Reverse;
use std::time::Duration;

use der::Decode;
use der::oid::AssociatedOid;
use rustls::pki_types::CertificateRevocationListDer;
use webpki::{CertRevocationList, OwnedCertRevocationList};
use x509_cert::crl::CertificateList;
use x509_cert::ext::pkix::{AuthorityKeyIdentifier, CrlNumber};

/// The lists, newest first.
#[derive(Debug, Default)]
pub(crate) struct RevocationLists(Vec<List>);

#[derive(Debug)]
struct List {
    parsed: CertRevocationList<'static>,
    /// Since 1970.
    issued: Duration,
    /// The CRL number in DER, whose bytes sort as the numbers do.
    number: Option<Vec<u8>>,
    key_id: Option<Vec<u8>>,
}

impl RevocationLists {
    pub(crate) fn parse(lists: &[CertificateRevocationListDer<'_>]) -> Result<Self, String> {
        let numbered = lists.iter().zip(1..);
        let parsed =
            numbered.map(|(der, at)| List::parse(der).map_err(|why| format!("revocation list {at} {why}")));
        let mut lists = parsed.collect::<Result<Vec<_>, _>>()?;
        lists.sort_by_cached_key(|list| Reverse((list.issued, list.number.clone())));
        Ok(Self(lists))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the lists that name `issuer`, newest first.
    pub(crate) fn of(&self, issuer: &[u8]) -> impl Iterator<Item = &CertRevocationList<'static>> {
        self.0
            .iter()
            .map(|list| &list.parsed)
            .filter(move |list| list.issuer() == issuer)
    }

    /// Returns whether a list that no other replaces revokes a certificate. Verifies no signature: the lists are
    /// the operator's, and this check admits no client.
    pub(crate) fn revoke(&self, issuer: &[u8], serial: &[u8]) -> bool {
        let lists = || self.0.iter().filter(|list| list.parsed.issuer() == issuer);
        let mut revoking = lists().filter(|list| !matches!(list.parsed.find_serial(serial), Ok(None)));
        revoking.any(|list| !lists().any(|other| other.replaces(list)))
    }
}

impl List {
    fn parse(der: &[u8]) -> Result<Self, String> {
        let unusable = |cause: &dyn std::fmt::Display| {
            format!(
                "is not a complete list of version 2 with a CRL number ({cause}); write one with `openssl ca -gencrl`, \
                 with crlnumber set in its configuration"
            )
        };
        let parsed = OwnedCertRevocationList::from_der(der).map_err(|error| unusable(&error))?;
        let list: CertificateList = CertificateList::from_der(der).map_err(|error| unusable(&error))?;
        let content = list.tbs_cert_list;
        let extension = |id| {
            let found = content
                .crl_extensions
                .iter()
                .flatten()
                .find(|one| one.extn_id == id);
            found.map(|one| one.extn_value.as_bytes().to_vec())
        };
        Ok(Self {
            parsed: parsed.into(),
            issued: content.this_update.to_unix_duration(),
            number: extension(CrlNumber::OID),
            key_id: extension(AuthorityKeyIdentifier::OID),
        })
    }

    /// Returns whether this list is a later edition of `other`. Where dates and numbers disagree, neither is.
    fn replaces(&self, other: &Self) -> bool {
        self.key_id == other.key_id
            && self.parsed.issuing_distribution_point() == other.parsed.issuing_distribution_point()
            && self.issued >= other.issued
            && self.number > other.number
    }
}
