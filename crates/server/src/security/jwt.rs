//! Checks a JSON Web Token against public keys. `jsonwebtoken` reads and validates it; `ring` verifies its signature.

use std::time::Duration;

use ::ring::signature as ring;
use anabranch_core::limits::USER_NAME_BYTES_MAX;
use jsonwebtoken::crypto::{CryptoProvider, JwtVerifier, KeyUtils};
use jsonwebtoken::errors::{Error, ErrorKind};
use jsonwebtoken::signature::{self, Verifier};
use jsonwebtoken::{Algorithm, DecodingKey, DecodingKeyKind, Validation};
use serde_json::Value;

use super::OAuthConfig;
use super::key_set::{Key, SUPPORTED};

/// Returns the key id that a token names. The error is for the log.
pub(super) fn key_id(token: &str) -> Result<Option<String>, String> {
    Ok(header(token)?.kid)
}

fn header(token: &str) -> Result<jsonwebtoken::Header, String> {
    jsonwebtoken::decode_header(token).map_err(|_| {
        format!("the token is not a signed JWT, or has an unsupported algorithm such as ES512; {SUPPORTED}")
    })
}

/// Returns the user name of a valid token, and the time until it expires. The error is for the log, and quotes nothing.
pub(super) fn check(token: &str, keys: &[Key], config: &OAuthConfig) -> Result<(String, Duration), String> {
    // A program that embeds the broker may have chosen its own provider.
    if CryptoProvider::try_get_default().is_none() {
        let _ = RING.install_default();
    }
    let header = header(token)?;
    let mut validation = Validation::new(header.alg);
    (validation.leeway, validation.validate_nbf) = (config.clock_skew_s, true);
    validation.set_required_spec_claims(&["exp", "iss", "aud"]);
    validation.set_issuer(config.issuer.as_slice());
    validation.set_audience(&config.audiences);
    // Several keys match a token without a key id, and keys of different kinds may share an id.
    let mut matching = keys
        .iter()
        .filter(|key| key.has_id(header.kid.as_deref()))
        .peekable();
    matching
        .peek()
        .ok_or("the key of the token is not in the key set")?;
    let mut decoded = Err(ErrorKind::InvalidAlgorithm);
    for key in matching.filter(|key| key.algorithms.contains(&header.alg)) {
        decoded = jsonwebtoken::decode::<Value>(token, &key.key, &validation).map_err(Error::into_kind);
        if !matches!(decoded, Err(ErrorKind::InvalidSignature)) {
            break;
        }
    }
    let claims = decoded.map_err(|kind| explain(&kind))?.claims;
    let name = claims[&config.user_claim].as_str().filter(|name| {
        !name.trim().is_empty() && name.len() <= USER_NAME_BYTES_MAX && !name.contains(char::is_control)
    });
    let name = name.ok_or_else(|| {
        format!(
            "the claim {:?} of the token is not a user name",
            config.user_claim
        )
    })?;
    let expires_s = claims["exp"].as_f64().unwrap_or(0.0) as u64;
    // At least 2 s: clients log in again at about 90 % of this, and may do so only once a second.
    let left_s = expires_s
        .saturating_sub(jsonwebtoken::get_current_timestamp())
        .clamp(2, u32::MAX.into());
    Ok((
        format!("{}{name}", config.user_prefix),
        Duration::from_secs(left_s),
    ))
}

fn explain(kind: &ErrorKind) -> String {
    let why = match kind {
        ErrorKind::MissingRequiredClaim(claim) => return format!("the token lacks the claim {claim}"),
        ErrorKind::ExpiredSignature => "has expired",
        ErrorKind::ImmatureSignature => "is not valid yet",
        ErrorKind::InvalidIssuer => "is not from sasl.oauthbearer.expected.issuer",
        ErrorKind::InvalidAudience => "is not for sasl.oauthbearer.expected.audience",
        ErrorKind::InvalidAlgorithm => "names an algorithm that its key does not have",
        ErrorKind::InvalidSignature => "has a wrong signature",
        _ => "is malformed",
    };
    format!("the token {why}")
}

static RING: CryptoProvider = CryptoProvider {
    signer_factory: |_, _| Err(ErrorKind::InvalidAlgorithm.into()),
    verifier_factory: |algorithm, key| Ok(Box::new(RingVerifier(*algorithm, key.clone()))),
    key_utils: KeyUtils::new_unimplemented(),
};

struct RingVerifier(Algorithm, DecodingKey);

impl JwtVerifier for RingVerifier {
    fn algorithm(&self) -> Algorithm {
        self.0
    }
}

impl Verifier<Vec<u8>> for RingVerifier {
    fn verify(&self, message: &[u8], signature: &Vec<u8>) -> Result<(), signature::Error> {
        let verified = match self.1.kind() {
            DecodingKeyKind::RsaModulusExponent { n, e } => {
                let parameters = match self.0 {
                    Algorithm::RS256 => &ring::RSA_PKCS1_2048_8192_SHA256,
                    Algorithm::RS384 => &ring::RSA_PKCS1_2048_8192_SHA384,
                    Algorithm::RS512 => &ring::RSA_PKCS1_2048_8192_SHA512,
                    Algorithm::PS256 => &ring::RSA_PSS_2048_8192_SHA256,
                    Algorithm::PS384 => &ring::RSA_PSS_2048_8192_SHA384,
                    Algorithm::PS512 => &ring::RSA_PSS_2048_8192_SHA512,
                    _ => return Err(signature::Error::new()),
                };
                ring::RsaPublicKeyComponents { n, e }.verify(parameters, message, signature)
            }
            DecodingKeyKind::SecretOrDer(point) => {
                let curve: &'static dyn ring::VerificationAlgorithm = match self.0 {
                    Algorithm::EdDSA => &ring::ED25519,
                    Algorithm::ES256 => &ring::ECDSA_P256_SHA256_FIXED,
                    Algorithm::ES384 => &ring::ECDSA_P384_SHA384_FIXED,
                    _ => return Err(signature::Error::new()),
                };
                ring::UnparsedPublicKey::new(curve, point).verify(message, signature)
            }
        };
        verified.map_err(|_| signature::Error::new())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::key_set::KeySet;
    use super::*;

