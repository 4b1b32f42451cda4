//! The service account, and the rules across the settings of upstream mode.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use anabranch_client::{Address, Credentials, Effect, ServiceLogin, Settings};

use super::{Auth, UpstreamConfig, lock};
use crate::Config;
use crate::settings::client_properties;

const RACK: &str = "client.rack";

impl UpstreamConfig {
    /// Reads the files and applies the rules that the start of a node would, without connecting to Kafka.
    ///
    /// # Errors
    /// The first reason why a node would not start.
    pub fn validate(&self, server: &Config) -> Result<(), String> {
        self.client_config(server).map(drop)
    }

    /// Reads the properties of the service account, and checks that `server` opens nothing that Kafka protects.
    pub(super) fn client_config(&self, server: &Config) -> Result<anabranch_client::Config, String> {
        let mut client = match &self.properties {
            Some(path) => {
                read_properties(path).map_err(|why| format!("{} (upstream.config): {why}", path.display()))?
            }
            None => anabranch_client::Config::default(),
        };
        client.client_id.push_str(&format!("-{}", self.name));
        if server
            .broker
            .get("elastic.mode")
            .is_some_and(|mode| super::api::is_queue_mode(mode))
        {
            return Err(super::api::NO_QUEUES.to_owned());
        }
        self.check_listeners(server, &client)?;
        Ok(client)
    }

    /// Reads `client.rack` from the properties of the service account.
    pub(super) fn client_rack(&self) -> Result<Option<String>, String> {
        let Some(path) = &self.properties else {
            return Ok(None);
        };
        let last = client_properties(path)?
            .into_iter()
            .rfind(|(name, _)| name == RACK);
        Ok(last
            .map(|(_, rack)| rack.trim().to_owned())
            .filter(|rack| !rack.is_empty()))
    }

    fn check_listeners(&self, server: &Config, client: &anabranch_client::Config) -> Result<(), String> {
        let security = &server.security;
        if self.auth == Auth::Service {
            return match security.authorizer {
                Some(_) => Ok(()),
                None => Err(
                    "upstream.auth=service needs ACLs, or every client would have the rights of the service \
                             account; set authorizer.class.name"
                        .to_owned(),
                ),
            };
        }
        if security.authorizer.is_some() || security.initial_users_file.is_some() {
            return Err(
                "with upstream.auth=relay Kafka has the users and ACLs; remove authorizer.class.name and \
                        sasl.initial.users.file, or set upstream.auth=service"
                    .to_owned(),
            );
        }
        for (index, listener) in server.listeners.iter().enumerate() {
            let has_sasl = security
                .listeners
                .get(&index)
                .is_some_and(|listener| listener.sasl.is_some());
            let bind = &listener.bind;
            if has_sasl && client.credentials.is_none() {
                return Err(format!(
                    "the logins at {bind} cannot be relayed, since upstream.config has no SASL; set upstream.auth=service"
                ));
            }
            if !has_sasl && has_identity(client) && !is_loopback(bind) {
                return Err(format!(
                    "every client that reaches {bind} would have the rights of the service account; give the listener \
                     SASL, let it listen on 127.0.0.1, or set upstream.auth=service"
                ));
            }
        }
        Ok(())
    }
}

/// Returns whether a client has a login or a certificate.
pub(super) fn has_identity(client: &anabranch_client::Config) -> bool {
    let mut tls = client.tls.iter();
    client.credentials.is_some() || tls.any(|tls| tls.rustls().client_auth_cert_resolver.has_certs())
}

fn is_loopback(bind: &str) -> bool {
    let is_local =
        |host: &str| host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    bind.parse::<Address>()
        .is_ok_and(|address| is_local(&address.host))
}

fn read_properties(path: &Path) -> Result<anabranch_client::Config, String> {
    let pairs = client_properties(path)?;
    let mut config = parse_properties(path, pairs.clone())?;
    let file = AccountFile {
        path: path.to_owned(),
        pairs: Mutex::new(Ok(pairs)),
    };
    let login = config
        .credentials
        .clone()
        .map(|first| ServiceLogin::new(first, move || file.changed_login()));
    config.service_login = login.map(Arc::new);
    Ok(config)
}

