//! Rejects every configuration that asks for TLS, SASL or ACLs: the broker has none of them, and must never serve less
//! security than was configured.
//!
//! No message has the value of a setting, which may be a password.

use std::collections::BTreeMap;

use super::source::{Dialect, Entry, Origin, SettingError};
use super::value::{NamedAddress, PLAINTEXT};

/// Stands for `ALLOW_PLAINTEXT_LISTENER=no`, with which Bitnami's image refuses to serve plaintext.
pub(super) const ALLOW_PLAINTEXT: &str = "allow.plaintext.listener";

const PROTOCOL_MAP: &str = "listener.security.protocol.map";

/// A value and where it was given. `source` counts the sources: file, environment, flags.
struct Given {
    value: String,
    origin: Origin,
    source: usize,
}

/// What the sources have asked for so far.
#[derive(Default)]
pub(super) struct Security {
    source: usize,
    /// The feature that each setting asks for.
    demands: BTreeMap<String, Given>,
    /// The security protocol of each listener name.
    protocols: BTreeMap<String, Given>,
    /// Every listener that a source names, also in a value that a stronger source replaces.
    listeners: BTreeMap<String, Origin>,
}

impl Security {
    /// Begins a stronger source. Only such a source can withdraw a demand.
    pub(super) fn next_source(&mut self) {
        self.source += 1;
    }

    /// Takes note of `entry`. Returns whether it asks for security, in which case nothing else needs to read it.
    pub(super) fn read(&mut self, entry: &Entry) -> bool {
        let (name, text) = (entry.name.to_ascii_lowercase().replace('_', "."), entry.text());
        let given = |value: &str| Given {
            value: value.to_owned(),
            origin: entry.origin.clone(),
            source: self.source,
        };
        if name == PROTOCOL_MAP {
            for (listener, protocol) in mappings(&text) {
                let stands = self.protocols.get(&listener);
                if !stands.is_some_and(|old| old.source == self.source && !is_plaintext(&old.value)) {
                    self.protocols.insert(listener, given(&protocol));
                }
            }
            return false;
        }
        if let Some(item) = super::find(&entry.name) {
            if matches!(item.kind, super::Kind::Listeners) {
                let parsed = text
                    .split(',')
                    .filter_map(|one| one.trim().parse::<NamedAddress>().ok());
                for one in parsed.filter(|one| one.name.is_some() || item.name == "listen") {
                    self.listeners
                        .insert(one.kafka_name().to_owned(), entry.origin.clone());
                }
            }
            return false;
        }
        let is_variable = entry.dialect == Dialect::Kafka && matches!(entry.origin, Origin::Env(_));
        if is_variable && is_for_clients(&name) {
            return false;
        }
        let Some(feature) = demand(&name, text.trim()) else {
            if self
                .demands
                .get(&name)
                .is_some_and(|old| old.source < self.source)
            {
                self.demands.remove(&name);
            }
            return false;
        };
        self.demands.insert(name, given(feature));
        true
    }

    /// Returns an error for each demand and each secured listener. `served` are the listeners that would be opened;
    /// other listeners that `controllers` names are not opened, so their protocol does not matter.
    pub(super) fn errors(mut self, served: &[NamedAddress], controllers: &[String]) -> Vec<SettingError> {
        self.listeners.retain(|name, _| !controllers.contains(name));
        for one in served {
            let name = one.kafka_name().to_owned();
            self.listeners.entry(name).or_insert(Origin::Default);
        }
        let mut errors: Vec<SettingError> = self
            .listeners
            .iter()
            .filter_map(|(name, origin)| self.listener_error(name, origin, controllers))
            .collect();
        errors.extend(self.demands.into_iter().map(|(name, given)| SettingError {
            origin: given.origin,
            message: format!(
                "{name} asks for {}, which this version does not have; remove it if the broker may run unsecured",
                given.value
            ),
        }));
        errors
    }

    fn listener_error(&self, name: &str, origin: &Origin, controllers: &[String]) -> Option<SettingError> {
        let error = |origin: &Origin, what: String| SettingError {
            origin: origin.clone(),
            message: format!(
                "{what}, but this version has no TLS and no SASL; if it may be unsecured, write {name}:PLAINTEXT in {PROTOCOL_MAP}"
            ),
        };
        if let Some(Given { value, origin, .. }) = self.protocols.get(name) {
            return (!is_plaintext(value))
                .then(|| error(origin, format!("the listener {name} is mapped to {value}")));
        }
        if suggests_security(name) {
            return Some(error(
                origin,
                format!("the name of the listener {name} suggests security"),
            ));
        }
        // Kafka rejects a listener that its map lacks. If the map secures a name that no listener has, that name may be
        // this one, misspelled. Entries such as SSL:SSL are in Kafka's default map and mean nothing by themselves.
        let (_, stray) = self.protocols.iter().find(|(other, given)| {
            let is_used = self.listeners.contains_key(*other) || controllers.contains(other);
            !is_used && !is_plaintext(&given.value) && **other != given.value
        })?;
        let what = format!("the map lacks the listener {name} and asks for {}", stray.value);
        Some(error(&stray.origin, what))
    }
}

