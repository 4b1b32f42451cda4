//! Reads a table: finds its delimiter and the header that the user has named. No row is left out on a guess.

use std::collections::BTreeMap;
use std::io::{self, BufRead, Chain, Cursor, Read};
use std::str::FromStr;

use clap::ValueEnum;

use super::rows::{Misquoting, Row, Rows, is_line_end};
use super::{LINE_BYTES_MAX, unreadable, wrong_line};
use crate::failure::{Failure, Outcome};
use crate::output::plural;

/// In how many lines the delimiter is looked for, and in how many rows the header.
const SAMPLE_LINES: usize = 32;

/// The delimiters that are tried. The first wins a tie.
const DELIMITERS: [u8; 4] = *b",;\t|";

/// A column as the user names it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Column {
    /// Counted from 1.
    Number(usize),
    /// The name in the header, in any letter case.
    Name(String),
}

impl FromStr for Column {
    type Err = String;

    fn from_str(text: &str) -> Result<Column, String> {
        match text.trim().parse() {
            Ok(number @ 1..) => Ok(Column::Number(number)),
            Err(_) if !text.trim().is_empty() => Ok(Column::Name(text.trim().to_owned())),
            _ => Err("expected a column's name, or its number from 1 on".to_owned()),
        }
    }
}

impl Column {
    /// Returns its name, if the user has given that.
    pub(crate) fn name(&self) -> Option<String> {
        match self {
            Column::Name(name) => Some(name.clone()),
            Column::Number(_) => None,
        }
    }
}

/// Whether the first row names the columns. With `Auto`, the header is the row that has the columns which the user has named.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum HeaderRow {
    #[default]
    Auto,
    Yes,
    No,
}

/// What the user said about a table.
#[derive(Debug, Clone, Default)]
pub(crate) struct Options {
    pub(crate) delimiter: Option<u8>,
    pub(crate) header: HeaderRow,
    /// Lines to skip at the top.
    pub(crate) skip_lines: u64,
    /// The names that the header must have.
    pub(crate) names: Vec<String>,
    /// Whether an unclear layout is an error. If not, it means commas and no header.
    pub(crate) is_strict: bool,
}

/// The data rows of one source.
pub(crate) struct Table<R> {
    name: String,
    rows: Rows<Chain<Cursor<Vec<u8>>, R>>,
    delimiter: u8,
    header: Option<Row>,
    title_rows: usize,
}

impl<R: BufRead> Table<R> {
    /// Finds the layout, and reads up to the first data row. `name` is what messages call the source.
    pub(crate) fn open(name: &str, mut source: R, options: &Options) -> Outcome<Table<R>> {
        let cannot = |error| unreadable(name, &error);
        skip_lines(&mut source, options.skip_lines).map_err(cannot)?;
        let mut sample = Vec::new();
        let mut bounded = Read::take(&mut source, LINE_BYTES_MAX as u64);
        for _ in 0..if options.delimiter.is_some() {
            1
        } else {
            SAMPLE_LINES
        } {
            if bounded.read_until(b'\n', &mut sample).map_err(cannot)? == 0 {
                break;
            }
        }
        // Excel reads the delimiter from such a line.
        let declared = match sample[..] {
            [b's', b'e', b'p', b'=', delimiter, end, ..] if is_line_end(end) && !is_line_end(delimiter) => {
                sample.drain(..5);
                Some(delimiter)
            }
            _ => None,
        };
        let delimiter = match options.delimiter.or(declared) {
            Some(delimiter) => delimiter,
            None => find_delimiter(name, &sample, options.is_strict)?,
        };
        let first_line = options.skip_lines.saturating_add(1);
        let mut table = Table {
            name: name.to_owned(),
            rows: Rows::new(Cursor::new(sample).chain(source), delimiter, first_line),
            delimiter,
            header: None,
            title_rows: 0,
        };
        match (options.header, &options.names[..]) {
            (HeaderRow::No, []) => {}
            (HeaderRow::No, [column, ..]) => {
                return Err(Failure::usage(format!(
                    "with --csv-header no, no column is named \"{column}\"; give its number"
                )));
            }
            (HeaderRow::Yes, []) => table.header = table.next()?,
            (HeaderRow::Auto, []) if options.is_strict && table.next()?.is_some() => {
                return Err(Failure::failed(format!("{name}: the first row may be a header or data")).hint(
                    "say which with --csv-header yes or --csv-header no, or give --key-column a name from the header",
                ));
            }
            (HeaderRow::Auto, []) => {}
            (_, names) => table.find_header(names)?,
        }
        Ok(table)
    }

    /// Takes the first row that has all these names for the header. A source without rows needs none.
    fn find_header(&mut self, names: &[String]) -> Outcome {
        let missing = |row: &Row| names.iter().find(|name| position(&row.cells, name).is_none());
        let mut above: Vec<Row> = Vec::new();
        while above.len() < SAMPLE_LINES
            && let Some(row) = self.next_unchecked()?
        {
            if missing(&row).is_none() {
                self.header = Some(self.checked(row)?);
                self.title_rows = above.len();
                return Ok(());
            }
            above.push(row);
        }
        let filled = |row: &&Row| row.cells.iter().filter(|cell| !cell.is_empty()).count();
        let Some((row, name)) = above
            .iter()
            .rev()
            .max_by_key(filled)
            .and_then(|row| Some((row, missing(row)?)))
        else {
            return Ok(());
        };
        let cells = Vec::from_iter(row.cells.iter().map(|cell| String::from_utf8_lossy(cell)));
        let hint = match std::str::from_utf8(&row.text) {
            Ok(_) => "--delimiter names another delimiter, and --skip-lines skips lines above the header",
            Err(_) => "the line is not UTF-8; save the file as UTF-8",
        };
        let why = format!("no column is named \"{name}\"; it has {cells:?}");
        Err(self.wrong(row.line, &why).hint(hint))
    }

