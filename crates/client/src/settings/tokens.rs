//! The properties that say where bearer tokens come from.

use std::path::Path;

use super::{AWS_MSK_IAM, Effect, Settings};
use crate::tls::Pem;
use crate::tokens::command;
use crate::tokens::oauth::JWT_BEARER;
use crate::{Secret, Token};

const AWS_PACKAGE: &str = "software.amazon.msk.auth.iam.";
const STRIMZI_HANDLER: &str = "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler";

/// The options of the OAuth login module, Kafka's and Strimzi's, with the properties that mean the same.
const OAUTH_OPTIONS: [(&str, &str); 9] = [
    ("clientId", "sasl.oauthbearer.client.id"),
    ("clientSecret", "sasl.oauthbearer.client.secret"),
    ("scope", "sasl.oauthbearer.scope"),
    ("oauth.client.id", "sasl.oauthbearer.client.id"),
    ("oauth.client.secret", "sasl.oauthbearer.client.secret"),
    ("oauth.scope", "sasl.oauthbearer.scope"),
    ("oauth.access.token", "sasl.oauthbearer.token"),
    (
        "oauth.client.assertion.location",
        "sasl.oauthbearer.assertion.file",
    ),
    ("oauth.token.endpoint.uri", "sasl.oauthbearer.token.endpoint.url"),
];

impl Settings {
    /// Reads a property that names a Java class. This client does what the classes of Kafka, Strimzi and Amazon do.
    pub(super) fn set_class(&mut self, name: &str, class: &str) {
        if class.starts_with(AWS_PACKAGE) {
            self.has_aws_handler = true;
        } else if class.starts_with("org.apache.kafka.") {
            self.oauth.is_jwt_bearer |= class.ends_with(".JwtBearerJwtRetriever");
        } else if class != STRIMZI_HANDLER {
            let why = format!(
                "this client runs no Java classes; use a token endpoint, a token file or {}",
                command::PROPERTY
            );
            self.reject(Effect::Sasl, name, &why);
        }
    }

    pub(super) fn uses_aws(&self) -> bool {
        self.token.is_none() && (self.has_aws_handler || self.mechanism.as_deref() == Some(AWS_MSK_IAM))
    }

    pub(super) fn set_oauth_option(
        &mut self,
        option: &str,
        value: &str,
        directory: &Path,
    ) -> Result<(), String> {
        if let Some((_, property)) = OAUTH_OPTIONS.iter().find(|(known, _)| *known == option) {
            return self.set(property, value, directory).map(drop);
        }
        if option == "oauth.audience" {
            self.oauth.audience = Some(value.to_owned());
            return Ok(());
        }
        if option == "oauth.access.token.location" {
            self.token = Some(Token::File(directory.join(value)));
            return Ok(());
        }
        // The others are the TLS settings of the token endpoint.
        let mut https = Self {
            tls: self.oauth.tls.clone(),
            ..Self::default()
        };
        if https.set_tls(option.trim_start_matches("oauth."), value, directory)? == Effect::Unknown {
            return Err("only the options of the client credentials grant are supported: clientId, clientSecret, scope, ssl.* and extension_*".to_owned());
        }
        https.check_supported(Effect::Tls)?;
        self.oauth.tls = https.tls;
        Ok(())
    }

    /// Reads a property of the request to a token endpoint. Returns false for any other.
    pub(super) fn set_token_request(&mut self, name: &str, value: &str, directory: &Path) -> bool {
        const GRANT: &str = "only the client credentials grant and jwt-bearer are supported, with a secret or sasl.oauthbearer.assertion.file";
        let (oauth, given) = (
            &mut self.oauth,
            Some(value.to_owned()).filter(|value| !value.is_empty()),
        );
        match name.strip_prefix("sasl.oauthbearer.") {
            Some("client.id" | "client.credentials.client.id") => oauth.client_id = given,
            Some("client.secret" | "client.credentials.client.secret") => {
                oauth.client_secret = given.map(Secret);
            }
            Some("scope") => oauth.scope = given,
            Some("header.urlencode") => oauth.encodes_header = value.eq_ignore_ascii_case("true"),
            Some("method") => {}
            Some("grant.type") if ["client_credentials", JWT_BEARER].contains(&value) => {
                oauth.is_jwt_bearer = value == JWT_BEARER;
            }
            Some("assertion.file") => oauth.assertion = given.map(|path| Token::File(directory.join(path))),
            Some("metadata.authentication.type") if value == "none" => {}
            Some("grant.type" | "metadata.authentication.type") => {
                self.reject(Effect::TokenRequest, name, GRANT);
            }
            Some(rest) if rest.starts_with("assertion.") => self.reject(Effect::TokenRequest, name, GRANT),
            None if name == "https.ca.location" => {
                oauth.tls.ca = given
                    .filter(|path| path != "probe")
                    .map(|path| Pem::File(name.to_owned(), directory.join(path)));
            }
            None if name == "https.ca.pem" => {
                oauth.tls.ca = given.map(|text| Pem::Inline(name.to_owned(), Secret(text)));
            }
            _ => return false,
        }
        true
    }

    pub(super) fn token(&self) -> Result<Token, String> {
        match (&self.token, &self.oauth.url) {
            _ if self.uses_aws() => self.endpoint.get_or_init(|| Ok(self.aws.issuer(reqsign_core::OsEnv))).clone().map(Token::Endpoint),
            (Some(token @ Token::Endpoint(_)), _) => Ok(token.clone()),
            (Some(token), _) => token.read().map(|_| token.clone()),
            (None, Some(url)) => {
                self.check_supported(Effect::TokenRequest)?;
                self.endpoint.get_or_init(|| self.oauth.endpoint(url)).clone().map(Token::Endpoint)
            }
            (None, None) => Err("OAUTHBEARER has no token: set sasl.oauthbearer.token.endpoint.url to https://HOST/PATH or file:///PATH".to_owned()),
        }
    }
}
