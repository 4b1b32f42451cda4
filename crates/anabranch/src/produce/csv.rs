//! Turns the rows of a table into records.

use std::collections::BTreeSet;
use std::io::BufRead;

use super::input::{Notes, checked_text};
use crate::failure::Outcome;
use crate::output::plural;
use crate::record::Record;
use crate::text::{Column, Table};

/// The records of one table.
pub(super) struct CsvRecords<R> {
    table: Table<R>,
    key: Option<usize>,
    value: Option<usize>,
    /// The header's names, without empty ones at the end.
    names: Option<Vec<String>>,
    /// How many cells a row has; without a header, as many as the first.
    width: Option<usize>,
}

impl<R: BufRead> CsvRecords<R> {
    pub(super) fn new(
        table: Table<R>,
        key: Option<&Column>,
        value: Option<&Column>,
    ) -> Outcome<CsvRecords<R>> {
        let mut names = None;
        if let Some(header) = table.header() {
            let mut texts = texts(&table, header.line, &header.cells)?;
            while texts.pop_if(|name| name.is_empty()).is_some() {}
            let mut seen = BTreeSet::new();
            if let Some(twice) = texts.iter().find(|name| value.is_none() && !seen.insert(**name)) {
                return Err(table
                    .wrong(header.line, &format!("two columns are named \"{twice}\""))
                    .hint("rename one, or skip the header with --skip-lines and --csv-header no"));
            }
            names = Some(texts.into_iter().map(str::to_owned).collect::<Vec<_>>());
        }
        let index = |column: Option<&Column>| table.index(column?);
        Ok(CsvRecords {
            key: index(key),
            value: index(value),
            width: names.as_ref().map(Vec::len),
            names,
            table,
        })
    }

    pub(super) fn next(&mut self, notes: &mut Notes) -> Outcome<Option<Record>> {
        let Some(row) = self.table.next()? else {
            return Ok(None);
        };
        let width = *self.width.get_or_insert(row.cells.len());
        let mut cells = texts(&self.table, row.line, &row.cells)?;
        while cells.len() > width && cells.pop_if(|cell| cell.is_empty()).is_some() {}
        if cells.len() != width {
            let first = if self.names.is_some() {
                "header"
            } else {
                "first row"
            };
            let why = format!(
                "it has {}, and the {first} has {width}",
                plural(cells.len() as u64, "column")
            );
            return Err(self.table.wrong(row.line, &why).hint(
                "put quotation marks around a cell that contains the delimiter; --skip-lines skips lines above the table",
            ));
        }
        let cell = |index: Option<usize>| index.map(|index| self.table.cell(&row, index)).transpose();
        let value = match cell(self.value)? {
            Some(value) => value.to_vec(),
            None => self.json(&cells).into_bytes(),
        };
        let mut warn = |why| notes.once(why, || format!("warning: {}", self.table.wrong(row.line, why)));
        if let Some(why) = self.table.doubt(&row) {
            warn(why);
        }
        if cell(self.key)?.is_some_and(<[u8]>::is_empty) {
            warn("the key column is empty; such rows are sent without a key");
        }
        Ok(Some(Record {
            key: cell(self.key)?.filter(|key| !key.is_empty()).map(<[u8]>::to_vec),
            value: Some(value),
            ..Record::default()
        }))
    }

    /// Returns a row as an object of strings in the order of the columns, or as an array if they have no names.
    fn json(&self, cells: &[&str]) -> String {
        let quoted = |text: &str| serde_json::Value::from(text).to_string();
        let Some(names) = &self.names else {
            return serde_json::Value::from(cells).to_string();
        };
        let field = |(name, cell): (&String, &&str)| format!("{}:{}", quoted(name), quoted(cell));
        format!(
            "{{{}}}",
            names.iter().zip(cells).map(field).collect::<Vec<_>>().join(",")
        )
    }
}

fn texts<'a>(table: &Table<impl BufRead>, line: u64, cells: &'a [Vec<u8>]) -> Outcome<Vec<&'a str>> {
    let checked = |cell: &'a Vec<u8>| checked_text(cell, |why| table.wrong(line, why));
    cells.iter().map(checked).collect()
}