    fn next_unchecked(&mut self) -> Outcome<Option<Row>> {
        self.rows.next().map_err(|error| unreadable(&self.name, &error))
    }

    fn checked(&self, row: Row) -> Outcome<Row> {
        let why = match row.misquoting {
            None => return Ok(row),
            Some(Misquoting::Unclosed) => {
                "a quotation mark opens a cell, and none closes it at the cell's end"
            }
            Some(Misquoting::Indented) => "there is a space before the quotation mark that opens a cell",
        };
        Err(self.wrong(row.line, why).hint(
            "put nothing between a quotation mark and the delimiter, and write a quotation mark inside a cell twice",
        ))
    }

    /// Returns the next row; `None` at the end.
    pub(crate) fn next(&mut self) -> Outcome<Option<Row>> {
        self.next_unchecked()?.map(|row| self.checked(row)).transpose()
    }

    /// Returns a warning if a row is the header once more.
    pub(crate) fn doubt(&self, row: &Row) -> Option<&'static str> {
        let is_header = self
            .header
            .as_ref()
            .is_some_and(|header| header.cells == row.cells);
        is_header.then_some("it repeats the header, and is sent as a record")
    }

    pub(crate) fn header(&self) -> Option<&Row> {
        self.header.as_ref()
    }

    /// Returns the index of a column, from 0; `None` for a name if the source has no rows.
    pub(crate) fn index(&self, column: &Column) -> Option<usize> {
        match column {
            Column::Number(number) => Some(number.saturating_sub(1)),
            Column::Name(name) => position(&self.header.as_ref()?.cells, name),
        }
    }

    /// Returns a cell of `row`, or the failure that it has too few.
    pub(crate) fn cell<'a>(&self, row: &'a Row, index: usize) -> Outcome<&'a [u8]> {
        row.cells.get(index).map(Vec::as_slice).ok_or_else(|| {
            let why = format!("it has only {}", plural(row.cells.len() as u64, "column"));
            self.wrong(row.line, &why)
                .hint("--delimiter names another delimiter, and --skip-lines skips lines above the table")
        })
    }

    /// Describes the layout that was found.
    pub(crate) fn layout(&self) -> String {
        let header = match &self.header {
            Some(header) => format!("header in line {}", header.line),
            None => "no header".to_owned(),
        };
        let skipped = match self.title_rows {
            0 => String::new(),
            rows => format!(", {} above it skipped", plural(rows as u64, "row")),
        };
        let name = &self.name;
        let delimiter = char::from(self.delimiter);
        format!("{name}: delimiter {delimiter:?}, {header}{skipped}")
    }

    pub(crate) fn wrong(&self, line: u64, why: &str) -> Failure {
        wrong_line(&self.name, line, why)
    }
}

fn position(cells: &[Vec<u8>], name: &str) -> Option<usize> {
    let folded = |cell: &Vec<u8>| String::from_utf8_lossy(cell).to_lowercase() == name.to_lowercase();
    let exact = cells.iter().position(|cell| cell == name.as_bytes());
    exact.or_else(|| cells.iter().position(folded))
}

/// Skips lines that end in CR, LF or both.
fn skip_lines(source: &mut impl BufRead, mut count: u64) -> io::Result<()> {
    let mut previous = 0;
    while let Some(byte) = source.fill_buf()?.first().copied() {
        let ends_pair = [previous, byte] == *b"\r\n";
        if count == 0 && !ends_pair {
            break;
        }
        count -= u64::from(is_line_end(byte) && !ends_pair);
        previous = byte;
        source.consume(1);
    }
    Ok(())
}

/// Returns how many rows have the most frequent number of cells above 1, and that number. A higher pair is a better fit.
fn fit(sample: &[u8], delimiter: u8) -> (usize, usize) {
    let mut rows = Rows::new(sample, delimiter, 1);
    let rows = Vec::from_iter(std::iter::from_fn(|| rows.next().ok()?).take(SAMPLE_LINES));
    let mut counts = BTreeMap::new();
    for row in rows.iter().filter(|row| row.cells.len() > 1) {
        *counts.entry(row.cells.len()).or_insert(0) += 1;
    }
    let best = counts.into_iter().map(|(width, count)| (count, width)).max();
    // A delimiter that most rows lack is text in a table of one column.
    let is_common = |(count, _): &(usize, usize)| count * 2 >= rows.len() || *count > 2;
    best.filter(is_common).unwrap_or((0, 1))
}

fn find_delimiter(name: &str, sample: &[u8], is_strict: bool) -> Outcome<u8> {
    let fits = DELIMITERS.map(|delimiter| fit(sample, delimiter));
    let best = fits.iter().copied().max().unwrap_or_default();
    let tied: Vec<u8> = DELIMITERS
        .into_iter()
        .zip(fits)
        .filter(|(_, fit)| *fit == best)
        .map(|(delimiter, _)| delimiter)
        .collect();
    match tied[..] {
        [first, second, ..] if is_strict && best.0 > 0 => {
            let (first, second) = (char::from(first), char::from(second));
            Err(
                Failure::failed(format!("{name}: the delimiter may be {first:?} or {second:?}"))
                    .hint("say which with --delimiter"),
            )
        }
        _ => Ok(tied.first().copied().unwrap_or(b',')),
    }
}
