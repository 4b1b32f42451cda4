//! Keystores and truststores, as keytool and OpenSSL write them.

use anabranch_tls::{Keystore, pem_sections};
use rustls::pki_types::CertificateDer;

use super::settings::config;

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tls/tests/fixtures");

fn read(file: &str) -> Vec<u8> {
    std::fs::read(format!("{FIXTURES}/{file}")).unwrap()
}

fn certificates(file: &str) -> Vec<CertificateDer<'static>> {
    pem_sections(&read(file)).unwrap()
}

/// Returns the certificate that the client would present.
fn presented(keystore: &str, more: &str) -> Result<CertificateDer<'static>, String> {
    let lines = format!(
        "security.protocol=SSL\nssl.truststore.location={FIXTURES}/keytool.jks\nssl.keystore.location={FIXTURES}/{keystore}\n{more}"
    );
    let tls = config(&lines)?.tls.unwrap().rustls();
    Ok(tls.client_auth_cert_resolver.resolve(&[], &[]).unwrap().cert[0].clone())
}

#[test]
fn every_form_gives_the_same_identity() {
    let encrypted = format!("ssl.key.location={FIXTURES}/encrypted-key.pem\nssl.key.password=fixture");
    for (file, more) in [
        (
            "openssl.p12",
            "ssl.keystore.password=fixture\nssl.keystore.type=PKCS12",
        ),
        ("legacy.p12", "ssl.keystore.password=fixture"),
        ("no-password.p12", "ssl.keystore.password="),
        (
            "keytool.p12",
            "ssl.keystore.password=fixture\nssl.keystore.type=JKS",
        ),
        ("v1.pem", &encrypted),
    ] {
        assert_eq!(
            presented(file, more),
            Ok(certificates("v1.pem").remove(0)),
            "{file}"
        );
    }
}

#[test]
fn a_wrong_password_is_named_and_not_shown() {
    for (file, more, property) in [
        (
            "openssl.p12",
            "ssl.keystore.password=sesame",
            "ssl.keystore.password",
        ),
        ("legacy.p12", "", "ssl.keystore.password"),
        (
            "keytool.p12",
            "ssl.keystore.password=fixture\nssl.key.password=sesame",
            "ssl.key.password",
        ),
        (
            "v1.pem",
            "ssl.truststore.password=sesame",
            "ssl.truststore.password",
        ),
    ] {
        let error = presented(file, more).unwrap_err();
        assert!(error.ends_with(property) && !error.contains("sesame"), "{error}");
    }
}

#[test]
fn a_key_in_jks_is_rejected_with_the_command_that_converts_it() {
    let error = presented("keytool.jks", "ssl.keystore.password=fixture").unwrap_err();
    assert!(
        error.contains("is a JKS store") && error.contains("keytool -importkeystore"),
        "{error}"
    );
}

#[test]
fn only_the_marked_certificates_of_an_intact_store_are_trusted() {
    for file in ["keytool.p12", "keytool.jks"] {
        let mut bytes = read(file);
        let store = Keystore::read(&bytes, Some("fixture")).unwrap().unwrap();
        assert_eq!(store.into_trusted(), certificates("ca.pem"));
        for length in 0..bytes.len() {
            assert!(
                !matches!(Keystore::read(&bytes[..length], None), Ok(Some(_))),
                "{file} {length}"
            );
        }
        bytes[500] ^= 1;
        assert!(Keystore::read(&bytes, Some("fixture")).is_err(), "{file}");
    }
}
