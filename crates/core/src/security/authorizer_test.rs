use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::sample::select;

use super::*;
use crate::meta::Command;
use crate::node::{Node, Options};

const OPERATIONS: [Operation; 4] = [
    Operation::All,
    Operation::Read,
    Operation::Write,
    Operation::Describe,
];

fn any_acl() -> impl Strategy<Value = Acl> {
    (
        select(vec![
            ResourceType::Topic,
            ResourceType::Topic,
            ResourceType::Group,
        ]),
        select(PatternType::ALL),
        "[aéè]{1,3}|\\*",
        select(vec!["User:ann", "User:bob", "User:*"]),
        select(vec!["*", "*", "0:0:0:0:0:0:0:1", "127.0.0.2"]),
        select(&OPERATIONS[..]),
        select(vec![Permission::Allow, Permission::Allow, Permission::Deny]),
    )
        .prop_map(
            |(resource_type, pattern_type, name, principal, host, operation, permission)| Acl {
                resource_type,
                pattern_type,
                name,
                principal: principal.to_owned(),
                host: host.to_owned(),
                operation,
                permission,
            },
        )
}

/// Decides for `User:ann` at `::1` by looking at every rule.
fn oracle(acls: &BTreeSet<Acl>, allow_without_acl: bool, operation: Operation, name: &str) -> bool {
    let of_topic: Vec<&Acl> = acls
        .iter()
        .filter(|acl| acl.resource_type == ResourceType::Topic && acl.covers(name))
        .collect();
    let has = |permission, is_implied: bool| {
        of_topic.iter().any(|acl| {
            let is_operation = is_implied || acl.operation == operation || acl.operation == Operation::All;
            acl.permission == permission
                && is_operation
                && acl.principal != "User:bob"
                && acl.host != "127.0.0.2"
        })
    };
    match of_topic.is_empty() {
        true => allow_without_acl,
        false => !has(Permission::Deny, false) && has(Permission::Allow, operation == Operation::Describe),
    }
}

proptest! {
    #[test]
    fn rules_that_come_and_go_decide_as_a_naive_search_does(
        added in prop::collection::vec(any_acl(), 1..30),
        removed in prop::collection::vec(any::<prop::sample::Index>(), 0..15),
        allow_without_acl: bool,
        names in prop::collection::vec("[aéè]{1,4}", 10),
    ) {
        let settings = AuthorizerSettings { super_users: ["User:root".to_owned()].into(), allow_without_acl };
        let mut node = Node::new(Options::default()).unwrap();
        let mut journal = |change| node.replay_state(&Command::Security(change).encode()).unwrap();
        journal(SecurityChange::SetAuthorizer(Some(settings)));
        let mut acls = BTreeSet::new();
        for (step, acl) in added.iter().enumerate() {
            journal(SecurityChange::AddAcl(acl.clone()));
            acls.insert(acl.clone());
            if let Some(index) = removed.get(step) {
                journal(SecurityChange::RemoveAcl(index.get(&added).clone()));
                acls.remove(index.get(&added));
            }
        }
        let restored = Node::restore(Options::default(), &node.snapshot()).unwrap();
        let authorizer = node.state().security().authorizer();
        prop_assert_eq!(authorizer, restored.state().security().authorizer());
        prop_assert!(authorizer.acls().eq(&acls) && authorizer.count() == acls.len());
        let (ann, root) = (Subject::of_origin("/::1 User:ann"), Subject::of_origin("/::1 User:root"));
        for name in &names {
            for operation in OPERATIONS.into_iter().skip(1) {
                let expected = oracle(&acls, allow_without_acl, operation, name);
                prop_assert_eq!(authorizer.allows(ann, operation, ResourceType::Topic, name), expected);
                prop_assert!(authorizer.allows(root, operation, ResourceType::Topic, name));
            }
        }
        let mut topics = acls.iter().flat_map(|acl| [acl.name.clone(), format!("{}z", acl.name)]).chain(["z".to_owned()]);
        let writes_any = topics.any(|name| oracle(&acls, allow_without_acl, Operation::Write, &name));
        prop_assert_eq!(authorizer.allows_any(ann, Operation::Write, ResourceType::Topic), writes_any);
    }
}

#[test]
fn an_origin_keeps_host_and_principal_apart() {
    for (principal, origin) in [
        (ANONYMOUS, "/127.0.0.1"),
        ("User:CN=a b", "/127.0.0.1 User:CN=a b"),
    ] {
        let subject = Subject {
            principal,
            host: "127.0.0.1".parse().ok(),
        };
        assert_eq!(
            (subject.origin().as_str(), Subject::of_origin(origin)),
            (origin, subject)
        );
        assert_eq!(host_of_origin(origin), "/127.0.0.1");
    }
}
