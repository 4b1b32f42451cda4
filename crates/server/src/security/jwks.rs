//! Reads a JSON Web Key Set from a file or a server.

use std::fmt;
use std::io::Read;
use std::net::IpAddr;
use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use anabranch_core::limits::{JWKS_BYTES_MAX, JWKS_TIMEOUT_MS, reached};
use anabranch_tls::{ServerVerifier, Truststore, explain_certificate_error, https_agent, provider};
use rustls::ClientConfig;
use ureq::http::{StatusCode, Uri};

use super::tls;

const TRUSTSTORE: &str = "sasl.oauthbearer.jwks.truststore.location";

/// `file:/PATH`, an `https` URL, or an `http` URL of this machine. Keys that cross a network unprotected prove nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JwksUrl(String);

impl FromStr for JwksUrl {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let url = Self(text.to_owned());
        let is_local = |host: &str| {
            let address = host.trim_matches(['[', ']']).parse();
            host == "localhost" || address.is_ok_and(|address: IpAddr| address.is_loopback())
        };
        let is_server = text.parse().is_ok_and(|uri: Uri| {
            let has_password = uri
                .authority()
                .is_some_and(|authority| authority.as_str().contains('@'));
            match uri.scheme_str().zip(uri.host()) {
                Some(("https", _)) => !has_password,
                Some(("http", host)) => !has_password && is_local(host),
                _ => false,
            }
        });
        match is_server || url.path().is_some() {
            true => Ok(url),
            false => Err(
                "expected file:/PATH or https://HOST/PATH without a password; http only for this machine"
                    .to_owned(),
            ),
        }
    }
}

/// Leaves out the query, which may hold a secret.
impl fmt::Display for JwksUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.split('?').next().unwrap_or_default())
    }
}

impl JwksUrl {
    fn path(&self) -> Option<&Path> {
        let rest = self.0.strip_prefix("file:")?;
        Some(Path::new(rest.strip_prefix("//").unwrap_or(rest))).filter(|path| path.is_absolute())
    }

    /// Returns the document. Blocks. Follows no redirect and uses no proxy.
    pub(super) fn read(&self, truststore: Option<&Path>) -> Result<Vec<u8>, String> {
        if let Some(path) = self.path() {
            return read_bounded(std::fs::File::open(path).map_err(|error| error.to_string())?);
        }
        let config = ureq::Agent::config_builder()
            .proxy(None)
            .max_redirects(0)
            .http_status_as_error(false)
            .timeout_global(Some(Duration::from_millis(JWKS_TIMEOUT_MS)))
            .build();
        let agent = if self
            .0
            .parse()
            .is_ok_and(|uri: Uri| uri.scheme_str() == Some("http"))
        {
            config.into()
        } else {
            https_agent(config, Arc::new(tls_config(truststore)?))
        };
        let response = agent.get(&self.0).call().map_err(|error| {
            let error = error.into_io();
            let of_tls = error.get_ref().and_then(|cause| cause.downcast_ref());
            of_tls
                .and_then(explain_certificate_error)
                .unwrap_or_else(|| error.to_string())
        })?;
        match response.status() {
            StatusCode::OK => read_bounded(response.into_body().into_reader()),
            status => Err(format!("the server responded with {status}")),
        }
    }
}

fn tls_config(truststore: Option<&Path>) -> Result<ClientConfig, String> {
    let trusted = match truststore {
        Some(path) => Truststore::of_parsable(tls::read_certificates(path, TRUSTSTORE)?)
            .ok_or(format!("{TRUSTSTORE} has no certificate that can be used"))?,
        None => Truststore::of_parsable(rustls_native_certs::load_native_certs().certs).ok_or(format!(
            "the operating system has no CA certificates; set {TRUSTSTORE}"
        ))?,
    };
    Ok(ClientConfig::builder_with_provider(Arc::new(provider()))
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(ServerVerifier::Full(trusted)))
        .with_no_client_auth())
}

fn read_bounded(source: impl Read) -> Result<Vec<u8>, String> {
    let mut content = Vec::new();
    let read = source.take(JWKS_BYTES_MAX as u64 + 1).read_to_end(&mut content);
    match reached::JWKS_BYTES_MAX.when(read.map_err(|error| error.to_string())? > JWKS_BYTES_MAX) {
        true => Err(format!("it has more than {JWKS_BYTES_MAX} bytes")),
        false => Ok(content),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_come_from_a_file_from_https_or_from_this_machine() {
        for url in [
            "file:/k.json",
            "file:///k.json",
            "https://id.example/k",
            "http://[::1]:80/k",
            "http://localhost/k",
        ] {
            assert_eq!(url.parse::<JwksUrl>().unwrap().to_string(), url);
        }
        for url in [
            "",
            "/k",
            "file:k",
            "file://host/k",
            "http://id.example/k",
            "http://localhost@id.example",
            "https://a:b@id.example",
        ] {
            assert!(url.parse::<JwksUrl>().is_err(), "{url}");
        }
    }
}
