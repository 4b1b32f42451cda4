//! Gets bearer tokens from an OAuth token endpoint, with a client's secret (RFC 6749, section 4.4) or an assertion (RFC 7523).

use std::net::IpAddr;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use ureq::http::Uri;

use super::{Demand, Issuer, RESPONSE_BYTES_MAX, TIMEOUT, TokenEndpoint, http_config, is_busy, lifetime};
use crate::error::reason;
use crate::tls::TlsSettings;
use crate::{Secret, Tls, Token, explain_tls_error, printable};

const URL: &str = "sasl.oauthbearer.token.endpoint.url";

/// The grant in which the assertion stands for the user.
pub(crate) const JWT_BEARER: &str = "urn:ietf:params:oauth:grant-type:jwt-bearer";

/// Says that the assertion stands for the client's secret.
const CLIENT_ASSERTION: &str = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";

/// The properties of a token request.
#[derive(Clone, Debug, Default)]
pub(crate) struct OAuthSettings {
    /// Its query may hold a secret.
    pub(crate) url: Option<Secret>,
    pub(crate) client_id: Option<String>,
    pub(crate) client_secret: Option<Secret>,
    /// A signed JWT, or its file.
    pub(crate) assertion: Option<Token>,
    /// Whether the grant is [`JWT_BEARER`].
    pub(crate) is_jwt_bearer: bool,
    pub(crate) scope: Option<String>,
    pub(crate) audience: Option<String>,
    /// `sasl.oauthbearer.header.urlencode`
    pub(crate) encodes_header: bool,
    pub(crate) tls: TlsSettings,
}

struct Endpoint {
    agent: ureq::Agent,
    tls: Option<Tls>,
    url: Uri,
    authorization: Option<String>,
    form: Vec<(&'static str, String)>,
    /// The form's field for the assertion, which is read for each request.
    assertion: Option<(&'static str, Token)>,
}

impl OAuthSettings {
    /// Checks the settings and reads their files. Sends nothing.
    pub(crate) fn endpoint(&self, url: &Secret) -> Result<TokenEndpoint, String> {
        // librdkafka takes a URL without a scheme, and the guides of local token servers rely on that.
        let scheme = if url.0.contains("://") { "" } else { "http://" };
        let url: Uri = format!("{scheme}{}", url.0).parse().ok().filter(is_safe).ok_or(format!(
            "{URL}: expected file:/PATH or https://HOST/PATH without a password; http only for this machine"
        ))?;
        let authorization = self.authorization();
        let field = match &self.assertion {
            None if self.is_jwt_bearer => {
                return Err("the grant jwt-bearer needs sasl.oauthbearer.assertion.file".to_owned());
            }
            None if authorization.is_none() => {
                return Err(format!(
                    "{URL} needs sasl.oauthbearer.client.id and sasl.oauthbearer.client.secret, or clientId and clientSecret in sasl.jaas.config"
                ));
            }
            None => None,
            Some(assertion) => {
                assertion.read().map_err(|why| format!("the assertion: {why}"))?;
                Some(if self.is_jwt_bearer {
                    "assertion"
                } else {
                    "client_assertion"
                })
            }
        };
        let has_client_assertion = self.assertion.is_some() && !self.is_jwt_bearer;
        // A client must not authenticate in two ways. As in Kafka, the assertion goes first.
        let authorization = authorization.filter(|_| !has_client_assertion);
        let tls = match url.scheme_str() {
            Some("http") => None,
            _ => Some(self.tls.load().map_err(|why| format!("{URL}: {why}"))?),
        };
        let agent = match &tls {
            Some(tls) => tls.https_agent(http_config(TIMEOUT)),
            None => http_config(TIMEOUT).into(),
        };
        let form = [
            (
                "grant_type",
                Some(if self.is_jwt_bearer {
                    JWT_BEARER
                } else {
                    "client_credentials"
                }),
            ),
            ("scope", self.scope.as_deref()),
            ("audience", self.audience.as_deref()),
            (
                "client_id",
                self.client_id.as_deref().filter(|_| authorization.is_none()),
            ),
            (
                "client_assertion_type",
                has_client_assertion.then_some(CLIENT_ASSERTION),
            ),
        ];
        Ok(TokenEndpoint::new(Endpoint {
            agent,
            tls,
            url,
            authorization,
            form: form
                .into_iter()
                .filter_map(|(name, value)| Some((name, value?.to_owned())))
                .collect(),
            assertion: field.zip(self.assertion.clone()),
        }))
    }

    fn authorization(&self) -> Option<String> {
        let login = [self.client_id.as_ref()?, &self.client_secret.as_ref()?.0].map(|part| {
            if self.encodes_header {
                form_urlencoded::byte_serialize(part.as_bytes()).collect()
            } else {
                part.clone()
            }
        });
        Some(format!("Basic {}", STANDARD.encode(login.join(":"))))
    }
}

/// Returns whether the client's secret would cross no network in the clear.
fn is_safe(url: &Uri) -> bool {
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    let is_local = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    url.authority()
        .is_some_and(|authority| !authority.as_str().contains('@'))
        && (url.scheme_str() == Some("https") || (url.scheme_str() == Some("http") && is_local))
}

impl Issuer for Endpoint {
    fn issue(&self, demand: &Demand<'_>) -> Result<(Secret, Duration), String> {
        let mut form = self.form.clone();
        if let Some((field, assertion)) = &self.assertion {
            form.push((
                field,
                assertion.read().map_err(|why| format!("the assertion: {why}"))?.0,
            ));
        }
        let host = self.url.authority().map_or("", |authority| authority.as_str());
        self.request(&form, demand.busy_pauses_ms())
            .map_err(|why| format!("the token endpoint at {host} {why}"))
    }

    fn tls(&self) -> Option<Tls> {
        self.tls.clone()
    }
}

impl Endpoint {
    /// Returns a token and its lifetime. An error is a clause to follow the endpoint's name.
    fn request(&self, form: &[(&str, String)], pauses_ms: &[u64]) -> Result<(Secret, Duration), String> {
        let failed = |error: ureq::Error| {
            let error = error.into_io();
            let of_tls = explain_tls_error(&error).map(|why| {
                why.replace("the broker's", "its")
                    .replace("ssl.ca.location", "https.ca.location")
            });
            format!("cannot be used: {}", of_tls.unwrap_or_else(|| reason(&error)))
        };
        let mut pauses_ms = pauses_ms.iter();
        let mut response = loop {
            let mut request = self.agent.post(&self.url).header("Accept", "application/json");
            if let Some(authorization) = &self.authorization {
                request = request.header("Authorization", authorization);
            }
            let response = request.send_form(form.to_vec()).map_err(failed)?;
            match pauses_ms.next() {
                Some(ms) if is_busy(response.status()) => std::thread::sleep(Duration::from_millis(*ms)),
                _ => break response,
            }
        };
        let body = response
            .body_mut()
            .with_config()
            .limit(RESPONSE_BYTES_MAX)
            .read_to_vec()
            .map_err(failed)?;
        let (status, body): (_, Value) = (
            response.status(),
            serde_json::from_slice(&body).unwrap_or_default(),
        );
        match body["access_token"].as_str().filter(|_| status.is_success()) {
            Some(token) => Ok((Secret(token.to_owned()), lifetime(&body["expires_in"], token))),
            None => {
                // Not the description, which may quote the request.
                let code = body["error"].as_str().unwrap_or("no access_token");
                Err(format!("responded with {status}: {:.80}", printable(code)))
            }
        }
    }
}
