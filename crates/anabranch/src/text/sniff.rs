//! Finds the layout of a table from its first rows: the delimiter, the rows above it, and the header.

use std::collections::{BTreeMap, BTreeSet};

/// The delimiters that are tried. The first wins a tie.
pub(super) const DELIMITERS: [u8; 4] = [b',', b';', b'\t', b'|'];

/// The cells of a row.
pub(super) type Cells = Vec<Vec<u8>>;

/// Returns how many rows have the most frequent number of cells above 1, and that number. A higher pair is a better fit.
pub(super) fn fit(rows: &[Cells]) -> (usize, usize) {
    let mut counts = BTreeMap::new();
    for row in rows.iter().filter(|row| row.len() > 1) {
        *counts.entry(row.len()).or_insert(0) += 1;
    }
    let best = counts.into_iter().map(|(width, count)| (count, width)).max();
    // A delimiter that most rows lack is text in a table of one column.
    let is_common = |(count, _): &(usize, usize)| count * 2 >= rows.len() || *count > 2;
    best.filter(is_common).unwrap_or((0, 1))
}

/// Returns how many rows at the top are a title or notes: they fill at most half of the columns, and a header follows.
pub(super) fn title_rows(rows: &[Cells]) -> usize {
    let filled = |row: &Cells| row.iter().filter(|cell| !cell.is_empty()).count();
    let width = fit(rows).1;
    let full = rows.iter().filter(|row| row.len() == width).map(filled).max();
    let is_title = |row: &&Cells| full.is_some_and(|full| filled(row) * 2 <= full || row.len() < full);
    let titles = rows.iter().take_while(is_title).count();
    match has_header(&rows[titles..]) {
        Some(true) => titles,
        _ => 0,
    }
}

/// Returns whether the first row names the columns; `None` if the rows do not show it.
pub(super) fn has_header(rows: &[Cells]) -> Option<bool> {
    let Some((first, rest)) = rows.split_first() else {
        return Some(false);
    };
    let below = |column: usize| {
        let cells = rest.iter().filter_map(move |row| row.get(column));
        cells.filter(|cell| !cell.is_empty())
    };
    let names = || first.iter().enumerate().filter(|(_, cell)| !cell.is_empty());
    let heads_digits = |(column, name): (usize, &Vec<u8>)| {
        let with_digits = below(column).filter(|cell| has_digit(cell)).count();
        !has_digit(name) && with_digits * 2 > below(column).count()
    };
    let is_value =
        |(column, name): (usize, &Vec<u8>)| is_numeric(name) || below(column).any(|cell| cell == name);
    let is_distinct = names().map(|(_, name)| name).collect::<BTreeSet<_>>().len() == names().count();
    match (names().any(heads_digits), names().any(is_value) || !is_distinct) {
        (true, false) => Some(true),
        (false, true) => Some(false),
        _ => None,
    }
}

/// Returns the first of the rows below a header if it has no number, and text above a column of numbers.
pub(super) fn units(rows: &[Cells]) -> Option<&Cells> {
    let (first, rest) = rows.split_first()?;
    let heads_numbers = |(column, cell): (usize, &Vec<u8>)| {
        let below = rest.iter().filter_map(|row| row.get(column));
        !cell.is_empty() && below.filter(|cell| is_numeric(cell)).count() * 2 > rest.len()
    };
    (!first.iter().any(|cell| is_numeric(cell)) && first.iter().enumerate().any(heads_numbers))
        .then_some(first)
}

/// Returns whether the first filled cell has what spreadsheets write into a row of sums.
pub(super) fn is_totals(row: &Cells) -> bool {
    const LABELS: [&str; 7] = [
        "total",
        "totals",
        "subtotal",
        "grand total",
        "sum",
        "summe",
        "gesamt",
    ];
    row.iter().find(|cell| !cell.is_empty()).is_some_and(|cell| {
        let label = cell.strip_suffix(b":").unwrap_or(cell);
        LABELS
            .iter()
            .any(|known| known.as_bytes().eq_ignore_ascii_case(label))
    })
}

fn has_digit(cell: &[u8]) -> bool {
    cell.iter().any(u8::is_ascii_digit)
}

fn is_numeric(cell: &[u8]) -> bool {
    has_digit(cell) && !cell.iter().any(|byte| byte.is_ascii_alphabetic() || *byte > 127)
}
