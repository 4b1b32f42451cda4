//! A default that is shown is in force, or says that it is not a fixed value.

use crate::support::{Broker, run};

#[test]
fn the_default_of_advise_names_its_longest_watch() {
    let help = run(&["advise", "-h"]).expect(0).text();
    let words = Vec::from_iter(help.split_whitespace()).join(" ");
    assert!(words.contains("[default: 20s; up to 4m while"), "{help}");
}

#[test]
fn an_adaptive_default_is_marked_until_it_is_set() {
    let broker = Broker::start_with(&[]);
    let is_marked = |table: String| {
        let row = table
            .lines()
            .find(|row| row.starts_with("elastic.split.min.remaining "));
        row.unwrap().contains("adapts until it is set")
    };
    let stored = || {
        [&["cluster", "config"][..], &["group", "config", "g"]]
            .map(|command| is_marked(broker.run(command).expect(0).text()))
    };
    assert!(is_marked(run(&["config", "list"]).expect(0).text()));
    assert_eq!(stored(), [true; 2]);

    let setting = "elastic.split.min.remaining=1000";
    assert!(!is_marked(
        run(&["config", "list", "--set", setting]).expect(0).text()
    ));
    broker.run(&["cluster", "config", setting]).expect(0);
    assert_eq!(stored(), [false; 2]);
}

#[test]
fn a_share_group_shows_no_limit_of_rejections_unless_it_has_one() {
    let shown = Broker::start_with(&[])
        .run(&["group", "config", "g", "--format=json"])
        .expect(0)
        .json();
    let mut rows = shown.as_array().unwrap().iter();
    let row = rows.find(|row| row["name"] == "elastic.share.outage.rejections.max");
    assert_eq!(row.unwrap()["value"], i32::MAX.to_string());
}
