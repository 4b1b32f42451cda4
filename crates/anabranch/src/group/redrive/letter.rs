//! What a dead letter says of its record, and the headers with which that record goes back.

use anabranch_core::share::REDRIVE_GROUP_HEADER;

use crate::client::TopicPartition;
use crate::record::{Header, Received, Record};

const LETTER_PREFIX: &str = "__dlq.errors.";
const MARK_PREFIX: &str = "__dlq.redrive.";

/// Names the partition and offset of the letter, by which a later run finds out what an interrupted one has sent.
const LETTER_MARK: &str = "__dlq.redrive.letter";

/// One dead letter of the group.
pub(super) struct Letter {
    /// Its offset in the dead-letter topic.
    pub(super) offset: i64,
    /// When it was written, in milliseconds since 1970.
    pub(super) written_ms: i64,
    pub(super) source: TopicPartition,
    pub(super) source_offset: i64,
    /// `None` in a letter of release 0.3.0, which also lacks the next two.
    pub(super) topic_id: Option<String>,
    pub(super) source_timestamp_ms: Option<i64>,
    /// Whether `read_committed` readers could not see the record when the letter was written.
    pub(super) was_uncommitted: bool,
    /// The copy; later the record from its topic, if the letter has none.
    pub(super) record: Option<Record>,
}

/// Returns the last header of this name as text. Those of a copied record come before the letter's own.
fn header<'a>(record: &Received<'a>, prefix: &str, name: &str) -> Option<&'a str> {
    let mut headers = record.headers.iter();
    let (_, value) = headers.rfind(|(key, _)| key.strip_prefix(prefix) == Some(name))?;
    std::str::from_utf8((*value)?).ok()
}

/// Copies a record without the headers of a letter.
pub(super) fn copy_of(record: &Received<'_>) -> Record {
    let own = record
        .headers
        .iter()
        .filter(|(key, _)| !key.starts_with(LETTER_PREFIX));
    Record {
        key: record.key.map(<[u8]>::to_vec),
        value: record.value.map(<[u8]>::to_vec),
        headers: Vec::from_iter(own.map(|(key, value)| Header {
            key: (*key).to_owned(),
            value: value.map(<[u8]>::to_vec),
        })),
        timestamp_ms: record.timestamp_ms,
        partition: None,
    }
}

/// Returns whether a record of the dead-letter topic is a letter of this group.
pub(super) fn is_of(record: &Received<'_>, group: &str) -> bool {
    header(record, LETTER_PREFIX, "group") == Some(group)
}

/// Returns the offset of the letter in this partition for which a redrive of this group has sent a record.
pub(super) fn sent_for(record: &Received<'_>, group: &str, partition: i32) -> Option<i64> {
    header(record, REDRIVE_GROUP_HEADER, "").filter(|named| *named == group)?;
    let (index, offset) = header(record, LETTER_MARK, "")?.split_once(':')?;
    offset.parse().ok().filter(|_| index.parse() == Ok(partition))
}

fn text_header(key: &str, value: &str) -> Header {
    Header {
        key: key.to_owned(),
        value: Some(value.into()),
    }
}

impl Letter {
    /// Reads a letter. Returns `None` unless its headers name a record.
    pub(super) fn parse(letter: &Received<'_>) -> Option<Self> {
        let field = |name| header(letter, LETTER_PREFIX, name);
        Some(Self {
            offset: letter.offset,
            written_ms: letter.timestamp_ms.unwrap_or(0),
            source: TopicPartition {
                topic: field("topic")?.to_owned(),
                partition: field("partition")?.parse().ok().filter(|index| *index >= 0)?,
            },
            source_offset: field("offset")?
                .parse()
                .ok()
                .filter(|offset| (0..i64::MAX).contains(offset))?,
            topic_id: field("topic.id").map(str::to_owned),
            source_timestamp_ms: field("timestamp").and_then(|text| text.parse().ok()),
            was_uncommitted: field("uncommitted").is_some(),
            record: letter.key.or(letter.value).map(|_| copy_of(letter)),
        })
    }

    pub(super) fn key(&self) -> Option<&[u8]> {
        self.record.as_ref()?.key.as_deref()
    }

    /// Returns whether the record that is at its offset now is the one that it was written for.
    pub(super) fn is_for(&self, found: &Record) -> bool {
        let timestamp_ms = found.timestamp_ms.unwrap_or(-1);
        match (&self.record, self.source_timestamp_ms) {
            (Some(copy), _) => (&copy.key, &copy.value) == (&found.key, &found.value),
            (None, Some(expected_ms)) => timestamp_ms == expected_ms,
            (None, None) => self.topic_id.is_some() || timestamp_ms <= self.written_ms,
        }
    }

    /// Returns the headers with which its record goes back: the record's own, the two marks that a redrive needs, and those
    /// that say where and when it was first written. Also returns how many of them are needed.
    pub(super) fn headers(&self, group: &str, letter_partition: i32) -> (Vec<Header>, usize) {
        let all = self.record.iter().flat_map(|record| &record.headers);
        let (marks, mut headers): (Vec<Header>, Vec<Header>) = all
            .cloned()
            .partition(|header| header.key.starts_with(MARK_PREFIX));
        headers.push(text_header(REDRIVE_GROUP_HEADER, group));
        headers.push(text_header(
            LETTER_MARK,
            &format!("{letter_partition}:{}", self.offset),
        ));
        let needed = headers.len();
        let origin = [
            ("topic", Some(self.source.topic.clone())),
            ("partition", Some(self.source.partition.to_string())),
            ("offset", Some(self.source_offset.to_string())),
            ("timestamp", self.source_timestamp_ms.map(|ms| ms.to_string())),
        ];
        for (name, value) in origin {
            let key = format!("{MARK_PREFIX}{name}");
            // A record that goes back again keeps its first origin.
            let first = marks.iter().find(|mark| mark.key == key).cloned();
            headers.extend(first.or_else(|| Some(text_header(&key, &value?))));
        }
        (headers, needed)
    }
}