/// Returns the pairs of listener name and protocol in a protocol map, in upper case. A part without a colon is
/// returned without a name if it mentions a secure protocol, and is skipped otherwise.
fn mappings(text: &str) -> Vec<(String, String)> {
    let clean = |word: &str| {
        word.trim_matches(|c: char| c.is_whitespace() || c == '"' || c == '\'')
            .to_ascii_uppercase()
    };
    let pair = |part: &str| match part.split_once(':') {
        Some((name, protocol)) => Some((clean(name), clean(protocol))),
        None => mentions_security(part).then(|| (String::new(), clean(part))),
    };
    text.split(',').filter_map(pair).collect()
}

fn is_plaintext(protocol: &str) -> bool {
    protocol.starts_with(PLAINTEXT) && !mentions_security(protocol)
}

fn mentions_security(text: &str) -> bool {
    let text = text.to_ascii_uppercase();
    ["SSL", "SASL", "TLS"].iter().any(|word| text.contains(word))
}

/// Returns whether a listener's name, such as `EXTERNAL_SSL`, says that it is secured.
fn suggests_security(name: &str) -> bool {
    let has = |words: &[&str]| name.split(['_', '-']).any(|word| words.contains(&word));
    has(&["SSL", "TLS", "MTLS", "SASL"]) && !has(&["NO", "NON"])
}

/// Returns whether `text` turns something off.
pub(super) fn is_no(text: &str) -> bool {
    ["no", "false", "none"]
        .iter()
        .any(|word| word.eq_ignore_ascii_case(text))
}

/// Returns whether some value of the setting `name` asks for security.
pub(super) fn is_security_setting(name: &str) -> bool {
    let is_known = super::no_effect::reason(name).is_some();
    is_known && ["SSL", "false"].iter().any(|text| demand(name, text).is_some())
}

/// Returns whether a security setting is one that applications give their clients, and that secures no broker by itself.
/// Variables such as `KAFKA_SASL_USERNAME` are common in the shell or pod that starts a broker.
fn is_for_clients(name: &str) -> bool {
    const OF_BROKERS: [&str; 7] = [
        "sasl.enabled.mechanisms",
        "sasl.mechanism.inter.broker.protocol",
        "sasl.server.",
        "ssl.client.auth",
        "ssl.keystore.",
        "tls.client.auth",
        "tls.type",
    ];
    let is_in = |prefixes: &[&str]| prefixes.iter().any(|prefix| name.starts_with(prefix));
    is_in(&["sasl.", "ssl.", "tls.", "security.protocol"]) && !is_in(&OF_BROKERS)
}

/// Returns the feature that the setting `name` asks for with the value `text`; `None` if it asks for no security.
fn demand(name: &str, text: &str) -> Option<&'static str> {
    const TRANSPORT: &str = "TLS or SASL";
    let is_under = |family: &str| {
        let of_listener = name.starts_with("listener.name.") && name.contains(&format!(".{family}"));
        name.starts_with(family) || of_listener
    };
    match name.strip_suffix(".file").unwrap_or(name) {
        ALLOW_PLAINTEXT => Some(TRANSPORT),
        "allow.everyone.if.no.acl.found" => is_no(text).then_some("ACLs"),
        "security.protocol" | "security.inter.broker.protocol" => {
            mentions_security(text).then_some(TRANSPORT)
        }
        _ if text.is_empty() || is_no(text) => None,
        // Bitnami's names.
        "client.users" | "client.passwords" => Some("SASL"),
        "certificate.password" => Some("TLS"),
        "super.users" => Some("ACLs"),
        _ if is_under("authorizer.") => Some("ACLs"),
        _ if is_under("sasl.") => Some("SASL"),
        _ if is_under("ssl.") || is_under("tls.") => Some("TLS"),
        "controller.listener.names" => None,
        _ if name.ends_with(".listener.name") => {
            suggests_security(&text.to_ascii_uppercase()).then_some(TRANSPORT)
        }
        // A misspelled `listeners` or protocol map, which would otherwise cost only a warning.
        _ if name.contains("listen") => mentions_security(text).then_some(TRANSPORT),
        _ => None,
    }
}
