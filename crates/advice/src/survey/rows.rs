//! Checks whether an ordering key keeps the records of one row, or of one record key, together.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_ordering::{Part, Source, has_several_protobuf_values, visit_json_fields};

use super::keys::hash;
use super::{SurveyedRecord, TopicSample};

/// The names under which change events have a row after and before the change: those of Debezium, of DynamoDB's
/// streams, and of several tools for PostgreSQL. An insert has only the first, and a delete only the second.
const ROW_IMAGES: [(&str, &str); 4] = [
    ("after", "before"),
    ("NewImage", "OldImage"),
    ("new", "old"),
    ("record", "old_record"),
];

/// Maxwell and Canal always have the row under the first name, and the former values of changed columns under the second.
const ROW_AND_CHANGES: (&str, &str) = ("data", "old");

/// Returns a field as it is named after and before a change, if it is in a row with one of these pairs of names.
fn in_both_rows(source: &Source, pairs: &[(&str, &str)]) -> Option<[Source; 2]> {
    let Source::Json(part, path) = source else {
        return None;
    };
    let (_, containers) = path.split_last()?;
    containers.iter().enumerate().find_map(|(at, name)| {
        let (after, before) = pairs
            .iter()
            .find(|(after, before)| name == after || name == before)?;
        Some([after, before].map(|row| {
            let mut path = path.clone();
            path[at] = (*row).to_owned();
            Source::Json(*part, path)
        }))
    })
}

/// Returns the sources that find a field in inserts, updates and deletes alike.
pub(super) fn alternatives(source: &Source) -> Vec<Source> {
    in_both_rows(source, &ROW_IMAGES).map_or_else(|| vec![source.clone()], Vec::from)
}

/// Returns a column of a change event after and before the change; `None` for any other field.
pub(super) fn versions(source: &Source) -> Option<[Source; 2]> {
    in_both_rows(source, &[ROW_AND_CHANGES])
        .filter(|_| in_both_rows(source, &ROW_IMAGES[..2]).is_none())
        .or_else(|| in_both_rows(source, &ROW_IMAGES))
}

