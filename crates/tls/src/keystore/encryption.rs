//! Decrypts what a password protects in a store. Digests and PBKDF2 are ring's, the ciphers RustCrypto's.

use std::num::NonZeroU32;

use aes::{Aes128Dec, Aes192Dec, Aes256Dec};
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, InnerIvInit, KeyInit};
use der::asn1::AnyRef;
use der::{Decode, Tag, Tagged};
use des::TdesEde3;
use rc2::Rc2;
use ring::digest::{Algorithm, SHA1_FOR_LEGACY_USE_ONLY as SHA1, SHA1_OUTPUT_LEN, digest};
use ring::{hmac, pbkdf2};

use super::StoreError;
use super::pkcs12::{fields, items, kind};

const PBES2: &str = "1.2.840.113549.1.5.13";
const PBKDF2: &str = "1.2.840.113549.1.5.12";
const SHA1_AND_3DES: &str = "1.2.840.113549.1.12.1.3";
const SHA1_AND_RC2_40: &str = "1.2.840.113549.1.12.1.6";
const JKS_KEY_PROTECTOR: &str = "1.3.6.1.4.1.42.2.17.1.1";

/// Java has the same limit.
const ITERATIONS_MAX: u32 = 5_000_000;

/// Takes a key, an initialization vector and the ciphertext.
type Cipher = fn(&[u8], &[u8], &[u8]) -> Option<Vec<u8>>;

fn unsupported(id: &str) -> StoreError {
    StoreError::Unsupported(format!("the algorithm {id}"))
}

fn iterations(count: AnyRef<'_>) -> Result<NonZeroU32, StoreError> {
    let count: u32 = count.decode_as()?;
    NonZeroU32::new(count)
        .filter(|_| count <= ITERATIONS_MAX)
        .ok_or_else(|| StoreError::Unsupported(format!("{count} iterations")))
}

pub(super) fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// Decrypts one DER value. Returns `None` if the password is wrong.
pub(super) fn decrypt(
    algorithm: AnyRef<'_>,
    data: &[u8],
    password: &str,
) -> Result<Option<Vec<u8>>, StoreError> {
    let parameters = || fields::<2>(fields::<2>(algorithm)?[1]);
    let legacy = |cipher: Cipher, key_length| -> Result<_, StoreError> {
        let [salt, count] = parameters()?;
        let derivation = Derivation {
            hash: &SHA1,
            password,
            salt: salt.value(),
            iterations: iterations(count)?,
        };
        Ok(cipher(
            &derivation.bytes(Purpose::Key, key_length),
            &derivation.bytes(Purpose::Iv, 8),
            data,
        ))
    };
    let plain = match kind(algorithm)?.as_str() {
        PBES2 => pbes2(parameters()?, data, password)?,
        SHA1_AND_3DES => legacy(cbc::<TdesEde3>, 24)?,
        SHA1_AND_RC2_40 => legacy(cbc::<Rc2>, 5)?,
        JKS_KEY_PROTECTOR => jks_key(data, &utf16(password)),
        other => return Err(unsupported(other)),
    };
    // One wrong password in 256 gives a valid padding.
    Ok(plain.filter(|plain| AnyRef::from_der(plain).is_ok()))
}

fn cbc<C: BlockCipherDecrypt + KeyInit>(key: &[u8], iv: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    let decryptor = cbc::Decryptor::inner_iv_slice_init(C::new_from_slice(key).ok()?, iv).ok()?;
    Some(
        decryptor
            .decrypt_padded::<Pkcs7>(&mut data.to_vec())
            .ok()?
            .to_vec(),
    )
}

