//! Timeouts and leaves in the classic protocol.

use super::*;

/// Two classic members of one library share a backlog. Each has one connection to the coordinator.
struct Classic {
    world: World,
    client: Client,
    /// The member that is going to time out, on the client's connection 0.
    id: String,
    request: JoinGroup,
}

impl Classic {
    /// That member has committed a batch that took so long, and has got the next one.
    fn after_batch(software: &str, instance_id: Option<&str>, batch_ms: u64) -> Self {
        let bench = Bench::new(&[("t", 1)]);
        let key = (bench.topics.id("t"), 0);
        let mut room = Room {
            bench,
            t: key.0,
            tokens: 0,
        };
        let client = Client::new(software, "app", 10);
        let request = JoinGroup {
            instance_id: instance_id.map(str::to_owned),
            ..range()
        };
        let id = room.enter(&client.on(0), request.clone());
        let other = room.enter(&client.on(1), range());
        let mut group = Self {
            world: world_of(room.bench),
            client,
            id: id.clone(),
            request,
        };
        group.world.add_backlog();
        assert!(group.commit(&id, 100).is_ok());
        let parts = [(id.as_str(), half(false)), (other.as_str(), half(true))];
        group.world.act(&moves(key, How::Divide, Some(&id), &parts));
        group.join(0, &id);
        group.join(1, &other);
        let (to, _) = group.world.take_all(group.position());
        group.world.bench.pass(batch_ms);
        assert!(group.commit(&id, to.to_wire()).is_ok());
        group.world.take_all(to);
        group
    }

    fn position(&self) -> SliceOffset {
        let group = self.world.bench.coordinator.model().view("g");
        let (_, chain) = group.held_chain(self.world.key(), &self.id).unwrap();
        SliceOffset::new(Some(chain.position().slice), chain.position().offset).unwrap()
    }

    /// Joins and syncs on a connection. Returns the member id.
    fn join(&mut self, connection: u64, member_id: &str) -> String {
        let request = JoinGroup {
            member_id: member_id.to_owned(),
            ..if connection == 0 {
                self.request.clone()
            } else {
                range()
            }
        };
        let mut room = Room {
            t: self.world.key().0,
            tokens: 100 + self.world.bench.journal.len() as u64,
            bench: std::mem::replace(&mut self.world.bench, Bench::new(&[])),
        };
        let id = room.enter(&self.client.on(connection), request);
        room.bench.pass(0);
        self.world.bench = room.bench;
        id
    }

    /// Commits in the member's generation, under any member id.
    fn commit(&mut self, member_id: &str, offset: i64) -> ErrorCode {
        let bench = &mut self.world.bench;
        let state = bench.coordinator.model().view("g").member(&self.id);
        let request = OffsetCommit {
            member_id: member_id.to_owned(),
            instance_id: self.request.instance_id.clone(),
            generation_or_epoch: state.map_or(1, |state| state.current.epoch),
            ..simple(t(), at(0, offset))
        };
        let (answer, effects) =
            bench
                .coordinator
                .commit(bench.now, &bench.topics, &self.client.on(0), &request);
        bench.take(effects);
        answer[0].1[0].1
    }

    /// Sends the member's LeaveGroup on a connection.
    fn leave(&mut self, connection: u64) {
        let request = LeaveGroup {
            group_id: "g".to_owned(),
            members: vec![Leaver {
                member_id: self.id.clone(),
                instance_id: None,
            }],
        };
        let bench = &mut self.world.bench;
        let connection = self.client.on(connection).connection;
        let (answer, effects) = bench
            .coordinator
            .leave(bench.now, &bench.topics, connection, &request);
        bench.take(effects);
        assert!(answer.members[0].1.is_ok());
    }

    /// Lets time pass with the member's heartbeats. Returns the last response.
    fn beat_for(&mut self, ms: u64) -> ErrorCode {
        let bench = &mut self.world.bench;
        let state = bench.coordinator.model().view("g").member(&self.id);
        let epoch = state.unwrap().current.epoch;
        let beat = |_| {
            bench.pass(1_000);
            bench.heartbeat(&self.id, epoch)
        };
        *Vec::from_iter((0..ms / 1_000).map(beat)).last().unwrap()
    }

    fn has_keys(&self) -> bool {
        self.world.has_keys(&self.id)
    }
}

fn world_of(bench: Bench) -> World {
    World {
        bench,
        members: [].into(),
        read_last: None,
        paused: Vec::new(),
    }
}

#[test]
fn a_classic_member_that_leaves_or_falls_silent_is_waited_for_whatever_its_client() {
    for software in [LIBRDKAFKA, JAVA, "kgo 1.20.0"] {
        // An operator's tool has a connection of its own.
        for (connection, is_awaited) in [(0, true), (7, false)] {
            let mut group = Classic::after_batch(software, None, LONG_MS);
            group.leave(connection);
            assert_eq!(group.has_keys(), is_awaited, "{software}");
        }
        for instance_id in [None, Some("pod")] {
            let mut group = Classic::after_batch(software, instance_id, LONG_MS);
            group.world.pass(CLASSIC_SESSION_MS);
            assert!(group.has_keys(), "{software}: {instance_id:?}");
        }
    }
}

