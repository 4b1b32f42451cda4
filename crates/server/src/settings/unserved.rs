//! Settings of Kafka that have no effect here, and that ask for something which must not be left out: a cluster of
//! several brokers, or a Java class that guards it.

use std::collections::BTreeMap;

use super::source::{Entry, SettingError};

const DEFAULT_PRINCIPAL_BUILDER: &str =
    "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder";

/// The strongest entry of each setting without effect.
#[derive(Default)]
pub(super) struct Unserved(BTreeMap<String, Entry>);

impl Unserved {
    /// Takes note of an entry that is stronger than all before it.
    pub(super) fn note(&mut self, entry: &Entry) {
        self.0.insert(entry.name.clone(), entry.clone());
    }

    /// Returns why the broker must not start. A node has no log, so it is no part of a cluster whatever they say.
    pub(super) fn errors(&self, is_node: bool) -> impl Iterator<Item = SettingError> {
        self.0.values().filter_map(move |entry| {
            let text = entry.text();
            let items = Vec::from_iter(text.split(',').map(str::trim).filter(|item| !item.is_empty()));
            let why = cluster(&entry.name, &items).filter(|_| !is_node);
            Some(entry.error(&why.or_else(|| class(&entry.name, &items))?))
        })
    }
}

/// Returns the error for a setting that describes one of several servers.
fn cluster(name: &str, items: &[&str]) -> Option<String> {
    let has_role = |role: &str| items.iter().any(|item| item.eq_ignore_ascii_case(role));
    let finding = match name {
        "controller.quorum.voters" | "controller.quorum.bootstrap.servers" | "initial.controllers"
            if items.len() > 1 =>
        {
            format!("names {} controllers", items.len())
        }
        "process.roles" if !items.is_empty() => {
            let missing = ["broker", "controller"]
                .into_iter()
                .find(|role| !has_role(role))?;
            format!("lacks the role {missing}")
        }
        _ => return None,
    };
    Some(format!(
        "{name} {finding}, as in a cluster of several servers. This broker joins no other, so each would have a log of \
         its own, with a part of the records. Run one broker, and remove the setting"
    ))
}

/// Returns the error for a setting that names a class which protects a Kafka broker.
fn class(name: &str, items: &[&str]) -> Option<String> {
    let effect = match (name, items) {
        (_, []) | ("principal.builder.class", [DEFAULT_PRINCIPAL_BUILDER]) => return None,
        ("principal.builder.class", _) => "clients would get other principals, and so other permissions",
        ("alter.config.policy.class.name" | "create.topic.policy.class.name", _) => {
            "that policy would not be enforced"
        }
        _ => return None,
    };
    Some(format!(
        "{name} names a Java class, and the broker loads none: {effect}. Remove the setting to start without it"
    ))
}
