//! Reads text as editors, shells and spreadsheets save it, for `produce` and `demo --input`.
//!
//! ```text
//! bytes -> decode (byte order mark, --encoding) -> lines, or rows (CSV) -> table (delimiter, header)
//! ```

mod decode;
mod lines;
mod rows;
mod table;

pub(crate) use decode::{Decoded, decoded, encoding};
pub(crate) use lines::{LINE_BYTES_MAX, Lines};
pub(crate) use table::{Column, HeaderRow, Options, Table};

use crate::failure::Failure;

/// Returns the failure for a line of the source `name`.
pub(crate) fn wrong_line(name: &str, line: u64, why: &str) -> Failure {
    Failure::failed(format!("{name}, line {line}: {why}"))
}

/// Returns the failure for a source that cannot be read.
pub(crate) fn unreadable(name: &str, error: &std::io::Error) -> Failure {
    Failure::failed(format!("cannot read {name}: {}", crate::failure::reason(error)))
}
