//! Warnings about what a configuration leaves open, for the start and for `doctor`.

use std::net::IpAddr;

use super::{HostPort, Settings};
use crate::config::HttpLogin;
use crate::security::SaslMechanism;

/// Something that others can reach without protection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exposure {
    /// What is open, and to whom.
    pub problem: String,
    /// What to do about it.
    pub remedy: &'static str,
}

fn is_loopback(address: &HostPort) -> bool {
    address.host == "localhost" || address.host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

impl Settings {
    /// Returns what these settings leave open.
    pub fn exposures(&self) -> Vec<Exposure> {
        let secured = &self.server.security.listeners;
        let authorizer = self.server.security.authorizer.as_ref();
        let mut found = Vec::new();
        let mut add = |problem, remedy| found.push(Exposure { problem, remedy });
        for (index, listener) in self.listen.iter().enumerate() {
            let address = &listener.address;
            let security = secured.get(&index).cloned().unwrap_or_default();
            let has_plain = security.sasl.iter().any(|sasl| {
                sasl.mechanisms
                    .iter()
                    .any(|one| !matches!(one, SaslMechanism::Scram(_)))
            });
            if is_loopback(address) || security.tls.is_some() {
                continue;
            }
            if has_plain {
                add(
                    format!("PLAIN sends passwords unencrypted to {address}"),
                    "use SASL_SSL, or only SCRAM mechanisms",
                );
            } else if security.sasl.is_none() && listener.name.is_none() && authorizer.is_none() {
                add(
                    format!(
                        "every client that reaches {address} can read, write and delete everything, unencrypted"
                    ),
                    "secure the listener (docs/operate/security.md), or write PLAINTEXT:// before its address if that is intended",
                );
            }
        }
        let http = self
            .server
            .http
            .as_ref()
            .and_then(|http| http.parse::<HostPort>().ok());
        if authorizer.is_some_and(|settings| settings.allow_without_acl) {
            add(
                "allow.everyone.if.no.acl.found lets every client change ACLs and passwords unless the cluster has an ACL".to_owned(),
                "create an ACL for the cluster, or remove the setting",
            );
        }
        let mut config = self.config();
        config.security.has_service_account = self.upstream.properties.is_some();
        match (http.filter(|address| !is_loopback(address)), config.http_login()) {
            (Some(address), HttpLogin::Never) => add(
                format!(
                    "the HTTP port has no login: every client that reaches {address} can read all messages"
                ),
                "give every listener SASL, let the port listen on 127.0.0.1, or put a proxy that authenticates before it",
            ),
            (Some(address), _) if !self.http_tls => add(
                format!("passwords and messages cross the network unencrypted at the HTTP port {address}"),
                "set admin.tls=true, or let it listen on 127.0.0.1",
            ),
            _ => {}
        }
        found
    }
}
