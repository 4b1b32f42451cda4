//! Reads the file of `demo --input` as keys and values.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;

use regex::bytes::Regex;

use crate::failure::{Failure, Outcome};
use crate::number::number;
use crate::output::plural;
use crate::produce::json_stream::JsonStream;
use crate::produce::{json, unescape};
use crate::text::{Column, HeaderRow, Lines, Options, Table, decoded, unreadable, wrong_line};

/// The longest line that is taken, bytes: what a broker takes by default.
const LINE_BYTES_MAX: usize = 1_000_000;

#[derive(Debug, clap::Args)]
pub(super) struct InputFile {
    /// Write the lines of this file instead.
    #[arg(id = "input", long = "input", value_name = "FILE", conflicts_with_all = ["keys", "zipf"])]
    pub(super) path: Option<PathBuf>,
    /// The column with the key: its name, or its number from 1. By default a line is its own key.
    #[arg(long, value_name = "COLUMN", requires = "input")]
    key_column: Option<Column>,
    /// What separates columns: \t is a tab, ' ' any run of spaces. If the file has no commas between its columns, ; | or \t is detected.
    #[arg(long, value_name = "TEXT", default_value = ",")]
    delimiter: String,
    /// Whether the first row names the columns; by default only if the key column is given by name.
    #[arg(
        long,
        value_enum,
        value_name = "auto|yes|no",
        hide_possible_values = true,
        requires = "key_column"
    )]
    csv_header: Option<HeaderRow>,
    /// Skip this many lines at the top of the file.
    #[arg(long, value_name = "N", requires = "input", value_parser = number("a whole number of lines", 0u64..))]
    skip_lines: Option<u64>,
    /// The key of a line is what the first group of this regular expression matches.
    #[arg(long, value_name = "REGEX", requires = "input", conflicts_with = "key_column")]
    key_regex: Option<String>,
    /// The file has JSON objects, and this field is the key: a name, or a JSON Pointer like /customer/id.
    #[arg(long, value_name = "NAME", requires = "input", conflicts_with_all = ["key_column", "key_regex", "skip_lines", "delimiter", "csv_header"])]
    key_field: Option<String>,
}

/// The records of a file.
#[derive(Debug, Default)]
pub(super) struct Contents {
    /// Keys and values.
    pub(super) records: Vec<(Vec<u8>, Vec<u8>)>,
    /// The layout, if the file was read as CSV.
    pub(super) layout: Option<String>,
    /// The first row of each kind that may not be meant as a record.
    pub(super) warnings: Vec<String>,
}

/// Where the key is in a line that is not CSV.
enum KeyOf {
    /// A column, counted from 1, and the text between columns.
    Column(usize, Vec<u8>),
    /// The first group of a regular expression, or all that it matches.
    Regex(Regex),
    Line,
}

impl InputFile {
    /// Reads at most `records_max` records; `None` if no file is named.
    pub(super) fn read(&self, records_max: usize) -> Outcome<Option<Contents>> {
        let Some(path) = &self.path else { return Ok(None) };
        let name = path.display().to_string();
        let file = File::open(path).map_err(|error| unreadable(&name, &error))?;
        self.parse(&name, BufReader::with_capacity(1 << 18, file), records_max)
            .map(Some)
    }

    fn parse(&self, name: &str, source: impl BufRead, records_max: usize) -> Outcome<Contents> {
        let source = decoded(source, None).map_err(|error| unreadable(name, &error))?;
        if let Some(key_field) = &self.key_field {
            return parse_objects(name, source, key_field, records_max);
        }
        let skip_lines = self.skip_lines.unwrap_or(0);
        let mut contents = Contents::default();
        let mut add = |line: u64, key: &[u8], value: &[u8]| -> Outcome<bool> {
            check_length(name, line, value)?;
            contents.records.push((key.to_vec(), value.to_vec()));
            Ok(contents.records.len() < records_max)
        };
        match (&self.key_column, &unescape(&self.delimiter)[..]) {
            (Some(column), [delimiter]) if *delimiter != b' ' => {
                let options = Options {
                    delimiter: Some(*delimiter).filter(|delimiter| *delimiter != b','),
                    header: self.csv_header.unwrap_or_default(),
                    skip_lines,
                    names: Vec::from_iter(column.name()),
                    is_strict: false,
                };
                let mut table = Table::open(name, source, &options)?;
                let mut warnings = BTreeMap::new();
                while let Some((row, index)) = table.next()?.zip(table.index(column)) {
                    let key = table.cell(&row, index)?;
                    let no_key = key
                        .is_empty()
                        .then_some("the key column is empty; all such rows have one key");
                    if let Some(why) = table.doubt(&row).or(no_key) {
                        warnings
                            .entry(why)
                            .or_insert_with(|| table.wrong(row.line, why).to_string());
                    }
                    if !add(row.line, key, &row.text)? {
                        break;
                    }
                }
                contents.warnings = warnings.into_values().collect();
                contents.layout = Some(table.layout());
            }
            (_, delimiter) => {
                let key_of = self.key_of(delimiter)?;
                let mut lines = Lines::new(name, source);
                while lines.number() < skip_lines && lines.next_text()?.is_some() {}
                let mut is_header = self.csv_header == Some(HeaderRow::Yes);
                while let Some(line) = lines.next_text()? {
                    if line.trim_ascii().is_empty() || std::mem::take(&mut is_header) {
                        continue;
                    }
                    let key = key_of.find(&line).map_err(|why| lines.wrong(&why))?;
                    if !add(lines.number(), key, &line)? {
                        break;
                    }
                }
            }
        }
        if contents.records.is_empty() {
            return Err(Failure::failed(format!("{name} has no lines with data")));
        }
        Ok(contents)
    }

