//! Gives each listener its TLS and SASL settings, turns ACLs on, and rejects every configuration that asks for security that would not be
//! served: the broker must never serve less security than was configured.
//!
//! No message has the value of a setting that may be a password.

use std::collections::BTreeMap;

use super::protocols::{PROTOCOL_MAP, Protocol, Protocols, mentions_security, suggests_security};
use super::source::{Dialect, Entry, Origin, Reading};
use super::{ITEMS, Item, Settings, security_items as items};
use crate::security::{ClientAuth, ListenerSecurity, SaslMechanism};

/// Stands for `ALLOW_PLAINTEXT_LISTENER=no`, with which Bitnami's image refuses to serve plaintext.
pub(super) const ALLOW_PLAINTEXT: &str = "allow.plaintext.listener";

/// What the settings of OAUTHBEARER begin with.
const OAUTH: &str = "sasl.oauthbearer.";

const TLS: Protocol = Protocol {
    tls: true,
    sasl: false,
};
const SASL: Protocol = Protocol {
    tls: false,
    sasl: true,
};

const ACL_ITEMS: [&str; 3] = [
    items::AUTHORIZER.name,
    items::SUPER_USERS.name,
    items::ALLOW_WITHOUT_ACL.name,
];

/// What a setting asks for.
#[derive(Clone, Copy)]
enum Demand {
    /// The setting is one of ours.
    Item(&'static Item),
    /// It has nothing to act on here, and is in order if a listener has this protocol.
    Listener(Protocol),
    /// No listener is PLAINTEXT.
    NoPlaintext,
    /// A feature that the broker lacks, and what to do.
    Missing(&'static str, &'static str),
}

/// The strongest entry of a setting. `source` counts the sources: file, environment, flags.
struct Given {
    demand: Demand,
    entry: Entry,
    source: usize,
}

/// What the sources have asked for so far.
#[derive(Default)]
pub(super) struct Security {
    source: usize,
    /// By the setting's name in lower case, with dots for underscores.
    given: BTreeMap<String, Given>,
    protocols: Protocols,
    map_origin: Option<Origin>,
}

impl Security {
    /// Begins a stronger source. Only such a source can withdraw a demand.
    pub(super) fn next_source(&mut self) {
        self.source += 1;
    }

    /// Takes note of `entry`. Returns whether it is about security, in which case nothing else needs to read it.
    pub(super) fn read(&mut self, entry: &Entry) -> bool {
        let (name, text) = (normalize(&entry.name), entry.text());
        let text = text.trim();
        if name == PROTOCOL_MAP {
            self.protocols.read_map(entry, self.source);
            self.map_origin = Some(entry.origin.clone());
            return true;
        }
        let item = item_of(&name);
        if let Some(other) = super::find(&entry.name).filter(|_| item.is_none()) {
            if matches!(other.kind, super::Kind::Listeners) {
                self.protocols.read_listeners(entry, other.name == "listen");
            }
            return false;
        }
        let demand = match item {
            Some(item) => Some(Demand::Item(item)),
            None if is_client_variable(entry) => return false,
            None => demand(&name, text),
        };
        let is_lax = match name == items::ALLOW_WITHOUT_ACL.name {
            true => !is_no(text),
            false => item.is_some() && is_no(text),
        };
        let withdraws = demand.is_none() || text.is_empty() || is_lax;
        let is_contested = self.given.get(&name).is_some_and(|old| old.source == self.source);
        match demand {
            _ if withdraws && is_contested => {}
            // An empty value is the default, and the default of one listener is the broker's value.
            Some(demand) if !text.is_empty() => {
                let (entry, source) = (entry.clone(), self.source);
                self.given.insert(
                    name,
                    Given {
                        demand,
                        entry,
                        source,
                    },
                );
            }
            _ => drop(self.given.remove(&name)),
        }
        demand.is_some()
    }

