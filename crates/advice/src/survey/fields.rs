//! Finds the headers and JSON fields of a sample, and those among them that could be ordering keys.

use std::collections::BTreeMap;

use anabranch_ordering::{OrderingKey, Part, Source, without_prefix};
use serde_json::Value;

use super::keys::hash;
use super::{Spread, SurveyedRecord, TopicSample};
use crate::finding::SPEEDUP_MIN;

const PROPOSALS_MAX: usize = 3;

/// The names of fields are taken from about so many records.
const NAMING_RECORDS: usize = 100;

/// Bound the search in one record.
const FIELDS_MAX: usize = 256;
const DEPTH_MAX: usize = 6;
const NAME_BYTES_MAX: usize = 100;
const DOCUMENT_BYTES_MAX: usize = 1 << 20;

/// A field whose name ends in one of these words is listed first, or not proposed.
const ID_WORDS: [&str; 6] = ["id", "key", "uuid", "guid", "pk", "no"];
const TIME_WORDS: [&str; 9] = ["at", "date", "time", "timestamp", "ts", "es", "ms", "us", "ns"];

/// A record with its key and value parsed.
struct Parsed<'a> {
    record: &'a SurveyedRecord,
    key: Value,
    value: Value,
}

impl<'a> Parsed<'a> {
    fn of(record: &'a SurveyedRecord) -> Self {
        let parse = |part| {
            let bytes = record
                .part(part)
                .filter(|bytes| bytes.len() <= DOCUMENT_BYTES_MAX)?;
            serde_json::from_slice::<Value>(without_prefix(bytes)).ok()
        };
        Self {
            record,
            key: parse(Part::Key).unwrap_or_default(),
            value: parse(Part::Value).unwrap_or_default(),
        }
    }

    fn sources(&self) -> Vec<Source> {
        let headers = self
            .record
            .headers
            .iter()
            .filter(|(name, _)| name.len() <= NAME_BYTES_MAX);
        let names = headers
            .filter_map(|(name, _)| str::from_utf8(name).ok())
            .take(FIELDS_MAX);
        let mut found = Vec::from_iter(names.map(|name| Source::Header(name.to_owned())));
        collect(Part::Key, &self.key, &mut Vec::new(), &mut found);
        collect(Part::Value, &self.value, &mut Vec::new(), &mut found);
        found
    }

    fn hash(&self, source: &Source) -> Option<u64> {
        let (document, path) = match source {
            Source::Json(Part::Key, path) => (&self.key, path),
            Source::Json(Part::Value, path) => (&self.value, path),
            _ => return self.record.extract(source).ok().map(|bytes| hash(&bytes)),
        };
        let field = path.iter().try_fold(document, |parent, name| {
            parent.get(name).or_else(|| parent.get(0))
        })?;
        match field {
            Value::String(text) => Some(hash(text.as_bytes())),
            Value::Number(number) => Some(hash(number.to_string().as_bytes())),
            _ => None,
        }
    }
}

/// Adds the strings and integers below a value. Of an array it takes only a single element, since the first of
/// several does not order the others.
fn collect(part: Part, value: &Value, path: &mut Vec<String>, found: &mut Vec<Source>) {
    if found.len() >= FIELDS_MAX || path.len() > DEPTH_MAX {
        return;
    }
    if !path.is_empty() && (value.is_string() || value.is_i64() || value.is_u64()) {
        found.push(Source::Json(part, path.clone()));
    }
    let fields = value
        .as_object()
        .into_iter()
        .flatten()
        .map(|(name, child)| (name.as_str(), child));
    let only = value
        .as_array()
        .filter(|all| all.len() == 1)
        .map(|all| ("0", &all[0]));
    for (name, child) in fields
        .chain(only)
        .filter(|(name, _)| name.len() <= NAME_BYTES_MAX)
    {
        path.push(name.to_owned());
        collect(part, child, path, found);
        path.pop();
    }
}

