//! The registry's address and login, under the property names of Confluent's serializers.

use std::path::Path;

use anabranch_client::{Effect, TlsSettings};
use anabranch_tls::reloading_https_agent;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ureq::http::{HeaderMap, HeaderValue};

use crate::Registry;
use crate::http::{Api, Server};
use crate::url::RegistryUrl;

/// The property with the registry's URLs, separated by commas.
pub const URL_PROPERTY: &str = "schema.registry.url";

const PREFIX: &str = "schema.registry.";

/// Properties that have been read one by one. Of two that mean the same, the later counts.
#[derive(Default)]
pub struct Settings {
    urls: Vec<RegistryUrl>,
    /// A credentials source other than `URL` is set.
    prefers_properties: bool,
    headers: HeaderMap,
    tls: anabranch_client::Settings,
}

impl Settings {
    /// Returns whether a client property is about the registry.
    pub fn is_property(name: &str) -> bool {
        [PREFIX, "basic.auth.", "bearer.auth."]
            .iter()
            .any(|prefix| name.starts_with(prefix))
    }

    /// Reads a property, and returns whether it is known. A relative path in it starts at `directory`.
    ///
    /// # Errors
    /// The value is wrong or not supported. The text has no secret.
    pub fn set(&mut self, name: &str, value: &str, directory: &Path) -> Result<bool, String> {
        match name.strip_prefix(PREFIX).unwrap_or(name) {
            _ if !Self::is_property(name) => return Ok(false),
            "url" => {
                self.urls = value
                    .split(',')
                    .map(RegistryUrl::parse)
                    .collect::<Result<_, _>>()?;
            }
            "basic.auth.user.info" if !value.contains(':') => return Err("expected USER:PASSWORD".to_owned()),
            "basic.auth.user.info" => {
                self.header("authorization", &format!("Basic {}", STANDARD.encode(value)))?;
            }
            "bearer.auth.token" => self.header("authorization", &format!("Bearer {value}"))?,
            "bearer.auth.logical.cluster" => self.header("target-sr-cluster", value)?,
            "bearer.auth.identity.pool.id" => self.header("confluent-identity-pool-id", value)?,
            "basic.auth.credentials.source" | "bearer.auth.credentials.source" => {
                if !["USER_INFO", "URL", "STATIC_TOKEN"].contains(&value.to_uppercase().as_str()) {
                    return Err(format!(
                        "{value:?} is not supported; use URL, USER_INFO with basic.auth.user.info, or STATIC_TOKEN with bearer.auth.token"
                    ));
                }
                self.prefers_properties = !value.eq_ignore_ascii_case("URL");
            }
            tls if tls.starts_with("ssl.") => {
                return Ok(!matches!(self.tls.set(tls, value, directory)?, Effect::Unknown));
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn header(&mut self, name: &'static str, value: &str) -> Result<(), String> {
        self.headers.insert(name, sensitive(value)?);
        Ok(())
    }

    /// Returns the headers for one URL. It has its own login, as in Confluent's Java client, or else that of
    /// the first URL, as in the Python client.
    fn headers_for(&self, url: &RegistryUrl) -> Result<HeaderMap, String> {
        let mut headers = self.headers.clone();
        let is_overridden = self.prefers_properties && headers.contains_key("authorization");
        let login = url.login.as_ref().or(self.urls[0].login.as_ref());
        if let Some(login) = login.filter(|_| !is_overridden) {
            headers.insert(
                "authorization",
                sensitive(&format!("Basic {}", STANDARD.encode(login)))?,
            );
        }
        Ok(headers)
    }

    /// Returns the TLS settings without reading their files.
    ///
    /// # Errors
    /// A property cannot be honoured.
    pub fn tls_settings(&self) -> Result<TlsSettings, String> {
        self.tls.tls_settings()
    }

    /// Returns a client of the registry. Nothing is sent yet.
    ///
    /// # Errors
    /// There is no URL, or a TLS file cannot be used.
    pub fn open(self) -> Result<Registry, String> {
        if self.urls.is_empty() {
            return Err(format!("{URL_PROPERTY} is not set"));
        }
        let has_tls = |url: &RegistryUrl| url.address.scheme_str() != Some("http");
        let tls = self.urls.iter().any(has_tls).then(|| self.tls.tls()).transpose();
        let tls = tls.map_err(|why| format!("the schema registry's TLS: {why}"))?;
        let server = |url: &RegistryUrl| {
            // A redirect could take the login elsewhere.
            let config = ureq::Agent::config_builder()
                .proxy(None)
                .max_redirects(0)
                .http_status_as_error(false)
                .build();
            let agent = match tls.clone() {
                Some(tls) if has_tls(url) => reloading_https_agent(config, move || tls.rustls()),
                _ => config.into(),
            };
            Ok(Server {
                base: url.address.to_string().trim_end_matches('/').to_owned(),
                agent,
                headers: self.headers_for(url)?,
            })
        };
        let servers = self.urls.iter().map(server).collect::<Result<_, String>>()?;
        Ok(Registry {
            api: Api::new(servers),
            tls,
            cache: Default::default(),
            parser_turn: Default::default(),
        })
    }
}

fn sensitive(text: &str) -> Result<HeaderValue, String> {
    let mut value = HeaderValue::from_str(text).map_err(|_| "it has a control character")?;
    value.set_sensitive(true);
    Ok(value)
}
