//! Reads CSV: quoted cells, any of the usual delimiters, a header, and a title above it.

use std::collections::VecDeque;
use std::io::BufRead;
use std::str::FromStr;

use clap::ValueEnum;
use csv_core::{ReadFieldResult, ReaderBuilder, Terminator};

use super::sniff::{self, Cells, DELIMITERS};
use super::{LINE_BYTES_MAX, Lines, wrong_line};
use crate::failure::{Failure, Outcome};
use crate::output::plural;

/// How many lines are read before the layout is decided.
const SAMPLE_LINES: usize = 32;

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

/// Whether the first row names the columns.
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
    /// A name that the header must have.
    pub(crate) known_name: Option<String>,
    /// Whether an unclear layout is an error. If not, it means commas and no header.
    pub(crate) is_strict: bool,
}

/// A row that has a cell with something in it.
pub(crate) struct Row {
    /// The line where it begins.
    pub(crate) line: u64,
    /// Without quotes and the spaces around them.
    pub(crate) cells: Cells,
    /// The row as it was written.
    pub(crate) text: Vec<u8>,
}

type Line = (u64, Vec<u8>);

/// The data rows of one source.
pub(crate) struct Table<R> {
    lines: Lines<R>,
    /// Lines that were read to find the layout.
    sample: VecDeque<Line>,
    delimiter: u8,
    parser: csv_core::Reader,
    header: Option<Row>,
    title_rows: usize,
    is_empty: bool,
    /// The row below the header, if it seems to have units.
    units: Option<Cells>,
}

impl<R: BufRead> Table<R> {
    /// Finds the layout, and reads up to the first data row.
    pub(crate) fn open(mut lines: Lines<R>, options: &Options) -> Outcome<Table<R>> {
        while lines.number() < options.skip_lines && lines.next_exact()?.is_some() {}
        let is_known = options.delimiter.is_some() && options.header != HeaderRow::Auto;
        let mut sample = VecDeque::new();
        while sample.len() < if is_known { 1 } else { SAMPLE_LINES }
            && let Some(line) = lines.next_with_cr()?
        {
            sample.push_back((lines.number(), line));
        }
        // Excel reads the delimiter from such a line.
        let declared = match sample.front().map(|(_, line)| line.as_slice()) {
            Some([b's', b'e', b'p', b'=', delimiter] | [b's', b'e', b'p', b'=', delimiter, b'\r'])
                if *delimiter != b'\r' =>
            {
                Some(*delimiter)
            }
            _ => None,
        };
        sample.drain(..usize::from(declared.is_some()));
        let delimiter = match options.delimiter.or(declared) {
            Some(delimiter) => delimiter,
            None => find_delimiter(lines.name(), &sample, options.is_strict)?,
        };
        let rows = rows_of(&sample, delimiter);
        let named = options
            .known_name
            .as_ref()
            .filter(|_| options.header != HeaderRow::No);
        let named = named.map(|name| rows.iter().position(|row| position(row, name).is_some()));
        let title_rows = match (options.header, named.flatten()) {
            (HeaderRow::No, _) => 0,
            (_, Some(above)) => above,
            _ => sniff::title_rows(&rows),
        };
        let has_header = match (options.header, sniff::has_header(&rows[title_rows..])) {
            (HeaderRow::No, _) => false,
            (HeaderRow::Yes, _) => true,
            _ if named.is_some() => true,
            (_, Some(has_header)) => has_header,
            (_, None) if options.is_strict => {
                let message = format!("{}: the first row may be a header or data", lines.name());
                return Err(
                    Failure::failed(message).hint("say which with --csv-header yes or --csv-header no")
                );
            }
            (_, None) => false,
        };
        let mut table = Table {
            lines,
            sample,
            delimiter,
            parser: parser(delimiter),
            header: None,
            title_rows,
            is_empty: rows.is_empty(),
            units: rows
                .get(title_rows + 1..)
                .filter(|_| has_header)
                .and_then(sniff::units)
                .cloned(),
        };
        for _ in 0..title_rows {
            table.next()?;
        }
        if has_header {
            table.header = table.next()?;
        }
        Ok(table)
    }

    /// Returns the next row; `None` at the end.
    pub(crate) fn next(&mut self) -> Outcome<Option<Row>> {
        let (sample, lines) = (&mut self.sample, &mut self.lines);
        let next_line = || match sample.pop_front() {
            Some(line) => Ok(Some(line)),
            None => Ok(lines.next_with_cr()?.map(|line| (lines.number(), line))),
        };
        read_row(&mut self.parser, next_line)?
            .map_err(|line| self.wrong(line, "a quotation mark opens a cell, and none closes it"))
    }

