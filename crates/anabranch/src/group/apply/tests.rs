use anabranch_server::discovery::GroupStatus;

use super::export::{Exported, toml};
use super::plan::Kept;
use super::*;

/// Parses `name=value` words. A name lacks its `elastic.`.
fn values(words: &str) -> Values {
    let pairs = words.split_whitespace().map(|word| word.split_once('=').unwrap());
    pairs
        .map(|(name, value)| (format!("elastic.{name}"), value.to_owned()))
        .collect()
}

fn present(own: &str, change: fn(&mut GroupStatus)) -> Present {
    let mut status = GroupStatus {
        exists: true,
        inherited_order: "partition".to_owned(),
        ..GroupStatus::default()
    };
    change(&mut status);
    Present {
        own: values(own),
        status,
        limits: LimitOrigins::of(&values(own)),
    }
}

const ENABLED: &str = "mode=slices order=key";

#[test]
fn dotted_quoted_and_nested_names_mean_the_same() {
    let text = "[groups.a]\nelastic.order = 'key'\nelastic.slices.max = 0x10\n\n\
                [groups.b]\n\"elastic.order\" = \"key\"\n[groups.b.elastic.slices]\nmax = 1_6\n";
    let entries = file::parse(text).unwrap();
    assert_eq!(Vec::from_iter(entries.iter().map(|entry| entry.line)), [1, 5]);
    for entry in entries {
        assert_eq!(entry.settings, values("order=key slices.max=16"));
    }
}

#[test]
fn a_mistake_is_named_with_its_line() {
    for (text, line, part) in [
        ("# nothing\n", 1, "the file is empty"),
        ("\n[group.a]\n", 2, "`group` is not expected here"),
        ("[[groups]]\nname = 'a'\n", 1, "each group is a table"),
        ("[groups]\na = 'key'\n", 2, "`a` is not a table"),
        ("[groups.\"\"]\n", 1, "a group id has 1 to"),
        ("[groups.a]\n[groups.b]\n[groups.a]\n", 3, "duplicate key"),
        (
            "[groups.a]\nelastic.order = 'key'\n'elastic.order' = 'none'\n",
            3,
            "set twice",
        ),
        (
            "[groups.a]\nelastic.order = 'key'\nelastic.order.by = 'key'\n",
            3,
            "\"elastic.order.by\" in quotes",
        ),
        ("[groups.a]\r\n\r\nelastic.ordre = 'key'\r\n", 3, "elastic.order"),
        (
            "[groups.eu.a]\nelastic.order = 'key'\n",
            2,
            "write [groups.\"eu.a\"]",
        ),
        ("[groups.a]\norder = 'key'\n", 2, "did you mean `elastic.order`?"),
        ("[groups.eu.a]\n", 1, "write [groups.\"eu.a\"]"),
        ("[groups.a]\nelastic.order = 'auto'\n", 2, "must be one of"),
        ("[groups.a]\nelastic.order = true\n", 2, "a text in quotes"),
        ("[groups.a]\nelastic.slices.max = '8'\n", 2, "a whole number"),
        ("[groups.a]\nelastic.slices.max = 0\n", 2, "from 1 to 4096"),
        ("[groups.a]\nelastic.split.standing = 1\n", 2, "true or false"),
        ("[groups.a]\nelastic.accept = 'client'\n", 2, "a list of texts"),
        ("[groups.a]\nelastic.accept = ['all']\n", 2, "compacted"),
        ("[groups.a]\nelastic.suspended = false\n", 2, "group continue"),
        (
            "[groups.a]\nelastic.brakes.topics = 't=suspended'\n",
            2,
            "group suspend",
        ),
        (
            "[groups.a]\nelastic.brakes.keys = 'acme'\n",
            2,
            "each entry must end in",
        ),
    ] {
        let problems = file::parse(text).unwrap_err();
        assert_eq!(problems.len(), 1, "{text}");
        assert_eq!(problems[0].line, Some(line), "{text}");
        assert!(problems[0].text.contains(part), "{problems:?}");
    }
}

