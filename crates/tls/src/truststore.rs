//! Decides whether a peer's certificate is trusted.

use std::collections::BTreeSet;

use der::Decode;
use rustls::DistinguishedName;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, TrustAnchor, UnixTime};
use webpki::{EndEntityCert, Error, KeyUsage, RevocationCheckDepth, RevocationOptionsBuilder, VerifiedPath};

use crate::certificate::{Certificate, Content};
use crate::leaf::Leaf;
use crate::provider::Algorithm;
use crate::revocation::RevocationLists;

/// Trusted certificates. Each admits itself, and a CA also admits what it has signed.
#[derive(Debug, Default)]
pub struct Truststore {
    certificates: Vec<(CertificateDer<'static>, Content)>,
    /// The CAs among them that are not revoked.
    anchors: Vec<TrustAnchor<'static>>,
    revocation_lists: RevocationLists,
}

impl Truststore {
    /// Returns an empty truststore. If there are `lists`, a peer's CA must have one among them.
    ///
    /// # Errors
    /// The position of a list that cannot be used, the cause and the remedy.
    pub fn with_revocation_lists(lists: &[CertificateRevocationListDer<'_>]) -> Result<Self, String> {
        Ok(Self {
            revocation_lists: RevocationLists::parse(lists)?,
            ..Self::default()
        })
    }

    /// Trusts those of `certificates` that can be parsed, as suits a system's CAs. Returns `None` if none can.
    pub fn of_parsable(certificates: Vec<CertificateDer<'static>>) -> Option<Self> {
        let mut truststore = Self::default();
        let added = certificates
            .into_iter()
            .filter_map(|one| truststore.add(one).ok());
        (added.count() > 0).then_some(truststore)
    }

    /// Trusts a certificate.
    ///
    /// # Errors
    /// The certificate is malformed.
    pub fn add(&mut self, certificate: CertificateDer<'static>) -> Result<(), String> {
        let malformed = |cause: &dyn std::fmt::Display| format!("a certificate cannot be parsed: {cause}");
        let content = Certificate::from_der(&certificate)
            .map_err(|error| malformed(&error))?
            .content;
        if content.is_ca()
            && !self
                .revocation_lists
                .revoke(content.issuer.value(), content.serial.value())
        {
            let anchor = webpki::anchor_from_trusted_cert(&certificate).map_err(|error| malformed(&error))?;
            self.anchors.push(anchor.to_owned());
        }
        self.certificates.push((certificate, content));
        Ok(())
    }

    /// Returns the issuers that clients are told. Java and Go present only a certificate of one of them.
    pub(crate) fn issuers(&self) -> Vec<DistinguishedName> {
        let names = self
            .certificates
            .iter()
            .map(|(_, one)| if one.is_ca() { &one.subject } else { &one.issuer });
        let names = BTreeSet::from_iter(names.map(der::Any::value));
        names.into_iter().map(DistinguishedName::in_sequence).collect()
    }

    pub(crate) fn verify(
        &self,
        leaf: &Leaf<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: KeyUsage,
        now: UnixTime,
    ) -> Result<(), Error> {
        let parsed = EndEntityCert::try_from(&leaf.normalized)?;
        if self.revocation_lists.revoke(parsed.issuer(), parsed.serial()) {
            return Err(Error::CertRevoked);
        }
        if self.certificates.iter().any(|(der, _)| **der == *leaf.original) {
            // webpki checks the validity period and the usage before it looks for an issuer.
            return match parsed.verify_for_usage(&[], &[], &[], now, usage, None, None) {
                Ok(_) | Err(Error::UnknownIssuer) => Ok(()),
                Err(error) => Err(error),
            };
        }
        let names_no_ca = || {
            let mut trusted = self.certificates.iter();
            trusted.any(|(_, one)| one.subject.value() == parsed.issuer() && !one.is_ca())
        };
        match self.verify_path(leaf, intermediates, usage, now) {
            Err(Error::UnknownIssuer) if names_no_ca() => Err(Error::EndEntityUsedAsCa),
            verified => verified,
        }
    }

    fn verify_path(
        &self,
        leaf: &Leaf<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: KeyUsage,
        now: UnixTime,
    ) -> Result<(), Error> {
        let parsed = EndEntityCert::try_from(&leaf.normalized)?;
        let algorithms = leaf.algorithms();
        let algorithms = Vec::from_iter(algorithms.iter().map(|one| one as Algorithm<'_>));
        let lists = Vec::from_iter(self.revocation_lists.of(parsed.issuer()));
        let check = |path: &VerifiedPath<'_>| self.check_intermediates(path);
        let verify = |revocation| {
            let path = parsed.verify_for_usage(
                &algorithms,
                &self.anchors,
                intermediates,
                now,
                usage,
                revocation,
                Some(&check),
            );
            path.map(drop)
        };
        verify(None)?;
        if self.revocation_lists.is_empty() {
            return Ok(());
        }
        // The newest list decides that covers the certificate and is signed by its CA's key. Given all at once,
        // webpki would take the first with the CA's name.
        for list in lists.chunks(1) {
            let options = RevocationOptionsBuilder::new(list).map_err(|_| Error::UnknownRevocationStatus)?;
            let verified = verify(Some(options.with_depth(RevocationCheckDepth::EndEntity).build()));
            if matches!(verified, Ok(()) | Err(Error::CertRevoked)) {
                return verified;
            }
        }
        Err(Error::UnknownRevocationStatus)
    }

    /// Checks the key usage of a path's intermediate CAs, which webpki ignores, and that none is revoked.
    fn check_intermediates(&self, path: &VerifiedPath<'_>) -> Result<(), Error> {
        for one in path.intermediate_certificates() {
            if !Certificate::from_der(&one.der()).is_ok_and(|one| one.content.is_ca()) {
                return Err(Error::EndEntityUsedAsCa);
            }
            if self.revocation_lists.revoke(one.issuer(), one.serial()) {
                return Err(Error::CertRevoked);
            }
        }
        Ok(())
    }
}
