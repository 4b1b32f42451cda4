//! Reads Java's keystores and truststores: PKCS#12 (RFC 7292) and the certificates of JKS.

mod encryption;
mod jks;
mod pkcs12;

use der::Decode;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// Why a store or a key cannot be read. Its text is a clause to follow the file's name.
#[derive(Debug, PartialEq, Eq)]
pub enum StoreError {
    /// The store's password is wrong or missing.
    StorePassword,
    /// The key's password is wrong or missing.
    KeyPassword,
    /// The store has this many private keys, and not one.
    KeyCount(usize),
    /// The private key is encrypted with the cipher of JKS.
    JksKey,
    /// It uses this algorithm or format.
    Unsupported(String),
    /// It does not follow its format.
    Malformed,
}

impl std::fmt::Display for StoreError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        const COPY: &str =
            "`keytool -importkeystore -srckeystore FILE -destkeystore NEW.p12 -deststoretype PKCS12";
        match self {
            Self::StorePassword => f.write_str("is corrupt, or its password is wrong or missing"),
            Self::KeyPassword => f.write_str("has an encrypted key whose password is wrong or missing"),
            Self::KeyCount(0) => f.write_str("has no private key; is it the truststore?"),
            Self::KeyCount(count) => write!(
                f,
                "has {count} private keys; copy one with {COPY} -srcalias ALIAS`"
            ),
            Self::JksKey => write!(
                f,
                "is a JKS store, whose cipher for private keys is not supported; convert it with {COPY}`"
            ),
            Self::Unsupported(what) => write!(
                f,
                "uses {what}, which is not supported; convert a store with {COPY}`, and a key with `openssl pkcs8 -topk8`"
            ),
            Self::Malformed => write!(
                f,
                "is cut off, corrupt, or not in DER; if Java reads it, convert it with {COPY}`"
            ),
        }
    }
}

impl std::error::Error for StoreError {}

impl From<der::Error> for StoreError {
    fn from(_: der::Error) -> Self {
        Self::Malformed
    }
}

enum StoredKey {
    Plain(Vec<u8>),
    /// An `EncryptedPrivateKeyInfo`.
    Encrypted(Vec<u8>),
}

/// The entries of a store.
#[derive(Default)]
pub struct Keystore {
    keys: Vec<StoredKey>,
    /// The certificates that keytool has marked as trusted.
    trusted: Vec<CertificateDer<'static>>,
    others: Vec<CertificateDer<'static>>,
}

impl Keystore {
    /// Reads a store, whose format is told from its content. Returns `None` if it is no store, such as PEM.
    ///
    /// Without a password the store's integrity is not checked, as in Java.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub fn read(content: &[u8], password: Option<&str>) -> Result<Option<Self>, StoreError> {
        match content {
            [0xfe, 0xed, 0xfe, 0xed, ..] => jks::read(content, password).map(Some),
            [0xce, 0xce, 0xce, 0xce, ..] => Err(StoreError::Unsupported("the format JCEKS".to_owned())),
            // A sequence that begins with the version, 3.
            [0x30, length, rest @ ..]
                if rest
                    .iter()
                    .skip(length.saturating_sub(0x80).into())
                    .take(3)
                    .eq(&[2, 1, 3]) =>
            {
                pkcs12::read(content, password).map(Some)
            }
            _ => Ok(None),
        }
    }

    /// Returns the certificates that are marked as trusted, or all if the store has no marks, as those of OpenSSL.
    pub fn into_trusted(self) -> Vec<CertificateDer<'static>> {
        if self.trusted.is_empty() {
            self.others
        } else {
            self.trusted
        }
    }

    /// Returns the certificate chain and the private key.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub fn into_identity(
        self,
        key_password: &str,
    ) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), StoreError> {
        let key = match &self.keys[..] {
            [StoredKey::Plain(key)] => PrivateKeyDer::Pkcs8(key.clone().into()),
            [StoredKey::Encrypted(key)] => decrypt_key(key, key_password)?,
            keys => return Err(StoreError::KeyCount(keys.len())),
        };
        Ok((self.others, key))
    }
}

/// Decrypts an `EncryptedPrivateKeyInfo` of PKCS#8.
///
/// # Errors
/// See [`StoreError`].
pub fn decrypt_key(der: &[u8], password: &str) -> Result<PrivateKeyDer<'static>, StoreError> {
    let [algorithm, data] = pkcs12::fields(Decode::from_der(der)?)?;
    let key = encryption::decrypt(algorithm, data.value(), password)?;
    Ok(PrivateKeyDer::Pkcs8(key.ok_or(StoreError::KeyPassword)?.into()))
}