/// Returns whether the last word of a name like `account_id` or `accountId` is one of these.
fn ends_in(source: &Source, words: &[&str]) -> bool {
    let text = source.to_string();
    let is_break = |pair: &[u8]| {
        !pair[0].is_ascii_alphabetic() || (pair[0].is_ascii_lowercase() && pair[1].is_ascii_uppercase())
    };
    let start = text
        .as_bytes()
        .windows(2)
        .rposition(is_break)
        .map_or(0, |at| at + 1);
    words
        .iter()
        .any(|word| word.as_bytes().eq_ignore_ascii_case(&text.as_bytes()[start..]))
}

/// Returns a field with its counterpart if it is in the row `after` or `before` a change. An insert has only the
/// one, and a delete only the other.
fn alternatives(source: &Source) -> Vec<Source> {
    if let Source::Json(part, path) = source
        && let [outer @ .., row, column] = &path[..]
        && (row == "after" || row == "before")
    {
        let of = |row: &str| Source::Json(*part, [outer, &[row.to_owned(), column.clone()]].concat());
        return vec![of("after"), of("before")];
    }
    vec![source.clone()]
}

impl TopicSample {
    /// Returns the headers and JSON fields that most records have, those named like ids first. A rarer name may be
    /// a user's value, as in a map.
    pub fn fields(&self) -> Vec<Source> {
        let count = self.records.len();
        // By a hash, since kinds of records may alternate.
        let is_drawn = |index: &usize| hash(&index.to_le_bytes()) as usize % count < NAMING_RECORDS;
        let drawn = Vec::from_iter((0..count).filter(is_drawn));
        let mut seen: BTreeMap<String, (Source, usize)> = BTreeMap::new();
        for source in drawn
            .iter()
            .flat_map(|index| Parsed::of(&self.records[*index]).sources())
        {
            seen.entry(source.to_string()).or_insert((source, 0)).1 += 1;
        }
        let common = seen
            .into_values()
            .filter(|(_, records)| 2 * records >= drawn.len());
        let mut fields = Vec::from_iter(common.map(|(source, _)| source));
        fields.sort_by_cached_key(|source| !ends_in(source, &ID_WORDS));
        fields
    }

    /// Returns up to three ordering keys whose values repeat and stay within one partition. `today` is the spread
    /// of the present key: there are none unless that is missing, never repeats, or is hot and gains less.
    pub fn proposals(&self, today: &Spread, is_compacted: bool) -> Vec<(OrderingKey, Spread)> {
        let gain_min = if today.missing > 0 || today.never_repeats() {
            SPEEDUP_MIN
        } else if today.is_hot() {
            SPEEDUP_MIN * today.gain(None)
        } else {
            return Vec::new();
        };
        let mut candidates: BTreeMap<OrderingKey, Vec<Option<u64>>> = BTreeMap::new();
        for source in self
            .fields()
            .iter()
            .filter(|source| !ends_in(source, &TIME_WORDS))
        {
            let key = OrderingKey::new(alternatives(source)).ok();
            candidates.extend(
                key.filter(|key| !is_compacted || key.reads_only_key())
                    .map(|key| (key, Vec::new())),
            );
        }
        if candidates.is_empty() {
            return Vec::new();
        }
        for record in self.records.iter().map(Parsed::of) {
            for (key, hashes) in &mut candidates {
                hashes.push(key.sources().iter().find_map(|source| record.hash(source)));
            }
        }
        let fits =
            |(_, spread): &(OrderingKey, Spread)| spread.is_like_an_id() && spread.gain(None) >= gain_min;
        let spreads = candidates
            .into_iter()
            .map(|(key, hashes)| (key, self.spread_of(&hashes)));
        let mut found = Vec::from_iter(spreads.filter(fits));
        found.sort_by(|a, b| b.1.gain(None).total_cmp(&a.1.gain(None)));
        found.sort_by_cached_key(|(key, _)| !ends_in(&key.sources()[0], &ID_WORDS));
        found.truncate(PROPOSALS_MAX);
        // The figures that are shown come from the broker's own extractor.
        for (key, spread) in &mut found {
            *spread = self.spread(key.sources());
        }
        found.retain(fits);
        found
    }
}
