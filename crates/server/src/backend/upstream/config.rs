//! The rules across the settings of upstream mode.

use super::account::Account;
use super::{Auth, UpstreamConfig};
use crate::Config;
use crate::settings::client_properties;

pub(super) const RACK: &str = "client.rack";

impl UpstreamConfig {
    /// Reads the files and applies the rules that the start of a node would, without connecting to Kafka.
    ///
    /// # Errors
    /// The first reason why a node would not start.
    pub fn validate(&self, server: &Config) -> Result<(), String> {
        self.account(server).map(drop)
    }

    /// Returns the client of the service account, for a caller that has no listeners and reloads nothing.
    pub(super) fn client_config(&self) -> Result<anabranch_client::Config, String> {
        self.read_account().map(|account| account.client)
    }

    fn read_account(&self) -> Result<Account, String> {
        let mut account = match &self.properties {
            Some(path) => {
                Account::read(path).map_err(|why| format!("{} (upstream.config): {why}", path.display()))?
            }
            None => Account::default(),
        };
        account.client.client_id.push_str(&format!("-{}", self.name));
        Ok(account)
    }

    /// Reads the properties of the service account, and checks that `server` opens nothing that Kafka protects.
    pub(super) fn account(&self, server: &Config) -> Result<Account, String> {
        let account = self.read_account()?;
        if server
            .broker
            .get("elastic.mode")
            .is_some_and(|mode| super::api::is_queue_mode(mode))
        {
            return Err(super::api::NO_QUEUES.to_owned());
        }
        self.check_listeners(server, &account.client)?;
        Ok(account)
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
            // The default listener has no name, so a name is the operator's decision.
            let is_named = self.listener_names.get(index).is_some_and(Option::is_some);
            if has_sasl || !has_identity(client) || (listener.is_loopback() && is_named) {
                continue;
            }
            let port = bind.rsplit(':').next().unwrap_or_default();
            let remedy = if client.credentials.is_some() {
                format!(
                    "let clients log in as Kafka's users, with --listen SASL_SSL://{bind} or SASL_PLAINTEXT://{bind}"
                )
            } else {
                "set upstream.auth=service, with users and ACLs of the node's own".to_owned()
            };
            return Err(format!(
                "every client that reaches {bind} would have the rights of the service account; {remedy}. To lend the \
                 account to every user of this machine, write --listen PLAINTEXT://127.0.0.1:{port}"
            ));
        }
        Ok(())
    }
}

/// Returns whether a client has a login or a certificate.
pub(super) fn has_identity(client: &anabranch_client::Config) -> bool {
    let mut tls = client.tls.iter();
    client.credentials.is_some() || tls.any(|tls| tls.rustls().client_auth_cert_resolver.has_certs())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security::{ListenerSecurity, SaslConfig};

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
        let lends = Some("rights of the service account");
        for (upstream, server, name, error) in [
            (&open, plain("0.0.0.0:1"), None, None),
            (&secured, plain("127.0.0.1:1"), None, lends),
            (&secured, plain("localhost:1"), None, lends),
            (&secured, plain("127.0.0.1:1"), Some("PLAINTEXT"), None),
            (&secured, sasl.clone(), Some("SASL_PLAINTEXT"), None),
            (&secured, plain("0.0.0.0:1"), Some("PLAINTEXT"), lends),
            (&open, sasl.clone(), None, Some("cannot be relayed")),
            (&service, sasl, None, Some("needs ACLs")),
        ] {
            let upstream = UpstreamConfig {
                listener_names: vec![name.map(str::to_owned)],
                ..upstream.clone()
            };
            match (upstream.validate(&server), error) {
                (Ok(()), None) => {}
                (Err(text), Some(error)) => assert!(text.contains(error), "{text}"),
                (found, _) => panic!("{found:?}, expected {error:?}"),
            }
        }
    }
}
