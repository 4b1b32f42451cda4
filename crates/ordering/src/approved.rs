//! The value of `elastic.order.messages`: the Protobuf messages that an ordering key's field numbers are meant for.
//!
//! Its entries are `TOPIC=KEY MESSAGE...`, separated by semicolons. A topic whose records name no schema has no message.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use crate::setting::check_topic;
use crate::{MessageType, OrderingKey, SyntaxError};

/// The approved messages of each topic that was sampled, oldest first, with the ordering key that they are approved for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ApprovedMessages(pub(crate) BTreeMap<String, (OrderingKey, Vec<MessageType>)>);

impl ApprovedMessages {
    /// The name of the group setting.
    pub const SETTING: &str = "elastic.order.messages";

    /// The most messages of one topic. Producers choose them.
    pub const MAX: usize = 256;

    /// Returns the messages that a setting has for an ordering key in a topic, and parses only that entry.
    pub fn find(setting: &str, topic: &str, key: &OrderingKey) -> Option<Vec<MessageType>> {
        let mut entries = setting.split(';');
        let entry = entries.find_map(|entry| entry.strip_prefix(topic)?.strip_prefix('='))?;
        let mut words = entry.split(' ');
        words.next().filter(|approved| *approved == key.as_str())?;
        words.map(MessageType::from_code).collect()
    }
}

impl FromStr for ApprovedMessages {
    type Err = SyntaxError;

    fn from_str(text: &str) -> Result<Self, SyntaxError> {
        let mut all = Self::default();
        for entry in text.split(';').filter(|_| !text.is_empty()) {
            let (topic, rest) = entry.split_once('=').unwrap_or((entry, ""));
            check_topic(topic)?;
            let key: OrderingKey = rest.split(' ').next().unwrap_or_default().parse()?;
            let messages = Self::find(entry, topic, &key).ok_or_else(|| {
                SyntaxError(format!(
                    "the entry of {topic} must be like {topic}={key} 0:000000000100"
                ))
            })?;
            if all.0.insert(topic.to_owned(), (key, messages)).is_some() {
                return Err(SyntaxError(format!("there are two entries for {topic}")));
            }
        }
        Ok(all)
    }
}

impl fmt::Display for ApprovedMessages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        for (topic, (key, messages)) in &self.0 {
            write!(f, "{separator}{topic}={key}")?;
            for message in messages {
                write!(f, " {}", message.code())?;
            }
            separator = ";";
        }
        Ok(())
    }
}
