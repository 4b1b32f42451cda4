//! The search for AWS credentials. Each test has an environment of its own, in which every endpoint is off or a mock.

use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use reqsign_core::StaticEnv;

use super::settings::config;
use super::token_endpoint::mock;
use crate::TokenEndpoint;
use crate::tokens::aws::AwsSettings;

const BROKER: &str = "b-1.orders.abc.c2.kafka.eu-west-1.amazonaws.com";
const KEYS: [(&str, &str); 2] = [
    ("AWS_ACCESS_KEY_ID", "of-environment"),
    ("AWS_SECRET_ACCESS_KEY", "sesame"),
];

const OF_PLATFORM: &str = r#"{"Code": "Success", "AccessKeyId": "of-platform", "SecretAccessKey": "sesame", "Token": "session",
    "Expiration": "2999-01-01T00:00:00Z"}"#;

macro_rules! of_sts {
    ($action:literal) => {
        concat!(
            "<",
            $action,
            "Response><",
            $action,
            "Result><Credentials><AccessKeyId>ASIAMADEUP0000000000</AccessKeyId>",
            "<SecretAccessKey>sesame</SecretAccessKey><SessionToken>session</SessionToken>",
            "<Expiration>2999-01-01T00:00:00Z</Expiration></Credentials></",
            $action,
            "Result></",
            $action,
            "Response>"
        )
    };
}

/// Returns the URL that a token encodes. The token is only made; nothing connects to `broker`.
fn signed(broker: &str, options: &[(&str, &str)], variables: &[(&str, &str)]) -> Result<String, String> {
    signed_at(&issuer(options, variables)?, Instant::now(), broker)
}

fn issuer(options: &[(&str, &str)], variables: &[(&str, &str)]) -> Result<TokenEndpoint, String> {
    let mut settings = AwsSettings::default();
    for (option, value) in options {
        settings.set(option, (*value).to_owned())?;
    }
    let off = [
        ("AWS_EC2_METADATA_DISABLED", "true"),
        ("AWS_ENDPOINT_URL_STS", "http://127.0.0.1:0"),
    ];
    let variables = off.iter().chain(variables);
    let environment = StaticEnv {
        home_dir: None,
        envs: variables
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect(),
    };
    Ok(settings.issuer(environment))
}

fn signed_at(issuer: &TokenEndpoint, now: Instant, broker: &str) -> Result<String, String> {
    let token = issuer.token(now, broker)?;
    Ok(String::from_utf8(URL_SAFE_NO_PAD.decode(token.0).unwrap()).unwrap())
}

#[track_caller]
fn assert_signer(url: Result<String, String>, key: &str) {
    let url = url.unwrap();
    assert!(
        url.contains(&format!("X-Amz-Credential={key}%2F")) && !url.contains("sesame"),
        "{url}"
    );
    assert!(url.contains("%2Feu-west-1%2Fkafka-cluster%2F"), "{url}");
}

#[test]
fn both_of_amazons_client_files_give_a_token_login() {
    for lines in [
        "sasl.mechanism=AWS_MSK_IAM\n\
         sasl.jaas.config=software.amazon.msk.auth.iam.IAMLoginModule required awsProfileName=\"a\";\n\
         sasl.client.callback.handler.class=software.amazon.msk.auth.iam.IAMClientCallbackHandler",
        "sasl.mechanism=OAUTHBEARER\n\
         sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required awsDebugCreds=true;\n\
         sasl.login.callback.handler.class=software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler",
    ] {
        let config = config(&format!("security.protocol=SASL_PLAINTEXT\n{lines}")).unwrap();
        assert_eq!(config.credentials.unwrap().mechanism(), "OAUTHBEARER");
    }
    let error = config(
        "security.protocol=SASL_PLAINTEXT\nsasl.jaas.config=IAMLoginModule required awsRoleAccessKeyId=a;",
    );
    assert!(error.unwrap_err().contains("only awsProfileName"));
}

#[test]
fn credentials_come_from_the_environment_or_a_profile() {
    assert_signer(signed(BROKER, &[], &KEYS), "of-environment");
    assert_signer(
        signed(
            "kafka.example",
            &[],
            &[KEYS[0], KEYS[1], ("AWS_REGION", "eu-west-1")],
        ),
        "of-environment",
    );
    assert!(
        signed("kafka.example", &[], &KEYS)
            .unwrap_err()
            .contains("set AWS_REGION")
    );
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(
        &file,
        "[billing]\naws_access_key_id = of-profile\naws_secret_access_key = sesame\n",
    )
    .unwrap();
    let variables = [
        KEYS[0],
        KEYS[1],
        ("AWS_SHARED_CREDENTIALS_FILE", file.path().to_str().unwrap()),
        ("AWS_CONFIG_FILE", "no-such-file"),
    ];
    assert_signer(
        signed(BROKER, &[("awsProfileName", "billing")], &variables),
        "of-profile",
    );
    let error = signed(BROKER, &[("awsProfileName", "other")], &variables).unwrap_err();
    assert!(error.contains("no credentials"), "{error}");
}

