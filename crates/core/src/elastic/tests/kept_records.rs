//! Clients that keep their fetched records over a rebalance.

use super::client_fixture::{Client, Room, range};
use crate::group::{JoinGroup, PartitionRequest};

#[test]
fn kafka_python_2_starts_at_its_committed_offset_with_the_records_that_it_has() {
    for (software, client_id, fetches, is_elsewhere) in [
        ("", "kafka-python-2.0.2", &[][..], false),
        // It fetches ahead when it hands the last of its records to the application.
        ("", "kafka-python-2.0.2", &[200], false),
        ("", "kafka-python-2.0.2", &[150], true),
        ("", "kafka-python-2.0.2", &[150, 200], true),
        // It drops its records, so it has committed where it sought.
        ("apache-kafka-java 3.9.1", "app", &[], true),
    ] {
        let (mut room, client) = (Room::new(), Client::new(software, client_id, 10));
        let key = (room.t, 0);
        room.bench.topics.ends.insert(key, 20_000);
        let id = room.enter(&client.on(0), range());
        let fetch = |room: &mut Room, offset| {
            let bench = &mut room.bench;
            let request = PartitionRequest {
                key,
                offset,
                arrived_ms: bench.now.mono_ms,
                until_ms: bench.now.mono_ms + 500,
            };
            let (_, effects) =
                bench
                    .coordinator
                    .screen_fetch(bench.now, &bench.topics, &client.on(1), request);
            bench.take(effects);
        };
        let commit = |room: &mut Room, offset| {
            room.bench.now.mono_ms += 200;
            let epoch = room.state(&id).current.epoch;
            assert!(room.bench.commit(&id, epoch, "t", 0, offset).is_ok());
        };
        room.fetch(&client.on(0), None, &[0, 1]);
        fetch(&mut room, 0);
        commit(&mut room, 100);

        let member_id = id.clone();
        room.enter(&client.on(0), JoinGroup { member_id, ..range() });
        room.fetch(&client.on(0), None, &[0, 1]);
        for offset in fetches {
            fetch(&mut room, *offset);
        }
        commit(&mut room, 200);

        // Only members that look alike are reported.
        room.enter(&Client::new(software, client_id, 20).on(0), range());
        let coordinator = &room.bench.coordinator;
        let seeker = coordinator
            .elastic()
            .steering
            .indistinct_seeker(coordinator.model().view("g"));
        assert_eq!(
            seeker.is_some(),
            is_elsewhere,
            "{client_id}, fetches at {fetches:?}"
        );
    }
}
