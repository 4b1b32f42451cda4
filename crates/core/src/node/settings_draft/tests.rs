use super::*;
use crate::group::Brakes;
use crate::node::{Options, is_covered};
use crate::security::{AclFields, QuotaRate};

fn group() -> Resource {
    Resource::Group("g".to_owned())
}

fn set(values: &[(&str, &str)]) -> Vec<Command> {
    let values = values.iter();
    vec![Command::SetConfigs {
        resource: group(),
        configs: values
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect(),
    }]
}

fn acl(topic: &str) -> Acl {
    let fields = AclFields {
        resource_type: 2,
        pattern_type: 3,
        name: Some(topic.to_owned()),
        principal: Some("User:ann".to_owned()),
        host: Some("*".to_owned()),
        operation: 3,
        permission: 3,
    };
    fields.into_acl().unwrap()
}

fn security(change: SecurityChange) -> Vec<Command> {
    vec![Command::Security(change)]
}

fn user(name: &str) -> QuotaEntity {
    QuotaEntity::from_parts([("user", Some(name))].into_iter()).unwrap()
}

fn quota(name: &str) -> Vec<Command> {
    security(SecurityChange::SetQuota {
        entity: user(name),
        kind: QuotaKind::ProducerBytes,
        rate: QuotaRate::new(1_000.0),
    })
}

fn node() -> Node {
    let mut node = Node::new(Options::default()).unwrap();
    let brakes = set(&[(Brakes::KEYS, "a=suspended,ab=5"), ("elastic.keepers", "1")]);
    for command in [brakes, security(SecurityChange::AddAcl(acl("old")))].concat() {
        node.apply(&command);
    }
    node
}

#[test]
fn a_draft_sees_its_commands_changes_nothing_and_has_the_entries_that_they_would_change() {
    let mut node = node();
    let before = node.state().clone();
    let ((), change) = node.draft_settings(|draft| {
        draft.run(Requested::Changed, set(&[("elastic.order.by", "header:x")]));
        draft.run(Requested::Changed, set(&[("elastic.keepers", "2")]));
        assert_eq!(draft.node().state().group_configs("g").unwrap().len(), 1);
        draft.run(Requested::Changed, quota("ann"));
        draft.run(Requested::Changed, security(SecurityChange::AddAcl(acl("new"))));
        draft.run(
            Requested::Changed,
            security(SecurityChange::RemoveAcl(acl("old"))),
        );
    });
    assert_eq!(*node.state(), before);
    assert_eq!(change.entries.len(), 5);

    let mut expected = node.shared_settings();
    for (key, value) in change.entries {
        match value {
            Some(value) => expected.insert(key, value),
            None => expected.remove(&key),
        };
    }
    for command in &change.commands {
        node.apply(command);
    }
    assert_eq!(node.shared_settings(), expected);
}

#[test]
fn a_request_that_changes_nothing_protects_what_it_asks_for_and_nothing_else() {
    let edit = |name: &str, op, value: &str| {
        [AlterConfig {
            name: name.to_owned(),
            op,
            value: Some(value.to_owned()),
        }]
    };
    let late_changes = [
        ("key a", set(&[(Brakes::KEYS, "ab=5"), ("elastic.keepers", "1")])),
        (
            "key ab",
            set(&[(Brakes::KEYS, "a=suspended"), ("elastic.keepers", "1")]),
        ),
        ("keepers", set(&[(Brakes::KEYS, "a=suspended,ab=5")])),
        ("new acl", security(SecurityChange::AddAcl(acl("new")))),
        ("old acl", security(SecurityChange::RemoveAcl(acl("old")))),
        ("ann", quota("ann")),
        ("bob", quota("bob")),
    ];
    let resource = group();
    let other = Resource::Group("gg".to_owned());
    let keepers = edit("elastic.keepers", AlterOp::Set, "1");
    let all_keys = edit(Brakes::KEYS, AlterOp::Set, "a=suspended,ab=5");
    let appended = edit(Brakes::KEYS, AlterOp::Append, "ab=5");
    let cases: [(Requested<'_>, &[&str]); 11] = [
        (Requested::Nothing, &[]),
        (Requested::Resource(&other), &[]),
        (Requested::Resource(&resource), &["key a", "key ab", "keepers"]),
        (
            Requested::Settings(&resource, &[]),
            &["key a", "key ab", "keepers"],
        ),
        (Requested::Settings(&resource, &keepers), &["keepers"]),
        (Requested::Settings(&resource, &all_keys), &["key a", "key ab"]),
        (Requested::Settings(&resource, &appended), &["key ab"]),
        (Requested::Parts("g", &[Part::Key(b"a".to_vec())]), &["key a"]),
        (Requested::Acls(&[acl("old")].into()), &["old acl"]),
        (Requested::AclFilter, &["new acl"]),
        (Requested::Quotas(&user("ann")), &["ann"]),
    ];
    let mut node = node();
    for (requested, expected) in cases {
        let ((), later) = node.draft_settings(|draft| draft.run(requested, Vec::new()));
        let overtaken = late_changes.iter().filter(|(_, commands)| {
            let ((), late) = node.draft_settings(|draft| draft.run(Requested::Changed, commands.clone()));
            let mut changed = late.changed.iter();
            changed.any(|subject| is_covered(subject, |prefix| later.requested.contains(prefix)))
        });
        assert_eq!(
            Vec::from_iter(overtaken.map(|(name, _)| *name)),
            expected,
            "{requested:?}"
        );
    }
}