    fn key_of(&self, delimiter: &[u8]) -> Outcome<KeyOf> {
        match (&self.key_regex, &self.key_column) {
            (Some(regex), _) => {
                // Also says what is wrong with it.
                crate::topic::pattern(regex)?;
                let regex =
                    Regex::new(regex).map_err(|error| Failure::usage(format!("--key-regex: {error}")))?;
                Ok(KeyOf::Regex(regex))
            }
            (None, Some(_)) if delimiter.is_empty() => Err(Failure::usage("--delimiter must not be empty")),
            (None, Some(Column::Number(number))) => Ok(KeyOf::Column(*number, delimiter.to_vec())),
            (None, Some(Column::Name(_))) => Err(Failure::usage(
                "with this --delimiter, --key-column takes a number",
            )),
            (None, None) => Ok(KeyOf::Line),
        }
    }
}

fn check_length(name: &str, line: u64, value: &[u8]) -> Outcome {
    if value.len() > LINE_BYTES_MAX {
        return Err(wrong_line(
            name,
            line,
            &format!("it is longer than {LINE_BYTES_MAX} bytes"),
        ));
    }
    Ok(())
}

/// Reads JSON objects as `produce --key-field` does.
fn parse_objects(name: &str, source: impl BufRead, key_field: &str, records_max: usize) -> Outcome<Contents> {
    let mut objects = JsonStream::new(name, source);
    let mut contents = Contents::default();
    while contents.records.len() < records_max
        && let Some((line, object)) = objects.next()?
    {
        check_length(name, line, &object)?;
        let record = json::event(&object, key_field)
            .map_err(|wrong| objects.wrong(line + wrong.lines_below, &wrong.why))?;
        if record.key.is_none() && contents.warnings.is_empty() {
            let why = "the key field is null; all such objects have one key";
            contents.warnings.push(wrong_line(name, line, why).to_string());
        }
        contents.records.push((record.key.unwrap_or_default(), object));
    }
    if contents.records.is_empty() {
        return Err(Failure::failed(format!("{name} has no JSON objects")));
    }
    Ok(contents)
}

