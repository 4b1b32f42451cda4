//! Handshakes in memory, with files of OpenSSL and keytool (`fixtures/make.sh`) and generated certificates.
#![cfg(test)]

use std::sync::Arc;
use std::time::Duration;

use anabranch_tls::{
    ClientVerifier, KeyError, ServerVerifier, Truststore, certified_key, explain_certificate_error,
    pem_sections, provider,
};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType, ExtendedKeyUsagePurpose,
    GeneralSubtree, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose, NameConstraints, RevokedCertParams,
    SanType, date_time_ymd,
};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection};

#[derive(Debug)]
struct Year2096;

impl rustls::time_provider::TimeProvider for Year2096 {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(Duration::from_secs(4_000_000_000)))
    }
}

fn fixture(name: &str) -> String {
    std::fs::read_to_string(format!(
        "{}/tests/fixtures/{name}.pem",
        env!("CARGO_MANIFEST_DIR")
    ))
    .unwrap()
}

fn certificates(pem: &str) -> Vec<CertificateDer<'static>> {
    pem_sections(pem.as_bytes()).unwrap()
}

/// Loads the first key of `pem` with all its certificates.
fn load(pem: &str) -> Result<CertifiedKey, KeyError> {
    certified_key(certificates(pem), &pem_sections(pem.as_bytes()).unwrap()[0])
}

/// Trusts the certificates of `pem`, with its revocation lists.
fn truststore(pem: &str) -> Truststore {
    let mut truststore = Truststore::with_revocation_lists(&pem_sections(pem.as_bytes()).unwrap()).unwrap();
    for certificate in certificates(pem) {
        truststore.add(certificate).unwrap();
    }
    truststore
}

#[derive(Clone, Copy, PartialEq)]
enum Role {
    Client,
    Server,
}

/// Presents `key` in `role` to a peer that trusts `trusted`. Returns the results of TLS 1.3 and 1.2.
fn present(key: &CertifiedKey, role: Role, trusted: &str) -> [Result<(), String>; 2] {
    [&rustls::version::TLS13, &rustls::version::TLS12].map(|version| {
        let resolver = |key| Arc::new(SingleCertAndKey::from(Arc::new(key)));
        let client = ClientConfig::builder_with_details(provider().into(), Arc::new(Year2096));
        let client = client.with_protocol_versions(&[version]).unwrap().dangerous();
        let server = ServerConfig::builder_with_details(provider().into(), Arc::new(Year2096));
        let server = server.with_protocol_versions(&[version]).unwrap();
        let (verifier, server) = match role {
            Role::Client => (
                ServerVerifier::Insecure,
                server
                    .with_client_cert_verifier(Arc::new(ClientVerifier::new(truststore(trusted), true)))
                    .with_cert_resolver(resolver(load(&fixture("ca")).unwrap())),
            ),
            Role::Server => (
                ServerVerifier::Full(truststore(trusted)),
                server
                    .with_no_client_auth()
                    .with_cert_resolver(resolver(key.clone())),
            ),
        };
        let client = client
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_client_cert_resolver(resolver(key.clone()));
        let mut ends: [Connection; 2] = [
            ClientConnection::new(client.into(), "localhost".try_into().unwrap())
                .unwrap()
                .into(),
            ServerConnection::new(server.into()).unwrap().into(),
        ];
        for _flight in 0..4 {
            let mut bytes = Vec::new();
            ends[0].write_tls(&mut bytes).unwrap();
            let mut unread = &bytes[..];
            while !unread.is_empty() {
                ends[1].read_tls(&mut unread).unwrap();
                ends[1]
                    .process_new_packets()
                    .map_err(|error| explain_certificate_error(&error).unwrap_or(error.to_string()))?;
            }
            ends.reverse();
        }
        assert!(!ends.iter().any(|end| end.is_handshaking()));
        Ok(())
    })
}

/// Asserts the result in `roles`. An error is given by a part of its text.
#[track_caller]
fn check_key(key: &CertifiedKey, roles: &[Role], trusted: &str, expected: Result<(), &str>) {
    for result in roles.iter().flat_map(|role| present(key, *role, trusted)) {
        match (&result, expected) {
            (Ok(()), Ok(())) => {}
            (Err(text), Err(part)) if text.contains(part) => {}
            _ => panic!("expected {expected:?}, got {result:?}"),
        }
    }
}

const BOTH: &[Role] = &[Role::Client, Role::Server];

