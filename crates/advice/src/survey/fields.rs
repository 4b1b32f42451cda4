//! Finds the headers and JSON fields of a sample, and those among them that could be ordering keys.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_ordering::{JsonField, OrderingKey, Part, Source, visit_json_fields};

use super::keys::hash;
use super::rows::{Columns, alternatives, versions};
use super::{Spread, SurveyedRecord, TopicSample};
use crate::finding::SPEEDUP_MIN;

const PROPOSALS_MAX: usize = 3;

/// The names of fields are taken from about so many records.
const NAMING_RECORDS: usize = 100;

/// Bound the search in one record.
const FIELDS_MAX: usize = 256;
const DEPTH_MAX: usize = 6;
const NAME_BYTES_MAX: usize = 100;

/// A field whose name ends in one of these words is listed first, or not proposed.
const ID_WORDS: [&str; 6] = ["id", "key", "uuid", "guid", "pk", "no"];
pub(super) const TIME_WORDS: [&str; 9] = ["at", "date", "time", "timestamp", "ts", "es", "ms", "us", "ns"];

/// The arrays in which Canal and Maxwell list the columns of the primary key.
const PRIMARY_KEY_LISTS: [&str; 2] = ["pkNames", "primary_key_columns"];

/// How surely a field names the row, the surest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Naming {
    /// The primary key that the records declare, or else a plain `id`.
    PrimaryKey,
    /// Such as `order_id` in the topic `shop.orders`.
    AfterTopic,
    OtherId,
    Other,
}

/// The fields that most records of a sample have.
struct Layout {
    /// In the order of the documents.
    fields: Vec<Source>,
    /// The one column that the records declare as their primary key.
    primary_key: Option<String>,
    /// The last part of the topic's name, as [`letters`].
    table: String,
    /// Whether the records are change events, which have a row beside facts about the change.
    has_rows: bool,
}

/// Returns whether a field is a string or an integer, and in no later element of an array.
fn may_be_an_id(field: &JsonField<'_>) -> bool {
    let digits = field.value.strip_prefix(b"-").unwrap_or(field.value);
    let is_plain = |token: &String| token.len() <= NAME_BYTES_MAX && !matches!(token.parse::<u8>(), Ok(1..));
    (field.is_string || digits.iter().all(u8::is_ascii_digit))
        && field.path.len() <= DEPTH_MAX
        && field.path.iter().all(is_plain)
}

