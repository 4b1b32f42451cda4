//! The client's side of SCRAM (RFC 5802, RFC 7677), over ring's primitives.
//!
//! Like Kafka, it takes a password's UTF-8 bytes without SASLprep.

use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use ring::rand::{SecureRandom, SystemRandom};
use ring::{digest, hmac, pbkdf2};

/// Fewer iterations make a recorded login cheap to attack; more let a broker keep the client computing.
const ITERATIONS: RangeInclusive<u32> = 4_096..=1_000_000;

/// A SCRAM mechanism. The numbers are those of Kafka's protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scram {
    /// SCRAM-SHA-256.
    Sha256 = 1,
    /// SCRAM-SHA-512.
    Sha512 = 2,
}

impl Scram {
    /// Both mechanisms.
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// Returns the mechanism's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// Returns a random salt and the salted password, for AlterUserScramCredentials.
    ///
    /// # Errors
    /// The system gives no random bytes.
    pub fn new_credential(self, password: &str, iterations: u32) -> Result<(Vec<u8>, Vec<u8>), String> {
        let salt = random()?;
        Ok((salt.to_vec(), self.salted(password, &salt, iterations)))
    }

    fn algorithm(self) -> hmac::Algorithm {
        match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        }
    }

    fn salted(self, password: &str, salt: &[u8], iterations: u32) -> Vec<u8> {
        let derivation = match self {
            Self::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            Self::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        };
        let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
        let mut salted = vec![0; self.algorithm().digest_algorithm().output_len()];
        pbkdf2::derive(derivation, iterations, salt, password.as_bytes(), &mut salted);
        salted
    }

    fn sign(self, key: &[u8], data: &[u8]) -> hmac::Tag {
        hmac::sign(&hmac::Key::new(self.algorithm(), key), data)
    }
}

fn random() -> Result<[u8; 24], String> {
    let mut bytes = [0; 24];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.map_err(|_| "the system gives no random bytes".to_owned())?;
    Ok(bytes)
}

/// An exchange that waits for the server's first message.
pub(crate) struct Started {
    scram: Scram,
    nonce: String,
    bare: String,
}

/// An exchange that waits for the server's signature.
pub(crate) struct Proven {
    server_key: hmac::Key,
    signed: String,
}

impl Started {
    pub(crate) fn new(scram: Scram, user: &str) -> Result<Self, String> {
        Ok(Self::with_nonce(scram, user, BASE64.encode(random()?)))
    }

    fn with_nonce(scram: Scram, user: &str, nonce: String) -> Self {
        let bare = format!("n={},r={nonce}", user.replace('=', "=3D").replace(',', "=2C"));
        Self { scram, nonce, bare }
    }

    pub(crate) fn first_message(&self) -> String {
        format!("n,,{}", self.bare)
    }

    /// Checks the server's first message, and returns the client's final one.
    pub(crate) fn prove(&self, password: &str, server_first: &[u8]) -> Result<(String, Proven), String> {
        let malformed = || "the broker's SCRAM challenge is malformed".to_owned();
        let server_first = std::str::from_utf8(server_first).map_err(|_| malformed())?;
        let mut attributes = server_first.split(',');
        let mut next = |key| {
            let value = attributes.next().and_then(|one| one.strip_prefix(key));
            value.ok_or_else(malformed)
        };
        let (nonce, salt, iterations) = (next("r=")?, next("s=")?, next("i=")?);
        if nonce.strip_prefix(&self.nonce).is_none_or(str::is_empty) {
            return Err("the broker's SCRAM nonce does not extend the client's".to_owned());
        }
        let salt = BASE64.decode(salt).map_err(|_| malformed())?;
        let iterations: u32 = iterations.parse().map_err(|_| malformed())?;
        if !ITERATIONS.contains(&iterations) {
            return Err(format!(
                "the broker asks for {iterations} SCRAM iterations; {} to {} are accepted",
                ITERATIONS.start(),
                ITERATIONS.end()
            ));
        }
        let scram = self.scram;
        let salted = scram.salted(password, &salt, iterations);
        let client_key = scram.sign(&salted, b"Client Key");
        let stored_key = digest::digest(scram.algorithm().digest_algorithm(), client_key.as_ref());
        let without_proof = format!("c=biws,r={nonce}");
        let signed = format!("{},{server_first},{without_proof}", self.bare);
        let signature = scram.sign(stored_key.as_ref(), signed.as_bytes());
        let pairs = client_key.as_ref().iter().zip(signature.as_ref());
        let proof: Vec<u8> = pairs.map(|(key, signature)| key ^ signature).collect();
        let server_key = hmac::Key::new(scram.algorithm(), scram.sign(&salted, b"Server Key").as_ref());
        let message = format!("{without_proof},p={}", BASE64.encode(proof));
        Ok((message, Proven { server_key, signed }))
    }
}

impl Proven {
    /// Checks that the server knows the credential too.
    pub(crate) fn verify(&self, server_final: &[u8]) -> Result<(), String> {
        let first = server_final.split(|byte| *byte == b',').next();
        let signature = first.and_then(|first| BASE64.decode(first.strip_prefix(b"v=")?).ok());
        hmac::verify(
            &self.server_key,
            self.signed.as_bytes(),
            &signature.unwrap_or_default(),
        )
        .map_err(|_| "the broker did not prove that it knows this user's credential".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONCE: &str = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";

    fn started() -> Started {
        Started::with_nonce(Scram::Sha256, "user", NONCE[..20].to_owned())
    }

    #[test]
    fn the_exchange_of_rfc_7677() {
        assert_eq!(started().first_message(), "n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
        let challenge = format!("r={NONCE},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096");
        let (message, proven) = started().prove("pencil", challenge.as_bytes()).unwrap();
        assert_eq!(
            message,
            format!("c=biws,r={NONCE},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=")
        );
        assert_eq!(
            proven.verify(b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="),
            Ok(())
        );
        for forged in [
            "v=7rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=",
            "v=",
            "",
            "e=other-error",
        ] {
            assert!(proven.verify(forged.as_bytes()).is_err(), "{forged}");
        }
    }

    #[test]
    fn a_weak_or_foreign_challenge_gets_no_proof() {
        for (challenge, reason) in [
            (format!("r={NONCE},s=AAAA,i=1"), "asks for 1 SCRAM iterations"),
            (format!("r={NONCE},s=AAAA,i=4000000000"), "SCRAM iterations"),
            (format!("r={},s=AAAA,i=4096", &NONCE[..20]), "nonce"),
            ("r=other,s=AAAA,i=4096".to_owned(), "nonce"),
            (format!("m=x,r={NONCE},s=AAAA,i=4096"), "malformed"),
            (format!("r={NONCE},s=!,i=4096"), "malformed"),
        ] {
            let error = started().prove("pencil", challenge.as_bytes()).err().unwrap();
            assert!(error.contains(reason), "{challenge}: {error}");
        }
    }

    #[test]
    fn names_are_escaped() {
        let started = Started::with_nonce(Scram::Sha512, "a=b,c", "x".to_owned());
        assert_eq!(started.first_message(), "n,,n=a=3Db=2Cc,r=x");
    }
}
