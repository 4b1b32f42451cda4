//! The server's side of SCRAM (RFC 5802, RFC 7677), over ring's primitives. Randomness is an argument.
//!
//! Like Kafka, it takes a password's UTF-8 bytes without SASLprep.

use std::num::NonZeroU32;

use anabranch_core::limits::SCRAM_ITERATIONS_MIN;
use anabranch_core::security::{ScramCredential, ScramMechanism, Secret};
use anabranch_wire::sasl::{ClientFinal, ClientFirst};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use ring::{digest, hmac, pbkdf2};
use subtle::ConstantTimeEq;

fn algorithm(mechanism: ScramMechanism) -> hmac::Algorithm {
    match mechanism {
        ScramMechanism::Sha256 => hmac::HMAC_SHA256,
        ScramMechanism::Sha512 => hmac::HMAC_SHA512,
    }
}

/// Returns the length of the mechanism's hashes, in bytes.
pub(crate) fn hash_len(mechanism: ScramMechanism) -> usize {
    algorithm(mechanism).digest_algorithm().output_len()
}

pub(crate) fn sign(mechanism: ScramMechanism, key: &[u8], data: &[u8]) -> Vec<u8> {
    let key = hmac::Key::new(algorithm(mechanism), key);
    hmac::sign(&key, data).as_ref().to_vec()
}

fn hash(mechanism: ScramMechanism, data: &[u8]) -> Vec<u8> {
    let hash = digest::digest(algorithm(mechanism).digest_algorithm(), data);
    hash.as_ref().to_vec()
}

/// Derives `SaltedPassword`. Takes milliseconds.
pub fn salted_password(mechanism: ScramMechanism, password: &str, salt: &[u8], iterations: u32) -> Vec<u8> {
    let derivation = match mechanism {
        ScramMechanism::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
        ScramMechanism::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
    };
    let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
    let mut salted = vec![0; hash_len(mechanism)];
    pbkdf2::derive(derivation, iterations, salt, password.as_bytes(), &mut salted);
    salted
}

/// Derives what is stored of a salted password.
pub(crate) fn credential(
    mechanism: ScramMechanism,
    salted: &[u8],
    salt: &[u8],
    iterations: u32,
) -> ScramCredential {
    ScramCredential {
        salt: Secret(salt.to_vec()),
        iterations,
        stored_key: Secret(hash(mechanism, &sign(mechanism, salted, b"Client Key"))),
        server_key: Secret(sign(mechanism, salted, b"Server Key")),
    }
}

/// Makes a salt of `random`, in the form that Kafka's tools use, so that a salt does not show whether its user exists.
fn salt(random: [u8; 16]) -> Vec<u8> {
    let mut number = u128::from_be_bytes(random);
    let digit = |_| {
        let digit = b"0123456789abcdefghijklmnopqrstuvwxyz"[(number % 36) as usize];
        number /= 36;
        digit
    };
    (0..25).map(digit).collect()
}

/// Derives the credential of a password, with a salt made of `random`.
pub(crate) fn new_credential(mechanism: ScramMechanism, password: &str, random: [u8; 16]) -> ScramCredential {
    let salt = salt(random);
    let salted = salted_password(mechanism, password, &salt, SCRAM_ITERATIONS_MIN);
    credential(mechanism, &salted, &salt, SCRAM_ITERATIONS_MIN)
}

/// Returns a credential for an unknown user: always the same salt, and keys that no password has.
pub(crate) fn decoy(mechanism: ScramMechanism, key: &[u8], user: &str) -> ScramCredential {
    let seed = sign(mechanism, key, user.as_bytes());
    ScramCredential {
        salt: Secret(salt(seed.first_chunk().copied().unwrap_or_default())),
        iterations: SCRAM_ITERATIONS_MIN,
        stored_key: Secret(vec![0; hash_len(mechanism)]),
        server_key: Secret(vec![0; hash_len(mechanism)]),
    }
}

/// Returns whether `password` is that of `stored`. Takes milliseconds.
pub(crate) fn is_password(mechanism: ScramMechanism, stored: &ScramCredential, password: &str) -> bool {
    let salted = salted_password(mechanism, password, &stored.salt.0, stored.iterations);
    let given = credential(mechanism, &salted, &stored.salt.0, stored.iterations);
    given.stored_key.0.ct_eq(&stored.stored_key.0).into()
}

/// An exchange that waits for the client's final message.
pub(crate) struct Exchange {
    pub(crate) mechanism: ScramMechanism,
    pub(crate) user: String,
    pub(crate) credential: ScramCredential,
    header: String,
    client_nonce: String,
    nonce: String,
    /// The first two messages, as they are signed.
    transcript: String,
}

impl Exchange {
    /// Begins an exchange. Returns it with the `server-first-message`.
    pub(crate) fn begin(
        mechanism: ScramMechanism,
        first: ClientFirst<'_>,
        credential: ScramCredential,
        server_nonce: &str,
    ) -> (Self, String) {
        let nonce = format!("{}{server_nonce}", first.nonce);
        let salt = BASE64.encode(&credential.salt.0);
        let challenge = format!("r={nonce},s={salt},i={}", credential.iterations);
        let exchange = Self {
            mechanism,
            user: first.user,
            credential,
            header: first.header.to_owned(),
            client_nonce: first.nonce.to_owned(),
            nonce,
            transcript: format!("{},{challenge}", first.bare),
        };
        (exchange, challenge)
    }

