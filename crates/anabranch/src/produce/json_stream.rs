//! Finds the objects in a stream of JSON: one a line, pretty-printed, or the elements of an array. `record` parses each.

use std::io::{BufRead, Read};

use crate::failure::{Failure, Outcome};
use crate::text::{LINE_BYTES_MAX, unreadable, wrong_line};

/// The objects of one source.
pub(crate) struct JsonStream<R> {
    name: String,
    source: R,
    /// The line of the next byte.
    line: u64,
    /// The line of the `[` that is open.
    array: Option<u64>,
}

/// Follows strings and brackets to the end of an object.
#[derive(Default)]
struct Nesting {
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
    /// The last byte that is not white space.
    last: u8,
}

impl Nesting {
    /// Returns whether the object ends with `byte`, or cannot be valid any more.
    fn ends_with(&mut self, byte: u8) -> bool {
        if self.is_in_string {
            self.is_in_string = self.is_escaped || byte != b'"';
            self.is_escaped = !self.is_escaped && byte == b'\\';
            return byte == b'\n';
        }
        match byte {
            b'"' => self.is_in_string = true,
            // The next object begins, so this one was cut off.
            b'{' if self.depth > 0 && !b":[,".contains(&self.last) => return true,
            b'{' | b'[' => self.depth += 1,
            b'}' | b']' => self.depth = self.depth.saturating_sub(1),
            _ if byte.is_ascii_whitespace() => return false,
            _ => {}
        }
        self.last = byte;
        self.depth == 0
    }
}

impl<R: BufRead> JsonStream<R> {
    pub(crate) fn new(name: &str, source: R) -> JsonStream<R> {
        JsonStream {
            name: name.to_owned(),
            source,
            line: 1,
            array: None,
        }
    }

    /// Returns the next object with the line where it begins; `None` at the end.
    pub(crate) fn next(&mut self) -> Outcome<Option<(u64, Vec<u8>)>> {
        if !self.skip_to_object()? {
            return match self.array {
                Some(line) => Err(self.wrong(line, "the array that begins here is not closed")),
                None => Ok(None),
            };
        }
        let (begin, mut object, mut nesting) = (self.line, Vec::new(), Nesting::default());
        loop {
            let bytes = self
                .source
                .fill_buf()
                .map_err(|error| unreadable(&self.name, &error))?;
            let end = bytes.iter().position(|byte| nesting.ends_with(*byte));
            let taken = end.map_or(bytes.len(), |end| end + 1);
            if object.len() + taken > LINE_BYTES_MAX {
                return Err(self.wrong(begin, "the object is longer than 256 MiB"));
            }
            object.extend_from_slice(&bytes[..taken]);
            self.source.consume(taken);
            if end.is_some() || taken == 0 {
                self.line += object.iter().filter(|byte| **byte == b'\n').count() as u64;
                return Ok(Some((begin, object)));
            }
        }
    }

    /// Skips what may stand between objects. Returns whether one follows.
    fn skip_to_object(&mut self) -> Outcome<bool> {
        loop {
            let bytes = self
                .source
                .fill_buf()
                .map_err(|error| unreadable(&self.name, &error))?;
            match (bytes.first(), self.array) {
                (None, _) => return Ok(false),
                (Some(b'{'), _) => return Ok(true),
                (Some(b'\n'), _) => self.line += 1,
                (Some(b'['), None) => self.array = Some(self.line),
                (Some(b']'), Some(_)) => self.array = None,
                (Some(b' ' | b'\t' | b'\r' | b','), _) => {}
                _ => {
                    let mut shown = Vec::new();
                    let read = Read::take(&mut self.source, 24).read_until(b'\n', &mut shown);
                    read.map_err(|error| unreadable(&self.name, &error))?;
                    let shown = String::from_utf8_lossy(shown.trim_ascii_end());
                    super::input::checked_text(shown.as_bytes(), |why| {
                        wrong_line(&self.name, self.line, why)
                    })?;
                    let why = format!("expected a JSON object, found `{shown}`");
                    return Err(self.wrong(self.line, &why).hint(super::input::JSON_HINT));
                }
            }
            self.source.consume(1);
        }
    }

    pub(crate) fn wrong(&self, line: u64, why: &str) -> Failure {
        wrong_line(&self.name, line, why)
    }
}