#[track_caller]
fn check(pem: &str, trusted: &str, expected: Result<(), &str>) {
    check_key(&load(pem).unwrap(), BOTH, trusted, expected);
}

/// A generated certificate, whose serial number is its name.
struct Generated {
    pem: String,
    issuer: Issuer<'static, KeyPair>,
}

fn generate(name: &str, by: Option<&Generated>, change: impl FnOnce(&mut CertificateParams)) -> Generated {
    let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
    params.distinguished_name.push(DnType::CommonName, name);
    params.serial_number = Some(name.as_bytes().to_vec().into());
    change(&mut params);
    let certificate = match by {
        Some(by) => params.signed_by(&key, &by.issuer),
        None => params.self_signed(&key),
    };
    Generated {
        pem: key.serialize_pem() + &certificate.unwrap().pem(),
        issuer: Issuer::new(params, key),
    }
}

fn as_ca(params: &mut CertificateParams) {
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
}

impl Generated {
    fn leaf(&self) -> String {
        generate("localhost", Some(self), |_| {}).pem
    }

    fn list(&self, number: u64, day: u8, revoked: &str) -> String {
        let params = CertificateRevocationListParams {
            this_update: date_time_ymd(2020, 1, day),
            next_update: date_time_ymd(2021, 1, 1),
            crl_number: number.into(),
            issuing_distribution_point: None,
            revoked_certs: vec![RevokedCertParams {
                serial_number: revoked.as_bytes().to_vec().into(),
                revocation_time: date_time_ymd(2020, 1, 1),
                reason_code: None,
                invalidity_date: None,
            }],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        params.signed_by(&self.issuer).unwrap().pem().unwrap()
    }
}

#[test]
fn files_of_openssl_and_keytool_work_unless_they_are_changed() {
    for (name, trusted) in [
        ("v1", "ca"),
        ("sha512", "ca"),
        ("by-ca-v1", "ca-v1"),
        ("by-p384-sha512", "ca-p384"),
        ("by-p521", "ca-p521"),
        ("by-p521-sha384", "ca-p521"),
        ("by-p521-sha512", "ca-p521"),
        ("keytool-p256", "keytool-p256"),
        ("keytool-p384", "keytool-p384"),
        ("keytool-p521", "keytool-p521"),
    ] {
        let mut key = load(&fixture(name)).unwrap();
        check_key(&key, BOTH, &fixture(trusted), Ok(()));
        let mut renamed = key.cert[0].to_vec();
        let at = renamed.windows(9).rposition(|part| part == b"localhost").unwrap();
        renamed[at] = b'L';
        key.cert[0] = renamed.into();
        let why = if name == trusted {
            "is not a CA"
        } else {
            "no trusted CA has signed"
        };
        check_key(&key, &[Role::Client], &fixture(trusted), Err(why));
    }
}

#[test]
fn a_certificate_is_of_no_use_without_its_key() {
    for (name, other) in [("sha512", "ca"), ("keytool-p521", "ca-p521")] {
        let key = CertifiedKey::new(certificates(&fixture(name)), load(&fixture(other)).unwrap().key);
        check_key(&key, BOTH, &fixture(name), Err("signed"));
    }
}

#[test]
fn a_trusted_certificate_that_is_no_ca_admits_only_itself() {
    let root = generate("root", None, as_ca);
    let forms: [fn(&mut CertificateParams); 3] = [
        |_| {},
        |params| params.is_ca = IsCa::ExplicitNoCa,
        |params| {
            as_ca(params);
            params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        },
    ];
    for form in forms {
        for by in [None, Some(&root)] {
            let pinned = generate("localhost", by, form);
            check(&pinned.pem, &pinned.pem, Ok(()));
            check(&pinned.leaf(), &pinned.pem, Err("is not a CA"));
            check(
                &(pinned.leaf() + &pinned.pem),
                &(pinned.pem + &root.pem),
                Err("is not a CA"),
            );
        }
    }
    check(&fixture("v1"), &fixture("v1"), Ok(()));
    check(&fixture("by-v1"), &fixture("v1"), Err("is not a CA"));
    check(
        &(fixture("by-v1") + &fixture("v1")),
        &fixture("ca"),
        Err("UnsupportedCertVersion"),
    );
}

#[test]
fn validity_usage_and_host_count_for_pinned_and_issued_certificates() {
    let root = generate("root", None, as_ca);
    let with = |change: fn(&mut CertificateParams), roles, expected| {
        let pem = generate("localhost", Some(&root), change).pem;
        for trusted in [&pem, &root.pem] {
            check_key(&load(&pem).unwrap(), roles, trusted, expected);
        }
    };
    with(as_ca, BOTH, Ok(()));
    with(
        |params| params.not_after = date_time_ymd(2090, 1, 1),
        BOTH,
        Err("expired"),
    );
    with(
        |params| params.not_before = date_time_ymd(2100, 1, 1),
        BOTH,
        Err("not valid yet"),
    );
    with(
        |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::CodeSigning],
        BOTH,
        Err("another purpose"),
    );
    with(
        |params| params.distinguished_name.push(DnType::CommonName, "other"),
        &[Role::Server],
        Err("not valid for name"),
    );
    with(
        |params| params.subject_alt_names = vec![SanType::DnsName("other".try_into().unwrap())],
        &[Role::Server],
        Err("not valid for name"),
    );
}

