//! Upstream mode in front of a secured cluster: a client can do no more through the node than it could directly.

mod cluster_settings;
mod http_port;
mod share;
mod streams;

use std::io::Write;

use anabranch_core::security::Operation::{self, Describe, Read};
use anabranch_core::security::ResourceType::{Cluster, Group, Topic, TransactionalId};
use anabranch_core::security::{AuthorizerSettings, ScramMechanism};
use anabranch_server::Advertised;
use anabranch_server::security::{ListenerSecurity, SaslConfig, SaslMechanism};
use anabranch_server::upstream::{Auth, Checked, Node, UpstreamConfig, check};
use anabranch_wire::msg::*;

use super::login::log_in;
use super::secured::{self, PASSWORD, ann, ann_at, describe_all_acls, grant, permission};
use crate::common::group::{join, subscription};
use crate::common::*;
use crate::upstream::{in_front_of, kafka, node_config};

const SCRAM: SaslMechanism = SaslMechanism::Scram(ScramMechanism::Sha256);

pub(super) fn file(text: &str) -> tempfile::NamedTempFile {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    writeln!(file, "{text}").unwrap();
    file
}

pub(super) fn with_sasl() -> ListenerSecurity {
    let sasl = SaslConfig {
        mechanisms: vec![SaslMechanism::Plain, SCRAM],
        ..SaslConfig::default()
    };
    ListenerSecurity {
        tls: None,
        sasl: Some(sasl),
    }
}

/// Returns a cluster with the topic `t`, and a node whose second listener relays logins to it.
async fn relaying() -> (TestServer, Node) {
    relaying_with(false, with_sasl()).await
}

/// Returns a cluster with the topic `t`, the settings of a node in front of it, and the file that those name.
async fn secured_kafka(of_kafka: ListenerSecurity) -> (TestServer, UpstreamConfig, tempfile::NamedTempFile) {
    secured_kafka_at(of_kafka, None).await
}

async fn secured_kafka_at(
    of_kafka: ListenerSecurity,
    advertised: Option<Advertised>,
) -> (TestServer, UpstreamConfig, tempfile::NamedTempFile) {
    let users = file(&format!("ann={PASSWORD}\nnode=node-secret"));
    let kafka = secured::start(|config| {
        config.listeners[1].advertise = advertised;
        config.security.initial_users_file = Some(users.path().to_owned());
        config.security.listeners.insert(1, of_kafka);
        config
            .security
            .authorizer
            .as_mut()
            .unwrap()
            .super_users
            .insert("User:node".to_owned());
    })
    .await;
    kafka.client().await.create_topic("t", 1, &[]).await;
    kafka.client().await.produce("t", 0, batch(&["secret"])).await;
    let account = file(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=node\nsasl.password=node-secret",
    );
    let upstream = UpstreamConfig {
        properties: Some(account.path().to_owned()),
        ..in_front_of(kafka.running.addresses()[1])
    };
    (kafka, upstream, account)
}

async fn relaying_with(writes_for_scram: bool, of_kafka: ListenerSecurity) -> (TestServer, Node) {
    let (kafka, mut upstream, _account) = secured_kafka(of_kafka).await;
    upstream.writes_for_scram = writes_for_scram;
    // An operator who names the listener lends the service account to this machine.
    upstream.listener_names = vec![Some("PLAINTEXT".to_owned())];
    let config = node_config().listen_secured("127.0.0.1:0", with_sasl());
    let names_setting = |one: &Checked| matches!(one, Checked::Warning(_, remedy) if remedy.contains("upstream.scram.writes"));
    let doctor_warns = check(&config, &upstream).await.iter().any(names_setting);
    assert_eq!(doctor_warns, !writes_for_scram);
    let node = Node::start(config, upstream).await;
    (kafka, node.unwrap())
}

/// Returns the error codes of one request of each kind.
async fn errors(client: &mut Client) -> [i16; 9] {
    let metadata = request::metadata(&["t"]);
    let offsets = request::all_offsets("g");
    let commit = request::commit("g-tool", 0, 0);
    let creation = CreateTopicsRequest {
        validate_only: true,
        ..create_topic("t2", 1, &[])
    };
    [
        client.call(12, &metadata).await.topics[0].error_code,
        client.fetch("t", 0, 0, 15_000).await.error_code,
        crate::divided::listed(client, -1, -1).await.0,
        client.produce("t", 0, batch(&["more"])).await.error_code,
        client.call(7, &offsets).await.error_code,
        client.call(7, &commit).await.topics[0].partitions[0].error_code,
        client
            .call(5, &join("g", "", "range", subscription("t")))
            .await
            .error_code,
        client.call(7, &creation).await.topics[0].error_code,
        client
            .call(
                0,
                &FindCoordinatorRequest {
                    key: "g".to_owned(),
                    ..Default::default()
                },
            )
            .await
            .error_code,
    ]
}

