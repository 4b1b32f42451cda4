//! Everything that `tests/released/interface.txt` lists is still there.
//!
//! The modules observe the built program and describe it in *entries*, one line each: `name` or `name =
//! value`. The file is the result of doing so with the release's binary.

mod cli_json;
mod exit_codes;
mod flags;
mod http;
mod settings;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use super::fixture::Fixture;

type Entries = BTreeSet<String>;

const RELEASED: &str = include_str!("../../../released/interface.txt");

#[test]
fn nothing_of_the_released_interface_is_gone() {
    let fixture = Fixture::unpack();
    // Only an enabled group has the fields of a plan.
    fixture
        .serve_with(&["elastic.order=key"])
        .run("group config billing elastic.order=key")
        .expect(0);
    let server = fixture.serve();
    let mut current = Entries::new();
    flags::observe(&mut current);
    settings::observe(&server, &mut current);
    http::observe(&server, &mut current);
    // These change topics and groups, so they come last.
    cli_json::observe(&fixture, &server, &mut current);
    exit_codes::observe(&fixture, &server, &mut current);
    cli_json::observe_share_group(&mut current);
    cli_json::observe_ordering_key(&mut current);

    // The next release takes its list from this file.
    let file = Path::new(env!("CARGO_TARGET_TMPDIR")).join("interface.txt");
    fs::write(
        &file,
        current
            .iter()
            .map(|entry| format!("{entry}\n"))
            .collect::<String>(),
    )
    .unwrap();

    let breaks = breaking_changes(RELEASED, &current);
    assert!(
        breaks.is_empty(),
        "programs written against the release rely on these; restore them (docs/reference/compatibility.md):\n  {}\n\
         The current interface is listed in {}",
        breaks.join("\n  "),
        file.display()
    );
}

/// Returns a message for each entry of a list that is not among the current ones.
fn breaking_changes(released: &str, current: &Entries) -> Vec<String> {
    let entries = released.lines().filter(|line| !line.starts_with('#'));
    let describe = |entry: &str| {
        let changed = entry.split_once(" = ").and_then(|(name, old)| {
            let prefix = format!("{name} = ");
            let new = current.iter().find_map(|other| other.strip_prefix(&prefix))?;
            Some(format!("{name} changed from {old} to {new}"))
        });
        changed.unwrap_or_else(|| format!("{entry} is gone"))
    };
    entries
        .filter(|entry| !current.contains(*entry))
        .map(describe)
        .collect()
}

#[test]
fn removals_and_changed_defaults_are_named_and_additions_allowed() {
    let mut current: Entries = RELEASED.lines().map(str::to_owned).collect();
    current.insert("flag serve --new".to_owned());
    assert_eq!(breaking_changes(RELEASED, &current), [""; 0]);

    for entry in [
        "flag serve --data",
        "route GET /metrics",
        "setting broker num.partitions default = \"1\"",
    ] {
        assert!(current.remove(entry), "{entry} is not listed");
    }
    current.insert("setting broker num.partitions default = \"3\"".to_owned());
    assert_eq!(
        breaking_changes(RELEASED, &current),
        [
            "flag serve --data is gone",
            "route GET /metrics is gone",
            "setting broker num.partitions default changed from \"1\" to \"3\"",
        ]
    );
}