#[test]
fn name_constraints_apply_to_a_common_name() {
    let root = generate("root", None, |params| {
        as_ca(params);
        params.name_constraints = Some(NameConstraints {
            permitted_subtrees: vec![GeneralSubtree::DnsName("example".to_owned())],
            excluded_subtrees: Vec::new(),
        });
    });
    check_key(
        &load(&root.leaf()).unwrap(),
        &[Role::Server],
        &root.pem,
        Err("NameConstraintViolation"),
    );
}

#[test]
fn the_newest_revocation_list_counts_in_any_order() {
    let (ca, rekeyed) = (generate("ca", None, as_ca), generate("ca", None, as_ca));
    let (leaf, revoking, harmless) = (ca.leaf(), ca.list(256, 5, "localhost"), ca.list(1, 1, "other"));
    for (one, other, expected) in [
        (&revoking, ca.list(255, 4, "other"), Err("Revoked")),
        (&revoking, ca.list(127, 5, "other"), Err("Revoked")),
        // Date and number disagree.
        (&revoking, ca.list(1, 6, "other"), Err("Revoked")),
        (&revoking, ca.list(257, 4, "other"), Err("Revoked")),
        // A hold is lifted.
        (&revoking, ca.list(257, 5, "other"), Ok(())),
        (&revoking, rekeyed.list(257, 6, "other"), Err("Revoked")),
        (&harmless, rekeyed.list(257, 6, "other"), Ok(())),
        (
            &String::new(),
            rekeyed.list(1, 1, "other"),
            Err("no revocation list"),
        ),
    ] {
        check(&leaf, &format!("{}{one}{other}", ca.pem), expected);
        check(&leaf, &format!("{}{other}{one}", ca.pem), expected);
    }
    check(&leaf, &(revoking + &leaf), Err("Revoked"));
}

#[test]
fn a_revoked_intermediate_ca_admits_no_client() {
    let root = generate("root", None, as_ca);
    let middle = generate("middle", Some(&root), as_ca);
    let (chain, trusted) = (
        middle.leaf() + &middle.pem,
        middle.list(1, 1, "other") + &root.pem,
    );
    check(&chain, &trusted, Ok(()));
    let trusted = trusted + &root.list(1, 1, "middle");
    check(&chain, &trusted, Err("Revoked"));
    check(&chain, &(trusted + &middle.pem), Err("Revoked"));
}

#[test]
fn an_unsupported_form_is_named_with_a_command() {
    for (name, cause) in [
        ("rsa1024", "RSA key of 1024 bits"),
        ("ed448", "Ed448"),
        ("secp256k1", "curve"),
    ] {
        let error = load(&fixture(name)).unwrap_err();
        assert!(
            matches!(&error, KeyError::Unsupported(text) if text.contains(cause) && text.contains("`openssl")),
            "{error:?}"
        );
    }
    check(
        &fixture("sha1"),
        &fixture("ca"),
        Err("`openssl x509 -req -sha256`"),
    );
}

#[test]
fn no_section_of_a_file_is_skipped_and_their_order_is_free() {
    let own = fixture("v1");
    let ca = fixture("ca");
    let ca = &ca[ca.find("-----BEGIN CERT").unwrap()..];
    for pem in [
        format!("\u{feff}{ca}\u{feff}{own}").replace('\n', "\r\n"),
        format!("{}{own}", ca.trim_end()),
        format!("{ca}{own}").replace('\n', "\n  "),
    ] {
        assert_eq!(
            load(&pem).unwrap().cert,
            [certificates(&own), certificates(ca)].concat()
        );
    }
}
