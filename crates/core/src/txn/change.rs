//! The durable changes of transactional ids, and their bytes.

use std::ops::RangeInclusive;

use super::Ending;
use crate::codec::{CodecError, Decoder, Encoder};
use crate::ids::LogId;
use crate::node::ProducerId;

/// The kinds of state entries that are a [`TxnChange`].
pub(crate) const TAGS: RangeInclusive<u8> = 32..=35;

/// One change of a transactional id. Times are wall-clock milliseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TxnChange {
    /// The id belongs to a new producer id or epoch, and has no open transaction.
    Init {
        /// The transactional id.
        id: String,
        /// Its producer id and epoch from now on.
        producer: ProducerId,
        /// The pair that the request named.
        previous: Option<ProducerId>,
        /// The timeout of its transactions, in milliseconds.
        timeout_ms: i32,
        /// When.
        at_ms: i64,
    },
    /// The open transaction gets partitions or a group. One begins if none is open.
    Add {
        /// The transactional id.
        id: String,
        /// The partitions.
        logs: Vec<LogId>,
        /// The group.
        group: Option<String>,
        /// When.
        at_ms: i64,
    },
    /// The transaction ends. The same bundle has a marker for each log that it wrote.
    End {
        /// The transactional id.
        id: String,
        /// How.
        ending: Ending,
        /// The producer id and epoch from now on.
        next: ProducerId,
        /// When.
        at_ms: i64,
    },
    /// The id has expired.
    Gone {
        /// The transactional id.
        id: String,
    },
}

impl TxnChange {
    /// Returns the transactional id that it changes.
    pub fn id(&self) -> &str {
        let (Self::Init { id, .. } | Self::Add { id, .. } | Self::End { id, .. } | Self::Gone { id }) = self;
        id
    }

    /// Writes the kind of the state entry and its fields.
    pub(crate) fn put(&self, e: &mut Encoder) {
        e.u8(match self {
            Self::Init { .. } => 32,
            Self::Add { .. } => 33,
            Self::End { .. } => 34,
            Self::Gone { .. } => 35,
        });
        e.str(self.id());
        match self {
            Self::Init {
                producer,
                previous,
                timeout_ms,
                at_ms,
                ..
            } => {
                put_producer(e, *producer);
                e.opt(*previous, put_producer);
                e.ivar(i64::from(*timeout_ms));
                e.ivar(*at_ms);
            }
            Self::Add {
                logs, group, at_ms, ..
            } => {
                e.list(logs, |e, log| e.uvar(u64::from(log.0)));
                e.opt(group.as_deref(), Encoder::str);
                e.ivar(*at_ms);
            }
            Self::End {
                ending, next, at_ms, ..
            } => {
                put_ending(e, *ending);
                put_producer(e, *next);
                e.ivar(*at_ms);
            }
            Self::Gone { .. } => {}
        }
    }

    /// Reads the fields of a state entry whose kind is one of [`TAGS`].
    pub(crate) fn get(tag: u8, d: &mut Decoder<'_>) -> Result<Self, CodecError> {
        let id = d.string()?;
        Ok(match tag {
            32 => Self::Init {
                id,
                producer: get_producer(d)?,
                previous: d.opt(get_producer)?,
                timeout_ms: d.ivar32()?,
                at_ms: d.ivar()?,
            },
            33 => Self::Add {
                id,
                logs: d.list(|d| d.uvar32().map(LogId))?,
                group: d.opt(Decoder::string)?,
                at_ms: d.ivar()?,
            },
            34 => Self::End {
                id,
                ending: get_ending(d)?,
                next: get_producer(d)?,
                at_ms: d.ivar()?,
            },
            _ => Self::Gone { id },
        })
    }
}

pub(super) fn put_producer(e: &mut Encoder, producer: ProducerId) {
    e.ivar(producer.id);
    e.ivar(i64::from(producer.epoch));
}

pub(super) fn get_producer(d: &mut Decoder<'_>) -> Result<ProducerId, CodecError> {
    Ok(ProducerId {
        id: d.ivar()?,
        epoch: d.ivar16()?,
    })
}

pub(super) fn put_ending(e: &mut Encoder, ending: Ending) {
    e.u8(match ending {
        Ending::Committed => 0,
        Ending::Aborted => 1,
        Ending::TimedOut => 2,
        Ending::Fenced => 3,
    });
}

pub(super) fn get_ending(d: &mut Decoder<'_>) -> Result<Ending, CodecError> {
    Ok(match d.u8()? {
        0 => Ending::Committed,
        1 => Ending::Aborted,
        2 => Ending::TimedOut,
        3 => Ending::Fenced,
        _ => return Err(d.invalid("not an ending of a transaction")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cursor::Plain;
    use crate::group::GroupChange;
    use crate::group::state::PendingOffset;
    use crate::ids::TopicId;
    use crate::meta::Command;

    #[test]
    fn every_kind_has_the_bytes_of_the_format_page_and_no_cut_of_it_is_valid() {
        let (id, at_ms) = (|| "tx".to_owned(), 1_000);
        let (producer, next) = (ProducerId { id: 7, epoch: 1 }, ProducerId { id: 7, epoch: 2 });
        let pending = PendingOffset {
            producer_id: 7,
            offset: Plain {
                offset: 5,
                ..Plain::default()
            },
        };
        let partitions = vec![((TopicId(*b"0123456789abcdef"), 1), vec![pending])];
        let init = TxnChange::Init {
            id: id(),
            producer: next,
            previous: Some(producer),
            timeout_ms: 60_000,
            at_ms,
        };
        let add = TxnChange::Add {
            id: id(),
            logs: vec![LogId(300)],
            group: Some("g".to_owned()),
            at_ms,
        };
        let end = TxnChange::End {
            id: id(),
            ending: Ending::TimedOut,
            next,
            at_ms,
        };
        let kinds = [
            ("TxnInit", Command::Txn(init)),
            ("TxnAdd", Command::Txn(add)),
            ("TxnEnd", Command::Txn(end)),
            ("TxnGone", Command::Txn(TxnChange::Gone { id: id() })),
            (
                "Pending",
                Command::Group(GroupChange::Pending {
                    group: "g".to_owned(),
                    partitions,
                }),
            ),
        ];
        let rows = kinds.map(|(name, command)| {
            let bytes = command.encode();
            assert!((0..bytes.len()).all(|cut| Command::decode(&bytes[..cut]).is_err()));
            assert_eq!(Command::decode(&bytes), Ok(command));
            let hex: Vec<String> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
            format!("| {name} | `{}` |\n", hex.join(" "))
        });
        let page = include_str!("../../../../docs/format/transactions.md");
        assert!(
            page.contains(&rows.concat()),
            "the page lacks these rows:\n{}",
            rows.concat()
        );
    }
}
