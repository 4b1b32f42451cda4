//! A broker with ACLs. Anonymous clients of its first listener are super users; the second has PLAIN.

use std::io::Write;
use std::net::SocketAddr;

use anabranch_core::security::{
    ANONYMOUS, AuthorizerSettings, CLUSTER_NAME, Operation, PatternType, Permission, ResourceType,
};
use anabranch_server::Config;
use anabranch_server::security::{ListenerSecurity, SaslConfig, SaslMechanism};
use anabranch_wire::msg::*;

use super::login::log_in;
use crate::common::*;

/// The password of the user `ann`.
pub(super) const PASSWORD: &str = "ann-secret";

pub(super) type Right = (ResourceType, Operation);

pub(super) async fn start(change: impl FnOnce(&mut Config)) -> TestServer {
    let mut users = tempfile::NamedTempFile::new().unwrap();
    writeln!(users, "ann={PASSWORD}").unwrap();
    TestServer::with(|config| {
        let sasl = SaslConfig {
            mechanisms: vec![SaslMechanism::Plain],
            ..SaslConfig::default()
        };
        *config = config.clone().listen_secured(
            "127.0.0.1:0",
            ListenerSecurity {
                tls: None,
                sasl: Some(sasl),
            },
        );
        config.durability = anabranch_server::Durability::Relaxed;
        config.security.initial_users_file = Some(users.path().to_owned());
        config.security.authorizer = Some(AuthorizerSettings {
            super_users: [ANONYMOUS.to_owned()].into(),
            allow_without_acl: false,
        });
        change(config);
    })
    .await
}

pub(super) async fn ann_at(address: SocketAddr) -> Client {
    let mut client = Client::connect(address).await;
    assert_eq!(log_in(&mut client, "PLAIN", "ann", PASSWORD).await.error_code, 0);
    client
}

pub(super) async fn ann(server: &TestServer) -> Client {
    ann_at(server.running.addresses()[1]).await
}

/// Returns a permission for `ann` on the cluster, or on the topics, groups or transactional ids that begin with t, g and x.
pub(super) fn permission((resource_type, operation): Right) -> create_acls::AclCreation {
    let (name, pattern_type) = match resource_type {
        ResourceType::Topic => ("t", PatternType::Prefixed),
        ResourceType::Group => ("g", PatternType::Prefixed),
        ResourceType::TransactionalId => ("x", PatternType::Prefixed),
        _ => (CLUSTER_NAME, PatternType::Literal),
    };
    create_acls::AclCreation {
        resource_type: resource_type as i8,
        resource_name: name.to_owned(),
        resource_pattern_type: pattern_type as i8,
        principal: "User:ann".to_owned(),
        host: "*".to_owned(),
        operation: operation as i8,
        permission_type: Permission::Allow as i8,
    }
}

pub(super) fn every_acl() -> delete_acls::DeleteAclsFilter {
    delete_acls::DeleteAclsFilter {
        resource_type_filter: 1,
        resource_name_filter: None,
        pattern_type_filter: 1,
        principal_filter: None,
        host_filter: None,
        operation: 1,
        permission_type: 1,
    }
}

pub(super) fn describe_all_acls() -> DescribeAclsRequest {
    DescribeAclsRequest {
        resource_type_filter: 1,
        resource_name_filter: None,
        pattern_type_filter: 1,
        principal_filter: None,
        host_filter: None,
        operation: 1,
        permission_type: 1,
    }
}

/// Waits until the broker has `count` rules. Kafka applies a change after it has responded.
async fn wait_for_acls(admin: &mut Client, count: usize) {
    soon(async {
        loop {
            let resources = admin.call(3, &describe_all_acls()).await.resources;
            if resources.iter().map(|one| one.acls.len()).sum::<usize>() == count {
                return;
            }
        }
    })
    .await;
}

/// Replaces all rules by these permissions for `ann`.
pub(super) async fn grant(admin: &mut Client, rights: &[Right]) {
    admin
        .call(
            3,
            &DeleteAclsRequest {
                filters: vec![every_acl()],
            },
        )
        .await;
    wait_for_acls(admin, 0).await;
    let creations = rights.iter().copied().map(permission).collect();
    let results = admin.call(3, &CreateAclsRequest { creations }).await.results;
    assert!(results.iter().all(|result| result.error_code == 0), "{results:?}");
    wait_for_acls(admin, rights.len()).await;
}

/// Returns each single right.
pub(super) fn single_rights() -> Vec<Right> {
    use Operation::*;
    let of = |resource_type, operations: &[Operation]| {
        Vec::from_iter(operations.iter().map(|one| (resource_type, *one)))
    };
    [
        of(
            ResourceType::Topic,
            &[
                Read,
                Write,
                Create,
                Delete,
                Alter,
                Describe,
                DescribeConfigs,
                AlterConfigs,
            ],
        ),
        of(
            ResourceType::Group,
            &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
        ),
        of(
            ResourceType::Cluster,
            &[
                Create,
                Delete,
                Alter,
                Describe,
                DescribeConfigs,
                AlterConfigs,
                IdempotentWrite,
            ],
        ),
        of(ResourceType::TransactionalId, &[Write, Describe]),
    ]
    .concat()
}
