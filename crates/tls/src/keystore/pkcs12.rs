//! The structure of a PKCS#12 file.

use der::asn1::{AnyRef, ObjectIdentifier};
use der::{Decode, Reader, SliceReader};

use super::{Keystore, StoreError, StoredKey, encryption};

const DATA: &str = "1.2.840.113549.1.7.1";
const ENCRYPTED_DATA: &str = "1.2.840.113549.1.7.6";
const KEY_BAG: &str = "1.2.840.113549.1.12.10.1.1";
const SHROUDED_KEY_BAG: &str = "1.2.840.113549.1.12.10.1.2";
const CERTIFICATE_BAG: &str = "1.2.840.113549.1.12.10.1.3";
const TRUSTED_BY_JAVA: &str = "2.16.840.1.113894.746875.1.1";

/// Returns the values inside a sequence, a set, an explicit tag or an octet string.
pub(super) fn items(outer: AnyRef<'_>) -> Result<Vec<AnyRef<'_>>, StoreError> {
    let (mut reader, mut all) = (SliceReader::new(outer.value())?, Vec::new());
    while !reader.is_finished() {
        all.push(AnyRef::decode(&mut reader)?);
    }
    Ok(all)
}

/// Returns the first `N` of [`items`].
pub(super) fn fields<const N: usize>(outer: AnyRef<'_>) -> Result<[AnyRef<'_>; N], StoreError> {
    items(outer)?.first_chunk().copied().ok_or(StoreError::Malformed)
}

/// Returns the object identifier with which a sequence begins.
pub(super) fn kind(sequence: AnyRef<'_>) -> Result<String, StoreError> {
    let [id] = fields(sequence)?;
    Ok(id.decode_as::<ObjectIdentifier>()?.to_string())
}

/// Returns the explicitly tagged value that follows the object identifier.
fn content(sequence: AnyRef<'_>) -> Result<AnyRef<'_>, StoreError> {
    let [_, tagged] = fields(sequence)?;
    Ok(AnyRef::from_der(tagged.value())?)
}

pub(super) fn read(file: &[u8], password: Option<&str>) -> Result<Keystore, StoreError> {
    // A tool that edits text may have appended a newline.
    let file = AnyRef::decode(&mut SliceReader::new(file)?)?;
    let [_version, safes] = fields(file)?;
    let safes = content(safes)?.value();
    if let (Some(mac), Some(password)) = (items(file)?.get(2), password) {
        encryption::verify_mac(*mac, safes, password)?;
    }
    let mut store = Keystore::default();
    for safe in items(AnyRef::from_der(safes)?)? {
        let bags = match kind(safe)?.as_str() {
            DATA => content(safe)?.value().to_vec(),
            ENCRYPTED_DATA => {
                let [_version, encrypted] = fields(content(safe)?)?;
                let [_, algorithm, data] = fields(encrypted)?;
                encryption::decrypt(algorithm, data.value(), password.unwrap_or_default())?
                    .ok_or(StoreError::StorePassword)?
            }
            other => return Err(StoreError::Unsupported(format!("the content type {other}"))),
        };
        for bag in items(AnyRef::from_der(&bags)?)? {
            add(&mut store, bag)?;
        }
    }
    Ok(store)
}

fn add(store: &mut Keystore, bag: AnyRef<'_>) -> Result<(), StoreError> {
    let [_, tagged] = fields(bag)?;
    match kind(bag)?.as_str() {
        KEY_BAG => store.keys.push(StoredKey::Plain(tagged.value().to_vec())),
        SHROUDED_KEY_BAG => store.keys.push(StoredKey::Encrypted(tagged.value().to_vec())),
        CERTIFICATE_BAG => {
            let attributes = items(bag)?.get(2).copied().map_or(Ok(Vec::new()), items)?;
            let is_trusted = attributes
                .into_iter()
                .flat_map(kind)
                .any(|id| id == TRUSTED_BY_JAVA);
            let list = if is_trusted {
                &mut store.trusted
            } else {
                &mut store.others
            };
            list.push(content(content(bag)?)?.value().to_vec().into());
        }
        // TLS has no use for the others, such as secret keys.
        _ => {}
    }
    Ok(())
}
