//! Tables for people: escaped cells in aligned columns, shortened to the width of a terminal.

use anabranch_client::printable;
use console::Term;
use ratatui::text::Span;

use crate::failure::Outcome;
use crate::output;

/// Spaces between two columns.
const GAP: usize = 2;

/// No column is shortened to less. An offset has at most 19 digits, so numbers stay whole.
const SHORTENED_MIN: usize = 20;

/// Returns the width of the terminal; `None` if standard output is a pipe or a file, which gets whole values.
pub(crate) fn terminal_width() -> Option<usize> {
    let terminal = Term::stdout();
    terminal.is_term().then(|| usize::from(terminal.size().1))
}

/// Returns how many cells of a terminal a text takes.
fn cells_of(text: &str) -> usize {
    Span::raw(text).width()
}

/// Rows under headings, in columns as wide as they need to be.
pub(crate) struct Table {
    rows: Vec<Vec<String>>,
}

impl Table {
    /// A table without rows.
    pub(crate) fn new(headings: &[&str]) -> Table {
        Table {
            rows: vec![headings.iter().map(ToString::to_string).collect()],
        }
    }

    /// Appends a row.
    pub(crate) fn row(&mut self, cells: Vec<String>) {
        self.rows
            .push(cells.into_iter().map(|cell| printable(&cell)).collect());
    }

    /// Returns the table with only the columns that `columns` names, each under its second name.
    pub(crate) fn only(&self, columns: &[(&str, &str)]) -> Table {
        let index = |name: &str| self.rows.first()?.iter().position(|heading| heading == name);
        let (indexes, headings): (Vec<usize>, Vec<&str>) = columns
            .iter()
            .filter_map(|(name, shown)| Some((index(name)?, *shown)))
            .unzip();
        let mut table = Table::new(&headings);
        let cells = |row: &Vec<String>| {
            indexes
                .iter()
                .filter_map(|index| row.get(*index).cloned())
                .collect()
        };
        table.rows.extend(self.rows.iter().skip(1).map(cells));
        table
    }

    /// Prints the table, and a note if cells were shortened for the terminal.
    pub(crate) fn print(&self) -> Outcome {
        let widths = self.widths(terminal_width());
        output::print(&self.text(&widths))?;
        if widths != self.widths(None) {
            output::say("shortened to fit; a pipe (`| cat`) or --format json gets whole values");
        }
        Ok(())
    }

    /// Returns how wide the table is with whole values.
    pub(crate) fn width(&self) -> usize {
        self.render().lines().map(cells_of).max().unwrap_or(0)
    }

    /// Returns the text with whole values.
    pub(crate) fn render(&self) -> String {
        self.text(&self.widths(None))
    }

    /// Returns the width of each column. The widest are narrowed until all fit into `limit`, or none can be.
    fn widths(&self, limit: Option<usize>) -> Vec<usize> {
        let columns = self.rows.iter().map(Vec::len).max().unwrap_or(0);
        let width_of = |column: usize| {
            let cells = self.rows.iter().filter_map(|row| row.get(column));
            cells.map(|cell| cells_of(cell)).max().unwrap_or(0)
        };
        let mut widths: Vec<usize> = (0..columns).map(width_of).collect();
        let total = widths.iter().sum::<usize>() + GAP * columns.saturating_sub(1);
        for _ in limit.unwrap_or(total)..total {
            match widths.iter_mut().max() {
                Some(widest) if *widest > SHORTENED_MIN => *widest -= 1,
                _ => break,
            }
        }
        widths
    }

    fn text(&self, widths: &[usize]) -> String {
        let mut text = String::new();
        for row in &self.rows {
            let mut line = String::new();
            for (cell, width) in row.iter().zip(widths) {
                let cell = shortened(cell, *width);
                line.push_str(&cell);
                line.push_str(&" ".repeat((width + GAP).saturating_sub(cells_of(&cell))));
            }
            text.push_str(line.trim_end());
            text.push('\n');
        }
        text
    }
}

/// Takes the middle out of a cell that is too wide: ids differ at their ends.
fn shortened(cell: &str, width: usize) -> String {
    fn fitting(chars: impl Iterator<Item = char>, mut room: usize) -> Vec<char> {
        let fits = |c: &char| {
            let left = room.checked_sub(cells_of(c.encode_utf8(&mut [0; 4])));
            left.map(|left| room = left).is_some()
        };
        chars.take_while(fits).collect()
    }
    if cells_of(cell) <= width {
        return cell.to_owned();
    }
    let (head, tail) = (
        fitting(cell.chars(), width / 2),
        fitting(cell.chars().rev(), width.saturating_sub(1) / 2),
    );
    head.into_iter()
        .chain(['…'])
        .chain(tail.into_iter().rev())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_needed_and_cells_stay_in_them() {
        let mut table = Table::new(&["NAME", "PARTITIONS"]);
        table.row(vec!["two\nlines\x1b".to_owned(), "1".to_owned()]);
        table.row(vec!["ü".to_owned(), String::new()]);
        assert_eq!(
            table.render(),
            "NAME              PARTITIONS\ntwo\\nlines\\u{1b}  1\nü\n"
        );
        assert_eq!(
            table.only(&[("PARTITIONS", "N"), ("SIZE", "SIZE")]).render(),
            "N\n1\n\n"
        );
    }

    #[test]
    fn the_widest_cells_lose_their_middle_and_numbers_nothing() {
        let mut table = Table::new(&["ID", "OFFSET"]);
        table.row(vec![format!("app-{}-end", "x".repeat(200)), i64::MAX.to_string()]);
        let line = |limit| {
            table
                .text(&table.widths(Some(limit)))
                .lines()
                .last()
                .unwrap()
                .to_owned()
        };
        assert_eq!(line(100).chars().count(), 100);
        assert_eq!(line(10), "app-xxxxxx…xxxxx-end  9223372036854775807");
    }
}
