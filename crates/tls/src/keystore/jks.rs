//! The structure of a JKS file: a list of entries, and a digest of the password and the list.

use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY as SHA1, SHA1_OUTPUT_LEN, digest};
use rustls::pki_types::CertificateDer;

use super::{Keystore, StoreError, StoredKey};

const PRIVATE_KEY: usize = 1;
const TRUSTED_CERTIFICATE: usize = 2;

/// The format puts these words between the password and the entries.
const DIGEST_SALT: &[u8] = b"Mighty Aphrodite";

struct Cursor<'a>(&'a [u8]);

impl<'a> Cursor<'a> {
    fn take(&mut self, length: usize) -> Result<&'a [u8], StoreError> {
        self.0.split_off(..length).ok_or(StoreError::Malformed)
    }

    fn number(&mut self, width: usize) -> Result<usize, StoreError> {
        Ok(self
            .take(width)?
            .iter()
            .fold(0, |number, byte| number << 8 | usize::from(*byte)))
    }

    /// Reads bytes that follow their length, which is `width` bytes wide.
    fn sized(&mut self, width: usize) -> Result<&'a [u8], StoreError> {
        let length = self.number(width)?;
        self.take(length)
    }

    fn certificate(&mut self) -> Result<CertificateDer<'static>, StoreError> {
        let _type = self.sized(2)?;
        Ok(self.sized(4)?.to_vec().into())
    }
}

fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

pub(super) fn read(file: &[u8], password: Option<&str>) -> Result<Keystore, StoreError> {
    let (mut cursor, mut store) = (Cursor(file), Keystore::default());
    let (_magic, version) = (cursor.take(4)?, cursor.number(4)?);
    if version != 2 {
        return Err(StoreError::Unsupported(format!("version {version} of JKS")));
    }
    for _ in 0..cursor.number(4)? {
        let (kind, _alias, _date) = (cursor.number(4)?, cursor.sized(2)?, cursor.take(8)?);
        match kind {
            PRIVATE_KEY => {
                store.keys.push(StoredKey::Encrypted(cursor.sized(4)?.to_vec()));
                for _ in 0..cursor.number(4)? {
                    store.others.push(cursor.certificate()?);
                }
            }
            TRUSTED_CERTIFICATE => store.trusted.push(cursor.certificate()?),
            _ => return Err(StoreError::Malformed),
        }
    }
    let (entries, stored) = (
        &file[..file.len() - cursor.0.len()],
        cursor.take(SHA1_OUTPUT_LEN)?,
    );
    let fits =
        |password| digest(&SHA1, &[&utf16(password), DIGEST_SALT, entries].concat()).as_ref() == stored;
    password
        .is_none_or(fits)
        .then_some(store)
        .ok_or(StoreError::StorePassword)
}
