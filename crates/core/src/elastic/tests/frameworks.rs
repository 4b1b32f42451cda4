//! Which frameworks are split with their default settings, and what the others are told to change.

use super::client_fixture::{Client, Room, after_range};
use crate::group::api::JoinGroup;
use crate::group::elastic::{Ineligible, Reason};

/// Returns the verdict on a group of two members on one host that have the same software and client id.
fn verdict(software: &str, client_id: &'static str, assignor: &str) -> Result<(), Ineligible> {
    let mut room = Room::new();
    for base in [10, 20] {
        let caller = Client::new(software, client_id, base).on(0);
        let join = JoinGroup {
            version: 5,
            ..after_range(assignor)
        };
        room.enter(&caller, join);
        room.fetch(&caller, None, &[0, 1]);
    }
    room.verdict()
}

#[test]
fn frameworks_that_can_read_slices_are_split_as_they_come() {
    for (software, client_id, assignor) in [
        ("", "nestjs-consumer-server", "RoundRobinAssigner"),
        ("", "nestjs-consumer", "RoundRobinAssigner"),
        ("", "faststream-0.7.8", "roundrobin"),
        ("sarama v1.60.2", "watermill", "range"),
        (
            "confluent-kafka-javascript 1.11.1-librdkafka-2.16.0",
            "rdkafka",
            "roundrobin",
        ),
    ] {
        assert_eq!(
            verdict(software, client_id, assignor),
            Ok(()),
            "{software} {client_id}"
        );
    }
}

#[test]
fn faust_is_never_split() {
    for software in ["", "confluent-kafka-python 2.16.2-rdkafka-2.16.0"] {
        let refused = verdict(software, "faust-0.15.3", "roundrobin").unwrap_err();
        assert_eq!(refused.reason, Reason::ClientUnfit);
        assert!(refused.text.starts_with("Faust "), "{refused}");
    }
}

#[test]
fn a_reason_that_has_a_cure_names_it() {
    for (software, client_id, assignor, cure) in [
        ("", "billing-server", "RoundRobinAssigner", "clientId: "),
        ("", "watermill", "range", "go get github.com/IBM/sarama@latest"),
        ("", "billing", "roundrobin", "remove the setting of the client id"),
        (
            "sarama v1.45.2",
            "watermill",
            "range",
            "1.47.0 or newer: upgrade the library",
        ),
        (
            "billing 2.16.0",
            "rdkafka",
            "range",
            "client.software.name=app-librdkafka",
        ),
        (
            "apache-kafka-java 4.3.1",
            "c",
            "mine",
            "partition.assignment.strategy",
        ),
    ] {
        let refused = verdict(software, client_id, assignor).unwrap_err();
        assert!(refused.text.contains(cure), "{refused}");
    }
}

#[test]
fn the_framework_does_not_excuse_an_old_library() {
    let refused = verdict("librdkafka 1.5.0", "faststream-0.7.8", "range").unwrap_err();
    assert_eq!(refused.reason, Reason::ClientVersion);
}
