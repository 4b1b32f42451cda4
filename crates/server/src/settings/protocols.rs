//! Finds the security protocol of each listener, from its name and `listener.security.protocol.map`.

use std::collections::BTreeMap;

use super::source::{Entry, Origin, SettingError};
use super::value::{NamedAddress, PLAINTEXT};

pub(super) const PROTOCOL_MAP: &str = "listener.security.protocol.map";

/// A security protocol.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Protocol {
    pub(super) tls: bool,
    pub(super) sasl: bool,
}

impl Protocol {
    /// Parses one of Kafka's four names, in upper case.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (tls, sasl) = match text {
            "SSL" => (true, false),
            "SASL_PLAINTEXT" => (false, true),
            "SASL_SSL" => (true, true),
            _ if is_plaintext(text) => (false, false),
            _ => return None,
        };
        Some(Self { tls, sasl })
    }

    /// Returns whether this protocol has all that `other` has.
    pub(super) fn covers(self, other: Self) -> bool {
        self.tls >= other.tls && self.sasl >= other.sasl
    }
}

/// An entry of the map. `source` counts the sources: file, environment, flags.
struct Mapping {
    value: String,
    origin: Origin,
    source: usize,
}

/// What the sources say about the protocols of listeners.
#[derive(Default)]
pub(super) struct Protocols {
    map: BTreeMap<String, Mapping>,
    /// Every listener that a source names, also in a value that a stronger source replaces.
    listeners: BTreeMap<String, Origin>,
}

impl Protocols {
    /// Takes note of a protocol map. Only a stronger source can change the protocol of a secured listener.
    pub(super) fn read_map(&mut self, entry: &Entry, source: usize) {
        for (listener, mut value) in mappings(&entry.text()) {
            let same_source = self.map.get(&listener).filter(|old| old.source == source);
            if let Some(old) = same_source.filter(|old| !is_plaintext(&old.value) && old.value != value) {
                value = format!("{} and {value}", old.value);
            }
            let origin = entry.origin.clone();
            self.map.insert(
                listener,
                Mapping {
                    value,
                    origin,
                    source,
                },
            );
        }
    }

    /// Takes note of `listen` or `advertise`.
    pub(super) fn read_listeners(&mut self, entry: &Entry, is_listen: bool) {
        let text = entry.text();
        let parsed = text
            .split(',')
            .filter_map(|one| one.trim().parse::<NamedAddress>().ok());
        for one in parsed.filter(|one| one.name.is_some() || is_listen) {
            self.listeners
                .insert(one.kafka_name().to_owned(), entry.origin.clone());
        }
    }

    /// Returns the protocol of each of `served`, the listeners that will be opened. Other listeners that `controllers`
    /// names are not opened, so their protocol does not matter.
    pub(super) fn settle(
        mut self,
        served: &[NamedAddress],
        controllers: &[String],
    ) -> Result<Vec<Protocol>, Vec<SettingError>> {
        self.listeners.retain(|name, _| !controllers.contains(name));
        for one in served {
            let name = one.kafka_name().to_owned();
            self.listeners.entry(name).or_insert(Origin::Default);
        }
        let mut errors = Vec::new();
        let mut protocols = BTreeMap::new();
        for (name, origin) in &self.listeners {
            match self.protocol(name, origin, controllers) {
                Ok(protocol) => drop(protocols.insert(name.as_str(), protocol)),
                Err(error) => errors.push(error),
            }
        }
        let of_served = served.iter().filter_map(|one| protocols.get(one.kafka_name()));
        let of_served: Vec<Protocol> = of_served.copied().collect();
        for (name, protocol) in protocols {
            let is_served = served.iter().any(|one| one.kafka_name() == name);
            if !is_served && !of_served.iter().all(|other| other.covers(protocol)) {
                errors.push(SettingError {
                    origin: self.listeners[name].clone(),
                    message: format!(
                        "the secured listener {name} is not opened, and a less secure one is; if that is intended, write {name}:PLAINTEXT in {PROTOCOL_MAP}"
                    ),
                });
            }
        }
        if errors.is_empty() {
            Ok(of_served)
        } else {
            Err(errors)
        }
    }

    fn protocol(
        &self,
        name: &str,
        origin: &Origin,
        controllers: &[String],
    ) -> Result<Protocol, SettingError> {
        let error = |origin: &Origin, what: String| SettingError {
            origin: origin.clone(),
            message: format!(
                "{what}; map {name} to PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL in {PROTOCOL_MAP}"
            ),
        };
        if let Some(Mapping { value, origin, .. }) = self.map.get(name) {
            return Protocol::parse(value)
                .ok_or_else(|| error(origin, format!("the listener {name} is mapped to {value}")));
        }
        if let Some(protocol) = Protocol::parse(name).filter(|protocol| *protocol != Protocol::default()) {
            return Ok(protocol);
        }
        if suggests_security(name) {
            return Err(error(
                origin,
                format!("the name of the listener {name} suggests security"),
            ));
        }
        // Kafka rejects a listener that its map lacks. If the map secures a name that no listener has, that name may be
        // this one, misspelled. Entries such as SSL:SSL are in Kafka's default map and mean nothing by themselves.
        let stray = self.map.iter().find(|(other, given)| {
            let is_used = self.listeners.contains_key(*other) || controllers.contains(other);
            !is_used && !is_plaintext(&given.value) && **other != given.value
        });
        match stray {
            None => Ok(Protocol::default()),
            Some((_, stray)) => {
                let what = format!("the map lacks the listener {name} and asks for {}", stray.value);
                Err(error(&stray.origin, what))
            }
        }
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

pub(super) fn mentions_security(text: &str) -> bool {
    let text = text.to_ascii_uppercase();
    ["SSL", "SASL", "TLS"].iter().any(|word| text.contains(word))
}

/// Returns whether a listener's name, such as `EXTERNAL_SSL`, says that it is secured.
pub(super) fn suggests_security(name: &str) -> bool {
    let has = |words: &[&str]| name.split(['_', '-']).any(|word| words.contains(&word));
    name.starts_with("SASL_") || (has(&["SSL", "TLS", "MTLS", "SASL"]) && !has(&["NO", "NON"]))
}
