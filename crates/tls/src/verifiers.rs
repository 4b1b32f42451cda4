//! A truststore as rustls's verifier of clients and of servers.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use webpki::KeyUsage;

use crate::Truststore;
use crate::errors::to_rustls;
use crate::leaf::Leaf;
use crate::provider::ALGORITHMS;

/// Verifies the certificates of a listener's clients.
#[derive(Debug)]
pub struct ClientVerifier {
    truststore: Truststore,
    issuers: Vec<DistinguishedName>,
    is_required: bool,
}

impl ClientVerifier {
    /// Returns a verifier that also admits clients without a certificate, unless one `is_required`.
    pub fn new(truststore: Truststore, is_required: bool) -> Self {
        Self {
            issuers: truststore.issuers(),
            truststore,
            is_required,
        }
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.issuers
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let leaf = Leaf::new(certificate, None)?;
        self.truststore
            .verify(&leaf, intermediates, KeyUsage::client_auth(), now)
            .map_err(to_rustls)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let leaf = Leaf::new(certificate, None)?;
        verify_tls12_signature(message, &leaf.normalized, signature, &ALGORITHMS)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let leaf = Leaf::new(certificate, None)?;
        verify_tls13_signature(message, &leaf.normalized, signature, &ALGORITHMS)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ALGORITHMS.supported_schemes()
    }
}

/// Verifies a server's certificate, as far as a Kafka client's properties ask for.
#[derive(Debug)]
pub enum ServerVerifier {
    /// The certificate must be trusted and name the host.
    Full(Truststore),
    /// The certificate must be trusted.
    AnyHost(Truststore),
    /// Every certificate is accepted.
    Insecure,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let (truststore, host) = match self {
            Self::Full(truststore) => (truststore, Some(host)),
            Self::AnyHost(truststore) => (truststore, None),
            Self::Insecure => return Ok(ServerCertVerified::assertion()),
        };
        let leaf = Leaf::new(certificate, host)?;
        truststore
            .verify(&leaf, intermediates, KeyUsage::server_auth(), now)
            .map_err(to_rustls)?;
        if let Some(host) = host {
            leaf.verify_host(host)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let leaf = Leaf::new(certificate, None)?;
        verify_tls12_signature(message, &leaf.normalized, signature, &ALGORITHMS)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let leaf = Leaf::new(certificate, None)?;
        verify_tls13_signature(message, &leaf.normalized, signature, &ALGORITHMS)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ALGORITHMS.supported_schemes()
    }
}