#[tokio::test]
async fn a_relayed_client_gets_the_errors_that_it_gets_from_kafka() {
    let (kafka, node) = relaying().await;
    let mut admin = kafka.client().await;
    let single = [
        (Topic, Read),
        (Topic, Describe),
        (Topic, Operation::Write),
        (Topic, Operation::Create),
        (Group, Describe),
        (Group, Read),
    ];
    for rights in single.chunks(1).chain([&[][..], &single[..]]) {
        grant(&mut admin, rights).await;
        let direct = errors(&mut ann(&kafka).await).await;
        // The node may hold the group for a moment, for the client that it has given a member id.
        let direct = direct.map(|code| if code == 23 { 79 } else { code });
        assert_eq!(
            errors(&mut ann_at(node.addresses()[1]).await).await,
            direct,
            "{rights:?}"
        );
    }
}

#[tokio::test]
async fn kafka_judges_each_login_and_a_scram_login_cannot_write_by_default() {
    let (kafka, node) = relaying().await;
    grant(
        &mut kafka.client().await,
        &[(Topic, Read), (Topic, Operation::Write)],
    )
    .await;
    let mut stranger = Client::connect(node.addresses()[1]).await;
    assert_eq!(
        log_in(&mut stranger, "PLAIN", "ann", "wrong").await.error_code,
        58
    );
    stranger.expect_end().await;
    let mut client = Client::connect(node.addresses()[1]).await;
    assert_eq!(
        log_in(&mut client, SCRAM.name(), "ann", PASSWORD)
            .await
            .error_code,
        0
    );
    assert_eq!(values(&client.fetch("t", 0, 0, 15_000).await), ["secret"]);
    let denied = client.produce("t", 0, batch(&["more"])).await;
    assert_eq!(denied.error_code, 29);
    assert!(denied.error_message.unwrap().contains("upstream.scram.writes"));
    assert_eq!(
        client
            .call(0, &ListTransactionsRequest::default())
            .await
            .error_code,
        31
    );
}

#[tokio::test]
async fn a_shared_connection_admits_no_wrong_or_revoked_password() {
    let (kafka, node) = relaying().await;
    let mut admin = kafka.client().await;
    grant(&mut admin, &[(Topic, Read)]).await;
    let login_error = async |password: &str| {
        let mut client = Client::connect(node.addresses()[1]).await;
        log_in(&mut client, "PLAIN", "ann", password).await.error_code
    };
    let mut first = ann_at(node.addresses()[1]).await;
    assert_eq!([login_error(PASSWORD).await, login_error("wrong").await], [0, 58]);
    assert_eq!(values(&first.fetch("t", 0, 0, 15_000).await), ["secret"]);
    let deletion = |mechanism| alter_user_scram_credentials::ScramCredentialDeletion {
        name: "ann".to_owned(),
        mechanism,
    };
    for mechanism in [1, 2] {
        let request = AlterUserScramCredentialsRequest {
            deletions: vec![deletion(mechanism)],
            ..Default::default()
        };
        assert_eq!(admin.call(0, &request).await.results[0].error_code, 0);
    }
    assert_eq!(login_error(PASSWORD).await, 58);
}

async fn ann_by_scram(node: &Node) -> Client {
    let mut client = Client::connect(node.addresses()[1]).await;
    assert_eq!(
        log_in(&mut client, SCRAM.name(), "ann", PASSWORD)
            .await
            .error_code,
        0
    );
    client
}

/// Returns the error codes of a producer's requests, and of admin requests that any broker takes.
async fn change_errors(client: &mut Client) -> [i16; 11] {
    let id = || "x".to_owned();
    let init = InitProducerIdRequest {
        transactional_id: Some(id()),
        transaction_timeout_ms: 60_000,
        ..Default::default()
    };
    let InitProducerIdResponse {
        error_code,
        producer_id,
        producer_epoch,
        ..
    } = client.call(4, &init).await;
    let add = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: id(),
        v3_and_below_producer_id: producer_id,
        v3_and_below_producer_epoch: producer_epoch,
        v3_and_below_topics: vec![add_partitions_to_txn::AddPartitionsToTxnTopic {
            name: "t".to_owned(),
            partitions: vec![0],
        }],
        ..Default::default()
    };
    let end = EndTxnRequest {
        transactional_id: id(),
        producer_id,
        producer_epoch,
        committed: true,
    };
    let creation = CreateTopicsRequest {
        validate_only: true,
        ..create_topic("t2", 1, &[])
    };
    let creations = vec![permission((Group, Describe))];
    [
        error_code,
        client.call(3, &add).await.results_by_topic_v3_and_below[0].results_by_partition[0]
            .partition_error_code,
        client.call(3, &end).await.error_code,
        client.call(4, &request::producer_id()).await.error_code,
        client.produce("t", 0, batch(&["more"])).await.error_code,
        client.call(7, &creation).await.topics[0].error_code,
        client.call(3, &describe_all_acls()).await.error_code,
        client.call(3, &CreateAclsRequest { creations }).await.results[0].error_code,
        client
            .call(1, &DescribeClientQuotasRequest::default())
            .await
            .error_code,
        client
            .call(0, &DescribeUserScramCredentialsRequest::default())
            .await
            .error_code,
        client.call(2, &ElectLeadersRequest::default()).await.error_code,
    ]
}

