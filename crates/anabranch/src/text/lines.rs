//! Splits a stream into numbered lines of bounded length.

use std::collections::VecDeque;
use std::io::{BufRead, Read};

use super::{unreadable, wrong_line};
use crate::failure::{Failure, Outcome};

/// The longest line that is read: far more than a broker takes, so that it, and not memory, is the limit.
pub(crate) const LINE_BYTES_MAX: usize = 256 << 20;

/// The lines of one source.
pub(crate) struct Lines<R> {
    name: String,
    source: R,
    number: u64,
    /// Whether the line that was read last ended in an LF.
    had_lf: bool,
    /// The remaining lines of a text whose lines end in CR alone.
    rest: VecDeque<Vec<u8>>,
}

impl<R: BufRead> Lines<R> {
    /// `name` is what messages call the source.
    pub(crate) fn new(name: &str, source: R) -> Lines<R> {
        Lines {
            name: name.to_owned(),
            source,
            number: 0,
            had_lf: false,
            rest: VecDeque::new(),
        }
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the number of the line that was read last, from 1.
    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    /// Returns every byte up to the next LF; `None` at the end.
    pub(crate) fn next_exact(&mut self) -> Outcome<Option<Vec<u8>>> {
        let mut line = Vec::new();
        let read = Read::take(&mut self.source, LINE_BYTES_MAX as u64).read_until(b'\n', &mut line);
        if read.map_err(|error| unreadable(&self.name, &error))? == 0 {
            return Ok(None);
        }
        self.number += 1;
        self.had_lf = line.pop_if(|last| *last == b'\n').is_some();
        if !self.had_lf && line.len() == LINE_BYTES_MAX {
            return Err(self.wrong("it is longer than 256 MiB"));
        }
        Ok(Some(line))
    }

    /// Returns the next line without the CR of its end. In a text without any LF, a CR ends each line.
    pub(crate) fn next_text(&mut self) -> Outcome<Option<Vec<u8>>> {
        if let Some(line) = self.rest.pop_front() {
            self.number += 1;
            return Ok(Some(line));
        }
        let Some(mut line) = self.next_exact()? else {
            return Ok(None);
        };
        line.pop_if(|last| *last == b'\r');
        if self.had_lf || self.number > 1 {
            return Ok(Some(line));
        }
        self.rest = line.split(|byte| *byte == b'\r').map(<[u8]>::to_vec).collect();
        Ok(self.rest.pop_front())
    }

    /// Returns the failure for the line that was read last.
    pub(crate) fn wrong(&self, why: &str) -> Failure {
        wrong_line(&self.name, self.number, why)
    }
}
