//! Where an effective value comes from.

use super::{ConfigKey, Scope, lookup};
use std::borrow::Cow;
use std::collections::BTreeMap;

/// Overrides of one resource: key to value.
pub type Values = BTreeMap<String, String>;

/// Where a value was set, with the numbers of DescribeConfigs v1+.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum Source {
    /// On the topic.
    Topic = 1,
    /// On this broker, while it runs.
    Broker = 2,
    /// For all brokers, while they run.
    ClusterDefault = 3,
    /// In the configuration the broker started with.
    Static = 4,
    /// Nowhere: the default of the key.
    Default = 5,
    /// On the group.
    Group = 8,
}

/// The broker's values, by layer.
#[derive(Clone, Copy, Debug)]
pub struct Layers<'a> {
    /// Set on this broker while it runs.
    pub broker: &'a Values,
    /// Set for all brokers while they run.
    pub cluster: &'a Values,
    /// Set at the start.
    pub fixed: &'a Values,
}

/// One value that applies to a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The key under which it was set: the key itself, or one of its synonyms.
    pub name: &'static str,
    /// The value as it was set.
    pub raw: String,
    /// The same in the unit of the key that was asked for.
    pub value: String,
    /// Where it was set.
    pub source: Source,
}

/// Returns a value as it is stored, and sent to other nodes.
///
/// The order `partition` is stored as `auto`. Releases up to 0.8.0 take any other word for no value, so after a rollback
/// the group would inherit the `key` of its topic or broker.
pub fn stored_value<'a>(name: &str, value: &'a str) -> &'a str {
    match (name, value.trim()) {
        ("elastic.order", "partition") => "auto",
        _ => value,
    }
}

/// Returns a stored value as users type and see it.
pub fn shown_value<'a>(name: &str, stored: &'a str) -> &'a str {
    match (name, stored.trim()) {
        ("elastic.order", "auto") => "partition",
        _ => stored,
    }
}

/// All values that apply to a key, strongest first. `own` are the overrides of the topic or group that the key belongs
/// to; for a broker key it is `None`. Empty for a key that has no value at all.
pub fn candidates(
    key: &'static ConfigKey,
    own: Option<(&Values, Source)>,
    layers: Layers<'_>,
) -> Vec<Candidate> {
    let candidate = |set: Set<'_>| Candidate {
        name: set.name,
        raw: set.raw.to_owned(),
        value: set.value().into_owned(),
        source: set.source,
    };
    applying(key, own, layers).map(candidate).collect()
}

/// The value in force; empty if the key has none.
pub fn effective<'a>(
    key: &'static ConfigKey,
    own: Option<(&'a Values, Source)>,
    layers: Layers<'a>,
) -> Cow<'a, str> {
    let strongest = applying(key, own, layers).next();
    strongest.map(Set::value).unwrap_or_default()
}

/// Returns whether the value in force was set somewhere, even if it equals the default.
pub(super) fn is_set(key: &'static ConfigKey, own: Option<(&Values, Source)>, layers: Layers<'_>) -> bool {
    let strongest = applying(key, own, layers).next();
    strongest.is_some_and(|set| set.source != Source::Default)
}

/// Looked for one by one, since most who ask want only the first.
fn applying<'a>(
    key: &'static ConfigKey,
    own: Option<(&'a Values, Source)>,
    layers: Layers<'a>,
) -> impl Iterator<Item = Set<'a>> + 'a {
    let layers = [
        (layers.broker, Source::Broker),
        (layers.cluster, Source::ClusterDefault),
        (layers.fixed, Source::Static),
    ];
    let (of_key, of_broker) = (
        own.is_none().then_some((key.name, 1)),
        key.synonyms.iter().copied(),
    );
    let own = own.map(|(values, source)| found(key.name, 1, values, source));
    let layered = of_key
        .into_iter()
        .chain(of_broker)
        .flat_map(move |(name, factor)| {
            layers
                .into_iter()
                .map(move |(values, source)| found(name, factor, values, source))
        });
    let set = own.into_iter().chain(layered).flatten();
    set.chain(std::iter::once_with(move || default_of(key)).flatten())
}

/// The default is shown under the broker key that defines it, as Kafka does.
fn default_of<'a>(key: &'static ConfigKey) -> Option<Set<'a>> {
    let of_synonym = key.synonyms.iter().rev().find_map(|(name, factor)| {
        let default = lookup(Scope::Broker, name)?.default?;
        Some((*name, *factor, default))
    });
    let (name, factor, raw) = of_synonym.or(key.default.map(|default| (key.name, 1, default)))?;
    Some(Set {
        name,
        raw,
        factor,
        source: Source::Default,
    })
}

fn found<'a>(name: &'static str, factor: i64, values: &'a Values, source: Source) -> Option<Set<'a>> {
    values.get(name).map(|raw| Set {
        name,
        raw: shown_value(name, raw),
        factor,
        source,
    })
}

/// A [`Candidate`] of which nothing is copied: commits and the planner read settings all the time.
#[derive(Clone, Copy)]
struct Set<'a> {
    name: &'static str,
    raw: &'a str,
    /// The unit of the key that was asked for is so many times as fine.
    factor: i64,
    source: Source,
}

impl<'a> Set<'a> {
    /// In the unit of the key that was asked for; -1 means "no bound" in every unit.
    fn value(self) -> Cow<'a, str> {
        if self.factor == 1 {
            return self.raw.into();
        }
        match self.raw.trim().parse::<i64>() {
            Ok(-1) | Err(_) => self.raw.into(),
            Ok(number) => number.saturating_mul(self.factor).to_string().into(),
        }
    }
}
