//! An entry of the decision log as it is kept: its bytes, and the little that each planning round asks about.
//!
//! A decoded entry is about eight times as large, so it exists only while somebody looks at it.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use super::decision::{Decision, How, Refusal, WhyNot};
use super::inputs::{DivideInputs, Inputs};
use super::log::{Ended, Entry, Settled};
use crate::codec::{CodecError, Decoder, Encoder};

/// An encoded entry with its number.
#[derive(Clone, Debug)]
pub struct StoredEntry {
    number: u64,
    /// The decision or refusal as a snapshot has it.
    encoded: Box<[u8]>,
    summary: Summary,
    /// `None` if its bytes give it back.
    decoded: Option<Box<Entry>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Summary {
    Decided {
        /// Whether a member has to revoke for its first move.
        revokes: bool,
        settled: Option<Settled>,
    },
    Refused {
        first_ms: i64,
        times: u64,
        /// See [`fingerprint`].
        fingerprint: u64,
    },
}

impl PartialEq for StoredEntry {
    fn eq(&self, other: &Self) -> bool {
        self.number == other.number && self.encoded == other.encoded && self.summary == other.summary
    }
}

impl Eq for StoredEntry {}

impl StoredEntry {
    pub(super) fn new(number: u64, entry: &Entry) -> Self {
        let encoded = match entry {
            Entry::Decided(decision) => decision.encode(),
            Entry::Refused { refusal, .. } => refusal.encode(),
        };
        let mut stored = Self::with_bytes(number, entry, encoded.into());
        // A caller outside the planner can build values that the decoder rejects.
        if stored.try_decode().as_ref() != Ok(entry) {
            stored.decoded = Some(Box::new(entry.clone()));
        }
        stored
    }

    fn with_bytes(number: u64, entry: &Entry, encoded: Box<[u8]>) -> Self {
        let summary = match entry {
            Entry::Decided(decision) => {
                let first = decision.change.moves.first();
                Summary::Decided {
                    revokes: first.is_some_and(|first| matches!(first.how, How::Divide | How::Regrant)),
                    settled: None,
                }
            }
            Entry::Refused {
                refusal,
                first_ms,
                times,
            } => Summary::Refused {
                first_ms: *first_ms,
                times: *times,
                fingerprint: fingerprint(refusal),
            },
        };
        Self {
            number,
            encoded,
            summary,
            decoded: None,
        }
    }

    /// Returns its number among all decisions of the broker.
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Decodes the entry, and keeps nothing.
    pub fn decode(&self) -> Cow<'_, Entry> {
        match &self.decoded {
            Some(entry) => Cow::Borrowed(&**entry),
            None => Cow::Owned(
                self.try_decode()
                    .expect("the bytes were decoded when the entry was stored"),
            ),
        }
    }

    fn try_decode(&self) -> Result<Entry, CodecError> {
        Ok(match self.summary {
            Summary::Decided { .. } => Entry::Decided(Decision::decode(&self.encoded)?),
            Summary::Refused { first_ms, times, .. } => Entry::Refused {
                refusal: Refusal::decode(&self.encoded)?,
                first_ms,
                times,
            },
        })
    }

    pub(super) fn bytes(&self) -> usize {
        self.encoded.len()
    }

    pub(super) fn is_refusal(&self) -> bool {
        matches!(self.summary, Summary::Refused { .. })
    }

    /// Returns whether it is a decision without a result.
    pub(crate) fn is_open(&self) -> bool {
        matches!(self.summary, Summary::Decided { settled: None, .. })
    }

    pub(super) fn settled(&self) -> Option<Settled> {
        match self.summary {
            Summary::Decided { settled, .. } => settled,
            Summary::Refused { .. } => None,
        }
    }

    pub(super) fn settle(&mut self, result: Settled) {
        if let Summary::Decided { settled, .. } = &mut self.summary {
            *settled = Some(result);
        }
    }

    /// Returns the milliseconds that the handover took, if it is a decision that revoked and was carried out.
    pub(crate) fn revocation_ms(&self) -> Option<u64> {
        let settled = self.settled().filter(|settled| settled.ended == Ended::Done)?;
        matches!(self.summary, Summary::Decided { revokes: true, .. }).then_some(settled.handover_ms)
    }

