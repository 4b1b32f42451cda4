//! Compares pairs of small crates, each documented by the real rustdoc.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::LazyLock;

use rustdoc_types::Crate;

use crate::compare::breaking_changes;
use crate::exports::Exports;
use crate::listing::Listing;
use crate::rustdoc;

const RELEASE: &str = "
    pub mod log {
        #[derive(Clone)]
        pub struct Entry<T> { pub offset: i64, pub value: T }
        impl<T: Clone> Entry<T> {
            pub fn merge(&self, other: Entry<T>) -> Self { other }
        }
        pub enum Kind { Data(u8), Control { epoch: i32 } }
        pub trait Sink { fn write(&mut self, kind: Kind); fn flush(&mut self) {} }
        pub const LIMIT: usize = 1;
        pub struct Writer { count: u32 }
        pub struct Id(pub u8);
        #[non_exhaustive] pub struct Budget { pub bytes: u32 }
        #[non_exhaustive] pub enum Mode { Fast, }
    }
    pub use log::Kind;
    pub fn read(from: i64) -> Option<log::Entry<Kind>> { None }
";

fn run(tool: &str, directory: &Path, name: &str, flags: &[&str]) {
    let output = Command::new(tool)
        .args([
            "--edition=2024",
            "--crate-type=lib",
            "--out-dir=.",
            "-L.",
            &format!("{name}.rs"),
        ])
        .args(flags)
        .current_dir(directory)
        .env("RUSTC_BOOTSTRAP", "1")
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

/// Documents crates given by name and source. Each can use the ones before it.
fn document(sources: &[(&str, &str)]) -> Vec<Crate> {
    let directory = tempfile::tempdir().unwrap();
    let mut crates = Vec::new();
    for (index, (name, source)) in sources.iter().enumerate() {
        // Without the standard library, rustdoc has fewer blanket implementations to try.
        fs::write(
            directory.path().join(format!("{name}.rs")),
            format!("#![no_std] {source}"),
        )
        .unwrap();
        run("rustdoc", directory.path(), name, &rustdoc::FLAGS);
        if index + 1 < sources.len() {
            run(
                "rustc",
                directory.path(),
                name,
                &["--emit=metadata", "--cap-lints=allow"],
            );
        }
        crates.push(rustdoc::read(&directory.path().join(format!("{name}.json"))).unwrap());
    }
    crates
}

fn compare(before: &[(&str, &str)], after: &[(&str, &str)]) -> Vec<String> {
    compare_with_listing(&list(before), after)
}

fn list(sources: &[(&str, &str)]) -> String {
    Listing::of(&Exports::new(&document(sources))).to_string()
}

fn compare_with_listing(released: &str, after: &[(&str, &str)]) -> Vec<String> {
    let crates = document(after);
    let exports = Exports::new(&crates);
    breaking_changes(
        &Listing::parse(released).unwrap(),
        &Listing::of(&exports),
        &exports,
    )
}

static LISTING: LazyLock<String> = LazyLock::new(|| list(&[("lib", RELEASE)]));

fn edited(edits: &[(&str, &str)]) -> String {
    edits.iter().fold(RELEASE.to_owned(), |source, (old, new)| {
        assert!(source.contains(old), "{old}");
        source.replace(old, new)
    })
}

/// Compares `RELEASE` with what these replacements make of it.
fn after(edits: &[(&str, &str)]) -> Vec<String> {
    compare_with_listing(&LISTING, &[("lib", &edited(edits))])
}

/// Runs the whole check on what these replacements make of `RELEASE`, and returns its error, or nothing.
fn verdict(edits: &[(&str, &str)], intended: &str) -> String {
    let crates = document(&[("lib", &edited(edits))]);
    let exports = Exports::new(&crates);
    let released = Listing::parse(&LISTING).unwrap();
    let intended = Listing::parse(intended).unwrap();
    let result = crate::check(&released, &intended, &Listing::of(&exports), &exports);
    result.err().map(|error| error.to_string()).unwrap_or_default()
}

#[test]
fn additions_break_no_program() {
    let breaks = after(&[
        ("count: u32", "count: u32, pub size: u32"),
        ("pub bytes: u32", "pub bytes: u32, pub records: u32"),
        ("Fast,", "Fast, Slow,"),
        ("fn flush", "fn close(&mut self) {} fn flush"),
        (
            "pub fn merge",
            "pub fn new() {} pub const fn first() {} pub fn merge",
        ),
        ("#[derive(Clone)]", "#[derive(Clone, Debug)]"),
        (
            "pub use log::Kind;",
            "pub use log::{Entry, Kind}; pub mod more {}",
        ),
    ]);
    assert_eq!(breaks, [""; 0]);
}

#[test]
fn an_exhaustive_type_may_not_gain_a_member() {
    for (old, new, owner) in [
        (
            "pub offset: i64,",
            "pub offset: i64, pub size: u32,",
            "struct lib::log::Entry",
        ),
        (
            "pub offset: i64,",
            "pub offset: i64, size: u32,",
            "struct lib::log::Entry",
        ),
        (
            "pub offset: i64,",
            "pub offset: i64, #[doc(hidden)] pub size: u32,",
            "struct lib::log::Entry",
        ),
        (
            "pub struct Entry",
            "#[non_exhaustive] pub struct Entry",
            "struct lib::log::Entry",
        ),
        ("Id(pub u8)", "Id(pub u8, pub u8)", "struct lib::log::Id"),
        ("Id(pub u8)", "Id(pub u8, u8)", "struct lib::log::Id"),
        ("Data(u8),", "Data(u8), Marker,", "enum lib::Kind"),
        ("Data(u8),", "Data(u8), #[doc(hidden)] Marker,", "enum lib::Kind"),
        ("epoch: i32", "epoch: i32, id: u8", "enum lib::Kind"),
    ] {
        let breaks = after(&[(old, new)]);
        let expected = format!("{owner} breaks struct literals or exhaustive matches");
        assert!(
            breaks.len() == 1 && breaks[0].starts_with(&expected),
            "{new}: {breaks:#?}"
        );
    }
}

#[test]
fn a_new_item_is_hidden_or_listed() {
    assert_eq!(verdict(&[], ""), "");
    for (old, new, lines) in [
        (
            "pub fn read",
            "pub fn write() {} pub fn read",
            "fn lib::write\n  fn ()\n",
        ),
        ("pub fn read", "pub mod more {} pub fn read", "mod lib::more\n"),
        ("Fast,", "Slow, Fast,", "enum lib::log::Mode\n  variant Slow\n"),
        (
            "pub const LIMIT",
            "impl Writer { pub fn open() {} } pub const LIMIT",
            "struct lib::log::Writer\n  fn open()\n",
        ),
    ] {
        let error = verdict(&[(old, new)], "");
        assert!(
            error.contains("new and visible") && error.contains(lines),
            "{error}"
        );
        assert_eq!(verdict(&[(old, new)], lines), "");
        assert_eq!(verdict(&[(old, &format!("#[doc(hidden)] {new}"))], ""), "");
        assert!(verdict(&[], lines).contains("remove them"));
    }
}

#[test]
fn a_type_behind_a_hidden_path_is_not_public() {
    let hidden =
        "mod inner { pub struct View { pub size: u8 } } #[doc(hidden)] pub use inner::View; pub fn read";
    assert_eq!(verdict(&[("pub fn read", hidden)], ""), "");
}

#[test]
fn a_released_item_may_not_become_hidden() {
    let error = verdict(&[("pub fn read", "#[doc(hidden)] pub fn read")], "");
    assert!(error.contains("fn lib::read is gone"), "{error}");
}

#[test]
fn a_new_type_must_be_able_to_grow() {
    for declaration in ["pub struct New { pub size: u8 }", "pub enum New { Only }"] {
        for (attribute, expected) in [("", true), ("#[non_exhaustive]", false)] {
            let new = format!("{attribute} {declaration} pub fn read");
            let edits = [("pub fn read", new.as_str())];
            let error = verdict(&edits, &list(&[("lib", &edited(&edits))]));
            assert_eq!(error.contains("mark them #[non_exhaustive]"), expected, "{error}");
            assert_eq!(error.is_empty(), !expected, "{error}");
        }
    }
}

#[test]
fn every_removal_is_named() {
    let breaks = after(&[
        ("pub offset", "offset"),
        ("Data(u8),", ""),
        ("pub fn merge", "pub(crate) fn merge"),
        ("pub const LIMIT", "const LIMIT"),
        ("fn flush(&mut self) {}", ""),
        ("pub use log::Kind", "use log::Kind"),
        ("#[derive(Clone)]", ""),
    ]);
    for expected in [
        "struct lib::log::Entry lost `field offset: i64`",
        "struct lib::log::Entry lost `fn merge(",
        "struct lib::log::Entry lost `impl Clone for",
        "const lib::log::LIMIT is gone",
        "trait lib::log::Sink lost `fn flush(",
        "enum lib::Kind is gone",
    ] {
        assert!(
            breaks.iter().any(|found| found.starts_with(expected)),
            "{expected}: {breaks:#?}"
        );
    }
    assert_eq!(
        after(&[("Data(u8),", "")])[1..],
        [
            "enum lib::Kind lost `field Data.0: u8`",
            "enum lib::Kind lost `variant Data(_)`"
        ]
    );
}

#[test]
fn changed_signatures_are_named() {
    let breaks = after(&[
        ("from: i64", "from: u64"),
        ("-> Self { other }", "-> Option<Self> { None }"),
        ("epoch: i32", "epoch: i16"),
        ("LIMIT: usize", "LIMIT: u32"),
        ("fn flush(&mut self) {}", "fn flush(&mut self);"),
    ]);
    let entry = "lib::log::Entry<$0>";
    assert_eq!(
        breaks,
        [
            "enum lib::Kind changed\n    was: field Control.epoch: i32\n    now: field Control.epoch: i16"
                .to_owned(),
            format!(
                "struct lib::log::Entry changed\n    \
                 was: fn merge(self: &{entry}, {entry}) -> {entry} for {entry} where $0: Clone\n    \
                 now: fn merge(self: &{entry}, {entry}) -> Option<{entry}> for {entry} where $0: Clone"
            ),
            "const lib::log::LIMIT changed\n    was: const : usize\n    now: const : u32".to_owned(),
            "trait lib::log::Sink now requires `flush`; give it a default".to_owned(),
            "fn lib::read changed\n    was: fn (i64) -> Option<lib::log::Entry<lib::Kind>>\n    \
             now: fn (u64) -> Option<lib::log::Entry<lib::Kind>>"
                .to_owned(),
        ]
    );
}

#[test]
fn a_private_field_can_cost_send_and_sync() {
    assert_eq!(
        after(&[("count: u32", "count: *mut u32")]),
        [
            "struct lib::log::Writer lost `impl Send`",
            "struct lib::log::Writer lost `impl Sync`"
        ]
    );
}

#[test]
fn a_moved_module_keeps_its_paths_by_re_export() {
    for old_path in [
        "pub use storage::wal as log;",
        "pub mod log { pub use crate::storage::wal::*; }",
        "pub mod log { pub use crate::storage::wal::{Budget, Entry, Id, Kind, LIMIT, Mode, Sink, Writer}; }",
    ] {
        let breaks = after(&[
            ("pub mod log {", "mod storage { pub mod wal {"),
            ("pub use log::Kind;", &format!("}} {old_path} pub use log::Kind;")),
        ]);
        assert_eq!(breaks, [""; 0], "{old_path}");
    }
}

#[test]
fn a_renamed_type_keeps_its_path_by_re_export_or_alias() {
    let renamed = |old_path: &str| {
        after(&[
            ("Entry<T>", "Batch<Value>"),
            ("value: T", "value: Value"),
            (
                "impl<T: Clone> Batch<Value>",
                "impl<Value> Batch<Value> where Value: Clone",
            ),
            ("log::Entry<Kind>", "log::Batch<Kind>"),
            ("pub enum Kind", &format!("{old_path} pub enum Kind")),
        ])
    };
    assert_eq!(renamed("pub use Batch as Entry;"), [""; 0]);
    assert_eq!(renamed("pub type Entry<T> = Batch<T>;"), [""; 0]);
    assert_eq!(renamed("")[0], "struct lib::log::Entry is gone");
}

#[test]
fn aliases_in_signatures_are_expanded() {
    let aliased = |offset: &str| {
        after(&[(
            "pub fn read(from: i64) -> Option<log::Entry<Kind>>",
            &format!(
                "pub type Offset = {offset}; pub type Found<T = Kind> = Option<log::Entry<T>>;
                 pub fn read(start: Offset) -> Found"
            ),
        )])
    };
    assert_eq!(aliased("i64"), [""; 0]);
    assert_eq!(aliased("i32").len(), 1);
}

#[test]
fn two_paths_of_one_type_must_stay_one_type() {
    let breaks = after(&[(
        "pub use log::Kind;",
        "pub enum Kind { Data(u8), Control { epoch: i32 } }",
    )]);
    assert!(
        breaks.contains(&"enum lib::log::Kind lost `= lib::Kind`".to_owned()),
        "{breaks:#?}"
    );
}

#[test]
fn a_type_can_move_to_another_crate() {
    let before = [
        ("base", ""),
        ("top", "pub struct Id(pub u8); pub fn next(id: Id) {}"),
    ];
    let top = "extern crate base; pub use base::LogId as Id; pub fn next(id: base::LogId) {}";
    let moved = |field: &str| {
        let base = format!("mod ids {{ pub struct LogId(pub {field}); }} pub use ids::LogId;");
        compare(&before, &[("base", &base), ("top", top)])
    };
    assert_eq!(moved("u8"), [""; 0]);
    assert_eq!(
        moved("u16"),
        ["struct top::Id changed\n    was: field 0: u8\n    now: field 0: u16"]
    );
}

#[test]
fn a_type_without_a_path_keeps_its_members() {
    let before = "mod inner { pub struct View { pub size: u8 } } pub fn view(_: inner::View) {}";
    let changed = |after: String| compare(&[("lib", before)], &[("lib", &after)]);
    assert_eq!(changed(before.replace("mod inner", "pub mod inner")), [""; 0]);
    assert_eq!(
        changed(before.replace("pub size", "size"))[1..],
        ["struct lib::_::View lost `field size: u8`"]
    );
}

#[test]
fn the_listing_of_the_release_is_well_formed() {
    let released = Listing::parse(include_str!("../released.txt")).unwrap();
    assert!(
        released
            .facts("struct", "anabranch_store::Store")
            .unwrap()
            .contains("impl Send")
    );
    let error = Listing::parse("  fn orphan()").err().unwrap();
    assert!(
        error
            .to_string()
            .starts_with("line 1 of the listing is malformed")
    );
}

#[test]
fn a_bound_may_become_one_that_it_implies() {
    let source = |bound: &str, blanket: &str| {
        format!(
            "pub trait Journal {{}} pub trait Appender {{}} {blanket}
             pub struct Engine<J>(J); impl<J: {bound}> Engine<J> {{ pub fn run(&self) {{}} }}"
        )
    };
    let released = list(&[("lib", &source("Journal", ""))]);
    for (blanket, count) in [
        ("impl<J: Journal> Appender for J {}", 0),
        ("", 1),
        ("impl<J: Journal + Clone> Appender for J {}", 1),
        ("impl<J: Appender> Journal for J {}", 1),
    ] {
        let breaks = compare_with_listing(&released, &[("lib", &source("Appender", blanket))]);
        assert_eq!(breaks.len(), count, "{blanket}: {breaks:?}");
    }
}