/// Returns the headers and JSON fields of a record, and adds the columns that it declares as its primary key.
fn sources_of(record: &SurveyedRecord, primary_keys: &mut BTreeSet<Vec<u8>>) -> Vec<Source> {
    let names = record
        .headers
        .iter()
        .filter(|(name, _)| name.len() <= NAME_BYTES_MAX)
        .filter_map(|(name, _)| str::from_utf8(name).ok())
        .take(FIELDS_MAX);
    let mut found = Vec::from_iter(names.map(|name| Source::Header(name.to_owned())));
    for part in [Part::Key, Part::Value] {
        let before = found.len();
        let is_json = visit_json_fields(record.part(part).unwrap_or_default(), &mut |field| {
            if PRIMARY_KEY_LISTS.contains(&field.path[0].as_str()) && primary_keys.len() < 2 {
                primary_keys.insert(field.value.to_vec());
            }
            if found.len() < FIELDS_MAX && may_be_an_id(&field) {
                found.push(Source::Json(part, field.path.to_vec()));
            }
        });
        if !is_json {
            found.truncate(before);
        }
    }
    found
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

/// Returns the letters and digits of a name in lower case.
fn letters(name: &str) -> String {
    name.replace(|c: char| !c.is_alphanumeric(), "").to_lowercase()
}

pub(super) fn path_of(source: &Source) -> &[String] {
    match source {
        Source::Json(_, path) => path,
        Source::Header(name) => std::slice::from_ref(name),
        _ => &[],
    }
}

impl Layout {
    fn of(sample: &TopicSample) -> Self {
        let count = sample.records.len();
        // By a hash, since kinds of records may alternate.
        let is_drawn = |index: &usize| hash(&index.to_le_bytes()) as usize % count < NAMING_RECORDS;
        let drawn = Vec::from_iter((0..count).filter(is_drawn));
        let mut primary_keys = BTreeSet::new();
        let mut seen: BTreeMap<Source, (usize, usize)> = BTreeMap::new();
        for index in &drawn {
            let sources = sources_of(&sample.records[*index], &mut primary_keys);
            for (position, source) in sources.into_iter().enumerate() {
                seen.entry(source).or_insert((position, 0)).1 += 1;
            }
        }
        let mut common = Vec::from_iter(seen);
        common.retain(|(_, (_, records))| 2 * records >= drawn.len());
        common.sort_by_key(|(_, (position, _))| *position);
        let fields = Vec::from_iter(common.into_iter().map(|(source, _)| source));
        // Other names of rows, such as `data`, are too usual to count without the name of a table.
        let mut names = fields.iter().flat_map(path_of);
        let is_change = names.any(|name| ["after", "before", "NewImage", "table"].contains(&name.as_str()));
        let primary_key = primary_keys.pop_first().filter(|_| primary_keys.is_empty());
        Self {
            has_rows: is_change && fields.iter().any(|source| versions(source).is_some()),
            fields,
            primary_key: primary_key.and_then(|name| String::from_utf8(name).ok()),
            table: letters(sample.topic.rsplit('.').next().unwrap_or_default()),
        }
    }

    fn naming(&self, source: &Source) -> Naming {
        let name = path_of(source).last().map_or("", String::as_str);
        let plain = letters(name);
        let stem = plain.strip_suffix("id").filter(|stem| !stem.is_empty());
        let plural = stem.and_then(|stem| self.table.strip_prefix(stem));
        let is_primary = match &self.primary_key {
            Some(declared) => declared == name,
            None => plain == "id",
        };
        if is_primary {
            Naming::PrimaryKey
        } else if matches!(plural, Some("" | "s" | "es")) {
            Naming::AfterTopic
        } else if ends_in(source, &ID_WORDS) {
            Naming::OtherId
        } else {
            Naming::Other
        }
    }

    fn is_beside_row(&self, source: &Source) -> bool {
        self.has_rows && versions(source).is_none()
    }

    /// Returns the column that names the row of a change event, if one surely does.
    fn row_id(&self) -> Option<OrderingKey> {
        let columns = || {
            let fields = self.fields.iter();
            fields.filter(|source| self.has_rows && !self.is_beside_row(source))
        };
        // A deeper `id` belongs to a document in a column.
        let depth = columns().map(|source| path_of(source).len()).min()?;
        let id = columns()
            .filter(|source| path_of(source).len() == depth && self.naming(source) <= Naming::AfterTopic)
            .min_by_key(|source| self.naming(source))?;
        OrderingKey::new(alternatives(id)).ok()
    }
}

impl TopicSample {
    /// Returns the headers and JSON fields that most records have, those named like ids first. A rarer name may be
    /// a user's value, as in a map.
    pub fn fields(&self) -> Vec<Source> {
        let mut fields = Layout::of(self).fields;
        fields.sort_by_cached_key(|source| (!ends_in(source, &ID_WORDS), source.to_string()));
        fields
    }

    /// Returns the column that names the row, if the records are change events that surely have one.
    pub(super) fn row_id(&self) -> Option<OrderingKey> {
        Layout::of(self).row_id()
    }

    /// Returns up to three ordering keys whose values repeat, stay within one partition, and keep each row whole.
    /// Those that every record has and that name the row come first. `today` is the spread of the present key:
    /// there are none unless that is missing, never repeats, or is hot and gains less.
    pub fn proposals(&self, today: &Spread, is_compacted: bool) -> Vec<(OrderingKey, Spread)> {
        let gain_min = if today.missing > 0 || today.never_repeats() {
            SPEEDUP_MIN
        } else if today.is_hot() {
            SPEEDUP_MIN * today.gain(None)
        } else {
            return Vec::new();
        };
        let layout = Layout::of(self);
        let mut known = BTreeSet::new();
        let fields = layout.fields.iter();
        let mut candidates = Vec::from_iter(
            fields
                .filter(|source| !ends_in(source, &TIME_WORDS))
                .filter_map(|source| OrderingKey::new(alternatives(source)).ok()),
        );
        candidates.retain(|key| (!is_compacted || key.reads_only_key()) && known.insert(key.clone()));
        if candidates.is_empty() {
            return Vec::new();
        }
        let row_id = layout.row_id();
        let columns = Columns::read(
            self,
            candidates.iter().chain(&row_id).flat_map(OrderingKey::sources),
        );
        let rows = row_id.map(|id| columns.hashes(id.sources()));
        let mut found = Vec::from_iter(candidates.into_iter().filter_map(|key| {
            let hashes = columns.hashes(key.sources());
            let spread = self.spread_of(&hashes);
            let fits = spread.is_like_an_id()
                && spread.gain(None) >= gain_min
                && columns.changed_records(key.sources()) == 0
                && columns.blank_deletes(key.sources()) <= 1
                && columns.records_with_several_rows(key.sources()) == 0
                && rows
                    .as_ref()
                    .is_none_or(|rows| self.separated(rows, &hashes) == 0);
            fits.then_some((key, spread))
        }));
        // Among ids the order of the document stays, since a table begins with its primary key.
        found.sort_by_cached_key(|(key, spread)| {
            let source = &key.sources()[0];
            let naming = layout.naming(source);
            let gain = (naming == Naming::Other).then(|| spread.gain(None).to_bits());
            (
                layout.is_beside_row(source),
                spread.missing,
                naming,
                std::cmp::Reverse(gain),
            )
        });
        found.truncate(PROPOSALS_MAX);
        found
    }
}
