use std::collections::BTreeMap;

use super::*;

const REPOSITORY: &[(&str, &str)] = &[
    (
        "README.md",
        "# Home\n[manual](docs/README.md#use) [news](NEWS.md) [CI](.github/ci.yml)",
    ),
    ("NEWS.md", "# News"),
    (".github/ci.yml", ""),
    (
        "docs/README.md",
        "# Manual\n1. [z](z.md)\n## Use\n| [a](a.md#x), [z](z.md), [decisions](adr) |",
    ),
    ("docs/a.md", "# A"),
    ("docs/adr/1.md", "# First"),
    ("docs/dark.png", ""),
    ("docs/moved.md", "# Moved\n[here](a.md)"),
    ("docs/z.md", "# Z"),
];

fn collect(files: &[(&str, &str)]) -> Result<Sources> {
    let files: BTreeMap<&str, &str> = files.iter().copied().collect();
    let tracked: Vec<&str> = files.keys().copied().collect();
    Sources::collect(&tracked, |path| Ok(files[path].to_owned()))
}

#[test]
fn the_contents_follow_the_index_and_name_each_linked_page_once() {
    let summary = contents::summary(&collect(REPOSITORY).unwrap().pages).unwrap();
    let lines: Vec<&str> = summary.lines().filter(|line| !line.is_empty()).collect();
    assert_eq!(
        lines,
        [
            "# Summary",
            "- [Home](README.md)",
            "- [Manual](docs/README.md)",
            "- [Z](docs/z.md)",
            "# Use",
            "- [A](docs/a.md)",
            "- [Decisions](docs/adr/index.md)",
            "  - [First](docs/adr/1.md)",
            "# Appendix",
            "- [News](NEWS.md)",
        ]
    );
}

#[test]
fn links_to_directories_and_source_files_stay_within_the_site() {
    let sources = collect(REPOSITORY).unwrap();
    assert!(sources.pages["README.md"].contains("[CI](github/ci.yml.txt)"));
    assert_eq!(sources.files["github/ci.yml.txt"], ".github/ci.yml");
    assert!(sources.files.contains_key("docs/dark.png"));
    assert!(sources.pages["docs/README.md"].contains("[decisions](../docs/adr/index.md)"));
    assert!(sources.pages["docs/adr/index.md"].contains("[First](1.md)"));
}

#[test]
fn a_link_to_an_untracked_file_is_an_error() {
    let error = collect(&[("README.md", "# Home\n[new](new.md)")]).unwrap_err();
    assert!(format!("{error:#}").starts_with("README.md:2: Git does not track new.md"));
}

#[test]
fn missing_files_and_headings_are_found_in_the_html() {
    let html = r##"<h1 id="top"><a href="#top"><a href="../d/a.html#end"><a href="https://example.org">
        <img src="here.png"><source srcset="gone.png">"##;
    let pages = [("d/a.html".to_owned(), html.to_owned())];
    assert_eq!(
        html_links::broken(&pages, |path| path == Path::new("d/here.png")),
        [
            "d/a.html: the site has no ../d/a.html#end",
            "d/a.html: the site has no gone.png"
        ]
    );
}

#[test]
fn only_an_empty_directory_or_an_earlier_site_is_replaced() {
    let directory = std::env::temp_dir().join(format!("anabranch-site-{}", std::process::id()));
    assert!(ensure_replaceable(&directory).is_ok());
    fs::create_dir(&directory).unwrap();
    assert!(ensure_replaceable(&directory).is_ok());
    write(&directory.join("notes.txt"), b"").unwrap();
    assert!(ensure_replaceable(&directory).is_err());
    write(&directory.join(MARKER), b"").unwrap();
    assert!(ensure_replaceable(&directory).is_ok());
    fs::remove_dir_all(directory).unwrap();
}
