//! Parses a JSON Web Key Set. Its numbers may be written in any form that Kafka reads.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::Algorithm::{self, ES256, ES384, EdDSA, PS256, PS384, PS512, RS256, RS384, RS512};
use jsonwebtoken::DecodingKey;
use serde_json::Value;

/// The remedy for a key or a token of another kind.
pub(super) const SUPPORTED: &str =
    "let the issuer sign with RSA of 2048 bits or more, ES256, ES384 or Ed25519";

/// A public key for signatures.
#[derive(Debug)]
pub(super) struct Key {
    id: Option<String>,
    /// The key decides which of them a token may name, so none is an HMAC.
    pub(super) algorithms: Vec<Algorithm>,
    pub(super) key: DecodingKey,
}

/// The keys for signatures. None is no error: an issuer may withdraw all.
#[derive(Debug, Default)]
pub(super) struct KeySet {
    pub(super) keys: Vec<Key>,
    /// For each key that cannot be used, its id and the cause.
    pub(super) unusable: Vec<String>,
}

impl KeySet {
    pub(super) fn parse(document: &[u8]) -> Result<Self, String> {
        let document = document.strip_prefix("\u{feff}".as_bytes()).unwrap_or(document);
        let document: Value =
            serde_json::from_slice(document).map_err(|error| format!("it is not JSON: {error}"))?;
        let entries = document["keys"]
            .as_array()
            .ok_or("it is not a key set, which has a list \"keys\"")?;
        let mut set = Self::default();
        for entry in entries.iter().filter(|entry| entry["use"] != "enc") {
            match Key::parse(entry) {
                Ok(key) => set.keys.push(key),
                Err(why) => set
                    .unusable
                    .push(format!("the key with the id {} {why}", entry["kid"])),
            }
        }
        Ok(set)
    }
}

impl Key {
    fn parse(entry: &Value) -> Result<Self, String> {
        let unsupported = |field: &str| format!("has the {field} {}; {SUPPORTED}", entry[field]);
        let point = |length| -> Result<_, String> {
            let uncompressed = [vec![4], number(entry, "x", length)?, number(entry, "y", length)?];
            Ok(DecodingKey::from_ec_der(&uncompressed.concat()))
        };
        if !entry["use"].is_null() && entry["use"] != "sig" {
            return Err(format!("has the use {}, not \"sig\"", entry["use"]));
        }
        let (mut algorithms, key) = match (entry["kty"].as_str(), entry["crv"].as_str()) {
            (Some("RSA"), _) => {
                let modulus = number(entry, "n", 0)?;
                if modulus.len() < 256 {
                    return Err(format!("has {} bits; {SUPPORTED}", modulus.len() * 8));
                }
                let key = DecodingKey::from_rsa_raw_components(&modulus, &number(entry, "e", 0)?);
                (vec![RS256, RS384, RS512, PS256, PS384, PS512], key)
            }
            (Some("EC"), Some("P-256")) => (vec![ES256], point(32)?),
            (Some("EC"), Some("P-384")) => (vec![ES384], point(48)?),
            (Some("OKP"), Some("Ed25519")) => {
                (vec![EdDSA], DecodingKey::from_ed_der(&number(entry, "x", 32)?))
            }
            (Some("EC" | "OKP"), _) => return Err(unsupported("crv")),
            _ => return Err(unsupported("kty")),
        };
        if let Some(named) = entry["alg"].as_str() {
            algorithms.retain(|one| named.parse().ok() == Some(*one));
        }
        if algorithms.is_empty() {
            return Err(unsupported("alg"));
        }
        Ok(Self {
            id: entry["kid"].as_str().map(str::to_owned),
            algorithms,
            key,
        })
    }

    /// Returns whether a token with this key id may be signed by the key.
    pub(super) fn has_id(&self, id: Option<&str>) -> bool {
        id.is_none() || self.id.as_deref() == id
    }
}

/// Decodes a big-endian number in either Base64 alphabet, with or without padding and line breaks. It gets
/// leading zeros only up to `length` bytes: issuers written in Java add a sign byte, or drop zeros.
fn number(entry: &Value, field: &str, length: usize) -> Result<Vec<u8>, String> {
    let text = entry[field].as_str().ok_or(format!("lacks the field {field}"))?;
    let text = String::from_iter(text.split_whitespace())
        .replace('+', "-")
        .replace('/', "_");
    let bytes = URL_SAFE_NO_PAD
        .decode(text.trim_end_matches('='))
        .map_err(|_| format!("has a field {field} that is not Base64"))?;
    let digits = Vec::from_iter(bytes.into_iter().skip_while(|byte| *byte == 0));
    Ok([vec![0; length.saturating_sub(digits.len())], digits].concat())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_number_has_many_spellings() {
        for text in ["-_8", "-_8=", "+/8=", "APv_", "AAD7\r\n/w=="] {
            let entry = json!({"x": text});
            assert_eq!(number(&entry, "x", 0).unwrap(), [0xfb, 0xff], "{text}");
            assert_eq!(number(&entry, "x", 3).unwrap(), [0, 0xfb, 0xff], "{text}");
        }
    }

    #[test]
    fn an_unusable_key_is_reported_with_its_cause() {
        for (entry, cause) in [
            (
                json!({"kty": "EC", "crv": "P-521", "kid": "a"}),
                r#""a" has the crv "P-521""#,
            ),
            (json!({"kty": "RSA", "n": "AQAB"}), "has 24 bits"),
            (json!({"kty": "RSA", "n": "!"}), "not Base64"),
            (json!({"kty": "oct", "k": "AQAB"}), r#"kty "oct""#),
        ] {
            let set = KeySet::parse(json!({"keys": [entry]}).to_string().as_bytes()).unwrap();
            assert!(set.keys.is_empty() && set.unusable[0].contains(cause), "{set:?}");
        }
    }
}
