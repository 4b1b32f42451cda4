//! Loads a private key with its certificate chain.

use std::sync::Arc;

use der::asn1::{AnyRef, UintRef};
use der::{Decode, Encode};
use p521::ecdsa::signature::Signer as _;
use p521::pkcs8::{EncodePrivateKey, PrivateKeyInfoRef};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, SubjectPublicKeyInfoDer, alg_id};
use rustls::sign::{CertifiedKey, Signer, SigningKey, public_key_to_spki};
use rustls::{SignatureAlgorithm, SignatureScheme};

use crate::certificate::Certificate;
use crate::errors::NEW_KEY;
use crate::provider;

/// Why a key and a chain cannot be used.
#[derive(Debug, PartialEq, Eq)]
pub enum KeyError {
    /// The key is not supported. The text has the cause and the remedy.
    Unsupported(String),
    /// No certificate of the chain has the key's public part.
    Mismatch,
}

/// Loads `key`, and puts its certificate first in `chain`: a converted store has its certificates in any order.
///
/// # Errors
/// See [`KeyError`].
pub fn certified_key(
    mut chain: Vec<CertificateDer<'static>>,
    key: &PrivateKeyDer<'_>,
) -> Result<CertifiedKey, KeyError> {
    let signer = load(key).ok_or_else(|| KeyError::Unsupported(explain(key)))?;
    let public_key = signer.public_key().ok_or(KeyError::Mismatch)?.to_vec();
    let own = chain.iter().position(|der| {
        let certified = Certificate::from_der(der).and_then(|one| one.content.public_key.to_der());
        certified.is_ok_and(|certified| certified == public_key)
    });
    chain[..=own.ok_or(KeyError::Mismatch)?].rotate_right(1);
    Ok(CertifiedKey::new(chain, signer))
}

fn load(key: &PrivateKeyDer<'_>) -> Option<Arc<dyn SigningKey>> {
    let by_ring = |key| provider().key_provider.load_private_key(key).ok();
    if let Some(signer) = by_ring(key.clone_key()) {
        return Some(signer);
    }
    // Java writes an EC key without its public part, which ring needs.
    let der = key.secret_der();
    let completed = if let Ok(key) = p256::SecretKey::from_der(der) {
        key.to_pkcs8_der()
    } else if let Ok(key) = p384::SecretKey::from_der(der) {
        key.to_pkcs8_der()
    } else {
        return Some(Arc::new(P521Key(p521::SecretKey::from_der(der).ok()?.into())));
    };
    by_ring(PrivateKeyDer::Pkcs8(completed.ok()?.as_bytes().to_vec().into()))
}

/// Returns the cause and the remedy for a key that [`load`] rejects.
fn explain(key: &PrivateKeyDer<'_>) -> String {
    const EC: &str = "an EC key that does not name the curve P-256, P-384 or P-521 (name it with `openssl pkey -in FILE \
                      -ec_param_enc named_curve`)";
    let kind = match (key, PrivateKeyInfoRef::from_der(key.secret_der())) {
        (PrivateKeyDer::Pkcs1(_), _) => describe_rsa(key.secret_der()),
        (PrivateKeyDer::Sec1(_), _) => Some(EC.to_owned()),
        (_, Ok(info)) => match info.algorithm.oid.to_string().as_str() {
            "1.2.840.113549.1.1.1" => describe_rsa(info.private_key.as_bytes()),
            "1.2.840.113549.1.1.10" => Some("an RSA-PSS key".to_owned()),
            "1.2.840.10040.4.1" => Some("a DSA key".to_owned()),
            "1.2.840.10045.2.1" => Some(EC.to_owned()),
            "1.3.101.113" => Some("an Ed448 key".to_owned()),
            other => Some(format!("a key of the algorithm {other}")),
        },
        _ => None,
    };
    format!(
        "the private key is {}; supported are RSA keys of 2048, 3072 or 4096 bits, P-256, P-384, P-521 and Ed25519; {NEW_KEY}",
        kind.as_deref().unwrap_or("malformed")
    )
}

fn describe_rsa(pkcs1: &[u8]) -> Option<String> {
    let fields = Vec::<AnyRef<'_>>::from_der(pkcs1).ok()?;
    let length = |at: usize| Some(fields.get(at)?.decode_as::<UintRef<'_>>().ok()?.as_bytes().len());
    let exponent = if length(2)? < 3 {
        " with an exponent below 65537"
    } else {
        ""
    };
    Some(format!("an RSA key of {} bits{exponent}", length(1)? * 8))
}

#[derive(Clone, Debug)]
struct P521Key(p521::ecdsa::SigningKey);

impl SigningKey for P521Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered
            .contains(&self.scheme())
            .then(|| Box::new(self.clone()) as Box<dyn Signer>)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        let point = self.0.verifying_key().to_sec1_point(false);
        Some(public_key_to_spki(&alg_id::ECDSA_P521, point))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for P521Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        let signed: Result<p521::ecdsa::DerSignature, _> = self.0.try_sign(message);
        let signature = signed.map_err(|error| rustls::Error::General(error.to_string()))?;
        Ok(signature.as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SignatureScheme::ECDSA_NISTP521_SHA512
    }
}
