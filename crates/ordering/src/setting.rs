//! The value of `elastic.order.by`: entries `[TOPIC=]KEY`, separated by semicolons.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use crate::{OrderingKey, Source, SyntaxError};

/// The ordering keys of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OrderBy {
    by_topic: BTreeMap<String, OrderingKey>,
    of_other_topics: Option<OrderingKey>,
}

/// Returns the topic of an entry, and the text of its ordering key.
fn split_entry(entry: &str) -> (Option<&str>, &str) {
    match entry.split_once('=') {
        // An equals sign after a colon is part of a name.
        Some((topic, key)) if !topic.contains(':') => (Some(topic.trim()), key),
        _ => (None, entry),
    }
}

pub(crate) fn check_topic(topic: &str) -> Result<(), SyntaxError> {
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if topic.is_empty() || !topic.bytes().all(is_legal) {
        return Err(SyntaxError(format!("{topic:?} is not a topic name")));
    }
    Ok(())
}

/// Returns the text of the ordering key in the entry of a topic, or in the entry without a topic.
fn entry_text<'a>(setting: &'a str, topic: Option<&str>) -> Option<&'a str> {
    let mut entries = setting.split(';').map(split_entry);
    entries.find(|(named, _)| *named == topic).map(|(_, key)| key)
}

/// Returns whether an ordering key is not the record's key, and so can mean something else in each topic.
fn needs_trial(key: &OrderingKey) -> bool {
    key.sources() != [Source::Key]
}

impl OrderBy {
    /// Returns [`Self::of_topic`] of a valid setting, and parses only that entry.
    pub fn find(setting: &str, topic: &str) -> Option<OrderingKey> {
        let text = entry_text(setting, Some(topic)).or_else(|| entry_text(setting, None));
        text?.parse().ok()
    }

    /// Returns [`Self::inherited_by`] of a valid setting, and parses only that entry.
    pub fn find_inherited(setting: &str, topic: &str) -> Option<OrderingKey> {
        if entry_text(setting, Some(topic)).is_some() {
            return None;
        }
        entry_text(setting, None)?.parse().ok().filter(needs_trial)
    }

    /// Returns the ordering key that a topic has without an entry of its own, and that has to be tried on it.
    pub fn inherited_by(&self, topic: &str) -> Option<&OrderingKey> {
        self.of_other_topics()
            .filter(|key| needs_trial(key) && !self.by_topic.contains_key(topic))
    }

    /// Returns the ordering key of the entry without a topic.
    pub fn of_other_topics(&self) -> Option<&OrderingKey> {
        self.of_other_topics.as_ref()
    }

    /// Returns the ordering key of a topic; `None` if `elastic.order` alone applies.
    pub fn of_topic(&self, topic: &str) -> Option<&OrderingKey> {
        self.by_topic.get(topic).or(self.of_other_topics.as_ref())
    }

    /// Iterates over the entries with their topics. The one for all other topics is last.
    pub fn entries(&self) -> impl Iterator<Item = (Option<&str>, &OrderingKey)> {
        let named = self
            .by_topic
            .iter()
            .map(|(topic, key)| (Some(topic.as_str()), key));
        named.chain(self.of_other_topics.iter().map(|key| (None, key)))
    }

    /// Returns whether it has no entry.
    pub fn is_empty(&self) -> bool {
        self.entries().next().is_none()
    }

    fn add(&mut self, entry: &str) -> Result<(), SyntaxError> {
        let (earlier, subject) = match split_entry(entry) {
            (Some(topic), key) => {
                check_topic(topic)?;
                (self.by_topic.insert(topic.to_owned(), key.parse()?), topic)
            }
            (None, key) => (self.of_other_topics.replace(key.parse()?), "all topics"),
        };
        match earlier {
            Some(_) => Err(SyntaxError(format!(
                "there are two ordering keys for {subject}; separate alternatives with commas"
            ))),
            None => Ok(()),
        }
    }
}

impl FromStr for OrderBy {
    type Err = SyntaxError;

    fn from_str(text: &str) -> Result<Self, SyntaxError> {
        let mut setting = Self::default();
        if !text.trim().is_empty() {
            text.split(';').try_for_each(|entry| setting.add(entry))?;
        }
        Ok(setting)
    }
}

impl fmt::Display for OrderBy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries = self.entries().map(|(topic, key)| match topic {
            Some(topic) => format!("{topic}={key}"),
            None => key.to_string(),
        });
        f.write_str(&Vec::from_iter(entries).join(";"))
    }
}
