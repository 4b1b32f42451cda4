//! The flags that name keys, topics and partitions of a group.

use anabranch_core::key_text;
use anabranch_server::admin::model::{BrakeTarget, ListedPart, PartName};

use crate::number::number;
use crate::output;

#[derive(Debug, clap::Args)]
pub(super) struct PartArgs {
    /// Only this value of the group's ordering key, or else this record key, in all its topics: text, or 0x and its bytes in hexadecimal. The group must be enabled. Can be repeated.
    #[arg(
        long,
        value_name = "VALUE",
        allow_hyphen_values = true,
        conflicts_with = "topic"
    )]
    key: Vec<String>,
    /// Only this topic or partition. Can be repeated.
    #[arg(long, value_name = "NAME[:PARTITION]", value_parser = topic_part)]
    topic: Vec<PartName>,
}

impl PartArgs {
    /// Returns the parts that are named; none for the whole group.
    pub(super) fn names(&self) -> Vec<PartName> {
        let keys = self.key.iter().map(|key| PartName {
            key: Some(key_text::word(&key_text::parse(key))),
            ..PartName::default()
        });
        keys.chain(self.topic.iter().cloned()).collect()
    }
}

/// Returns the body of a request for these parts, or for the whole group if there is none.
///
/// Release 0.9.0 knows only a single part, and would take hexadecimal digits as text. It rejects a list.
pub(super) fn target(names: &[PartName], force: bool) -> BrakeTarget {
    let mut target = BrakeTarget {
        force,
        ..BrakeTarget::default()
    };
    match names {
        [] => {}
        [only] if only.key.as_deref().and_then(key_text::from_hex).is_none() => target.part = only.clone(),
        _ => {
            target.parts = Some(
                names
                    .iter()
                    .map(|name| ListedPart { name: name.clone() })
                    .collect(),
            );
        }
    }
    target
}

fn topic_part(text: &str) -> Result<PartName, String> {
    // A topic's name has no colon.
    let (topic, partition) = match text.split_once(':') {
        Some((topic, index)) => (topic, Some(number("a partition's number", 0..=i32::MAX)(index)?)),
        None => (text, None),
    };
    if topic.is_empty() {
        return Err("the name of the topic is empty".to_owned());
    }
    Ok(PartName {
        key: None,
        topic: Some(topic.to_owned()),
        partition,
    })
}

/// Returns the flag that names a part in a command that the user may paste, after a space.
pub(super) fn flag(name: &PartName) -> String {
    let (flag, value) = match (&name.key, &name.topic, name.partition) {
        (Some(key), ..) => ("--key", key.clone()),
        (None, Some(topic), Some(partition)) => ("--topic", format!("{topic}:{partition}")),
        (None, Some(topic), None) => ("--topic", topic.clone()),
        (None, None, _) => ("--key", "VALUE".to_owned()),
    };
    let separator = if value.starts_with('-') { '=' } else { ' ' };
    format!(" {flag}{separator}{}", output::word(&value))
}
