//! Passes what a password protects in a store to the library that has its algorithm.

use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, InnerIvInit, KeyInit};
use der::asn1::AnyRef;
use der::{Decode, ErrorKind};
use des::TdesEde3;
use pkcs12::kdf::{Pkcs12KeyType, derive_key_utf8};
use rc2::Rc2;
use ring::hmac;
use sha1::Sha1;
use sha2::{Sha256, Sha384, Sha512};

use super::StoreError;
use super::pkcs12::{fields, items, kind};

const PBES2: &str = "1.2.840.113549.1.5.13";
const SHA1_AND_3DES: &str = "1.2.840.113549.1.12.1.3";
const SHA1_AND_RC2_40: &str = "1.2.840.113549.1.12.1.6";
const JKS_KEY_PROTECTOR: &str = "1.3.6.1.4.1.42.2.17.1.1";

/// Java has the same limit.
const ITERATIONS_MAX: u32 = 5_000_000;

/// Takes a password, a salt, the key's purpose, the iterations and the key's length.
type Derivation = fn(&str, &[u8], Pkcs12KeyType, i32, usize) -> der::Result<Vec<u8>>;

fn unsupported(id: &str) -> StoreError {
    StoreError::Unsupported(format!("the algorithm {id}"))
}

fn iterations(count: u32) -> Result<i32, StoreError> {
    match count {
        1..=ITERATIONS_MAX => Ok(count.cast_signed()),
        _ => Err(StoreError::Unsupported(format!("{count} iterations"))),
    }
}

/// Decrypts one DER value. Returns `None` if the password is wrong.
pub(super) fn decrypt(
    algorithm: AnyRef<'_>,
    data: &[u8],
    password: &str,
) -> Result<Option<Vec<u8>>, StoreError> {
    let parameters = || fields(algorithm).map(|[_, parameters]| parameters);
    let plain = match kind(algorithm)?.as_str() {
        PBES2 => pbes2(parameters()?, data, password)?,
        SHA1_AND_3DES => legacy::<TdesEde3>(24, parameters()?, data, password)?,
        SHA1_AND_RC2_40 => legacy::<Rc2>(5, parameters()?, data, password)?,
        JKS_KEY_PROTECTOR => return Err(StoreError::JksKey),
        other => return Err(unsupported(other)),
    };
    // One wrong password in 256 gives a valid padding.
    Ok(plain.filter(|plain| AnyRef::from_der(plain).is_ok()))
}

fn pbes2(parameters: AnyRef<'_>, data: &[u8], password: &str) -> Result<Option<Vec<u8>>, StoreError> {
    let scheme = pkcs5::pbes2::Parameters::try_from(parameters).map_err(|error| match error.kind() {
        ErrorKind::OidUnknown { oid } => unsupported(&oid.to_string()),
        _ => StoreError::Malformed,
    })?;
    // With scrypt the file would choose how much memory is allocated.
    iterations(
        scheme
            .kdf
            .pbkdf2()
            .ok_or_else(|| unsupported("scrypt"))?
            .iteration_count,
    )?;
    Ok(scheme.decrypt(password, data).ok())
}

/// Decrypts with a scheme of PKCS#12 itself, the default of OpenSSL 1 and of older versions of Java.
fn legacy<C: BlockCipherDecrypt + KeyInit>(
    key_length: usize,
    parameters: AnyRef<'_>,
    data: &[u8],
    password: &str,
) -> Result<Option<Vec<u8>>, StoreError> {
    let [salt, count] = fields(parameters)?;
    let count = iterations(count.decode_as()?)?;
    let derive =
        |purpose, length| derive_key_utf8::<Sha1>(password, salt.value(), purpose, count, length).ok();
    Ok(derive(Pkcs12KeyType::EncryptionKey, key_length).and_then(|key| {
        let (cipher, iv) = (C::new_from_slice(&key).ok()?, derive(Pkcs12KeyType::Iv, 8)?);
        let decryptor = cbc::Decryptor::inner_iv_slice_init(cipher, &iv).ok()?;
        Some(
            decryptor
                .decrypt_padded::<Pkcs7>(&mut data.to_vec())
                .ok()?
                .to_vec(),
        )
    }))
}

/// Checks the `MacData` of a PKCS#12 file.
pub(super) fn verify_mac(mac: AnyRef<'_>, content: &[u8], password: &str) -> Result<(), StoreError> {
    let [signed, salt] = fields(mac)?;
    let [algorithm, tag] = fields(signed)?;
    let (algorithm, derive): (_, Derivation) = match kind(algorithm)?.as_str() {
        "1.3.14.3.2.26" => (hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, derive_key_utf8::<Sha1>),
        "2.16.840.1.101.3.4.2.1" => (hmac::HMAC_SHA256, derive_key_utf8::<Sha256>),
        "2.16.840.1.101.3.4.2.2" => (hmac::HMAC_SHA384, derive_key_utf8::<Sha384>),
        "2.16.840.1.101.3.4.2.3" => (hmac::HMAC_SHA512, derive_key_utf8::<Sha512>),
        other => return Err(unsupported(other)),
    };
    let count = iterations(items(mac)?.get(2).map_or(Ok(1), |count| count.decode_as())?)?;
    let length = algorithm.digest_algorithm().output_len();
    derive(password, salt.value(), Pkcs12KeyType::Mac, count, length)
        .ok()
        .and_then(|key| hmac::verify(&hmac::Key::new(algorithm, &key), content, tag.value()).ok())
        .ok_or(StoreError::StorePassword)
}
