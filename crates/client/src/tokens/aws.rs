//! Makes the tokens of Amazon MSK's IAM login: a presigned URL for the action `kafka-cluster:Connect`.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use reqsign_aws_v4::{
    AssumeRoleCredentialProvider, Credential, EMPTY_STRING_SHA256, RequestSigner, SharedConfig,
};
use reqsign_core::hash::{hex_hmac_sha256, hex_sha256};
use reqsign_core::time::Timestamp;
use reqsign_core::{Context, Env, Error, ProvideCredential, Result, Signer};

use super::aws_host::Host;
use super::aws_sources::Sources;
use super::{Demand, Issuer, TokenEndpoint};
use crate::{Secret, printable};

const SERVICE: &str = "kafka-cluster";

/// As in Amazon's signers.
const LIFETIME: Duration = Duration::from_secs(900);

/// The options of Amazon's login module.
#[derive(Clone, Debug, Default)]
pub(crate) struct AwsSettings {
    profile: Option<String>,
    role_arn: Option<String>,
    role_session_name: Option<String>,
    role_external_id: Option<Secret>,
    sts_region: Option<String>,
}

impl AwsSettings {
    /// Reads an option of `sasl.jaas.config`.
    pub(crate) fn set(&mut self, option: &str, value: String) -> std::result::Result<(), &'static str> {
        match option {
            "awsProfileName" => self.profile = Some(value),
            "awsRoleArn" => self.role_arn = Some(value),
            "awsRoleSessionName" => self.role_session_name = Some(value),
            "awsRoleExternalId" => self.role_external_id = Some(Secret(value)),
            "awsStsRegion" => self.sts_region = Some(value),
            // They tune the logs and the retries of Amazon's library.
            "awsDebugCreds" | "awsMaxRetries" | "awsMaxBackOffTimeMs" => {}
            _ => {
                return Err(
                    "of Amazon's options only awsProfileName, awsRoleArn, awsRoleSessionName, awsRoleExternalId and awsStsRegion are supported",
                );
            }
        }
        Ok(())
    }

    /// Returns an issuer that takes its variables from `environment`. Looks for no credentials yet.
    pub(crate) fn issuer(&self, environment: impl Env) -> TokenEndpoint {
        let host = Host::default();
        TokenEndpoint::new(MskSigner {
            settings: self.clone(),
            sources: Sources::new(self.profile.as_deref()),
            context: host.context(environment),
            host,
        })
    }
}

struct MskSigner {
    settings: AwsSettings,
    sources: Sources,
    context: Context,
    host: Host,
}

impl Issuer for MskSigner {
    fn issue(&self, demand: &Demand<'_>) -> std::result::Result<(Secret, Duration), String> {
        let mut pauses_ms = demand.busy_pauses_ms().iter();
        loop {
            let signed = futures_executor::block_on(self.sign(demand.host));
            let failures = self.host.take_failures();
            match (signed, pauses_ms.next()) {
                (Ok(token), _) => return Ok(token),
                (Err(_), Some(ms)) if failures.is_busy => std::thread::sleep(Duration::from_millis(*ms)),
                (Err(error), _) => {
                    let causes = String::from_iter(failures.causes.iter().map(|cause| format!("; {cause}")));
                    return Err(printable(&format!("AWS IAM: {error}{causes}")));
                }
            }
        }
    }
}

impl MskSigner {
    async fn sign(&self, broker: &str) -> Result<(Secret, Duration)> {
        let region = self.region(broker).await?;
        let credential = self.credential(&region).await?.ok_or_else(|| {
            Error::credential_invalid(
                "no credentials in the environment, a profile, a web identity or the platform",
            )
        })?;
        let now = Timestamp::now();
        let left = credential.expires_in.map(|end| {
            end.as_system_time()
                .duration_since(now.as_system_time())
                .unwrap_or_default()
        });
        let url = presigned_url(&self.context, &credential, &region, now)?;
        Ok((
            Secret(URL_SAFE_NO_PAD.encode(url)),
            left.unwrap_or(LIFETIME).min(LIFETIME),
        ))
    }

    async fn region(&self, broker: &str) -> Result<String> {
        if let Some(region) = region_of(broker) {
            return Ok(region.to_owned());
        }
        let config = self
            .settings
            .profile
            .iter()
            .fold(SharedConfig::new(), SharedConfig::with_profile);
        let region = config.resolve_region(&self.context).await?;
        region.ok_or_else(|| Error::config_invalid("the broker's name has no region; set AWS_REGION"))
    }

    async fn credential(&self, region: &str) -> Result<Option<Credential>> {
        let settings = &self.settings;
        let sources = self.sources.clone();
        let Some(role) = &settings.role_arn else {
            return sources.provide_credential(&self.context).await;
        };
        let region = settings.sts_region.as_deref().unwrap_or(region);
        let signer = Signer::new(self.context.clone(), sources, RequestSigner::new("sts", region));
        // MSK rejects a re-authentication under another session name.
        let session = settings.role_session_name.as_deref().unwrap_or("anabranch");
        let mut role = AssumeRoleCredentialProvider::new(role.clone(), signer)
            .with_role_session_name(session.to_owned())
            .with_region(region.to_owned())
            .with_regional_sts_endpoint();
        if let Some(id) = &settings.role_external_id {
            role = role.with_external_id(id.0.clone());
        }
        role.provide_credential(&self.context).await
    }
}

