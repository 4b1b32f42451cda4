//! An ordering key, and the slot that it gives a record.

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use anabranch_wire::batch::Record;
use anabranch_wire::slot::{Slot, key_tag, slot_of_key};

use crate::{SOURCES_MAX, Source, SyntaxError, TEXT_BYTES_MAX};

const MISSING_SLOT: Slot = Slot::new(0).expect("there are more slots");
const LOWEST_VALUE_SLOT: Slot = Slot::new(1).expect("there are more slots");

/// Returns the slot of the records whose ordering key has `value`.
///
/// Records without a value have slot 0 to themselves, so that a count by slot counts them too.
pub fn slot_of(value: Option<&[u8]>) -> Slot {
    value.map_or(MISSING_SLOT, |value| slot_of_key(value).max(LOWEST_VALUE_SLOT))
}

/// The sources that are tried in turn for the value by which a record is ordered. Cheap to clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct OrderingKey(Arc<Alternatives>);

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Alternatives {
    text: String,
    sources: Vec<Source>,
}

fn text_of(sources: impl Iterator<Item = impl ToString>) -> String {
    Vec::from_iter(sources.map(|source| source.to_string())).join(",")
}

impl OrderingKey {
    /// Returns the ordering key with these alternatives.
    ///
    /// # Errors
    /// Those of parsing its text.
    pub fn new(sources: Vec<Source>) -> Result<Self, SyntaxError> {
        text_of(sources.into_iter()).parse()
    }

    /// Returns its canonical text, which is printable ASCII.
    pub fn as_str(&self) -> &str {
        &self.0.text
    }

    /// Returns its alternatives, in the order in which they are tried.
    pub fn sources(&self) -> &[Source] {
        &self.0.sources
    }

    /// Returns whether records with equal keys have equal values, as a compacted topic needs.
    pub fn reads_only_key(&self) -> bool {
        self.sources().iter().all(Source::reads_key)
    }

    /// Returns whether an alternative is a Protobuf field, whose numbers mean something only within one message.
    pub fn reads_protobuf(&self) -> bool {
        let mut sources = self.sources().iter();
        sources.any(|source| matches!(source, Source::Protobuf(..)))
    }

    /// Returns the value of the first alternative that a record has; `None` if it has none.
    pub fn extract<'a>(&self, record: &Record<'a>) -> Option<Cow<'a, [u8]>> {
        self.find(record).map(|(_, value)| value)
    }

    /// Returns the position of that alternative in [`Self::sources`], and its value.
    pub fn find<'a>(&self, record: &Record<'a>) -> Option<(usize, Cow<'a, [u8]>)> {
        let mut sources = self.sources().iter().enumerate();
        sources.find_map(|(alternative, source)| Some((alternative, source.extract(record).ok()?)))
    }

    /// Returns the slot of a record.
    pub fn slot(&self, record: &Record<'_>) -> Slot {
        slot_of(self.extract(record).as_deref())
    }

    /// Returns the [`key_tag`] of a record's value; 0 if it has none.
    pub fn tag(&self, record: &Record<'_>) -> u16 {
        self.extract(record).map_or(0, |value| key_tag(Some(&value), 0))
    }
}

impl FromStr for OrderingKey {
    type Err = SyntaxError;

    fn from_str(text: &str) -> Result<Self, SyntaxError> {
        let count = text.split(',').count();
        if count > SOURCES_MAX {
            return Err(SyntaxError(format!(
                "an ordering key has {count} alternatives, and the most is {SOURCES_MAX}"
            )));
        }
        let sources: Vec<Source> = text.split(',').map(str::parse).collect::<Result<_, _>>()?;
        let text = text_of(sources.iter());
        if text.len() > TEXT_BYTES_MAX {
            return Err(SyntaxError(format!(
                "an ordering key has {} bytes, and the most is {TEXT_BYTES_MAX}",
                text.len()
            )));
        }
        Ok(Self(Arc::new(Alternatives { text, sources })))
    }
}

impl std::hash::Hash for OrderingKey {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.as_str().hash(state);
    }
}

impl fmt::Display for OrderingKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for OrderingKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
