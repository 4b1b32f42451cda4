//! The cryptographic provider: ring, with RustCrypto for the ECDSA signatures that ring cannot verify.

use std::sync::LazyLock;

use p521::ecdsa::signature::{self, hazmat::PrehashVerifier};
use ring::digest::{self, SHA256, SHA384, SHA512};
use rustls::SignatureScheme;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id};

pub(crate) type Algorithm<'a> = &'a dyn SignatureVerificationAlgorithm;

/// Returns the provider for every TLS configuration.
pub fn provider() -> CryptoProvider {
    CryptoProvider {
        signature_verification_algorithms: *ALGORITHMS,
        ..ring_provider()
    }
}

#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange; the ADR on TLS accepts that"
)]
fn ring_provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

pub(crate) static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let ring = ring_provider().signature_verification_algorithms;
    let added = |hash: Hash| {
        let matching = ADDED.iter().filter(move |one| one.1 == hash);
        matching.map(|one| one as Algorithm<'static>)
    };
    // TLS 1.3 uses the first algorithm of a scheme. In TLS 1.2 a scheme names only the hash.
    let schemes = ring.mapping.iter().copied();
    let schemes = schemes.chain([(SignatureScheme::ECDSA_NISTP521_SHA512, &[][..])]);
    let mapping = schemes.map(|(scheme, of_ring)| {
        let mut algorithms = of_ring.to_vec();
        match scheme {
            SignatureScheme::ECDSA_NISTP256_SHA256 => algorithms.extend(added(Hash::Sha256)),
            SignatureScheme::ECDSA_NISTP384_SHA384 => algorithms.extend(added(Hash::Sha384)),
            SignatureScheme::ECDSA_NISTP521_SHA512 => algorithms.extend(added(Hash::Sha512)),
            _ => {}
        }
        (scheme, &*algorithms.leak())
    });
    let mut all = ring.all.to_vec();
    all.extend(ADDED.iter().map(|one| one as Algorithm<'static>));
    WebPkiSupportedAlgorithms {
        all: all.leak(),
        mapping: Vec::from_iter(mapping).leak(),
    }
});

static ADDED: [Ecdsa; 5] = [
    Ecdsa(Curve::P521, Hash::Sha512),
    Ecdsa(Curve::P521, Hash::Sha384),
    Ecdsa(Curve::P521, Hash::Sha256),
    Ecdsa(Curve::P384, Hash::Sha512),
    Ecdsa(Curve::P256, Hash::Sha512),
];

#[derive(Clone, Copy, Debug)]
enum Curve {
    P256,
    P384,
    P521,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

#[derive(Debug)]
struct Ecdsa(Curve, Hash);

impl Curve {
    fn verify(self, key: &[u8], hash: &[u8], signature: &[u8]) -> Result<(), signature::Error> {
        match self {
            Self::P256 => p256::ecdsa::VerifyingKey::from_sec1_bytes(key)?
                .verify_prehash(hash, &p256::ecdsa::Signature::from_der(signature)?),
            Self::P384 => p384::ecdsa::VerifyingKey::from_sec1_bytes(key)?
                .verify_prehash(hash, &p384::ecdsa::Signature::from_der(signature)?),
            Self::P521 => p521::ecdsa::VerifyingKey::from_sec1_bytes(key)?
                .verify_prehash(hash, &p521::ecdsa::Signature::from_der(signature)?),
        }
    }
}

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let algorithm = match self.1 {
            Hash::Sha256 => &SHA256,
            Hash::Sha384 => &SHA384,
            Hash::Sha512 => &SHA512,
        };
        let hash = digest::digest(algorithm, message);
        self.0
            .verify(key, hash.as_ref(), signature)
            .map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        match self.0 {
            Curve::P256 => alg_id::ECDSA_P256,
            Curve::P384 => alg_id::ECDSA_P384,
            Curve::P521 => alg_id::ECDSA_P521,
        }
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        match self.1 {
            Hash::Sha256 => alg_id::ECDSA_SHA256,
            Hash::Sha384 => alg_id::ECDSA_SHA384,
            Hash::Sha512 => alg_id::ECDSA_SHA512,
        }
    }
}