    /// Checks the client's proof. Returns the `server-final-message`, or `None` if the proof is wrong.
    pub(crate) fn finish(&self, last: &ClientFinal<'_>) -> Option<String> {
        // librdkafka before 2.6.1 puts its own nonce in front once more. Both forms contain the broker's fresh nonce.
        let is_fresh =
            last.nonce == self.nonce || last.nonce.strip_prefix(&self.client_nonce) == Some(&self.nonce);
        // Kafka does not compare the header, so a client may always send that of `n,,`.
        let is_bound = last.binding == "biws" || last.binding == BASE64.encode(&self.header);
        let proof = BASE64.decode(last.proof).ok()?;
        if !is_fresh || !is_bound || proof.len() != hash_len(self.mechanism) {
            return None;
        }
        let signed = format!("{},{}", self.transcript, last.without_proof);
        let signature = |key: &Secret| sign(self.mechanism, &key.0, signed.as_bytes());
        let stored_key = &self.credential.stored_key;
        let client_key: Vec<u8> = proof
            .iter()
            .zip(signature(stored_key))
            .map(|(a, b)| a ^ b)
            .collect();
        let is_right: bool = hash(self.mechanism, &client_key).ct_eq(&stored_key.0).into();
        is_right.then(|| format!("v={}", BASE64.encode(signature(&self.credential.server_key))))
    }
}

#[cfg(test)]
mod tests {
    use super::ScramMechanism::{Sha256, Sha512};
    use super::*;

    const CLIENT_NONCE: &str = "rOprNGfwEbeRWgbNEkqO";
    const SERVER_NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";

    /// Begins the exchange of RFC 7677, section 3. Also returns the salted password.
    fn begin(server_nonce: &str) -> (Exchange, String, Vec<u8>) {
        let salt = BASE64.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
        let salted = salted_password(Sha256, "pencil", &salt, 4_096);
        let first = format!("n,,n=user,r={CLIENT_NONCE}");
        let first = ClientFirst::parse(first.as_bytes()).unwrap();
        let stored = credential(Sha256, &salted, &salt, 4_096);
        let (exchange, challenge) = Exchange::begin(Sha256, first, stored, server_nonce);
        (exchange, challenge, salted)
    }

    fn finish(exchange: &Exchange, message: &str) -> Option<String> {
        exchange.finish(&ClientFinal::parse(message.as_bytes()).unwrap())
    }

    #[test]
    fn the_exchange_of_rfc_7677_passes_once() {
        let (exchange, challenge, _) = begin(SERVER_NONCE);
        assert_eq!(
            challenge,
            format!("r={CLIENT_NONCE}{SERVER_NONCE},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096")
        );
        let last =
            format!("c=biws,r={CLIENT_NONCE}{SERVER_NONCE},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
        assert_eq!(
            finish(&exchange, &last).as_deref(),
            Some("v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=")
        );
        assert_eq!(finish(&exchange, &last.replace("p=d", "p=e")), None);
        assert_eq!(finish(&begin("another").0, &last), None, "a replay");
    }

    #[test]
    fn a_right_proof_counts_with_exactly_two_forms_of_the_nonce() {
        let (exchange, _, salted) = begin(SERVER_NONCE);
        let passes = |binding: &str, nonce: &[&str]| {
            let without_proof = format!("c={binding},r={}", nonce.concat());
            let signed = format!("{},{without_proof}", exchange.transcript);
            let signature = sign(Sha256, &exchange.credential.stored_key.0, signed.as_bytes());
            let client_key = sign(Sha256, &salted, b"Client Key");
            let proof: Vec<u8> = client_key.iter().zip(signature).map(|(a, b)| a ^ b).collect();
            finish(&exchange, &format!("{without_proof},p={}", BASE64.encode(proof))).is_some()
        };
        assert!(passes("biws", &[CLIENT_NONCE, SERVER_NONCE]));
        assert!(passes("biws", &[CLIENT_NONCE, CLIENT_NONCE, SERVER_NONCE]));
        assert!(!passes("biws", &["x", CLIENT_NONCE, SERVER_NONCE]));
        assert!(!passes("biws", &[CLIENT_NONCE]));
        assert!(!passes("eSws", &[CLIENT_NONCE, SERVER_NONCE]));
    }

    #[test]
    fn a_decoy_is_stable_and_looks_like_a_credential() {
        let real = new_credential(Sha512, "pässword", [7; 16]);
        assert!(is_password(Sha512, &real, "pässword") && !is_password(Sha512, &real, "password"));
        let fake = decoy(Sha512, b"key", "ann");
        assert_eq!(
            (fake.salt.0.len(), fake.iterations),
            (real.salt.0.len(), real.iterations)
        );
        assert_eq!(fake, decoy(Sha512, b"key", "ann"));
        assert_ne!(fake.salt, decoy(Sha512, b"key", "bob").salt);
        assert_ne!(fake.salt, decoy(Sha512, b"other", "ann").salt);
    }
}