impl KeyOf {
    fn find<'a>(&self, line: &'a [u8]) -> Result<&'a [u8], String> {
        match self {
            KeyOf::Line => Ok(line),
            KeyOf::Column(number, delimiter) => {
                let (mut columns, mut rest) = (Vec::new(), line);
                while let Some(at) = rest
                    .windows(delimiter.len())
                    .position(|window| window == delimiter)
                {
                    columns.push(&rest[..at]);
                    rest = &rest[at + delimiter.len()..];
                }
                columns.push(rest);
                // Logs pad their columns with spaces.
                columns.retain(|column| delimiter != b" " || !column.is_empty());
                let key = columns.get(number.saturating_sub(1)).copied();
                key.ok_or_else(|| format!("it has only {}", plural(columns.len() as u64, "column")))
            }
            KeyOf::Regex(regex) => {
                let found = regex
                    .captures(line)
                    .ok_or("the regular expression does not match it")?;
                let group = found.get(1).or_else(|| found.get(0));
                Ok(group.map_or(&[], |group| group.as_bytes()))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Flags {
        #[arg(long)]
        keys: bool,
        #[arg(long)]
        zipf: bool,
        #[command(flatten)]
        file: InputFile,
    }

    fn parse(flags: &[&str], bytes: &[u8], records_max: usize) -> Outcome<Contents> {
        let flags = Flags::parse_from([&["demo", "--input", "file"], flags].concat());
        flags.file.parse("file", bytes, records_max)
    }

    #[test]
    fn a_repeated_header_and_an_empty_key_are_each_warned_of_once() {
        let file = b"id,customer\n1,ann\n2,\n3,\nid,customer\n";
        let warnings = parse(&["--key-column", "customer"], file, 10).unwrap().warnings;
        assert_eq!(warnings.len(), 2, "{warnings:?}");
        assert!(warnings[0].contains("repeats the header") && warnings[1].contains("is empty"));
    }

    #[test]
    fn a_file_has_the_same_keys_however_it_was_saved() {
        let rows = |row: fn(usize, usize) -> String| (1..=40).map(|i| row(i, i % 10)).collect::<String>();
        let plain = rows(|i, key| format!("cust{key},{i}\n"));
        let numbered = rows(|i, key| format!("{i},cust{key}\n"));
        let quoted = rows(|i, key| format!("{i},\"Jones, No. {i}\",cust{key}\n"));
        let utf16 = format!("\u{feff}{}", plain.replace(',', "\t").replace('\n', "\r\n"));
        let utf16: Vec<u8> = utf16.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let syslog = rows(|i, key| format!("Jan {:2} 12:00:{i:02} cust{key} app: ok\n", 8 + i / 10));
        let files: [(&[&str], Vec<u8>); 11] = [
            (&["1"], plain.clone().into()),
            (&["1"], format!("\u{feff}{plain}").into()),
            (&["1"], plain.replace(',', ";").into()),
            (&["1"], utf16.clone()),
            (&["1", "--delimiter", "\\t"], utf16),
            (&["2"], numbered.replace('\n', "\r\n\r\n").into()),
            (
                &["3", "--csv-header", "yes"],
                format!("id,name,customer\n{quoted}").into(),
            ),
            (
                &["2", "--csv-header", "yes", "--skip-lines", "1"],
                format!("Orders January\n\nid,customer\n{numbered}").into(),
            ),
            (
                &["Customer"],
                format!("Orders, January\nid,customer\n{numbered}").into(),
            ),
            (&["4", "--delimiter", " "], syslog.into()),
            (
                &["2", "--delimiter", "::", "--skip-lines", "1"],
                format!("title\n{}", numbered.replace(',', "::")).into(),
            ),
        ];
        let expected: BTreeSet<Vec<u8>> = (0..10).map(|key| format!("cust{key}").into()).collect();
        for (flags, bytes) in files {
            let records = parse(&[&["--key-column"], flags].concat(), &bytes, 99)
                .unwrap()
                .records;
            assert_eq!(records.len(), 40, "{flags:?}");
            let keys: BTreeSet<Vec<u8>> = records.into_iter().map(|(key, _)| key).collect();
            assert_eq!(keys, expected, "{flags:?}");
        }
    }

    #[test]
    fn the_value_is_the_line_and_the_key_a_part_of_it() {
        let records = parse(&["--key-column", "1"], b"a,1\r\nb,\xff\na,3", 2)
            .unwrap()
            .records;
        assert_eq!(
            records,
            [(b"a".into(), b"a,1".into()), (b"b".into(), b"b,\xff".into())]
        );
        let key = |flags: &[&str], line: &str| {
            parse(flags, line.as_bytes(), 9).map(|found| found.records[0].0.clone())
        };
        assert_eq!(key(&[], "a,1").unwrap(), b"a,1");
        assert_eq!(
            key(&["--key-regex", "user=(\\w+)"], "GET user=ann x").unwrap(),
            b"ann"
        );
        assert_eq!(key(&["--key-regex", "[0-9]+"], "ab 12").unwrap(), b"12");
        assert_eq!(
            key(&["--key-column", "3", "--delimiter", "::"], "a::b::::d").unwrap(),
            b""
        );
        for (flags, why) in [
            (["--key-column", "3"], "file, line 1: it has only 2 columns"),
            (
                ["--key-regex", "x"],
                "file, line 1: the regular expression does not match it",
            ),
        ] {
            assert_eq!(key(&flags, "a,1").unwrap_err().message, why);
        }
    }

    #[test]
    fn a_nested_field_of_json_objects_is_the_key() {
        let file = br#"[{"customer":{"id":"c7"}}, {"customer":{"id":null}}, {}]"#;
        let flags = ["--key-field", "/customer/id"];
        let contents = parse(&flags, file, 2).unwrap();
        assert_eq!(contents.records[0].0, b"c7");
        assert!(contents.warnings[0].contains("is null"));
        assert!(parse(&flags, file, 3).unwrap_err().message.contains("no field"));
    }
}