    /// Applies the settings to the listeners of `settings`, and reports every demand that is not met.
    pub(super) fn settle(
        self,
        settings: &mut Settings,
        controllers: &[String],
        origins: &mut BTreeMap<String, Origin>,
        report: &mut Reading,
    ) {
        let mut protocols = match self.protocols.settle(&settings.listen, controllers) {
            Ok(protocols) => protocols,
            Err(errors) => return report.errors.extend(errors),
        };
        for (name, given) in &self.given {
            if let Demand::Item(item) = given.demand
                && name == item.name
            {
                given.apply(settings, report);
                origins.insert(name.clone(), given.entry.origin.clone());
            }
        }
        origins.extend(self.map_origin.map(|origin| (PROTOCOL_MAP.to_owned(), origin)));
        let mut used = Vec::new();
        for (index, protocol) in protocols.iter().enumerate() {
            if *protocol != Protocol::default() {
                let security = listener(
                    &self.given,
                    settings,
                    settings.listen[index].kafka_name(),
                    *protocol,
                    &mut used,
                    report,
                );
                settings.server.security.listeners.insert(index, security);
            }
        }
        if settings.http_tls {
            settings.server.security.http_tls =
                listener(&self.given, settings, "HTTP", TLS, &mut used, report).tls;
            protocols.push(TLS);
        }
        if let Some(authorizer) = &mut settings.server.security.authorizer {
            authorizer.clone_from(&settings.authorizer);
            used.extend(ACL_ITEMS.map(str::to_owned));
        }
        for (name, given) in &self.given {
            let is_for = |listener: &String| name.starts_with(&prefix(listener));
            if controllers.iter().any(is_for)
                && !settings.listen.iter().any(|one| one.name.iter().any(is_for))
            {
                given.warn(report, "there is no separate controller");
            } else if !used.contains(name) {
                given.judge(name, &protocols, report);
            }
        }
    }
}

/// Returns the security of one listener, and adds the names of the settings that it takes to `used`.
fn listener(
    given: &BTreeMap<String, Given>,
    settings: &Settings,
    name: &str,
    protocol: Protocol,
    used: &mut Vec<String>,
    report: &mut Reading,
) -> ListenerSecurity {
    let mut own = settings.clone();
    if protocol.sasl {
        own.tls.client_auth = ClientAuth::None;
    }
    for item in ITEMS
        .iter()
        .filter(|item| needs(item).is_some_and(|needed| protocol.covers(needed)))
    {
        // The mechanisms are earlier in the table.
        if item.name.starts_with(OAUTH) && !has_tokens(&own) {
            continue;
        }
        // Kafka's manual puts the mechanism before these settings too.
        let of_mechanism = format!("{}oauthbearer.{}", prefix(name), item.name);
        let key = match item.name.starts_with(OAUTH) && given.contains_key(&of_mechanism) {
            true => of_mechanism,
            false => prefix(name) + item.name,
        };
        let is_inherited = !(protocol.sasl && item.name == items::CLIENT_AUTH.name);
        match given.get(&key).filter(|_| item.name != items::INITIAL_USERS.name) {
            Some(given) => {
                given.apply(&mut own, report);
                used.extend([key, item.name.to_owned()]);
            }
            None if is_inherited => used.push(item.name.to_owned()),
            None if settings.tls.client_auth != ClientAuth::None => report.warnings.push(format!(
                "ssl.client.auth does not apply to the SASL_SSL listener {name}, as in Kafka; listener.name.{}.ssl.client.auth does",
                name.to_ascii_lowercase()
            )),
            None => {}
        }
    }
    let tls = &own.tls;
    let missing = match (&tls.keystore, &tls.truststore, tls.client_auth) {
        (None, ..) => Some("has TLS, which needs ssl.keystore.location"),
        (_, None, ClientAuth::Requested | ClientAuth::Required) => {
            Some("has ssl.client.auth, which needs ssl.truststore.location")
        }
        _ => None,
    };
    let oauth = &own.sasl.oauth;
    let is_incomplete = oauth.keys.is_none() || oauth.issuer.is_none() || oauth.audiences.is_empty();
    let is_relayed = own.upstream.is_on() && own.upstream.auth == crate::config::deployment::Auth::Relay;
    let of_tokens = (protocol.sasl && has_tokens(&own) && is_incomplete && !is_relayed).then_some(
        "has OAUTHBEARER, which needs sasl.oauthbearer.jwks.endpoint.url, sasl.oauthbearer.expected.issuer and \
         sasl.oauthbearer.expected.audience; unsigned tokens are never accepted",
    );
    for missing in missing.filter(|_| protocol.tls).into_iter().chain(of_tokens) {
        report.errors.push(super::SettingError {
            origin: Origin::Default,
            message: format!("the listener {name} {missing}"),
        });
    }
    ListenerSecurity {
        tls: protocol.tls.then_some(own.tls),
        sasl: protocol.sasl.then_some(own.sasl),
    }
}

fn has_tokens(settings: &Settings) -> bool {
    settings.sasl.mechanisms.contains(&SaslMechanism::OAuthBearer)
}

impl Given {
    /// Sets the item. A wrong value is an error in every dialect: skipping it could weaken security.
    fn apply(&self, settings: &mut Settings, report: &mut Reading) {
        let texts: Vec<String> = self
            .entry
            .texts
            .iter()
            .map(|text| text.trim().to_owned())
            .collect();
        if let Demand::Item(item) = self.demand
            && let Err(why) = (item.set)(settings, item, &texts)
        {
            report
                .errors
                .push(self.entry.error(&format!("{}: {why}", self.entry.name)));
        }
    }