#[test]
fn a_role_is_assumed_with_a_web_identity_or_with_other_credentials() {
    const ROLE: &str = "arn:aws:iam::123456789012:role/reader";
    let (url, requests) = mock(&[
        (200, of_sts!("AssumeRoleWithWebIdentity")),
        (200, of_sts!("AssumeRole")),
        (403, ""),
    ]);
    let sts = ("AWS_ENDPOINT_URL_STS", url.as_str());
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "identity").unwrap();
    let web = [
        sts,
        ("AWS_ROLE_ARN", ROLE),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", file.path().to_str().unwrap()),
    ];
    assert_signer(signed(BROKER, &[], &web), "ASIAMADEUP0000000000");
    assert!(requests.recv().unwrap().contains("WebIdentityToken=identity"));
    assert_signer(
        signed(BROKER, &[("awsRoleArn", ROLE)], &[sts, KEYS[0], KEYS[1]]),
        "ASIAMADEUP0000000000",
    );
    let request = requests.recv().unwrap();
    assert!(
        request.contains("RoleSessionName=anabranch") && request.contains("Credential=of-environment/"),
        "{request}"
    );
    let error = signed(BROKER, &[], &web).unwrap_err();
    assert!(
        error.contains("responded with 403") && !error.contains("=identity"),
        "{error}"
    );
}

#[test]
fn credentials_come_from_a_container_or_an_instance() {
    let (url, _requests) = mock(&[
        (200, OF_PLATFORM),
        (200, "imds-token"),
        (200, "role"),
        (200, OF_PLATFORM),
    ]);
    let container = signed(BROKER, &[], &[("AWS_CONTAINER_CREDENTIALS_FULL_URI", &url)]);
    assert!(
        container
            .as_ref()
            .unwrap()
            .contains("X-Amz-Security-Token=session")
    );
    assert_signer(container, "of-platform");
    let instance = [
        ("AWS_EC2_METADATA_SERVICE_ENDPOINT", url.as_str()),
        ("AWS_EC2_METADATA_DISABLED", "false"),
    ];
    assert_signer(signed(BROKER, &[], &instance), "of-platform");
}

#[test]
fn a_source_that_fails_is_not_replaced_by_the_next() {
    let (sts, _requests) = mock(&[
        (503, ""),
        (200, of_sts!("AssumeRoleWithWebIdentity")),
        (403, ""),
        (403, ""),
    ]);
    let (container, asked) = mock(&[(200, OF_PLATFORM)]);
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "identity").unwrap();
    let variables = [
        ("AWS_ENDPOINT_URL_STS", sts.as_str()),
        ("AWS_ROLE_ARN", "arn:aws:iam::123456789012:role/reader"),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", file.path().to_str().unwrap()),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &container),
    ];
    assert_signer(signed(BROKER, &[], &variables), "ASIAMADEUP0000000000");
    for options in [&[][..], &[("awsRoleArn", "arn:aws:iam::123456789012:role/other")]] {
        let error = signed(BROKER, options, &variables).unwrap_err();
        assert!(error.contains("responded with 403"), "{error}");
    }
    std::fs::remove_file(&file).unwrap();
    let error = signed(BROKER, &[], &variables).unwrap_err();
    assert!(error.contains("cannot read"), "{error}");
    assert_eq!(asked.try_iter().count(), 0);
}

#[test]
fn a_profile_that_is_being_rewritten_is_not_replaced_by_the_platform() {
    let (container, _requests) = mock(&[(200, OF_PLATFORM)]);
    let file = tempfile::NamedTempFile::new().unwrap();
    let variables = [
        ("AWS_SHARED_CREDENTIALS_FILE", file.path().to_str().unwrap()),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &container),
    ];
    let issuer = issuer(&[], &variables).unwrap();
    let after = |hours: u64, text: &str| {
        std::fs::write(&file, text).unwrap();
        signed_at(
            &issuer,
            Instant::now() + Duration::from_secs(hours * 3_600),
            BROKER,
        )
    };
    let profile = |key| format!("[default]\naws_access_key_id = {key}\naws_secret_access_key = sesame\n");
    assert_signer(after(0, &profile("first")), "first");
    let error = after(1, "").unwrap_err();
    assert!(error.contains("the profile no longer has credentials"), "{error}");
    assert_signer(after(2, &profile("second")), "second");
}
