//! Client properties in both dialects.

use std::path::Path;

use crate::{Config, Credentials, Scram, Secret, Settings};

pub(super) fn config(lines: &str) -> Result<Config, String> {
    let mut settings = Settings::default();
    for (name, value) in lines.lines().filter_map(|line| line.split_once('=')) {
        settings.set(name, value, Path::new(""))?;
    }
    settings.config()
}

#[test]
fn both_dialects_give_the_same_login_and_hide_it() {
    let java = config(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\n\
         sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=\"ann\" password=\"sesame\";",
    );
    let librdkafka = config(
        "security.protocol=sasl_plaintext\nsasl.mechanisms=SCRAM-SHA-512\nsasl.username=ann\nsasl.password=sesame",
    );
    let expected = Some(Credentials::Password {
        scram: Some(Scram::Sha512),
        user: "ann".to_owned(),
        password: Secret("sesame".to_owned()),
    });
    assert!(!format!("{java:?}").contains("sesame"));
    assert_eq!(java.unwrap().credentials, expected);
    assert_eq!(librdkafka.unwrap().credentials, expected);
}

#[test]
fn what_cannot_be_honoured_is_named() {
    for (lines, reason) in [
        ("security.protocol=TLS", "is not PLAINTEXT"),
        (
            "security.protocol=SSL\nssl.truststore.type=PKCS11",
            "ssl.truststore.type: only PEM",
        ),
        (
            "security.protocol=SSL\nssl.crl.location=x",
            "ssl.crl.location: this client cannot",
        ),
        (
            "security.protocol=SSL\nssl.ca.location=no-such-file",
            "ssl.ca.location: cannot read no-such-file",
        ),
        (
            "security.protocol=SSL\nssl.ca.pem=sesame",
            "ssl.ca.pem has no certificate",
        ),
        ("ssl.enabled.protocols=TLSv1.1", "expected TLSv1.2"),
        ("security.protocol=SASL_PLAINTEXT", "sasl.mechanism is missing"),
        (
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=GSSAPI",
            "\"GSSAPI\" is not PLAIN",
        ),
        (
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=a",
            "needs sasl.password",
        ),
        (
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER",
            "has no token",
        ),
        (
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=https://x",
            "needs sasl.oauthbearer.client.id",
        ),
        (
            "security.protocol=SASL_PLAINTEXT\nsasl.jaas.config=ScramLoginModule required tokenauth=true;",
            "only the options",
        ),
        (
            "security.protocol=SASL_PLAINTEXT\nsasl.client.callback.handler.class=a.B",
            "no Java classes",
        ),
        (
            "sasl.jaas.config=ScramLoginModule required password=sesame",
            "semicolon",
        ),
    ] {
        let error = config(lines).unwrap_err();
        assert!(
            error.contains(reason) && !error.contains("sesame"),
            "{lines}: {error}"
        );
    }
    assert!(
        config("ssl.truststore.type=PKCS11").is_ok(),
        "without TLS nothing needs the store"
    );
}