    fn warn(&self, report: &mut Reading, why: &str) {
        let Entry { name, origin, .. } = &self.entry;
        report
            .warnings
            .push(format!("{origin}: {name} has no effect here: {why}"));
    }

    /// Reports a setting that no listener has taken.
    fn judge(&self, name: &str, protocols: &[Protocol], report: &mut Reading) {
        const NO_LISTENER: &str =
            "but it applies to no listener that has it; secure the listener, or remove the setting";
        let is_served = |needed| protocols.iter().any(|protocol| protocol.covers(needed));
        let feature = |needed: Protocol| if needed.sasl { "SASL" } else { "TLS" };
        let text = self.entry.text();
        let (feature, cure) = match self.demand {
            Demand::Item(_) if name == items::AUTHORIZER.name => return,
            Demand::Item(_) if ACL_ITEMS.contains(&name) => {
                if text.trim() == "none" || is_no(text.trim()) != (name == items::ALLOW_WITHOUT_ACL.name) {
                    return;
                }
                (
                    "ACLs",
                    "but they are off; set authorizer.class.name=StandardAuthorizer, or remove the setting",
                )
            }
            Demand::Item(item) if is_no(text.trim()) || text.replace(' ', "") == item.default => return,
            Demand::Item(item) if item.name.starts_with(OAUTH) && is_client_variable(&self.entry) => {
                return self.warn(report, "no listener has OAUTHBEARER");
            }
            Demand::Item(item) if item.name.starts_with(OAUTH) => ("OAUTHBEARER", NO_LISTENER),
            Demand::Item(item) => {
                let needed = needs(item).unwrap_or_default();
                let is_lifetime = item.name == items::SESSION_LIFETIME.name;
                if !is_served(needed) && (is_lifetime || is_client_variable(&self.entry)) {
                    return self.warn(report, &format!("no listener has {}", feature(needed)));
                }
                match name == items::CLIENT_AUTH.name && is_served(TLS) {
                    true => (
                        "client certificates",
                        "but a SASL_SSL listener follows only listener.name.NAME.ssl.client.auth",
                    ),
                    false => (feature(needed), NO_LISTENER),
                }
            }
            Demand::Listener(_) if name.ends_with("store.type") && is_served(TLS) => return,
            Demand::Listener(needed) if is_served(needed) => {
                return self.warn(
                    report,
                    "the broker opens no connections and loads no Java classes",
                );
            }
            Demand::Listener(needed) => (feature(needed), NO_LISTENER),
            Demand::NoPlaintext if !protocols.contains(&Protocol::default()) => return,
            Demand::NoPlaintext => ("TLS or SASL", "but a listener is PLAINTEXT"),
            Demand::Missing(feature, cure) => (feature, cure),
        };
        report
            .errors
            .push(self.entry.error(&format!("{name} asks for {feature}, {cure}")));
    }
}

fn normalize(name: &str) -> String {
    name.to_ascii_lowercase().replace('_', ".")
}

/// Returns what the settings of one listener begin with.
fn prefix(listener: &str) -> String {
    format!("listener.name.{}.", normalize(listener))
}

/// Returns whether `name` is `setting`, for the broker or for one listener.
fn is_setting(name: &str, setting: &str) -> bool {
    let before = name.strip_suffix(setting);
    before.is_some_and(|before| {
        before.is_empty() || (before.starts_with("listener.name.") && before.ends_with('.'))
    })
}

/// Returns what a listener must have for `item` to apply; `None` if it is no setting of TLS or SASL.
fn needs(item: &Item) -> Option<Protocol> {
    let is_sasl = item.name.starts_with("sasl.") || item.name == items::SESSION_LIFETIME.name;
    is_sasl
        .then_some(SASL)
        .or(item.name.starts_with("ssl.").then_some(TLS))
}

fn item_of(name: &str) -> Option<&'static Item> {
    ITEMS.iter().find(|item| match needs(item) {
        Some(_) => is_setting(name, item.name),
        None => item.name == name && ACL_ITEMS.contains(&name),
    })
}

/// Returns whether `text` turns something off.
pub(super) fn is_no(text: &str) -> bool {
    ["no", "false", "none"]
        .iter()
        .any(|word| word.eq_ignore_ascii_case(text))
}

/// Returns whether some value of the setting `name` asks for security that the broker lacks.
pub(super) fn is_security_setting(name: &str) -> bool {
    let is_known = super::no_effect::reason(name).is_some();
    is_known && item_of(name).is_none() && ["SSL", "false"].iter().any(|text| demand(name, text).is_some())
}

