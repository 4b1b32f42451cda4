//! Parses `--order-by`, and turns the names of Protobuf fields into numbers, so that the broker needs
//! no registry.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_advice::survey::{AVRO_REMEDY, Evidence, FailedTrial, SurveyedRecord, TopicSample};
use anabranch_core::elastic::SignKind;
use anabranch_ordering::{Missing, OrderBy, OrderingKey, Part, SETTING, Source};
use anabranch_registry::{FieldPath, Registry};

use crate::client::ConfigEntry;
use crate::failure::{Failure, Outcome};

const USE_HEADER: &str = "have the producer copy the field into a header, and use --order-by header:NAME";

#[derive(Debug, Default, clap::Args)]
pub(crate) struct OrderByArgs {
    /// What orders the records in place of their keys: header:NAME, a JSON or Protobuf field like value:/account/id or key:/id, Protobuf numbers like value:#1.3, or key:payload for the key without a registry's prefix. Alternatives follow after commas. Repeat it for other topics.
    #[arg(long, value_name = "[TOPIC=]SOURCE", value_parser = entry)]
    order_by: Vec<OrderBy>,
    /// The registry that has the names of Protobuf fields [default: schema.registry.url of the client properties].
    #[arg(long, value_name = "URL", requires = "order_by")]
    pub(crate) schema_registry: Option<String>,
}

fn entry(text: &str) -> Result<OrderBy, String> {
    let parsed = text
        .trim()
        .parse::<OrderBy>()
        .map_err(|error| error.to_string())?;
    if parsed.is_empty() {
        return Err(format!(
            "it is empty; `anabranch group config GROUP --unset {SETTING}` removes an ordering key"
        ));
    }
    Ok(parsed)
}

fn joined(entries: impl Iterator<Item = String>) -> Outcome<OrderBy> {
    let text = Vec::from_iter(entries).join(";");
    text.parse()
        .map_err(|error| Failure::usage(format!("--order-by: {error}")))
}

impl OrderByArgs {
    /// Returns the flags as one setting, which is empty without any.
    pub(crate) fn setting(&self) -> Outcome<OrderBy> {
        joined(self.order_by.iter().map(ToString::to_string))
    }
}

/// Returns the ordering keys among a group's settings.
pub(crate) fn stored_order_by(configs: &[ConfigEntry]) -> OrderBy {
    let stored = configs.iter().find(|entry| entry.name == SETTING);
    stored
        .and_then(|entry| entry.value.parse().ok())
        .unwrap_or_default()
}

/// Returns the signs that a group's settings accept.
pub(crate) fn stored_accept(configs: &[ConfigEntry]) -> BTreeSet<SignKind> {
    let stored = configs.iter().filter(|entry| entry.name == SignKind::SETTING);
    stored
        .flat_map(|entry| SignKind::listed_in(&entry.value))
        .collect()
}

/// Returns the setting with numbers for the names of Protobuf fields. Numbers hold for one topic, which gets
/// an entry of its own. Fails for an ordering key that the broker cannot follow.
pub(crate) fn resolve(
    evidence: &Evidence,
    order_by: &OrderBy,
    registry: Option<&Registry>,
) -> Outcome<OrderBy> {
    let mut entries = BTreeMap::from_iter(order_by.entries().map(|(topic, key)| (topic, key.clone())));
    for (topic, sample) in &evidence.survey.topics {
        let Some(key) = order_by.of_topic(topic) else {
            continue;
        };
        if evidence.compacted.contains(topic) && !key.reads_only_key() {
            let text = format!(
                "topic {topic} is compacted, and by {key} a tombstone could overtake the updates of its key"
            );
            return Err(Failure::failed(text).hint("order by the key, or by a field of it"));
        }
        let Some(registry) = registry else { continue };
        let sources = key
            .sources()
            .iter()
            .map(|source| resolve_source(topic, sample, source, registry));
        let resolved = OrderingKey::new(sources.collect::<Outcome<_>>()?)
            .map_err(|error| Failure::failed(format!("--order-by: {error}")))?;
        if resolved != *key {
            entries.insert(Some(topic), resolved);
        }
    }
    joined(entries.iter().map(|(topic, key)| match topic {
        Some(topic) => format!("{topic}={key}"),
        None => key.to_string(),
    }))
}

impl From<FailedTrial> for Failure {
    fn from(trial: FailedTrial) -> Self {
        let failure = if trial.is_topic_missing {
            Self::not_found(trial.message)
        } else {
            Self::failed(trial.message)
        };
        failure.hint(trial.hint)
    }
}

fn registry_part(part: Part) -> anabranch_registry::Part {
    match part {
        Part::Key => anabranch_registry::Part::Key,
        Part::Value => anabranch_registry::Part::Value,
    }
}

fn resolve_source(
    topic: &str,
    sample: &TopicSample,
    source: &Source,
    registry: &Registry,
) -> Outcome<Source> {
    let (part, names) = match source {
        Source::Json(part, names) => (*part, &names[..]),
        Source::Protobuf(part, _) => (*part, &[][..]),
        _ => return Ok(source.clone()),
    };
    let rejected = |why: &str| Failure::failed(format!("cannot order {topic} by {source}: {why}"));
    let is_json = |record: &SurveyedRecord| {
        !names.is_empty() && record.extract(source).err() != Some(Missing::Malformed)
    };
    let paths = sample
        .records
        .iter()
        .filter(|record| !is_json(record))
        .filter_map(|record| {
            let header = record.header(registry_part(part).header());
            registry.field_path(topic, registry_part(part), record.part(part)?, header, names)
        });
    let paths = BTreeSet::from_iter(paths);
    if paths.contains(&Ok(FieldPath::Avro)) {
        let whole = if part == Part::Key {
            "; --order-by key:payload takes the whole key"
        } else {
            ""
        };
        return Err(
            rejected("it has Avro records, whose fields the broker does not read")
                .hint(format!("{AVRO_REMEDY}{whole}")),
        );
    }
    if names.is_empty() || sample.records.iter().any(|record| record.extract(source).is_ok()) {
        return Ok(source.clone());
    }
    // Errors come last. A record that cannot be decoded does not count beside those that can.
    if let Some(Err(why)) = paths.first() {
        return Err(
            rejected(why).hint("Protobuf fields can also be named by their numbers, as in value:#1.3")
        );
    }
    let numbers = common_numbers(paths.iter().flatten()).map_err(|why| rejected(&why))?;
    Ok(numbers.map_or_else(|| source.clone(), |numbers| Source::Protobuf(part, numbers)))
}

/// Returns the numbers that a path has in every Protobuf message; `None` if there is no such message. An older
/// version of a message may lack the field. Another message may not, since it can use the numbers otherwise.
fn common_numbers<'a>(paths: impl Iterator<Item = &'a FieldPath>) -> Result<Option<Vec<u32>>, String> {
    let mut having = BTreeSet::new();
    let mut lacking = BTreeMap::new();
    let mut found = None;
    for path in paths {
        let FieldPath::Protobuf { message, numbers } = path else {
            continue;
        };
        match numbers {
            Ok(numbers) if *found.get_or_insert(numbers) != numbers => {
                return Err(format!(
                    "the field has other numbers in {message} than in the topic's other records; {USE_HEADER}"
                ));
            }
            Ok(_) => {
                having.insert(message);
            }
            Err(why) => {
                lacking.insert(message, why);
            }
        }
    }
    match lacking.into_iter().find(|(message, _)| !having.contains(message)) {
        Some((_, why)) => Err(why.clone()),
        None => Ok(found.cloned()),
    }
}