/// Returns the region in the name of an MSK broker, such as `b-1.orders.abc.c2.kafka.eu-west-1.amazonaws.com`.
fn region_of(broker: &str) -> Option<&str> {
    let name = broker.trim_end_matches('.').trim_end_matches(".cn");
    let mut labels = name.strip_suffix(".amazonaws.com")?.rsplit('.');
    labels
        .next()
        .filter(|_| labels.next().is_some_and(|service| service.starts_with("kafka")))
}

/// Applies Signature Version 4. `reqsign` presigns only as S3 wants it, without the hash of the payload.
fn presigned_url(context: &Context, credential: &Credential, region: &str, now: Timestamp) -> Result<String> {
    let crypto = context.crypto_provider()?;
    let host = format!("kafka.{region}.amazonaws.com");
    let time = now.format_iso8601();
    let scope = format!("{}/{region}/{SERVICE}/aws4_request", now.format_date());
    // In the order of their names.
    let parameters = [
        ("Action", Some(format!("{SERVICE}:Connect"))),
        ("X-Amz-Algorithm", Some("AWS4-HMAC-SHA256".to_owned())),
        (
            "X-Amz-Credential",
            Some(format!("{}/{scope}", credential.access_key_id)),
        ),
        ("X-Amz-Date", Some(time.clone())),
        ("X-Amz-Expires", Some(LIFETIME.as_secs().to_string())),
        (
            "X-Amz-Security-Token",
            credential.session_token.clone().filter(|token| !token.is_empty()),
        ),
        ("X-Amz-SignedHeaders", Some("host".to_owned())),
    ];
    let pair = |(name, value): (&str, Option<String>)| {
        let encoded =
            percent_encoding::utf8_percent_encode(&value?, &reqsign_aws_v4::constants::AWS_QUERY_ENCODE_SET)
                .to_string();
        Some(format!("{name}={encoded}"))
    };
    let query = Vec::from_iter(parameters.into_iter().filter_map(pair)).join("&");
    let request = format!("GET\n/\n{query}\nhost:{host}\n\nhost\n{EMPTY_STRING_SHA256}");
    let text = format!(
        "AWS4-HMAC-SHA256\n{time}\n{scope}\n{}",
        hex_sha256(crypto, request.as_bytes())?
    );
    let mut key = format!("AWS4{}", credential.secret_access_key).into_bytes();
    for part in scope.split('/') {
        key = crypto.hmac_sha256(&key, part.as_bytes())?.to_vec();
    }
    let signature = hex_hmac_sha256(crypto, &key, text.as_bytes())?;
    Ok(format!(
        "https://{host}/?{query}&X-Amz-Signature={signature}&User-Agent=anabranch"
    ))
}

#[cfg(test)]
mod tests {
    use reqsign_core::StaticEnv;

    use super::*;

    #[test]
    fn the_signature_is_that_of_amazons_library() {
        let context = Host::default().context(StaticEnv::default());
        let now = Timestamp::from_second(1_700_000_000).unwrap();
        // Computed with aws-msk-iam-sasl-signer-python for the same input.
        for (session_token, signature) in [
            (
                None,
                "e053a48a6fc96a5bbdf1fd726b7ed9a03c0736d8286fcfe12d951856b3003e28",
            ),
            (
                Some("a/b+c= ~*"),
                "3c948e34452918f5180766514bb0695ea7a0b73da5bdf89a5707517d856d5abe",
            ),
        ] {
            let credential = Credential {
                access_key_id: "made-up-id".to_owned(),
                secret_access_key: "made-up-secret".to_owned(),
                session_token: session_token.map(str::to_owned),
                expires_in: None,
            };
            let url = presigned_url(&context, &credential, "eu-west-1", now).unwrap();
            assert!(
                url.starts_with("https://kafka.eu-west-1.amazonaws.com/?Action=kafka-cluster%3AConnect&"),
                "{url}"
            );
            assert!(url.contains(&format!("&X-Amz-Signature={signature}&")), "{url}");
        }
    }

    #[test]
    fn only_the_name_of_an_msk_broker_has_a_region() {
        for (host, region) in [
            (
                "b-1.orders.abc.c2.kafka.eu-west-1.amazonaws.com",
                Some("eu-west-1"),
            ),
            (
                "boot-abc.c1.kafka-serverless.us-east-2.amazonaws.com.",
                Some("us-east-2"),
            ),
            (
                "b-1.orders.abc.c2.kafka.cn-north-1.amazonaws.com.cn",
                Some("cn-north-1"),
            ),
            ("balancer.eu-west-1.elb.amazonaws.com", None),
            ("kafka.example", None),
        ] {
            assert_eq!(region_of(host), region);
        }
    }
}
