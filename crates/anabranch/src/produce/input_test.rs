//! Files as people, Windows, spreadsheets and other Kafka tools save them.

use clap::Parser;
use proptest::prelude::*;

use super::input::Reading;
use crate::failure::Outcome;
use crate::record::Record;

#[derive(Parser)]
struct Flags {
    #[command(flatten)]
    reading: Reading,
}

/// Returns the records and the notes. `flags` begins with the format.
fn read(flags: &str, bytes: impl AsRef<[u8]>) -> Outcome<(Vec<Record>, Vec<String>)> {
    let reading = Flags::parse_from(["produce", "--input"].into_iter().chain(flags.split(' '))).reading;
    reading.check()?;
    let (mut records, mut all) = (reading.records("input", bytes.as_ref())?, Vec::new());
    while let Some(record) = records.next()? {
        all.push(record);
    }
    Ok((all, records.notes.pending))
}

/// Returns each record as `KEY=VALUE`, then `@TIMESTAMP` and ` HEADER:VALUE`.
#[track_caller]
fn shown(flags: &str, bytes: impl AsRef<[u8]>) -> Vec<String> {
    let text = |bytes: &Option<Vec<u8>>| {
        bytes
            .as_ref()
            .map_or("null".into(), |bytes| String::from_utf8_lossy(bytes).into_owned())
    };
    let show = |record: &Record| {
        let mut line = format!("{}={}", text(&record.key), text(&record.value));
        line.extend(record.timestamp_ms.map(|ms| format!("@{ms}")));
        line.extend(
            record
                .headers
                .iter()
                .map(|header| format!(" {}:{}", header.key, text(&header.value))),
        );
        line
    };
    read(flags, bytes).unwrap().0.iter().map(show).collect()
}

#[track_caller]
fn assert_rejected(flags: &str, bytes: impl AsRef<[u8]>, why: &str) {
    let failure = read(flags, bytes).unwrap_err();
    let said = format!("{} / {}", failure.message, failure.hint.unwrap_or_default());
    assert!(said.contains(why), "{said}");
}

/// Returns `text` in every encoding and with every kind of line end.
fn saved(text: &str) -> Vec<Vec<u8>> {
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    vec![
        text.into(),
        text.trim_end().into(),
        text.replace('\n', "\r").into(),
        format!("\n{}\n", text.replace('\n', "\n\n  \n")).into(),
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        windows.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        windows.into(),
    ]
}

#[test]
fn pairs_are_the_same_however_they_were_saved() {
    for bytes in saved("alice:1\nzoë:a:b\n") {
        assert_eq!(shown("kv", &bytes), ["alice=1", "zoë=a:b"], "{bytes:?}");
    }
    assert_eq!(shown("kv", "a:1\rb:2\nc:3\r4"), ["a=1\rb:2", "c=3\r4"]);
    assert_eq!(shown("kv -K ::", "a::b::c\n::\n"), ["a=b::c", "="]);
    assert_eq!(shown("kv", "\"a\":\"b\":c"), ["\"a\"=\"b\":c"]);
    assert_eq!(shown("kv --encoding windows-1252", b"zo\xeb:1"), ["zoë=1"]);
    assert_rejected("kv", b"zo\xeb:1", "line 1: it is not UTF-8 / save it as UTF-8");
    for (flags, text) in [
        ("kv", "a:1\n"),
        ("csv --csv-header no", "a,1\n"),
        ("json", "{\"value\":1}\n"),
    ] {
        let joined = format!("\u{feff}{text}").repeat(2);
        assert_rejected(flags, joined, "line 2: it has a byte order mark");
    }
    assert_rejected(
        "kv -K \\t",
        "a\tb\nc\n",
        "input, line 2: there is no \"\\t\" between key and value",
    );
    assert_rejected("kv -K ,", "\"Smith, Anna\",apple\n", "--input csv");
}