/// The file of the service account.
struct AccountFile {
    path: PathBuf,
    /// The result of its last read.
    pairs: Mutex<Result<Vec<(String, String)>, String>>,
}

impl AccountFile {
    /// Returns the login if the file has changed. Otherwise the former one stays, with the token that it has cached.
    fn changed_login(&self) -> Option<Credentials> {
        let mut known = lock(&self.pairs);
        let pairs = client_properties(&self.path);
        if *known == pairs {
            return None;
        }
        known.clone_from(&pairs);
        let path = self.path.display();
        let config = pairs.and_then(|pairs| parse_properties(&self.path, pairs));
        match config.and_then(|config| config.credentials.ok_or("it has no login".to_owned())) {
            Ok(credentials) => {
                tracing::info!(
                    "a login at Kafka has failed, and {path} has changed; the node uses the new login"
                );
                Some(credentials)
            }
            Err(why) => {
                tracing::warn!(
                    "{path} (upstream.config) has changed, and the node keeps the former login: {why}"
                );
                None
            }
        }
    }
}

fn parse_properties(path: &Path, pairs: Vec<(String, String)>) -> Result<anabranch_client::Config, String> {
    let (mut settings, mut effects) = (Settings::default(), Vec::new());
    for (name, value) in pairs {
        let effect = settings.set(&name, value.trim(), path.parent().unwrap_or(Path::new("")));
        effects.push((effect.map_err(|why| format!("{name}: {why}"))?, name));
    }
    for (effect, name) in effects {
        match effect {
            Effect::Tls | Effect::Sasl if !settings.uses(effect) => {
                return Err(format!("{name} has no effect with this security.protocol"));
            }
            Effect::Unknown if name != RACK => tracing::warn!("{name:?} in upstream.config has no effect"),
            _ => {}
        }
    }
    settings.config()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security::{ListenerSecurity, SaslConfig};

    #[test]
    fn the_login_is_replaced_only_by_a_changed_and_valid_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let write = |password: &str| {
            let login =
                "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=a\nsasl.password=";
            std::fs::write(&file, format!("{login}{password}")).unwrap();
        };
        write("first");
        let account = AccountFile {
            path: file.path().to_owned(),
            pairs: Mutex::new(client_properties(file.path())),
        };
        for (written, expected) in [
            ("first", None),
            ("", None),
            ("second", Some("second")),
            ("second", None),
        ] {
            write(written);
            let password = account.changed_login().map(|login| match login {
                Credentials::Password { password, .. } => password.0,
                other => panic!("{other:?}"),
            });
            assert_eq!(password.as_deref(), expected);
        }
    }

    #[test]
    fn a_listener_never_opens_what_kafka_protects() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let login =
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=a\nsasl.password=sesame";
        std::fs::write(&file, login).unwrap();
        let secured = UpstreamConfig {
            properties: Some(file.path().to_owned()),
            ..Default::default()
        };
        let service = UpstreamConfig {
            auth: Auth::Service,
            ..secured.clone()
        };
        let open = UpstreamConfig::default();
        let plain = |bind| Config::default().listen(bind);
        let sasl = Config::default().listen_secured(
            "0.0.0.0:1",
            ListenerSecurity {
                tls: None,
                sasl: Some(SaslConfig::default()),
            },
        );
        for (upstream, server, error) in [
            (&open, plain("0.0.0.0:1"), None),
            (&secured, plain("127.0.0.1:1"), None),
            (&secured, sasl.clone(), None),
            (
                &secured,
                plain("0.0.0.0:1"),
                Some("rights of the service account"),
            ),
            (&open, sasl.clone(), Some("cannot be relayed")),
            (&service, sasl, Some("needs ACLs")),
        ] {
            match (upstream.client_config(&server), error) {
                (Ok(_), None) => {}
                (Err(text), Some(error)) => assert!(text.contains(error), "{text}"),
                (found, _) => panic!("{found:?}, expected {error:?}"),
            }
        }
    }
}