    /// Returns a warning if a row may not be meant as data.
    pub(crate) fn doubt(&self, row: &Row) -> Option<&'static str> {
        if self.units.as_ref() == Some(&row.cells) {
            Some("it looks like a row of units, and is sent as a record")
        } else if self
            .header
            .as_ref()
            .is_some_and(|header| header.cells == row.cells)
        {
            Some("it repeats the header, and is sent as a record")
        } else {
            sniff::is_totals(&row.cells).then_some("it looks like a row of totals, and is sent as a record")
        }
    }

    /// Returns whether the source has no row at all.
    pub(crate) fn is_empty(&self) -> bool {
        self.is_empty
    }

    pub(crate) fn header(&self) -> Option<&Row> {
        self.header.as_ref()
    }

    /// Returns the index of a column, from 0.
    pub(crate) fn index(&self, column: &Column) -> Outcome<usize> {
        match (column, &self.header) {
            (Column::Number(number), _) => Ok(number.saturating_sub(1)),
            (Column::Name(name), Some(header)) => position(&header.cells, name).ok_or_else(|| {
                let names: Vec<_> = header
                    .cells
                    .iter()
                    .map(|cell| String::from_utf8_lossy(cell))
                    .collect();
                self.wrong(
                    header.line,
                    &format!("no column is named \"{name}\"; it has {names:?}"),
                )
                .hint("--delimiter names another delimiter, and --skip-lines skips lines above the header")
            }),
            (Column::Name(name), None) => Err(Failure::failed(format!(
                "{} has no header, so no column is named \"{name}\"",
                self.lines.name()
            ))),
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
        let (name, delimiter) = (self.lines.name(), char::from(self.delimiter));
        format!("{name}: delimiter {delimiter:?}, {header}{skipped}")
    }

    pub(crate) fn wrong(&self, line: u64, why: &str) -> Failure {
        wrong_line(self.lines.name(), line, why)
    }
}

fn position(cells: &Cells, name: &str) -> Option<usize> {
    let folded = |cell: &Vec<u8>| String::from_utf8_lossy(cell).to_lowercase() == name.to_lowercase();
    let exact = cells.iter().position(|cell| cell == name.as_bytes());
    exact.or_else(|| cells.iter().position(folded))
}

fn find_delimiter(name: &str, sample: &VecDeque<Line>, is_strict: bool) -> Outcome<u8> {
    let fits = DELIMITERS.map(|delimiter| sniff::fit(&rows_of(sample, delimiter)));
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

fn parser(delimiter: u8) -> csv_core::Reader {
    ReaderBuilder::new()
        .delimiter(delimiter)
        .terminator(Terminator::Any(b'\n'))
        .build()
}

/// Returns the complete rows of a sample.
fn rows_of(sample: &VecDeque<Line>, delimiter: u8) -> Vec<Cells> {
    let (mut parser, mut lines) = (parser(delimiter), sample.iter().cloned());
    std::iter::from_fn(|| Some(read_row(&mut parser, || Ok(lines.next())).ok()?.ok()??.cells)).collect()
}

/// Reads lines until a row is complete, and skips empty rows. The inner error is the line of a quote that is not closed.
fn read_row(
    parser: &mut csv_core::Reader,
    mut next_line: impl FnMut() -> Outcome<Option<Line>>,
) -> Outcome<Result<Option<Row>, u64>> {
    let (mut open, mut cell, mut chunk) = (None::<Row>, Vec::new(), [0; 256]);
    while let Some((number, mut line)) = next_line()? {
        let has_cr = line.pop_if(|last| *last == b'\r').is_some();
        if open.is_none() && line.is_empty() {
            continue;
        }
        line.push(b'\n');
        let mut row = open.take().unwrap_or(Row {
            line: number,
            cells: Vec::new(),
            text: Vec::new(),
        });
        row.text.extend_from_slice(&line);
        let (mut rest, mut is_complete) = (line.as_slice(), false);
        while !rest.is_empty() {
            let (result, read, written) = parser.read_field(rest, &mut chunk);
            rest = &rest[read..];
            cell.extend_from_slice(&chunk[..written]);
            if let ReadFieldResult::Field { record_end } = result {
                row.cells.push(cell.trim_ascii().to_vec());
                cell.clear();
                is_complete = record_end;
            }
        }
        match is_complete {
            true if row.cells.iter().all(Vec::is_empty) => {}
            true => {
                row.text.pop();
                return Ok(Ok(Some(row)));
            }
            false if row.text.len() > LINE_BYTES_MAX => return Ok(Err(row.line)),
            false => {
                // The line has ended inside quotes.
                for text in [&mut cell, &mut row.text].into_iter().filter(|_| has_cr) {
                    text.pop();
                    text.extend_from_slice(b"\r\n");
                }
                open = Some(row);
            }
        }
    }
    Ok(open.map_or(Ok(None), |row| Err(row.line)))
}
