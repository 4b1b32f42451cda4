//! The bytes of decisions and refusals, in the building blocks of [`crate::codec`]; `docs/format/state.md` has the table.
//!
//! Strings come once, in a list at the front: member ids and topic names are repeated in inputs, moves and loads. Every
//! value has one form. What is read is checked: the bytes may come from a damaged file.

mod cause;
mod change;
mod inputs;
mod parts;
mod version_1;

use std::collections::{BTreeMap, BTreeSet};

use super::decision::{Decision, Refusal};
use super::inputs::Inputs;
use crate::codec::{CodecError, Decoder, Encoder};

/// The format version of refusals.
const REFUSAL_VERSION: u64 = 1;

/// The newest format version of decisions.
const DECISION_VERSION: u64 = 2;

/// The format version of a decision. A decision keeps it, and so its bytes, in every snapshot and transfer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Version {
    /// It has no field for the cause, and always has inputs. These stand in for those of a decision without any.
    One {
        stand_in: Option<Inputs>,
    },
    Two,
}

/// What one read gives.
type Read<T> = Result<T, CodecError>;

/// Writes an entry; strings go into the table.
#[derive(Default)]
struct Writer {
    e: Encoder,
    names: Vec<String>,
    known: BTreeMap<String, u64>,
}

impl Writer {
    fn name(&mut self, name: &str) {
        let number = self.known.get(name).copied().unwrap_or_else(|| {
            let next = self.names.len() as u64;
            self.known.insert(name.to_owned(), next);
            self.names.push(name.to_owned());
            next
        });
        self.e.uvar(number);
    }

    /// A list; the values are written with the writer itself, so that their strings go into the same table.
    fn list<T>(&mut self, values: &[T], mut put: impl FnMut(&mut Self, &T)) {
        self.e.len(values.len());
        for value in values {
            put(self, value);
        }
    }

    fn opt<T>(&mut self, value: Option<&T>, put: impl FnOnce(&mut Self, &T)) {
        self.e.bool(value.is_some());
        if let Some(value) = value {
            put(self, value);
        }
    }

    /// Version, table and body together.
    fn finish(self, version: u64) -> Vec<u8> {
        let mut all = Encoder::new();
        all.uvar(version);
        all.list(&self.names, |e, name| e.str(name));
        let mut bytes = all.into_bytes();
        bytes.extend_from_slice(&self.e.into_bytes());
        bytes
    }
}

/// Reads an entry; strings come out of the table.
struct Reader<'a> {
    d: Decoder<'a>,
    version: u64,
    names: Vec<&'a str>,
    /// How many of them have been met: they are numbered in the order in which they come.
    met: usize,
}

impl<'a> Reader<'a> {
    fn new(bytes: &'a [u8], newest: u64) -> Read<Self> {
        let mut d = Decoder::new(bytes);
        let found = d.uvar()?;
        if !(1..=newest).contains(&found) {
            return Err(match found {
                0 => d.invalid("a format version of 0"),
                _ => CodecError::Newer {
                    what: "a decision",
                    found,
                    known: newest,
                },
            });
        }
        let names = d.list(Decoder::str)?;
        let distinct: BTreeSet<&str> = names.iter().copied().collect();
        if distinct.len() < names.len() {
            return Err(d.invalid("a string comes twice in the table"));
        }
        Ok(Self {
            d,
            version: found,
            names,
            met: 0,
        })
    }

    fn name(&mut self) -> Read<String> {
        let number = usize::try_from(self.d.uvar()?).unwrap_or(usize::MAX);
        if number > self.met {
            return Err(self.d.invalid("a string is named out of turn"));
        }
        self.met = self.met.max(number + 1);
        match self.names.get(number) {
            Some(name) => Ok((*name).to_owned()),
            None => Err(self.d.invalid("a string is not in the table")),
        }
    }

    fn list<T>(&mut self, mut get: impl FnMut(&mut Self) -> Read<T>) -> Read<Vec<T>> {
        let count = self.d.uvar()?;
        if count > self.d.remaining() as u64 {
            return Err(self.d.invalid("a count exceeds the bytes that are left"));
        }
        let mut values = Vec::with_capacity(count.min(64) as usize);
        for _ in 0..count {
            values.push(get(self)?);
        }
        Ok(values)
    }

