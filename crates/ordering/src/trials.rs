//! The value of `elastic.order.trials`: where the entry without a topic of `elastic.order.by` was tried.
//!
//! It is that ordering key, and then `TOPIC=RESULT` for each topic, separated by semicolons.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use crate::setting::check_topic;
use crate::{OrderingKey, SyntaxError};

/// What a sample of a topic has shown about an ordering key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrialResult {
    /// It had no sign, or only accepted ones.
    Passed,
    /// It had no sign, but few records. That holds until the sum of the topic's end offsets exceeds this number.
    PassedUpTo(u64),
    /// It had a sign.
    Rejected,
}

impl TrialResult {
    /// Returns whether no later sample replaces it.
    pub fn is_final(self) -> bool {
        !matches!(self, Self::PassedUpTo(_))
    }
}

impl FromStr for TrialResult {
    type Err = SyntaxError;

    fn from_str(text: &str) -> Result<Self, SyntaxError> {
        let up_to = || Some(Self::PassedUpTo(text.strip_prefix("passed:")?.parse().ok()?));
        match text {
            "passed" => Ok(Self::Passed),
            "rejected" => Ok(Self::Rejected),
            _ => up_to().ok_or_else(|| SyntaxError(format!("{text:?} is not passed, passed:N or rejected"))),
        }
    }
}

impl fmt::Display for TrialResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Passed => f.write_str("passed"),
            Self::PassedUpTo(ends) => write!(f, "passed:{ends}"),
            Self::Rejected => f.write_str("rejected"),
        }
    }
}

/// The results of one ordering key, by topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Trials {
    pub(crate) key: Option<OrderingKey>,
    pub(crate) by_topic: BTreeMap<String, TrialResult>,
}

impl Trials {
    /// The name of the group setting.
    pub const SETTING: &str = "elastic.order.trials";

    /// Returns the result that a setting has for an ordering key in a topic, and parses only that entry.
    pub fn find(setting: &str, topic: &str, key: &OrderingKey) -> Option<TrialResult> {
        let mut entries = setting.split(';');
        entries.next().filter(|tried| *tried == key.as_str())?;
        let result = entries.find_map(|entry| entry.strip_prefix(topic)?.strip_prefix('='));
        result?.parse().ok()
    }
}

impl FromStr for Trials {
    type Err = SyntaxError;

    fn from_str(text: &str) -> Result<Self, SyntaxError> {
        let mut trials = Self::default();
        let mut entries = text.split(';');
        let Some(tried) = entries.next().filter(|_| !text.is_empty()) else {
            return Ok(trials);
        };
        let key: OrderingKey = tried.parse()?;
        if key.as_str() != tried {
            return Err(SyntaxError(format!("it must begin with {key}")));
        }
        trials.key = Some(key);
        for entry in entries {
            let (topic, result) = entry.split_once('=').unwrap_or((entry, ""));
            check_topic(topic)?;
            if trials
                .by_topic
                .insert(topic.to_owned(), result.parse()?)
                .is_some()
            {
                return Err(SyntaxError(format!("there are two results for {topic}")));
            }
        }
        Ok(trials)
    }
}

/// Writes nothing if there is no result.
impl fmt::Display for Trials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(key) = self.key.as_ref().filter(|_| !self.by_topic.is_empty()) else {
            return Ok(());
        };
        write!(f, "{key}")?;
        let mut entries = self.by_topic.iter();
        entries.try_for_each(|(topic, result)| write!(f, ";{topic}={result}"))
    }
}