    /// Made by OpenSSL: the modulus of a key, and its tokens for `ann` that expire in the year 3000.
    const MODULUS: &str = "zcvYyP8CNKYOi7g2CnRMTa-Tx63-427b3yQRx-TnfFjYnDHLIbgUYi-_mTow98KTr299BFLOUHkb1vi43hfKKB4b59YIqFAHOO9K\
        PuFYR0vVVz1SZYCfsZF3KSFCnftm9tjHc2WouWWsCG7M7mABQohLgRvscFXL6AuSkhkl6PhDDz6KjLIeVOFs4m8xV8fKiUf92n6f\
        9KwZvrO9pD3N6D0--VYYl3Ce-WmMLx6Rf4_Pbjk0ImPPmaKtHdACB3HUR-_oshki6DtBOpCtCaAPY7_1IWf73z3BpzzzWFj2CGe3\
        4KcR1mtZcj-Q3pHzrIgG8dnkvDNdN2cBBJOWMEMOhw";
    const RS256: &str = "eyJhbGciOiJSUzI1NiJ9.eyJpc3MiOiJpc3N1ZXIiLCJhdWQiOiJrYWZrYSIsInN1YiI6ImFubiIsImV4cCI6MzI1MDM2ODAwMDB\
        9.CMq_7WDLAkBoYB8lKM8Md_qYKw79H4cB_D08pYrdsrDNuHdl5ARxgfhWSgBQKH7fmTsRUhlqThOoZtzW6TMVgFFLsSp9h1VwII\
        U6U9aqWjEZqCtniycYqGmz3ggf-yv1LmzZdJY0nod-vzuUQLWiwsIUnlfxj9id0MU3vKyGSHSNMTHc_BBfSWi0t4np4nrOXwlP2c\
        ggy0LNNDhh-JIRM9YNYgOKGygKe7YV-_Jy6kTAI-PKY391H1jL-JjqBGn9IcEE3oL68KO-T7pZXPmnpIs3qJPst9F__nulX4LwBb\
        C1GZFVhkObr0zgr5szM_q-KNibjo2tpaU2QMZ_OiRl3w";
    const PS256: &str = "eyJhbGciOiJQUzI1NiJ9.eyJpc3MiOiJpc3N1ZXIiLCJhdWQiOiJrYWZrYSIsInN1YiI6ImFubiIsImV4cCI6MzI1MDM2ODAwMDB\
        9.yhV0l14ZUNJCvy9_lx_DfVZ-RWzvxzGrojSxrbPryxzkTkz2QKIrjDQHnzxWeQs13w22U73VIedKRuuFmBNoMRJaEsvMj7toPI\
        _Paeeqpe7iT3lPtSEAVm9CJ-xMQlA013AjsHMVn7rHGZY0_8JhkTLvJ-pIxKEttZyhj8Jxc1HVg6rIjm7E8zgyOxRT8pkNZRVQrg\
        A7roJ9JDi2c_O7TjK5SQlJj_lcEaRTHjdP8E9n-FJjzO0WJOvXFvZ6WDaxbGwaeukh-91BRbCHoAYTV1zHJ4UxOQuZoVpsp3_ZrQ\
        c--RZLymMnOrWRE2C0hM0fq1BmYePeItOSEGglCiJVzg";

    fn user(token: &str, more: &[(&str, &str)]) -> Result<String, String> {
        let mut key = json!({"kty": "RSA", "n": MODULUS, "e": "AQAB"});
        for (name, value) in more {
            key[*name] = json!(value);
        }
        let set = json!({"keys": [key, {"kty": "oct", "k": "c2VjcmV0"}, {"kty": "new"}, 7]});
        let config = OAuthConfig {
            issuer: Some("issuer".to_owned()),
            audiences: vec!["kafka".to_owned()],
            ..OAuthConfig::default()
        };
        check(token, &KeySet::parse(set.to_string().as_bytes())?.keys, &config).map(|(user, _)| user)
    }

    #[test]
    fn an_rsa_key_verifies_what_its_entry_allows() {
        assert_eq!([user(RS256, &[]).unwrap(), user(PS256, &[]).unwrap()], ["ann"; 2]);
        assert!(user(RS256, &[("alg", "RS256"), ("use", "sig")]).is_ok());
        assert!(
            user(PS256, &[("alg", "RS256")])
                .unwrap_err()
                .contains("algorithm")
        );
        assert!(
            user(RS256, &[("use", "enc")])
                .unwrap_err()
                .contains("not in the key set")
        );
    }

    #[test]
    fn a_modulus_may_have_padding_and_leading_zeros() {
        assert_eq!(
            user(RS256, &[("n", &format!("AAAA{MODULUS}==")), ("e", "AAEAAQ==")]).unwrap(),
            "ann"
        );
    }

    #[test]
    fn no_changed_or_cut_token_passes() {
        for at in 0..RS256.len() {
            let other = if RS256.as_bytes()[at] == b'A' { "Q" } else { "A" };
            assert!(user(&RS256[..at], &[]).is_err(), "{at}");
            assert!(
                user(&[&RS256[..at], other, &RS256[at + 1..]].concat(), &[]).is_err(),
                "{at}"
            );
        }
    }
}
