//! A stored directory with the histories of groups; `tests/released/make_format_7.py` says what is in it.

use super::fixture::Fixture;

#[test]
fn the_history_names_the_members_that_had_the_records() {
    let fixture = Fixture::of(include_bytes!("../../released/format-7.tar.gz"));
    let server = fixture.serve();
    for name in ["old", "new"] {
        for (flags, words) in [
            ("--offset 2", "(client first at 127.0.0.1) had offset 2"),
            ("--offset 3", "(client second at 127.0.0.1) had offset 3"),
            ("--offset 5", "was skipped"),
            ("--key k --at 2020-01-01", "does not reach back to that time"),
            ("-n 50", "got 4096 slots"),
            ("-n 1", "-0 to offset 1"),
        ] {
            let printed = server
                .run(&format!("group history {name} {flags}"))
                .expect(0)
                .text();
            assert!(printed.contains(words), "{name} {flags}: {printed}");
        }
    }
}
