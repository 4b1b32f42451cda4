//! Reads PEM files.

use rustls::pki_types::pem::PemObject;

/// The remedy for a keystore or truststore in another format.
pub const CONVERT_STORE: &str = "only PEM is supported; convert a store with `openssl pkcs12 -in STORE -nodes -out FILE.pem`, \
                                 and JKS to PKCS#12 before that with `keytool -importkeystore`";

/// Returns all PEM sections of one kind, which may be none.
///
/// # Errors
/// A clause to follow the file's name. It never quotes the file, which may hold a key.
pub fn pem_sections<T: PemObject>(content: &[u8]) -> Result<Vec<T>, String> {
    // The parser would skip a section that is indented, follows a byte order mark, or begins on the last line
    // of the one before.
    let (text, ..) = encoding_rs::UTF_8.decode(content);
    let text = text.replace("----------BEGIN", "-----\n-----BEGIN");
    let text = text
        .split(['\n', '\u{feff}'])
        .flat_map(|line| [line.trim(), "\n"]);
    let text = String::from_iter(text);
    match T::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<T>, _>>() {
        Ok(sections) if !sections.is_empty() => Ok(sections),
        _ if text.contains("BEGIN ENCRYPTED") || text.contains(",ENCRYPTED") => Err(
            "has an encrypted key; decrypt it with `openssl pkey -in FILE -out KEY.pem`, and make that file private"
                .to_owned(),
        ),
        _ if !text.contains("-----BEGIN") && std::str::from_utf8(content).is_err() => Err(format!(
            "is not PEM: {CONVERT_STORE}; convert DER with `openssl x509 -inform der -in FILE`, or `pkey` or `crl` \
             in place of `x509`"
        )),
        _ if text.contains("BEGIN PKCS7") => {
            Err("is PKCS#7; convert it with `openssl pkcs7 -print_certs -in FILE`".to_owned())
        }
        _ if text.contains("BEGIN TRUSTED CERTIFICATE") => {
            Err("has OpenSSL's trust settings; remove them with `openssl x509 -in FILE`".to_owned())
        }
        sections => sections.map_err(|_| "has a malformed PEM section".to_owned()),
    }
}