#[test]
fn json_is_read_in_every_layout() {
    let expected = ["a=1@1769860800000 h:x", "b=null"];
    let first = r#"{"key":"a","value":"1","timestamp":1769860800000,"headers":[{"key":"h","value":"x"}]}"#;
    let second = r#"{"key":"b","value":null}"#;
    let pretty = |json: &str| format!("{:#}", serde_json::from_str::<serde_json::Value>(json).unwrap());
    let kcat = r#"{"topic":"t","partition":2,"offset":0,"tstype":"create","ts":1769860800000,"broker":1,"headers":["h","x"],"key":"a","payload":"1"}"#;
    let typed = r#"{"Key":"a","Value":1,"timestamp":"2026-01-31T12:00:00Z","headers":{"h":"x"}}"#;
    let rpk_tombstone = r#"{"topic":"t","key":"b","partition":0,"offset":1}"#;
    for text in [
        format!("{first}\n{second}\n"),
        format!("[{first},{second}]\n"),
        format!("{}\n{}\n", pretty(first), pretty(rpk_tombstone)),
        pretty(&format!("[{first},{second}]")),
        format!("{kcat}\n{second}\n"),
        format!("{typed},\n{second},\n"),
    ] {
        for bytes in saved(&text) {
            assert_eq!(shown("json", bytes), expected, "{text}");
        }
    }
    let exact = r#"{"z":1.10,"a":12345678901234567890123,"s":"}\"{"}"#;
    assert_eq!(
        shown("json", format!("{{\"key\":42,\"value\":{exact}}}")),
        [format!("42={exact}")]
    );
    assert_eq!(shown("json --key-field z", exact), [format!("1.10={exact}")]);
    assert_eq!(shown("json", r#"{"value":"v","timestamp":0}"#), ["null=v@0"]);
}

#[test]
fn json_that_is_unclear_is_rejected_with_its_line() {
    for (text, why) in [
        (r#"{"key":"a"}"#, "write \"value\":null for a tombstone"),
        ("{}", "it has no value"),
        (r#"{"value":"1","timestamp":1769860800}"#, "looks like seconds"),
        (
            r#"{"value":"1","timestamp":1769860800000000}"#,
            "looks like microseconds",
        ),
        (
            r#"{"value":"1","timestamp":1769860800.5}"#,
            "neither whole milliseconds",
        ),
        (r#"{"id":1,"customer":"alice"}"#, "unknown field `id` / "),
        (r#"{"value":1,"payload":2}"#, "`value` is given twice"),
        (r#"{"value":"x","value_base64":"eA=="}"#, "given twice"),
        (r#"{"value_base64":"x"}"#, "not Base64"),
        (r#"{"value":1,"headers":["h"]}"#, "a name and no value"),
        (r#"["a","b"]"#, "expected a JSON object, found `\"a\""),
        ("{\"value\":1}\n\n{\n\"value\" 2}", "line 4: invalid JSON"),
        ("{\"value\":\"cut\n{\"value\":2}\n", "line 1: invalid JSON"),
        ("{\"value\":1}\n{\"value\":", "line 2: invalid JSON"),
        (
            "\n[{\"value\":1},",
            "line 2: the array that begins here is not closed",
        ),
    ] {
        assert_rejected("json", text, why);
    }
    assert_rejected("json --key-field id", "{}", "no field `id`");
}

#[test]
fn a_table_is_the_same_however_it_was_exported() {
    let expected = [
        r#"Smith, Anna={"customer":"Smith, Anna","amount":"1.50"}"#,
        r#"zoë={"customer":"zoë","amount":"2"}"#,
    ];
    let table = "customer,amount\n\"Smith, Anna\",1.50\nzoë,2\n";
    let semicolons = "customer;amount\nSmith, Anna;1.50\nzoë;2\n";
    for text in [
        table.to_owned(),
        semicolons.to_owned(),
        semicolons.replace(';', "\t"),
        semicolons.replace(';', " | "),
        table.replace('\n', ",\n") + ",,\n",
        format!("Orders January\n\n{table}"),
        format!("Orders January,\n,\n{table}"),
    ] {
        for bytes in saved(&text) {
            if !text.starts_with("Orders") {
                assert_eq!(
                    shown("csv --key-column 1 --csv-header yes", &bytes),
                    expected,
                    "{text}"
                );
            }
            assert_eq!(shown("csv --key-column Customer", &bytes), expected, "{text}");
        }
    }
    assert_eq!(
        shown("csv --key-column customer", format!("sep=;\n{semicolons}")),
        expected
    );
    assert_eq!(
        shown(
            "csv --key-column 1 --csv-header yes --skip-lines 1",
            format!("1,2\n{table}")
        ),
        expected
    );
    let notes = read("csv --key-column customer", format!("Orders\n{semicolons}"))
        .unwrap()
        .1;
    assert_eq!(
        notes,
        ["note: input: delimiter ';', header in line 2, 1 row above it skipped"]
    );
    assert_eq!(
        shown("csv --key-column 1 --csv-header no", "a,1\n,2\n"),
        [r#"a=["a","1"]"#, r#"null=["","2"]"#]
    );
    assert_eq!(
        shown("csv --value-column b", "a,b\n1,\"x\n\n\"\"y\"\"\"\n"),
        ["null=x\n\n\"y\""]
    );
    assert_eq!(
        shown("csv --value-column b", "sep=,\r\na,b\r\n1,\"x\r\n\r\ny\nz\"\r\n"),
        ["null=x\r\n\r\ny\nz"]
    );
    assert!(shown("csv --key-column a", "").is_empty());
    let notes = read("csv --key-column a", "a,b\n,$\nx,1\nTotal,1\n")
        .unwrap()
        .1
        .join("\n");
    assert!(notes.contains("line 2: the key column is empty"), "{notes}");
    let long: String = (0..100).map(|i| format!("{i},{}\n", "x".repeat(600))).collect();
    assert_eq!(
        shown("csv --value-column 2 --csv-header no", long),
        vec![format!("null={}", "x".repeat(600)); 100]
    );
}

#[test]
fn a_table_that_is_unclear_is_rejected_with_the_flag_that_settles_it() {
    let words = "\"Smith, Anna\",apple\n\"Smith, Bob\",pear\n";
    assert_rejected("csv", words, "--csv-header");
    let pairs = shown("csv --csv-header no --key-column 1 --value-column 2", words);
    assert_eq!(pairs, ["Smith, Anna=apple", "Smith, Bob=pear"]);
    assert_rejected("csv", "a;1,5\nb;2,5\n", "the delimiter may be ',' or ';'");
    assert_rejected(
        "csv --csv-header yes",
        "a,b\n1,2\n3,4,5\n6,7\n",
        "line 3: it has 3 columns, and the header has 2",
    );
    assert_rejected(
        "csv --csv-header yes",
        "a,b\n1,2\n3,\"4\n5,6\n",
        "line 3: a quotation mark opens a cell",
    );
    assert_rejected("csv --key-column c", "a,b\n1,2\n", "no column is named \"c\"");
    assert_rejected(
        "csv --csv-header yes",
        "a,a\n1,2\n",
        "two columns are named \"a\"",
    );
    assert_rejected(
        "csv --csv-header yes",
        b"a,b\n1,zo\xeb\n",
        "--encoding windows-1252",
    );
    assert_rejected("kv --key-column 1", "", "--key-column needs --input csv");
    assert_rejected("csv -K ;", "", "--delimiter");
}

#[test]
fn no_guess_leaves_a_row_out() {
    let table =
        "anna,,,\nben,sales,berlin,pending\ncarl,support,paris,2026-01-04\ndora,legal,rome,2026-01-09\n";
    assert_rejected("csv --key-column 1", table, "--csv-header");
    assert_rejected("csv", "customer,amount\nann,1\n", "--csv-header");
    assert_eq!(shown("csv --key-column 1 --csv-header no", table).len(), 4);
    assert_rejected(
        "csv --csv-header yes",
        table,
        "line 2: it has 4 columns, and the header has 1",
    );
}

#[test]
fn quoted_cells_stay_as_written() {
    let flags = "csv --key-column id --value-column text";
    let table = "id , text\r\n\"17 \",\"  a \"\"b\"\"\"\r\n 17 , c \r\n\" \",\"\"\r\n";
    assert_eq!(shown(flags, table), ["17 =  a \"b\"", "17=c", " ="]);
    for (row, why) in [
        ("1, \"a\"", "there is a space before"),
        ("\"1\" ,a", "a quotation mark opens a cell"),
        ("1,\"a\"b\"", "a quotation mark opens a cell"),
        ("1,\"", "a quotation mark opens a cell"),
    ] {
        let table = format!("skipped\r\nid,text\r\n\r\n{row}");
        assert_rejected(
            &format!("{flags} --skip-lines 1"),
            table,
            &format!("line 4: {why}"),
        );
    }
}

proptest! {
    /// Whatever bytes come in, joining the values with newlines gives them back.
    #[test]
    fn lines_are_kept_byte_for_byte(bytes in proptest::collection::vec(prop_oneof![Just(b'\n'), Just(b'\r'), any::<u8>()], 0..200)) {
        let values: Vec<Vec<u8>> = read("lines", &bytes).unwrap().0.into_iter().filter_map(|record| record.value).collect();
        let mut joined: Vec<u8> = values.join(&b'\n');
        if bytes.last() == Some(&b'\n') {
            joined.push(b'\n');
        }
        prop_assert_eq!(joined, bytes);
    }

    /// Every row that is written with quotes comes back cell for cell.
    #[test]
    fn quoted_cells_may_hold_anything(rows in proptest::collection::vec(["[a ,;\"\r\n\t|]{1,6}", "[a ,;\"\n]{0,6}"], 1..50)) {
        let quoted = |cell: &String| format!("\"{}\"", cell.replace('"', "\"\""));
        let text: String = rows.iter().map(|[key, value]| format!("{};{}\n", quoted(key), quoted(value))).collect();
        let expected: Vec<String> = rows.iter().map(|row| row.join("=")).collect();
        prop_assert_eq!(shown("csv --delimiter ; --csv-header no --key-column 1 --value-column 2", text), expected);
    }
}

#[test]
fn a_key_field_is_a_name_or_else_a_json_pointer() {
    let event = r#"{"/a/b":"name","a":{"b":"nested","c/~":[0, {"id": 1.10}],"d":"x"}}"#;
    for (field, key) in [("/a/b", "name"), ("/a/d", "x"), ("/a/c~1~0/1/id", "1.10")] {
        assert_eq!(
            shown(&format!("json --key-field {field}"), event),
            [format!("{key}={event}")]
        );
    }
    assert_rejected("json --key-field /a/d/e", event, "no field `/a/d/e`");
    assert_rejected("json --key-field a.d", event, "as `/a/d`");
}

#[test]
fn rows_may_end_in_cr_although_a_cell_or_the_last_line_has_an_lf() {
    for (table, first) in [
        ("id,note\r1,\"a\nb\"\r2,c\r", "1=a\nb"),
        ("id,note\r1,\"a\r\nb\"\r2,c", "1=a\r\nb"),
        ("id,note\r1,a\r2,c\n", "1=a"),
        ("id,note\n1,\"a\rb\rc\rd\re\"\n2,c\n", "1=a\rb\rc\rd\re"),
    ] {
        assert_eq!(
            shown("csv --key-column id --value-column note", table),
            [first, "2=c"]
        );
    }
}

#[test]
fn a_table_that_is_sent_as_lines_gets_a_note() {
    let reading = Flags::parse_from(["produce"]).reading;
    for (name, has_note) in [("orders.csv", true), ("ORDERS.TSV", true), ("orders.txt", false)] {
        let mut records = reading.records(name, &b"id,note\n1,a\n"[..]).unwrap();
        assert_eq!(records.next().unwrap().unwrap().value.unwrap(), b"id,note");
        assert_eq!(records.notes.pending.concat().contains("--input csv"), has_note);
    }
}