/// Returns whether `entry` is a variable that applications give their clients, and that secures no broker by itself.
/// Variables such as `KAFKA_SASL_USERNAME` are common in the shell or pod that starts a broker.
fn is_client_variable(entry: &Entry) -> bool {
    const OF_BROKERS: [&str; 8] = [
        "sasl.enabled.mechanisms",
        "sasl.initial.",
        "sasl.mechanism.inter.broker.protocol",
        "sasl.server.",
        "ssl.client.auth",
        "ssl.keystore.",
        "tls.client.auth",
        "tls.type",
    ];
    let name = normalize(&entry.name);
    let is_in = |prefixes: &[&str]| prefixes.iter().any(|prefix| name.starts_with(prefix));
    let is_variable = entry.dialect == Dialect::Kafka && matches!(entry.origin, Origin::Env(_));
    is_variable && is_in(&["sasl.", "ssl.", "tls.", "security.protocol"]) && !is_in(&OF_BROKERS)
}

/// Returns what the setting `name`, which is none of ours, asks for with the value `text`; `None` if it asks for no security.
fn demand(name: &str, text: &str) -> Option<Demand> {
    const LACKING: &str = "which this version does not have; remove it if the broker may run without";
    const PEM: &str = "but the broker reads only unencrypted PEM files; see ssl.keystore.location";
    const USERS: &str =
        "but users are stored in the data directory; put the first ones in sasl.initial.users.file";
    let is_under = |family: &str| {
        let of_listener = name.starts_with("listener.name.") && name.contains(&format!(".{family}"));
        name.starts_with(family) || of_listener
    };
    let is = |settings: &[&str]| settings.iter().any(|setting| is_setting(name, setting));
    let upper = text.to_ascii_uppercase();
    let named = Protocol {
        tls: upper.contains("SSL") || upper.contains("TLS"),
        sasl: upper.contains("SASL"),
    };
    Some(match name.strip_suffix(".file").unwrap_or(name) {
        ALLOW_PLAINTEXT => Demand::NoPlaintext,
        "security.protocol" | "security.inter.broker.protocol" => {
            return mentions_security(text).then_some(Demand::Listener(named));
        }
        _ if text.is_empty() || is_no(text) => return None,
        // Bitnami's names.
        "client.users" | "client.passwords" => Demand::Missing("SASL users", USERS),
        "certificate.password" => Demand::Missing("an encrypted key", PEM),
        // In an image, with the suffix `_FILE`.
        "super.users" | "allow.everyone.if.no.acl.found" => {
            Demand::Missing("ACLs", "but it cannot be read from a file")
        }
        _ if is_under("authorizer.") => Demand::Missing("an option of ACLs", LACKING),
        _ if is(&["ssl.keystore.type", "ssl.truststore.type"]) && upper == "PEM" => Demand::Listener(TLS),
        _ if is(&["ssl.protocol", "ssl.endpoint.identification.algorithm"]) => Demand::Listener(TLS),
        "sasl.mechanism.inter.broker.protocol" | "sasl.mechanism.controller.protocol" => {
            Demand::Listener(SASL)
        }
        // Kafka needs this line for SCRAM; it has no users but the broker's own, for connections to other brokers.
        _ if is(&["sasl.jaas.config"]) && text.contains("ScramLoginModule") && !text.contains("user_") => {
            Demand::Listener(SASL)
        }
        // And these two for OAUTHBEARER.
        _ if is(&["sasl.jaas.config"]) && text.ends_with(".OAuthBearerLoginModule required;") => {
            Demand::Listener(SASL)
        }
        _ if is(&["sasl.server.callback.handler.class"])
            && text.ends_with(".OAuthBearerValidatorCallbackHandler") =>
        {
            Demand::Listener(SASL)
        }
        _ if is(&["sasl.jaas.config"]) => Demand::Missing("a JAAS login module", USERS),
        _ if is_under("sasl.") => Demand::Missing("a SASL option", LACKING),
        _ if is_under("ssl.key") || is_under("ssl.truststore.") || is_under("tls.") => {
            Demand::Missing("a TLS store or its password", PEM)
        }
        _ if is_under("ssl.") => Demand::Missing("a TLS option", LACKING),
        "controller.listener.names" => return None,
        _ if name.ends_with(".listener.name") => {
            return suggests_security(&upper).then_some(Demand::Listener(named));
        }
        // A misspelled `listeners` or protocol map, which would otherwise cost only a warning.
        _ if name.contains("listen") && mentions_security(text) => {
            Demand::Missing("TLS or SASL", "but there is no such setting; check its spelling")
        }
        _ => return None,
    })
}