fn is_index(token: &str) -> bool {
    !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns whether [`Columns`] can show more about a source than its values do.
pub(super) fn is_in_row_or_array(source: &Source) -> bool {
    match source {
        Source::Json(_, path) => versions(source).is_some() || path.iter().any(|token| is_index(token)),
        other => matches!(other, Source::Protobuf(..)),
    }
}

/// Returns the same field in the first element of each array.
fn in_first_elements(path: &[String]) -> Vec<String> {
    let first = |token: &String| if is_index(token) { "0" } else { token }.to_owned();
    path.iter().map(first).collect()
}

/// What one source has in the records of a sample.
#[derive(Default)]
struct Column {
    hashes: Vec<Option<u64>>,
    /// The records in which other elements of an array have other values there.
    with_other_rows: usize,
    /// The numbers of such elements that records have.
    lengths: BTreeSet<usize>,
}

/// Some sources and their [`versions`] in a sample, from one pass over each record.
pub(super) struct Columns(BTreeMap<Source, Column>);

/// The indexes of the JSON sources by their part and [`in_first_elements`].
type PathIndex = BTreeMap<Part, BTreeMap<Vec<String>, Vec<usize>>>;

/// What one source has in one record.
#[derive(Clone, Default)]
struct Cell {
    own: Option<u64>,
    in_all_elements: Vec<u64>,
}

fn json_cells(record: &SurveyedRecord, sources: &[Source], index: &PathIndex) -> Vec<Cell> {
    let mut cells = vec![Cell::default(); sources.len()];
    for (part, paths) in index {
        let is_json = visit_json_fields(record.part(*part).unwrap_or_default(), &mut |field| {
            let found = if field.path.iter().any(|token| is_index(token)) {
                paths.get(&in_first_elements(field.path))
            } else {
                paths.get(field.path)
            };
            for &at in found.into_iter().flatten() {
                let value = hash(field.value);
                cells[at].in_all_elements.push(value);
                if matches!(&sources[at], Source::Json(_, path) if path == field.path) {
                    cells[at].own = Some(value);
                }
            }
        });
        for &at in paths.values().flatten().filter(|_| !is_json) {
            cells[at] = Cell::default();
        }
    }
    cells
}

impl Columns {
    pub(super) fn read<'a>(sample: &TopicSample, wanted: impl Iterator<Item = &'a Source>) -> Self {
        let with_versions =
            wanted.flat_map(|source| versions(source).into_iter().flatten().chain([source.clone()]));
        let sources = Vec::from_iter(BTreeSet::from_iter(with_versions));
        let mut index = PathIndex::new();
        for (at, source) in sources.iter().enumerate() {
            if let Source::Json(part, path) = source {
                let paths = index.entry(*part).or_default();
                paths.entry(in_first_elements(path)).or_default().push(at);
            }
        }
        let mut columns = Vec::from_iter(sources.iter().map(|_| Column::default()));
        for record in &sample.records {
            let cells = json_cells(record, &sources, &index);
            for ((source, column), cell) in sources.iter().zip(&mut columns).zip(cells) {
                column.add(record, source, &cell);
            }
        }
        Self(sources.into_iter().zip(columns).collect())
    }

    /// Returns for each record a hash of the first of these sources that it has.
    pub(super) fn hashes(&self, sources: &[Source]) -> Vec<Option<u64>> {
        let columns = Vec::from_iter(sources.iter().map(|source| &self.0[source].hashes));
        let records = 0..columns.first().map_or(0, |hashes| hashes.len());
        records
            .map(|at| columns.iter().find_map(|hashes| hashes[at]))
            .collect()
    }

    /// Counts the records in which one of these sources differs before and after a change.
    pub(super) fn changed_records(&self, sources: &[Source]) -> usize {
        let changes = sources.iter().filter_map(versions).map(|[after, before]| {
            let pairs = self.0[&after].hashes.iter().zip(&self.0[&before].hashes);
            pairs
                .filter(|(after, before)| after.is_some() && before.is_some() && after != before)
                .count()
        });
        changes.max().unwrap_or(0)
    }

    /// Counts the deletes in which one of these sources is 0 or empty, although it is so in no row after a change.
    pub(super) fn blank_deletes(&self, sources: &[Source]) -> usize {
        let counts = sources.iter().filter_map(|source| {
            let [after, before] = versions(source).filter(|[_, before]| before == source)?;
            let after = &self.0[&after].hashes;
            let mut blanks = Vec::from([b"0".as_slice(), b""].map(|value| Some(hash(value))));
            blanks.retain(|blank| !after.contains(blank));
            let pairs = after.iter().zip(&self.0[&before].hashes);
            Some(
                pairs
                    .filter(|(after, before)| after.is_none() && blanks.contains(before))
                    .count(),
            )
        });
        counts.max().unwrap_or(0)
    }

    /// Counts the records that list several rows, which differ in one of these sources.
    pub(super) fn records_with_several_rows(&self, sources: &[Source]) -> usize {
        let counts = sources.iter().map(|source| {
            let column = &self.0[source];
            // Plain values in an array of one length are a tuple, whose elements mean different things.
            let is_tuple = column.lengths.len() == 1
                && matches!(source, Source::Json(_, path) if path.last().is_some_and(|token| is_index(token)));
            if is_tuple { 0 } else { column.with_other_rows }
        });
        counts.max().unwrap_or(0)
    }
}

impl Column {
    fn add(&mut self, record: &SurveyedRecord, source: &Source, cell: &Cell) {
        let extracted = || record.extract(source).ok().map(|bytes| hash(&bytes));
        let (own, has_other_rows) = match source {
            Source::Json(_, path) => {
                let is_in_array = cell.own.is_some() && path.iter().any(|token| is_index(token));
                self.lengths
                    .extend(is_in_array.then_some(cell.in_all_elements.len()));
                let differs = |other: &u64| Some(*other) != cell.own;
                (cell.own, is_in_array && cell.in_all_elements.iter().any(differs))
            }
            Source::Protobuf(part, numbers) => {
                let bytes = record.part(*part).unwrap_or_default();
                (extracted(), has_several_protobuf_values(bytes, numbers))
            }
            _ => (extracted(), false),
        };
        self.hashes.push(own);
        self.with_other_rows += usize::from(has_other_rows);
    }
}

impl TopicSample {
    /// Counts the entities whose records in one partition have several values of an ordering key. Both slices have
    /// a hash for each record.
    pub(super) fn separated(&self, entities: &[Option<u64>], values: &[Option<u64>]) -> usize {
        let mut first_values = BTreeMap::new();
        let mut separated = BTreeSet::new();
        for ((record, entity), value) in self.records.iter().zip(entities).zip(values) {
            if let (Some(entity), Some(value)) = (*entity, *value)
                && *first_values.entry((record.partition, entity)).or_insert(value) != value
            {
                separated.insert((record.partition, entity));
            }
        }
        separated.len()
    }
}
