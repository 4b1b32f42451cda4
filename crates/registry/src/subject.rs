//! Relates a key or value to the subjects of the registry: which context its id is from, and whether it has
//! an id.
//!
//! Plain data can look framed. The eight bytes of the number 25,212,470 are a zero, the id 1, and three bytes
//! that many schemas can read. So for the lengths that plain data has, the schema's subjects decide.

use crate::Part;
use crate::framing::{Frame, SchemaId};

/// What bytes that look framed may be instead.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Doubt {
    /// Eight bytes.
    Number,
    /// A key of 16 bytes: two numbers, or a number and the start of its window in Kafka Streams.
    Pair,
}

/// A request for a schema. Equal ones get the same response.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Lookup {
    pub(crate) id: SchemaId,
    pub(crate) part: Part,
    /// `None` for a GUID, which is the same in all contexts.
    pub(crate) topic: Option<String>,
    pub(crate) doubt: Option<Doubt>,
}

impl Lookup {
    pub(crate) fn of(frame: &Frame<'_>, part: Part, topic: &str) -> Self {
        let topic = matches!(frame.id, SchemaId::Id(_)).then_some(topic);
        let doubt = match (frame.prefixed_length(), part) {
            (Some(8), _) => Some(Doubt::Number),
            (Some(16), Part::Key) => Some(Doubt::Pair),
            _ => None,
        };
        Self {
            id: frame.id,
            part,
            topic: topic.map(str::to_owned),
            doubt: doubt.filter(|_| topic.is_some()),
        }
    }

    /// Returns the subject that serializers use by default.
    pub(crate) fn subject(&self) -> Option<String> {
        let suffix = match self.part {
            Part::Key => "key",
            Part::Value => "value",
        };
        Some(format!("{}-{suffix}", self.topic.as_ref()?))
    }

    /// Checks that the bytes are to be read with a schema that has these subjects. The error is the reason
    /// for the doubt.
    pub(crate) fn check(&self, subjects: &[String]) -> Result<(), String> {
        let (Some(doubt), Some(own)) = (self.doubt, self.subject()) else {
            return Ok(());
        };
        let names = || subjects.iter().map(|subject| split_context(subject).1);
        // Plain 8-byte keys are so common that only the topic's own subject outweighs them.
        let needs_own = doubt == Doubt::Number && self.part == Part::Key;
        let may_be_own = subjects.is_empty() || names().any(|name| self.may_be_by_record_name(name));
        if names().any(|name| name == own) || (may_be_own && !needs_own) {
            return Ok(());
        }
        let plain = match doubt {
            Doubt::Number => "8 bytes may be a plain number",
            Doubt::Pair => "16 bytes may be two plain numbers",
        };
        Err(format!(
            "these {plain}, since the registry does not list the schema under {own}; if it is theirs, register it there"
        ))
    }

    /// Returns whether a subject is `RECORD` or this topic's `TOPIC-RECORD`, as the other strategies name
    /// them.
    fn may_be_by_record_name(&self, subject: &str) -> bool {
        match subject.rsplit_once('-') {
            None => true,
            Some((_, "key" | "value")) => false,
            Some((topic, _)) => Some(topic) == self.topic.as_deref(),
        }
    }
}

/// Splits `:.CONTEXT:NAME` before the name. The default context is empty.
pub(crate) fn split_context(subject: &str) -> (&str, &str) {
    let name = subject.strip_prefix(":.").and_then(|rest| rest.split_once(':'));
    subject.split_at(name.map_or(0, |(_, name)| subject.len() - name.len()))
}
