use anabranch_wire::ErrorCode;

use super::*;
use crate::limits::USERS_MAX;
use crate::meta::Command;
use crate::node::{Node, Options};

fn alteration(user: &str, iterations: Option<u32>) -> UserAlteration {
    UserAlteration {
        user: user.to_owned(),
        mechanism: ScramMechanism::Sha512,
        credential: iterations.map(|iterations| ScramCredential {
            salt: Secret(vec![0xa1]),
            iterations,
            stored_key: Secret(vec![0xb1, 0xb2]),
            server_key: Secret(vec![0xc1, 0xc2]),
        }),
    }
}

fn every_kind() -> Vec<(&'static str, SecurityChange)> {
    let set = |user, iterations| {
        let one = alteration(user, iterations);
        SecurityChange::SetCredential {
            user: one.user,
            mechanism: one.mechanism,
            credential: one.credential,
        }
    };
    let acl = Acl {
        resource_type: ResourceType::Topic,
        pattern_type: PatternType::Prefixed,
        name: "t".to_owned(),
        principal: "User:a".to_owned(),
        host: "*".to_owned(),
        operation: Operation::Write,
        permission: Permission::Allow,
    };
    let settings = AuthorizerSettings {
        super_users: ["User:b".to_owned()].into(),
        allow_without_acl: false,
    };
    vec![
        ("RemoveAcl", SecurityChange::RemoveAcl(acl.clone())),
        ("AddAcl", SecurityChange::AddAcl(acl)),
        ("SetAuthorizer", SecurityChange::SetAuthorizer(Some(settings))),
        (
            "SetQuota",
            SecurityChange::SetQuota {
                entity: QuotaEntity {
                    user: EntityName::Named("a".to_owned()),
                    client_id: EntityName::Default,
                },
                kind: QuotaKind::ConsumerBytes,
                rate: QuotaRate::new(1_024.0),
            },
        ),
        ("SetCredential", set("a", Some(4_096))),
        ("SetCredential, a deletion", set("b", None)),
        (
            "SetDecoyKey",
            SecurityChange::SetDecoyKey(Secret(vec![0xd1, 0xd2])),
        ),
    ]
}

#[test]
fn every_kind_has_the_bytes_of_the_format_page_and_no_cut_of_them_reads() {
    let page = include_str!("../../../../docs/format/security.md");
    for (name, change) in every_kind() {
        let command = Command::Security(change);
        let bytes = command.encode();
        let hex: Vec<String> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        let row = format!("| {name} | `{}` |", hex.join(" "));
        assert!(page.contains(&row), "docs/format/security.md lacks {row}");
        assert_eq!(Command::decode(&bytes), Ok(command));
        assert!((0..bytes.len()).all(|cut| Command::decode(&bytes[..cut]).is_err()));
    }
}

#[test]
fn a_snapshot_restores_the_state_and_debug_prints_no_key() {
    let mut node = Node::new(Options::default()).unwrap();
    for (_, change) in every_kind() {
        node.apply(&Command::Security(change));
    }
    let restored = Node::restore(Options::default(), &node.snapshot()).unwrap();
    let state = restored.state().security();
    assert_eq!(state, node.state().security());
    assert_eq!(state.users().names().collect::<Vec<_>>(), ["a"]);
    let printed = format!("{state:?}");
    assert!(
        ["161", "177", "193", "209"]
            .iter()
            .all(|byte| !printed.contains(byte)),
        "{printed}"
    );
}

#[test]
fn alterations_are_checked() {
    let mut state = SecurityState::default();
    let code = |state: &SecurityState, user: &str, iterations| {
        let altered = state.users().alter(alteration(user, iterations));
        altered.err().map(|refused| refused.code())
    };
    for (user, iterations) in [("", 4_096), ("a\n", 4_096), ("a", 4_095), ("a", 16_385)] {
        assert_eq!(
            code(&state, user, Some(iterations)),
            Some(ErrorCode::UnacceptableCredential)
        );
    }
    assert_eq!(code(&state, "a", None), Some(ErrorCode::ResourceNotFound));
    for n in 0..USERS_MAX {
        let change = state.users().alter(alteration(&n.to_string(), Some(16_384)));
        state.apply(&change.unwrap());
    }
    assert_eq!(code(&state, "a", Some(4_096)), Some(ErrorCode::PolicyViolation));
    assert_eq!(code(&state, "0", Some(4_096)), None);
    state.apply(&state.users().alter(alteration("0", None)).unwrap());
    assert_eq!(code(&state, "a", Some(4_096)), None);
}