#[tokio::test]
async fn writes_and_admin_requests_have_the_clients_permissions_and_not_the_service_accounts() {
    use Operation::{Alter, Create, DescribeConfigs, Write};
    let (kafka, node) = relaying_with(true, with_sasl()).await;
    let single = [
        (Topic, Read),
        (Topic, Write),
        (Topic, Create),
        (TransactionalId, Describe),
        (TransactionalId, Write),
        (Cluster, Describe),
        (Cluster, DescribeConfigs),
        (Cluster, Alter),
    ];
    for rights in single.chunks(1).chain([&[][..], &single[..]]) {
        grant(&mut kafka.client().await, rights).await;
        let direct = change_errors(&mut ann(&kafka).await).await;
        assert_eq!(direct == [0; 11], rights == single, "{direct:?}");
        for mut through in [ann_at(node.addresses()[1]).await, ann_by_scram(&node).await] {
            assert_eq!(change_errors(&mut through).await, direct, "{rights:?}");
        }
    }
    let deleted = ann_by_scram(&node)
        .await
        .call(2, &request::delete_records("t", 1))
        .await;
    assert_eq!(deleted.topics[0].partitions[0].error_code, 29);
    let mut anonymous = Client::connect(node.addresses()[0]).await;
    assert_eq!(change_errors(&mut anonymous).await[6..], [31; 5]);
}

#[tokio::test]
async fn writes_go_on_when_the_session_at_kafka_is_renewed() {
    for lifetime in anabranch_testkit::lengthening(std::time::Duration::from_secs(3)) {
        let mut of_kafka = with_sasl();
        of_kafka.sasl.as_mut().unwrap().session_lifetime = lifetime;
        let (_kafka, node) = relaying_with(false, of_kafka).await;
        let mut client = Client::connect(node.addresses()[0]).await;
        let before = client.produce("t", 0, batch(&["a"])).await;
        tokio::time::sleep(lifetime).await;
        let after = client.produce("t", 0, batch(&["b"])).await;
        // A write fails if its session ends while it is on its way.
        if (before.error_code, after.error_code) == (0, 0) {
            assert_eq!((before.base_offset, after.base_offset), (1, 2));
            return;
        }
    }
}

#[tokio::test]
async fn own_rules_narrow_the_service_account_and_never_open_the_state() {
    let (kafka, users) = (kafka().await, file(&format!("ann={PASSWORD}")));
    let mut config = node_config().listen_secured("127.0.0.1:0", with_sasl());
    config.security.initial_users_file = Some(users.path().to_owned());
    config.security.authorizer = Some(AuthorizerSettings {
        super_users: ["User:ANONYMOUS".to_owned()].into(),
        allow_without_acl: false,
    });
    let node = Node::start(
        config,
        UpstreamConfig {
            auth: Auth::Service,
            ..in_front_of(kafka.address())
        },
    )
    .await
    .unwrap();
    let mut admin = Client::connect(node.endpoint()).await;
    admin.create_topic("t", 1, &[]).await;
    admin.produce("t", 0, batch(&["secret"])).await;
    assert_eq!(
        admin
            .produce("_anabranch.default.state", 0, batch(&["forged"]))
            .await
            .error_code,
        29
    );
    let mut client = ann_at(node.addresses()[1]).await;
    assert_eq!(errors(&mut client).await, [29, 29, 29, 29, 30, 30, 30, 29, 30]);
    grant(&mut admin, &[(Topic, Read)]).await;
    assert_eq!(values(&client.fetch("t", 0, 0, 15_000).await), ["secret"]);
}

#[tokio::test]
async fn a_client_leaves_the_shared_connection_of_a_throttled_user() {
    let (kafka, node) = relaying().await;
    let mut client = ann_at(node.addresses()[1]).await;
    let quota = super::quotas::alteration("user", Some("ann"), "request_percentage", Some(1e-9));
    assert_eq!(
        kafka.client().await.call(1, &quota).await.entries[0].error_code,
        0
    );
    let accepted = || kafka.running.metrics().connections_accepted.get();
    let before = accepted();
    // The node asks Kafka for the permissions on each new group.
    for group in ["a", "b"] {
        assert_eq!(client.call(7, &request::all_offsets(group)).await.error_code, 30);
    }
    assert!(accepted() > before);
}
