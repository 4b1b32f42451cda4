//! The tenant with most of a backlog, and `--keepers`.

use serde_json::json;

use super::{Site, paste};

#[test]
fn advise_and_explain_name_a_loud_tenant_and_their_commands_succeed_as_printed() {
    let site = Site::start(&[]);
    site.run("topic create jobs -p 3").expect(0);
    let record = |number: u32| {
        let tenant = match number % 20 {
            0 => format!("t{}", number / 20 % 9),
            _ => "ac\x1bme".to_owned(),
        };
        let key = format!("{tenant}-{}", number % 300);
        let headers = json!({"content-type": "text/plain", "it's $tenant": tenant});
        json!({"key": key, "value": "x", "headers": headers}).to_string() + "\n"
    };
    site.run_with(
        &["produce", "jobs", "--input", "json"],
        &String::from_iter((0..2_000).map(record)),
    )
    .expect(0);
    for (group, question) in [("a", "advise a --watch 1s"), ("e", "group explain e")] {
        site.run(&format!(
            "group reset {group} --topic jobs --to-earliest --execute"
        ))
        .expect(0);
        let text = site.run(question).expect(0).text();
        assert!(
            text.contains("About 95 % of the backlog of jobs has 0x61631b6d65 "),
            "{text}"
        );
        assert!(!text.contains('\x1b'), "{text}");
        let command = text.lines().find(|line| line.contains("--keepers 1")).unwrap();
        paste(command).expect(0);
        assert_eq!(site.setting(group, "elastic.order.by"), "header:it's%20$tenant");
        assert_eq!(site.setting(group, "elastic.keepers"), "1");
        let text = site.run(question).expect(0).text();
        assert!(!text.contains("You vouch that records"), "{text}");
    }
}

#[test]
fn keepers_are_set_by_the_route_and_pass_through_export_and_apply() {
    let site = Site::start(&[]);
    site.create("g", "", super::keyed);
    assert_eq!(site.post_enable("g", &json!({"keepers": 1_u64 << 40})).0, 400);
    let (status, body) = site.post_enable("g", &json!({"keepers": 2}));
    assert_eq!((status, &body["keepers"]), (200, &json!(2)));
    site.run("group enable g").expect(0);
    let file = site.run("group export").expect(0).text();
    assert!(file.contains("\"elastic.keepers\" = 2\n"), "{file}");
    site.run("group enable g --keepers 0").expect(0);
    assert_eq!(site.setting("g", "elastic.keepers"), "0");
    site.run_with(&["group", "apply", "-"], &file).expect(0);
    assert_eq!(site.setting("g", "elastic.keepers"), "2");
}
