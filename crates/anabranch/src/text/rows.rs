//! Splits CSV into rows. The `csv` crate parses; this keeps each row's text, which shows its line and its quoted cells.

use std::collections::VecDeque;
use std::io::{self, Read};

use csv::{ByteRecord, ReaderBuilder};

use super::LINE_BYTES_MAX;

/// A row that has a cell with something in it.
pub(crate) struct Row {
    /// The line where it begins.
    pub(crate) line: u64,
    /// A quoted cell as it was written between its quotation marks, and any other without the spaces around it.
    pub(crate) cells: Vec<Vec<u8>>,
    /// The row as it was written.
    pub(crate) text: Vec<u8>,
    /// Set if the cells may not be what the writer meant.
    pub(super) misquoting: Option<Misquoting>,
}

/// A mistake that the parser passes over.
#[derive(Clone, Copy)]
pub(super) enum Misquoting {
    /// No quotation mark stands at the end of a cell that begins with one.
    Unclosed,
    /// Spaces stand before the opening quotation mark, so the parser took it for text.
    Indented,
}

/// Keeps what is read from a source, until it is taken out.
struct Recording<R> {
    source: R,
    bytes: VecDeque<u8>,
}

impl<R: Read> Read for Recording<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.bytes.len() > LINE_BYTES_MAX {
            return Err(io::Error::other(
                "a row is longer than 256 MiB; look for a quotation mark that is not closed",
            ));
        }
        let read = self.source.read(into)?;
        self.bytes.extend(&into[..read]);
        Ok(read)
    }
}

/// The rows of one source.
pub(super) struct Rows<R> {
    reader: csv::Reader<Recording<R>>,
    record: ByteRecord,
    /// The line of the next byte.
    line: u64,
    previous_byte: u8,
}

impl<R: Read> Rows<R> {
    /// `line` is the number of the source's first line.
    pub(super) fn new(source: R, delimiter: u8, line: u64) -> Self {
        let bytes = VecDeque::new();
        Rows {
            reader: ReaderBuilder::new()
                .delimiter(delimiter)
                .has_headers(false)
                .flexible(true)
                .from_reader(Recording { source, bytes }),
            record: ByteRecord::new(),
            line,
            previous_byte: 0,
        }
    }

    /// Returns the next row that is not empty; `None` at the end.
    pub(super) fn next(&mut self) -> io::Result<Option<Row>> {
        loop {
            let begin = self.reader.position().byte();
            if !self.reader.read_byte_record(&mut self.record)? {
                return Ok(None);
            }
            let length = usize::try_from(self.reader.position().byte() - begin).map_err(io::Error::other)?;
            let written = Vec::from_iter(self.reader.get_mut().bytes.drain(..length));
            let (blank, text) =
                written.split_at(written.iter().take_while(|byte| is_line_end(**byte)).count());
            self.pass(blank);
            let row = row(&self.record, text, self.line);
            self.pass(text);
            if row.misquoting.is_some() || row.cells.iter().any(|cell| !cell.is_empty()) {
                return Ok(Some(row));
            }
        }
    }

    /// Counts the line ends: CR, LF, or both.
    fn pass(&mut self, bytes: &[u8]) {
        for byte in bytes {
            let previous = std::mem::replace(&mut self.previous_byte, *byte);
            self.line += u64::from(is_line_end(*byte) && [previous, *byte] != *b"\r\n");
        }
    }
}

pub(super) fn is_line_end(byte: u8) -> bool {
    matches!(byte, b'\r' | b'\n')
}

/// Goes through the parsed cells and their text side by side.
fn row(record: &ByteRecord, text: &[u8], line: u64) -> Row {
    let mut cells = Vec::new();
    let mut misquoting = None;
    let mut rest = text;
    for cell in record {
        let length = if rest.starts_with(b"\"") {
            let inner = Vec::from_iter(cell.split(|byte| *byte == b'"')).join(&b"\"\""[..]);
            let quoted = [b"\"", &inner[..], b"\""].concat();
            misquoting = misquoting.or((!rest.starts_with(&quoted)).then_some(Misquoting::Unclosed));
            cells.push(cell.to_vec());
            quoted.len()
        } else {
            let trimmed = cell.trim_ascii();
            misquoting = misquoting.or(trimmed.starts_with(b"\"").then_some(Misquoting::Indented));
            cells.push(trimmed.to_vec());
            cell.len()
        };
        rest = rest.get(length + 1..).unwrap_or_default();
    }
    let ends = text.iter().rev().take_while(|byte| is_line_end(**byte)).count();
    Row {
        line,
        cells,
        text: text[..text.len() - ends].to_vec(),
        misquoting,
    }
}
