//! Searching the partitions of a topic, and producing one record.

use serde::{Deserialize, Serialize};

use super::Message;

/// A search of a topic. A record must match every filter that is given. One request reads a bounded number of records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SearchRequest {
    /// Text that the key contains, in any case.
    pub key: Option<String>,
    /// Whether `key` is the whole key: as text, as `0x` and its bytes in hexadecimal, or as its schema decodes it.
    pub exact_key: bool,
    /// Text that the value contains, in any case.
    pub value: Option<String>,
    /// The exact name of a header.
    pub header_name: Option<String>,
    /// Text that the value of that header contains, in any case; of any header without `header_name`.
    pub header_value: Option<String>,
    /// Whether the oldest records come first instead of the newest.
    pub oldest_first: bool,
    /// Only this partition.
    pub partition: Option<i32>,
    /// Only records from this offset on. A slice offset counts as its log offset.
    pub offset: Option<i64>,
    /// Only records from the first one on that is not older than this, in milliseconds since 1970.
    pub time_ms: Option<i64>,
    /// The `remaining` or `tail` of an earlier response. Excludes `partition`, `offset` and `time_ms`.
    pub ranges: Option<Vec<SearchRange>>,
    /// The most records to return: 1 to 500, 50 if absent.
    pub limit: Option<usize>,
    /// The most bytes to return of each key, value and header: up to 65,536, 4,096 if absent.
    pub bytes: Option<usize>,
}

/// Offsets of a partition that are to be searched.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SearchRange {
    /// The partition.
    pub partition: i32,
    /// The first offset.
    pub start: i64,
    /// The offset after the last; absent for the end of the partition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end: Option<i64>,
    /// The timestamp that the search has reached in this partition; absent before its first record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_ms: Option<i64>,
}

/// One step of a search.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SearchResponse {
    /// The matching records: by offset within a partition, by timestamp between partitions.
    pub records: Vec<FoundRecord>,
    /// The `ranges` that continue the search; empty when it is complete.
    pub remaining: Vec<SearchRange>,
    /// The `ranges` that find records produced after this request: one for each range that had no `end`.
    pub tail: Vec<SearchRange>,
    /// How many offsets this step has taken off the ranges.
    pub searched: u64,
    /// How many batches were skipped because they cannot be decoded. The next step may count one of them again.
    pub unreadable_batches: u64,
    /// Why a key or value with a schema was searched only as bytes; absent if none was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decode_error: Option<String>,
}

/// A record that matches a search.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct FoundRecord {
    /// Its partition.
    pub partition: i32,
    /// The record.
    #[serde(flatten)]
    pub message: Message,
    /// Why a `read_committed` consumer does not get it: `aborted`, or `unstable` for a transactional record at or after
    /// the last stable offset. Absent otherwise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transaction: Option<String>,
}

/// A record to produce. Texts are sent as UTF-8.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(extend("required" = ["value"])))]
pub struct NewRecord {
    /// The partition. If absent, the key chooses it as in Kafka's Java client; without a key, it is random.
    #[serde(default)]
    pub partition: Option<i32>,
    /// The key; null or absent for none.
    #[serde(default)]
    pub key: Option<String>,
    /// The value. It must be given; null makes a tombstone.
    #[serde(deserialize_with = "Option::deserialize")]
    pub value: Option<String>,
    /// The headers, in order.
    #[serde(default)]
    pub headers: Vec<NewHeader>,
}

/// A header of a record to produce.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NewHeader {
    /// Its name.
    pub name: String,
    /// Its value; null or absent for none.
    #[serde(default)]
    pub value: Option<String>,
}

/// A record that is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ProducedRecord {
    /// The partition that it was sent to.
    pub partition: i32,
    /// Its offset; null if queue mode has stored it in another partition.
    pub offset: Option<i64>,
}
