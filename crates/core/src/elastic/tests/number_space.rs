//! Requests that carry no offset, and members that could be taken for one another.

use anabranch_wire::ErrorCode;

use super::client_fixture::{Client, Room, range, slice};
use crate::elastic::clients::Indistinct;
use crate::group::api::{Connection, JoinGroup};
use crate::group::elastic::*;
use crate::group::tests::fixture::classic;
use crate::limits::{CONNECTION_MEMBERS_MAX, CONNECTIONS_KNOWN_MAX};

/// sarama with two members on one Client.
#[test]
fn members_that_share_a_connection_are_told_apart_by_what_they_hold() {
    let mut room = Room::new();
    let client = Client::new("sarama v1.60.1", "sarama", 10);
    let a = room.enter(&client.on(0), range());
    let b = room.enter(&client.on(0), range());
    for _ in 0..3 {
        for id in [&a, &b] {
            if room.heartbeat(&client.on(0), id) == ErrorCode::RebalanceInProgress {
                let again = JoinGroup {
                    member_id: id.clone(),
                    ..range()
                };
                room.enter(&client.on(0), again);
            }
        }
    }
    let holder = |room: &Room, partition: i32| {
        let holds = |id: &&String| {
            room.state(id)
                .current
                .assigned
                .get(&room.t)
                .is_some_and(|h| h.contains_key(&partition))
        };
        [&a, &b].into_iter().find(holds).cloned().unwrap()
    };
    assert_ne!(holder(&room, 0), holder(&room, 1));
    for partition in [0, 1] {
        let asker = room.bench.coordinator.asker("g", &client.on(0), None);
        assert_eq!(
            asker.of(room.t, partition),
            Identity::Member(&holder(&room, partition))
        );
        assert_eq!(asker.of(room.t, 7), Identity::Outsider);
    }
    let indistinct = room
        .bench
        .coordinator
        .elastic()
        .clients
        .indistinct(room.bench.coordinator.model().view("g"));
    assert_eq!(
        indistinct,
        [a, b].map(|id| (id, Indistinct::SameConnection)).into()
    );
    room.fetch(&client.on(0), None, &[0, 1]);
    assert_eq!(room.verdict().unwrap_err().reason, Reason::Indistinct);
}

#[test]
fn members_of_kafkajs_on_one_machine_are_not_given_shares_of_one_partition() {
    let mut room = Room::new();
    let join = || JoinGroup {
        version: 5,
        ..classic("", "RoundRobinAssigner", &["t"])
    };
    let js = |client_id, host, base| Client {
        host,
        ..Client::new("", client_id, base)
    };
    for (client_id, host, base) in [
        ("js", "/10.0.0.1", 10),
        ("js", "/10.0.0.2", 20),
        ("other", "/10.0.0.1", 30),
    ] {
        let caller = js(client_id, host, base).on(0);
        room.enter(&caller, join());
        room.fetch(&caller, None, &[0, 1]);
    }
    assert!(
        room.bench
            .coordinator
            .elastic()
            .clients
            .indistinct(room.bench.coordinator.model().view("g"))
            .is_empty()
    );
    assert_eq!(room.verdict(), Ok(()));
    let twin = room.enter(&js("js", "/10.0.0.1", 40).on(0), join());
    let indistinct = room
        .bench
        .coordinator
        .elastic()
        .clients
        .indistinct(room.bench.coordinator.model().view("g"));
    assert_eq!((indistinct.len(), indistinct[&twin]), (2, Indistinct::SameMemory));
    let refused = room.verdict().unwrap_err();
    assert!(
        refused.to_string().contains("give each a client id of its own"),
        "{refused}"
    );
}

#[test]
fn what_is_known_of_connections_is_bounded() {
    let mut room = Room::new();
    let client = Client::new("librdkafka 2.16.0", "rdkafka", 0);
    for number in 0..(CONNECTIONS_KNOWN_MAX as u64 + 100) {
        room.bench.coordinator.introduced(&client.on(number));
        room.bench
            .coordinator
            .slice_fetched(Connection(number), (room.t, 0), slice(1), 0);
    }
    let known = &room.bench.coordinator.elastic().clients;
    assert_eq!(known.connections_known(), CONNECTIONS_KNOWN_MAX);
    for number in 0..(CONNECTIONS_KNOWN_MAX as u64 + 100) {
        room.bench.coordinator.connection_closed(Connection(number));
    }
    assert_eq!(room.bench.coordinator.elastic().clients.connections_known(), 0);
    let members: Vec<String> = (0..CONNECTION_MEMBERS_MAX + 2)
        .map(|_| room.enter(&client.on(1), range()))
        .collect();
    for id in &members {
        room.heartbeat(&client.on(1), id);
        room.heartbeat(&client.on(2), id);
    }
    let known = &room.bench.coordinator.elastic().clients;
    assert_eq!(known.members_on(Connection(1)), CONNECTION_MEMBERS_MAX);
    assert!(known.is_consistent());
    // One that joins anew on a connection takes the place of the others there; then both end.
    room.enter(&client.on(1), range());
    let known = &room.bench.coordinator.elastic().clients;
    assert_eq!(known.members_on(Connection(1)), 1);
    assert!(known.is_consistent());
    for number in [1, 2] {
        room.bench.coordinator.connection_closed(Connection(number));
        assert!(room.bench.coordinator.elastic().clients.is_consistent());
    }
}
