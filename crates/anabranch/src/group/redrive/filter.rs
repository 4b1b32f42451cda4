//! Which letters a redrive is for.

use std::ops::RangeInclusive;

use anabranch_core::key_text;

use super::letter::Letter;
use crate::ambiguous::printed_partition;
use crate::number::parse_grouped;
use crate::time::{now_ms, parse_time_ms};

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Filters")]
pub(super) struct Filter {
    /// Only letters that were written at this time or later, as in 2026-01-31T12:00:00Z or -2h.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = time)]
    since: Option<i64>,
    /// Only letters that were written before this time.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = time)]
    until: Option<i64>,
    /// Only records with this key: text, or 0x and its bytes in hexadecimal.
    #[arg(long)]
    key: Option<String>,
    /// Only records of this topic, or of one of its partitions.
    #[arg(long, value_name = "TOPIC[:PARTITION]", value_parser = source)]
    topic: Option<Source>,
    /// Only records at this offset of their partition, or at these: 17, 17-42, 17-.
    #[arg(long, value_name = "FROM[-TO]", value_parser = offsets)]
    offset: Option<RangeInclusive<i64>>,
}

#[derive(Clone, Debug)]
struct Source {
    topic: String,
    partition: Option<i32>,
}

fn time(text: &str) -> Result<i64, String> {
    parse_time_ms(text, now_ms())
}

fn source(text: &str) -> Result<Source, String> {
    let (topic, partition) = match text.split_once(':') {
        Some((topic, index)) => (topic, index.parse().ok().filter(|index| *index >= 0).map(Some)),
        None => (text, Some(None)),
    };
    let partition = partition.filter(|_| !topic.is_empty());
    Ok(Source {
        topic: topic.to_owned(),
        partition: partition.ok_or("expected a topic, or a topic and a partition as in orders:0")?,
    })
}

fn offsets(text: &str) -> Result<RangeInclusive<i64>, String> {
    let (from, to) = text.split_once('-').unwrap_or((text, text));
    let to = if to.is_empty() {
        Some(i64::MAX)
    } else {
        parse_grouped(to)
    };
    match (parse_grouped(from), to) {
        (Some(from), Some(to)) if from <= to => Ok(from..=to),
        _ => Err("expected an offset, or the first and the last as in 17-42".to_owned()),
    }
}

impl Filter {
    /// Says how the filters were understood that may be why nothing has matched.
    pub(super) fn doubts(&self) -> impl Iterator<Item = String> {
        let key = self.key.as_ref().filter(|key| key_text::from_hex(key).is_none()).map(|_| {
            "note: --key is compared as UTF-8 text; for a binary number, Avro or JSON, give 0x and its bytes, or use --offset"
                .to_owned()
        });
        let whole = self.topic.as_ref().filter(|source| source.partition.is_none());
        let topic = whole.and_then(|source| printed_partition(&source.topic)).map(|(topic, index)| {
            format!("note: --topic {topic}-{index} is taken as a topic; for a partition, write {topic}:{index}")
        });
        key.into_iter().chain(topic)
    }

    /// Returns whether a letter matches, as far as that is known before its record is read.
    pub(super) fn may_match(&self, letter: &Letter) -> bool {
        let is_of = |source: &Source| {
            source.topic == letter.source.topic
                && source
                    .partition
                    .is_none_or(|index| index == letter.source.partition)
        };
        self.since.is_none_or(|ms| letter.written_ms >= ms)
            && self.until.is_none_or(|ms| letter.written_ms < ms)
            && self.topic.as_ref().is_none_or(is_of)
            && self
                .offset
                .as_ref()
                .is_none_or(|offsets| offsets.contains(&letter.source_offset))
            && (letter.record.is_none() || self.has_key(letter))
    }

    pub(super) fn has_key(&self, letter: &Letter) -> bool {
        self.key
            .as_ref()
            .is_none_or(|key| letter.key().is_some_and(|bytes| key_text::selects(key, bytes)))
    }
}
