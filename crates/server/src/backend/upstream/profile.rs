//! What a node tells the others of its listeners and settings.

use std::net::IpAddr;

use anabranch_core::config::{Scope, lookup, stored_value};
use anabranch_upstream::directory::{AGREED_SETTINGS, Listener, Profile};
use anabranch_upstream::nodes::Node;

use super::{Auth, NodeOptions};
use crate::Config;

fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost")
        || host
            .parse::<IpAddr>()
            .is_ok_and(|ip| ip.to_canonical().is_loopback())
}

/// Describes a node that announces itself as `node`.
pub(super) fn of(config: &Config, auth: Auth, options: &NodeOptions, node: &Node) -> Profile {
    let mut profile = Profile::default();
    for (index, (host, _)) in node.listeners.iter().enumerate() {
        let security = config.security.listeners.get(&index).cloned().unwrap_or_default();
        let mut listener = Listener::default();
        listener.protocol = security.protocol().to_owned();
        let name = options.listener_names.get(index).cloned().flatten();
        listener.name = name.unwrap_or_else(|| listener.protocol.clone());
        if profile
            .listeners
            .iter()
            .any(|earlier| earlier.name == listener.name)
        {
            listener.name = format!("{} (number {})", listener.name, index + 1);
        }
        let mechanisms = security.sasl.iter().flat_map(|sasl| &sasl.mechanisms);
        listener.mechanisms = mechanisms.map(|one| one.name().to_owned()).collect();
        listener.relays_logins = security.sasl.is_some() && auth == Auth::Relay;
        listener.is_loopback = is_loopback(host);
        profile.listeners.push(listener);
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