    fn opt<T>(&mut self, get: impl FnOnce(&mut Self) -> Read<T>) -> Read<Option<T>> {
        if self.d.bool()? {
            get(self).map(Some)
        } else {
            Ok(None)
        }
    }

    fn u32(&mut self) -> Read<u32> {
        self.d.uvar32()
    }

    fn u16(&mut self) -> Read<u16> {
        let value = self.d.uvar()?;
        u16::try_from(value).map_err(|_| self.d.invalid("a number exceeds 16 bits"))
    }

    fn unknown(&self, what: &'static str, tag: u8) -> CodecError {
        CodecError::UnknownTag {
            at: self.d.position(),
            tag: u64::from(tag),
            what,
        }
    }

    fn finish(&self) -> Read<()> {
        if self.met < self.names.len() {
            return Err(self.d.invalid("a string of the table is not used"));
        }
        self.d.finish()
    }
}

/// The words that have numbers, for tests.
#[cfg(test)]
pub(super) fn words() -> (
    &'static [super::Kind],
    &'static [super::Why],
    &'static [super::How],
) {
    (&change::KINDS, &change::WHYS, &change::HOWS)
}

/// Iterates over the causes that this release knows, each with its number, for tests.
#[cfg(test)]
pub(super) fn causes() -> impl Iterator<Item = (u8, super::Cause)> {
    cause::NUMBERS.into_iter()
}

/// Every reason for a refusal, with nothing in it, for tests.
#[cfg(test)]
pub(super) fn why_nots() -> Vec<super::WhyNot> {
    let of_number = |number: u8| {
        let mut w = Writer::default();
        w.name("");
        let bytes = [w.finish(REFUSAL_VERSION), vec![number], vec![0; 16]].concat();
        let mut r = Reader::new(&bytes, REFUSAL_VERSION).ok()?;
        r.name().ok()?;
        change::get_why_not(&mut r).ok()
    };
    (0..=u8::MAX).map_while(of_number).collect()
}

impl Decision {
    /// The decision as bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut w = Writer::default();
        w.e.ivar(self.at_ms);
        change::put(&mut w, &self.change);
        match &self.version {
            Version::One { stand_in } => {
                if let Some(inputs) = stand_in.as_ref().or(self.inputs.as_ref()) {
                    inputs::put(&mut w, inputs);
                }
                w.finish(1)
            }
            Version::Two => {
                w.e.u8(cause::number(self.cause));
                w.opt(self.inputs.as_ref(), inputs::put);
                w.finish(DECISION_VERSION)
            }
        }
    }

    /// Returns the decision as a deployment at this data format stores it.
    pub(in crate::elastic) fn for_data_format(self, format: u32) -> Self {
        if format >= crate::data_format::CAUSES {
            return self;
        }
        let inputs = self
            .inputs
            .unwrap_or_else(|| version_1::stand_in(self.cause, &self.change));
        version_1::recognise(self.at_ms, self.change, inputs)
    }

    /// Reads a decision back.
    pub fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        let mut r = Reader::new(bytes, DECISION_VERSION)?;
        let at_ms = r.d.ivar()?;
        let change = change::get(&mut r)?;
        let decision = if r.version == 1 {
            version_1::recognise(at_ms, change, inputs::get(&mut r)?)
        } else {
            let cause = cause::of_number(r.d.u8()?);
            Self::new(at_ms, cause, change, r.opt(inputs::get)?)
        };
        r.finish()?;
        Ok(decision)
    }
}

impl Refusal {
    /// The refusal as bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut w = Writer::default();
        w.e.ivar(self.at_ms);
        change::put_why_not(&mut w, &self.why_not);
        w.opt(self.about.as_ref(), |w, (of, owner)| {
            parts::put_partition(w, of);
            w.name(owner);
        });
        inputs::put(&mut w, &self.inputs);
        w.finish(REFUSAL_VERSION)
    }

    /// Reads a refusal back.
    pub fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        let mut r = Reader::new(bytes, REFUSAL_VERSION)?;
        let refusal = Self {
            at_ms: r.d.ivar()?,
            why_not: change::get_why_not(&mut r)?,
            about: r.opt(|r| Ok((parts::get_partition(r)?, r.name()?)))?,
            inputs: inputs::get(&mut r)?,
        };
        r.finish()?;
        Ok(refusal)
    }
}