    /// Returns a test for the entries that say the same as a refusal. It decodes only those that are likely to.
    pub(super) fn repeated_by(new: &Refusal) -> impl Fn(&Self) -> bool {
        let wanted = fingerprint(new);
        move |stored| {
            matches!(stored.summary, Summary::Refused { fingerprint, .. } if fingerprint == wanted)
                && matches!(&*stored.decode(), Entry::Refused { refusal, .. } if is_same(refusal, new))
        }
    }

    /// Counts a repeat of a refusal, and keeps the newest numbers.
    pub(super) fn repeat(&mut self, refusal: Refusal) {
        if let Summary::Refused { first_ms, times, .. } = self.summary {
            let entry = Entry::Refused {
                refusal,
                first_ms,
                times: times.saturating_add(1),
            };
            *self = Self::new(self.number, &entry);
        }
    }

    pub(super) fn put(&self, e: &mut Encoder) {
        e.uvar(self.number);
        match self.summary {
            Summary::Decided { settled, .. } => {
                e.u8(1);
                e.bytes(&self.encoded);
                e.opt(settled.as_ref(), |e, settled| settled.put(e));
            }
            Summary::Refused { first_ms, times, .. } => {
                e.u8(2);
                e.ivar(first_ms);
                e.uvar(times);
                e.bytes(&self.encoded);
            }
        }
    }

    /// Reads an entry of a log with this format version. Also returns it decoded.
    pub(super) fn get(d: &mut Decoder<'_>, version: u64) -> Result<(Self, Entry), CodecError> {
        let number = d.uvar()?;
        match d.u8()? {
            1 => {
                let bytes = d.bytes()?;
                let entry = Entry::Decided(Decision::decode(bytes)?);
                let mut stored = Self::with_bytes(number, &entry, bytes.into());
                if version > 1
                    && let Some(settled) = d.opt(Settled::get)?
                {
                    stored.settle(settled);
                }
                Ok((stored, entry))
            }
            2 => {
                let first_ms = d.ivar()?;
                let times = d.uvar()?;
                let bytes = d.bytes()?;
                let entry = Entry::Refused {
                    refusal: Refusal::decode(bytes)?,
                    first_ms,
                    times,
                };
                Ok((Self::with_bytes(number, &entry, bytes.into()), entry))
            }
            tag => Err(CodecError::UnknownTag {
                at: d.position(),
                tag: u64::from(tag),
                what: "an entry of a decision log",
            }),
        }
    }
}

/// Returns a hash that is equal for two refusals if [`is_same`] holds. It is never stored.
fn fingerprint(refusal: &Refusal) -> u64 {
    let mut hasher = DefaultHasher::new();
    refusal.why_not.code().hash(&mut hasher);
    if let Some((of, owner)) = &refusal.about {
        (&of.name, of.partition, owner).hash(&mut hasher);
    }
    match &refusal.inputs {
        Inputs::Divide(inputs) => askers(inputs).hash(&mut hasher),
        Inputs::Grant(inputs) => (inputs.of.partition, inputs.slots.len()).hash(&mut hasher),
        Inputs::Slow(inputs) => (inputs.offer.of.partition, inputs.record.offset).hash(&mut hasher),
        _ => {}
    }
    hasher.finish()
}

/// Whether it says the same, but for numbers and times.
fn is_same(old: &Refusal, new: &Refusal) -> bool {
    // One reason to exclude a topic or a member can follow another, and each has its own cure.
    let is_other_exclusion = matches!(old.why_not, WhyNot::Excluded { .. } | WhyNot::Ineligible { .. })
        && old.why_not != new.why_not;
    old.why_not.code() == new.why_not.code()
        && !is_other_exclusion
        && old.about == new.about
        && same_askers(&old.inputs, &new.inputs)
}

fn same_askers(old: &Inputs, new: &Inputs) -> bool {
    match (old, new) {
        (Inputs::Divide(old), Inputs::Divide(new)) => askers(old) == askers(new),
        (Inputs::Grant(old), Inputs::Grant(new)) => old.of == new.of && old.slots == new.slots,
        (Inputs::Slow(old), Inputs::Slow(new)) => old.offer.of == new.offer.of && old.record == new.record,
        _ => false,
    }
}

fn askers(inputs: &DivideInputs) -> BTreeSet<&str> {
    inputs.needy.iter().map(|needy| needy.id.as_str()).collect()
}
