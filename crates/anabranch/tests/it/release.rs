//! `group release` at a running node.

use anabranch_peer::Member;
use tempfile::TempDir;

use crate::support::{run_with, serve};
use crate::switching_off::work_until;

#[test]
fn a_release_is_marked_until_the_group_is_enabled_again() {
    let data = TempDir::new().unwrap();
    let (_kafka, started) = serve(&data.path().join("kafka"), &["--set", "elastic.mode=off"]);
    let kafka = started["kafka"][0]["address"].as_str().unwrap();
    let (_node, started) = serve(&data.path().join("node"), &["--upstream", kafka]);
    let node = started["kafka"][0]["address"].as_str().unwrap();
    let cli = |line: &str| run_with(&Vec::from_iter(line.split(' ').chain(["-b", node])), b"");
    run_with(&["topic", "create", "t", "-p", "1", "-b", kafka], b"").expect(0);
    let mut members = [Member::connect(node, "g", "t", "one").unwrap()];
    work_until(&mut members, "the member's join", || {
        cli("group explain g").text().contains("through this node")
    });
    let is_marked = || {
        let settings = cli("group config g").expect(0).text();
        settings
            .lines()
            .any(|line| line.contains("elastic.released") && line.contains("true"))
    };
    assert!(!is_marked());
    cli("group release g").expect(0);
    assert!(is_marked());
    cli("group enable g --timeout 60s").expect(0);
    assert!(!is_marked());
}