#[test]
fn a_member_that_commits_within_a_batch_is_waited_for_at_its_first_timeout() {
    // For how many seconds it commits one record a second, and for how many it then commits none.
    for (working_s, hanging_s, is_awaited) in [(20, 0, true), (3, 0, false), (3, 17, false)] {
        for instance_id in [None, Some("pod")] {
            let mut group = Classic::after_batch(LIBRDKAFKA, instance_id, 0);
            let id = group.id.clone();
            for _ in 0..working_s {
                group.beat_for(1_000);
                let next = group.position().to_wire() + 4;
                assert!(group.commit(&id, next).is_ok());
            }
            for _ in 0..hanging_s {
                group.beat_for(1_000);
            }
            match instance_id {
                None => group.leave(0),
                Some(_) => group.world.pass(CLASSIC_SESSION_MS),
            }
            assert_eq!(
                group.has_keys(),
                is_awaited,
                "{working_s} s, {hanging_s} s, {instance_id:?}"
            );
        }
    }
}

#[test]
fn a_member_whose_commits_stop_at_a_move_is_waited_for() {
    // For how many seconds it has committed nothing when it is told of the move.
    for (hanging_s, is_awaited) in [(1, true), (8, false)] {
        for instance_id in [None, Some("pod")] {
            let mut group = Classic::after_batch(LIBRDKAFKA, instance_id, 0);
            let id = group.id.clone();
            for _ in 0..4 {
                group.beat_for(1_000);
                let next = group.position().to_wire() + 4;
                assert!(group.commit(&id, next).is_ok());
            }
            for _ in 1..hanging_s {
                group.beat_for(1_000);
            }
            let other = group.join(2, "");
            let parts = [(other.as_str(), half(false))];
            let key = group.world.key();
            group.world.act(&moves(key, How::Regrant, Some(&id), &parts));
            assert_eq!(
                group.beat_for(INTERVAL_MS - 3_000 - hanging_s * 1_000),
                ErrorCode::RebalanceInProgress
            );
            match instance_id {
                None => group.leave(0),
                Some(_) => group.world.pass(CLASSIC_SESSION_MS),
            }
            assert_eq!(group.has_keys(), is_awaited, "{hanging_s} s, {instance_id:?}");
        }
    }
}

#[test]
fn a_static_member_that_has_forgotten_its_id_is_not_fenced_on_its_own_connection() {
    let mut group = Classic::after_batch(LIBRDKAFKA, Some("pod"), 0);
    let from = group.position();
    assert!(group.commit("", from.to_wire() + 10).is_ok());
    assert_eq!(group.position().offset(), from.offset() + 10);
    group.client = Client::new(LIBRDKAFKA, "app", 20);
    assert_eq!(group.commit("", from.to_wire() + 20), ErrorCode::FencedInstanceId);
}

#[test]
fn a_classic_member_is_removed_when_its_client_joins_under_a_new_id_or_an_operator_asks() {
    let mut group = Classic::after_batch(LIBRDKAFKA, None, LONG_MS);
    group.leave(0);
    group.world.pass(2 * CLASSIC_SESSION_MS);
    group.join(2, "");
    assert!(group.has_keys());
    group.join(0, "");
    assert!(!group.has_keys());

    let mut group = Classic::after_batch(LIBRDKAFKA, None, LONG_MS);
    group.leave(0);
    group.leave(7);
    assert!(!group.has_keys());

    let mut group = Classic::after_batch(LIBRDKAFKA, None, LONG_MS);
    group.leave(0);
    group.world.bench.replies.clear();
    let again = group.world.bench.join(&classic(&group.id, "range", &["t"]));
    assert_eq!(again.error, ErrorCode::UnknownMemberId);
    assert!(!group.has_keys());
}

#[test]
fn heartbeats_do_not_prolong_the_wait_of_a_member_that_misses_a_change_of_the_members() {
    let mut group = Classic::after_batch("kgo 1.20.0", None, LONG_MS);
    let id = group.id.clone();
    let other = group.join(2, "");
    let key = group.world.key();
    group.world.act(&moves(
        key,
        How::Regrant,
        Some(&id),
        &[(other.as_str(), half(false))],
    ));
    group.join(3, "");
    assert_eq!(
        group.beat_for(INTERVAL_MS + WAIT_MS),
        ErrorCode::RebalanceInProgress
    );
    assert!(group.has_keys());
    assert_eq!(group.beat_for(1_000), ErrorCode::UnknownMemberId);
}

#[test]
fn the_last_commit_of_librdkafka_counts_although_it_follows_its_leave() {
    let mut group = Classic::after_batch(LIBRDKAFKA, None, LONG_MS);
    let from = group.position();
    group.leave(0);
    assert!(group.commit("", from.to_wire() + 10).is_ok());
    assert_eq!(group.position().offset(), from.offset() + 10);
}
