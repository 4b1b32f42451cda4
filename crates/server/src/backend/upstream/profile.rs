//! What a node tells the others of its listeners and settings.

use std::net::IpAddr;

use anabranch_core::config::{Scope, lookup, stored_value};
use anabranch_upstream::directory::{AGREED_SETTINGS, Listener, Profile};
use anabranch_upstream::nodes::Node;

use super::{Auth, UpstreamConfig};
use crate::Config;

fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost")
        || host
            .parse::<IpAddr>()
            .is_ok_and(|ip| ip.to_canonical().is_loopback())
}

/// Describes a node that announces itself as `node`.
pub(super) fn of(config: &Config, upstream: &UpstreamConfig, node: &Node) -> Profile {
    let mut profile = Profile::default();
    for (index, (host, _)) in node.listeners.iter().enumerate() {
        let security = config.security.listeners.get(&index).cloned().unwrap_or_default();
        let protocol = security.protocol().to_owned();
        let given = upstream.listener_names.get(index).cloned().flatten();
        let mut name = given.unwrap_or_else(|| protocol.clone());
        if profile.listeners.iter().any(|earlier| earlier.name == name) {
            name = format!("{name} (number {})", index + 1);
        }
        let mechanisms = security.sasl.iter().flat_map(|sasl| &sasl.mechanisms);
        profile.listeners.push(Listener {
            name,
            protocol,
            mechanisms: mechanisms.map(|one| one.name().to_owned()).collect(),
            relays_logins: security.sasl.is_some() && upstream.auth == Auth::Relay,
            is_loopback: is_loopback(host),
        });
    }
    for (name, _) in AGREED_SETTINGS {
        let own = config.broker.get(name).map(|value| value.trim());
        if let Some(value) = own.or_else(|| lookup(Scope::Broker, name)?.default) {
            profile
                .settings
                .insert(name.to_owned(), stored_value(name, value).to_owned());
        }
    }
    profile
}