#[test]
fn a_plan_keeps_what_an_incident_has_set_and_is_then_complete() {
    type Case = (
        &'static str,
        fn(&mut GroupStatus),
        &'static str,
        &'static str,
        &'static [Kept],
    );
    let plain: fn(&mut GroupStatus) = |_| {};
    let at_node: fn(&mut GroupStatus) = |status| status.can_be_released = true;
    let deferring: fn(&mut GroupStatus) = |status| status.is_deferring = true;
    let limited = "rate.records.per.second=40 rate.ahead.ms=5000";
    // What the group has, its status, what the file lists, and what the group has afterwards.
    let cases: [Case; 12] = [
        ("", plain, "order=key", ENABLED, &[]),
        ("order=key", plain, "order=key", "order=key", &[]),
        ("mode=slices order=key slices.max=2", plain, "", "", &[]),
        (
            ENABLED,
            |status| status.needs_own_mode = true,
            "",
            "mode=slices",
            &[Kept::Mode],
        ),
        ("mode=off order=key", plain, "order=key", ENABLED, &[]),
        (
            "mode=off order=key",
            at_node,
            "mode=slices order=key",
            "mode=off order=key",
            &[Kept::Release],
        ),
        (
            "mode=off released=true",
            plain,
            "",
            "mode=off released=true",
            &[Kept::Release],
        ),
        (
            "suspended=true handover=seamless",
            plain,
            "",
            "suspended=true",
            &[Kept::Suspension],
        ),
        (limited, plain, "", limited, &[Kept::RateLimit]),
        (
            "brakes.topics=t=5",
            plain,
            "",
            "brakes.topics=t=5",
            &[Kept::PartBrakes],
        ),
        (ENABLED, deferring, "slices.max=1", ENABLED, &[Kept::Deferral]),
        (
            ENABLED,
            deferring,
            "order=none slices.max=9",
            "mode=slices order=key slices.max=9",
            &[Kept::Deferral],
        ),
    ];
    for (own, change, listed, after, kept) in cases {
        let plan = present(own, change).listed(&values(listed));
        assert_eq!(plan.after, values(after), "{own} -> {listed}");
        assert_eq!(plan.kept, kept, "{own} -> {listed}");
        assert_eq!(
            present(after, change).listed(&values(listed)).changes,
            [],
            "{own} -> {listed}"
        );
    }
}

#[test]
fn the_limits_of_a_file_are_sent_when_they_differ_from_the_former_or_no_longer_hold() {
    // The limit in force, the former file's, the new one, what is sent, and whether an operator's stays.
    for (in_force, former, listed, sent, is_kept) in [
        ("40", "", "900", Some("group=900"), true),
        ("40", "", "9", Some("group=9"), false),
        ("40", "group=40", "900", Some("group=900"), false),
        ("40", "group=40", "40", None, false),
        ("40", "group=900", "900", None, true),
        ("900", "group=40", "40", Some("group=40"), false),
    ] {
        let mut group = present(&format!("rate.records.per.second={in_force}"), |_| {});
        group.limits = LimitOrigins::of(&values(&format!(
            "rate.records.per.second={in_force} brakes.file={former}"
        )));
        let plan = group.listed(&values(&format!("rate.records.per.second={listed}")));
        assert_eq!(plan.limits.and_then(|change| change.to).as_deref(), sent);
        assert_eq!(
            plan.kept == [Kept::RateLimit],
            is_kept,
            "{in_force} {former} {listed}"
        );
    }
}

#[test]
fn a_setting_of_kafka_that_the_file_lacks_stays_if_kafka_stores_it() {
    for is_node in [false, true] {
        let mut group = present("slices.max=2", |_| {});
        group.status.can_be_released = is_node;
        group
            .own
            .insert("share.auto.offset.reset".to_owned(), "earliest".to_owned());
        let after = group.listed(&Values::new()).after;
        assert_eq!(after.len(), usize::from(is_node), "{after:?}");
        group.status.stored_settings = group.own.keys().cloned().collect();
        assert_eq!(group.listed(&Values::new()).after, Values::new());
    }
}

#[test]
fn only_a_change_of_the_enabling_is_checked() {
    let needs_check = |own, listed| present(own, |_| {}).listed(&values(listed)).needs_check();
    assert!(needs_check("", "order=none"));
    assert!(needs_check("mode=slices order=key accept=client", "order=key"));
    assert!(!needs_check(ENABLED, "order=key slices.max=2"));
    assert!(!needs_check(
        "order=key accept=compacted,client",
        "order=key accept=client,compacted"
    ));
    assert!(!needs_check(ENABLED, ""));
    let inheriting = present("order=partition", |status| {
        "key".clone_into(&mut status.inherited_order);
    });
    assert!(inheriting.listed(&Values::new()).needs_check());
}

#[test]
fn pruning_changes_only_the_order_and_spares_a_deferral() {
    assert_eq!(
        present("mode=slices order=none suspended=true", |_| {})
            .pruned()
            .after,
        values("mode=slices order=partition suspended=true")
    );
    assert_eq!(
        present(ENABLED, |status| status.is_deferring = true)
            .pruned()
            .changes,
        []
    );
}

#[test]
fn an_export_applies_without_a_change() {
    let groups = [
        (
            "eu.billing",
            "mode=slices order=key order.by=t=value:/a;key accept=compacted,client slices.max=+8",
        ),
        (
            "a \"b\" \\ c\n\u{7f}\u{202e}",
            "order=none split.standing=TRUE accept=",
        ),
        (
            "größe 🍎",
            "mode=off released=true order=key suspended=true rate.records.per.second=5",
        ),
        ("-", "mode=slices connector=com.example.Sink"),
    ];
    let groups = BTreeMap::from(groups.map(|(group, own)| (group, present(own, |_| {}))));
    let text = toml(
        &groups
            .iter()
            .map(|(group, present)| (*group, Exported::of(present)))
            .collect(),
    );
    let entries = file::parse(&text).unwrap();
    assert_eq!(entries.len(), groups.len());
    for entry in entries {
        assert_eq!(
            groups[entry.group.as_str()].listed(&entry.settings).changes,
            [],
            "{text}"
        );
        assert_eq!(entry.vouch, entry.group == "-");
    }
    assert_eq!(file::parse(&toml(&BTreeMap::new())), Ok(Vec::new()));
}