fn pbes2(
    [derivation, scheme]: [AnyRef<'_>; 2],
    data: &[u8],
    password: &str,
) -> Result<Option<Vec<u8>>, StoreError> {
    if kind(derivation)? != PBKDF2 {
        return Err(unsupported(&kind(derivation)?));
    }
    let ([_, parameters], [_, iv]) = (fields(derivation)?, fields(scheme)?);
    let [salt, count] = fields(parameters)?;
    let function = items(parameters)?
        .pop()
        .filter(|last| last.tag() == Tag::Sequence);
    let function = match function.map(kind).transpose()?.as_deref() {
        None | Some("1.2.840.113549.2.7") => pbkdf2::PBKDF2_HMAC_SHA1,
        Some("1.2.840.113549.2.9") => pbkdf2::PBKDF2_HMAC_SHA256,
        Some("1.2.840.113549.2.10") => pbkdf2::PBKDF2_HMAC_SHA384,
        Some("1.2.840.113549.2.11") => pbkdf2::PBKDF2_HMAC_SHA512,
        Some(other) => return Err(unsupported(other)),
    };
    let (cipher, key_length): (Cipher, usize) = match kind(scheme)?.as_str() {
        "2.16.840.1.101.3.4.1.2" => (cbc::<Aes128Dec>, 16),
        "2.16.840.1.101.3.4.1.22" => (cbc::<Aes192Dec>, 24),
        "2.16.840.1.101.3.4.1.42" => (cbc::<Aes256Dec>, 32),
        "1.2.840.113549.3.7" => (cbc::<TdesEde3>, 24),
        other => return Err(unsupported(other)),
    };
    let mut key = vec![0; key_length];
    pbkdf2::derive(
        function,
        iterations(count)?,
        salt.value(),
        password.as_bytes(),
        &mut key,
    );
    Ok(cipher(&key, iv.value(), data))
}

/// Recovers a key of JKS, which is stored as a salt, the key masked with a chain of digests, and a checksum.
fn jks_key(data: &[u8], password: &[u8]) -> Option<Vec<u8>> {
    let (salt, rest) = data.split_first_chunk::<SHA1_OUTPUT_LEN>()?;
    let (masked, checksum) = rest.split_last_chunk::<SHA1_OUTPUT_LEN>()?;
    let hash = |bytes: &[u8]| digest(&SHA1, &[password, bytes].concat()).as_ref().to_vec();
    let mask = std::iter::successors(Some(hash(salt)), |last| Some(hash(last))).flatten();
    let key = Vec::from_iter(masked.iter().zip(mask).map(|(byte, mask)| byte ^ mask));
    (hash(&key) == checksum).then_some(key)
}

/// Checks the `MacData` of a PKCS#12 file.
pub(super) fn verify_mac(mac: AnyRef<'_>, content: &[u8], password: &str) -> Result<(), StoreError> {
    let [signed, salt] = fields(mac)?;
    let [algorithm, tag] = fields(signed)?;
    let algorithm = match kind(algorithm)?.as_str() {
        "1.3.14.3.2.26" => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
        "2.16.840.1.101.3.4.2.1" => hmac::HMAC_SHA256,
        "2.16.840.1.101.3.4.2.2" => hmac::HMAC_SHA384,
        "2.16.840.1.101.3.4.2.3" => hmac::HMAC_SHA512,
        other => return Err(unsupported(other)),
    };
    let hash = algorithm.digest_algorithm();
    let iterations = items(mac)?
        .get(2)
        .copied()
        .map_or(Ok(NonZeroU32::MIN), iterations)?;
    let key = Derivation {
        hash,
        password,
        salt: salt.value(),
        iterations,
    }
    .bytes(Purpose::Mac, hash.output_len());
    hmac::verify(&hmac::Key::new(algorithm, &key), content, tag.value())
        .map_err(|_| StoreError::StorePassword)
}

#[derive(Clone, Copy)]
enum Purpose {
    Key = 1,
    Iv = 2,
    Mac = 3,
}

/// The inputs of PKCS#12's own key derivation (RFC 7292, appendix B.2).
struct Derivation<'a> {
    hash: &'static Algorithm,
    password: &'a str,
    salt: &'a [u8],
    iterations: NonZeroU32,
}

impl Derivation<'_> {
    fn bytes(&self, purpose: Purpose, length: usize) -> Vec<u8> {
        let block = self.hash.block_len();
        let fill = |bytes: &[u8]| {
            Vec::from_iter(
                bytes
                    .iter()
                    .copied()
                    .cycle()
                    .take(bytes.len().next_multiple_of(block)),
            )
        };
        let password = utf16(&format!("{}\0", self.password));
        let mut input = [fill(&[purpose as u8]), fill(self.salt), fill(&password)].concat();
        let mut output = Vec::new();
        while output.len() < length {
            let part = (1..self.iterations.get()).fold(digest(self.hash, &input), |last, _| {
                digest(self.hash, last.as_ref())
            });
            output.extend_from_slice(part.as_ref());
            for chunk in input[block..].chunks_mut(block) {
                let mut carry = 1;
                for (byte, addend) in chunk.iter_mut().zip(fill(part.as_ref())).rev() {
                    [carry, *byte] = (u16::from(*byte) + u16::from(addend) + u16::from(carry)).to_be_bytes();
                }
            }
        }
        output.truncate(length);
        output
    }
}
