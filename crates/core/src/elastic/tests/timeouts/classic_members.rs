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
    fn leave(&mut self, connection: u64, reason: Option<&str>) {
        let request = LeaveGroup {
            group_id: "g".to_owned(),
            members: vec![Leaver {
                member_id: self.id.clone(),
                instance_id: None,
            }],
        };
        let bench = &mut self.world.bench;
        let connection = self.client.on(connection).connection;
        let (answer, effects) =
            bench
                .coordinator
                .leave(bench.now, &bench.topics, connection, &request, reason);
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
fn a_static_member_that_falls_silent_is_waited_for_unless_it_has_committed_within_the_interval() {
    for (batch_ms, is_awaited) in [(INTERVAL_MS, true), (1_000, false)] {
        let mut group = Classic::after_batch(JAVA, Some("pod"), LONG_MS);
        group.beat_for(batch_ms);
        group.world.pass(CLASSIC_SESSION_MS);
        assert_eq!(group.has_keys(), is_awaited, "after {batch_ms} ms");
    }
}

#[test]
fn a_classic_leave_is_waited_for_if_it_may_be_the_members_own_timeout() {
    let expired = Some("consumer poll timeout has expired.");
    for (software, connection, reason, is_awaited) in [
        (LIBRDKAFKA, 0, None, true),
        (JAVA, 0, expired, true),
        (JAVA, 0, Some("the consumer unsubscribed from all topics"), false),
        ("kgo 1.20.0", 0, None, false),
        // An operator's tool has a connection of its own.
        (LIBRDKAFKA, 7, None, false),
    ] {
        let mut group = Classic::after_batch(software, None, LONG_MS);
        group.leave(connection, reason);
        assert_eq!(group.has_keys(), is_awaited, "{software}: {reason:?}");
    }
}

#[test]
fn a_java_member_that_commits_within_a_batch_that_is_too_long_is_waited_for() {
    for (silent_ms, is_awaited) in [(1_000, true), (INTERVAL_MS, false)] {
        let mut group = Classic::after_batch(JAVA, None, SHORT_MS);
        group.beat_for(silent_ms);
        group.leave(0, Some("consumer poll timeout has expired."));
        assert_eq!(group.has_keys(), is_awaited, "after {silent_ms} ms");
    }
}

#[test]
fn a_classic_member_is_removed_when_its_client_joins_under_a_new_id_or_an_operator_asks() {
    let mut group = Classic::after_batch(LIBRDKAFKA, None, LONG_MS);
    group.leave(0, None);
    group.world.pass(2 * CLASSIC_SESSION_MS);
    group.join(2, "");
    assert!(group.has_keys());
    group.join(0, "");
    assert!(!group.has_keys());

    let mut group = Classic::after_batch(LIBRDKAFKA, None, LONG_MS);
    group.leave(0, None);
    group.leave(7, None);
    assert!(!group.has_keys());

    let mut group = Classic::after_batch(LIBRDKAFKA, None, LONG_MS);
    group.leave(0, None);
    group.world.bench.replies.clear();
    let again = group.world.bench.join(&classic(&group.id, "range", &["t"]));
    assert_eq!(again.error, ErrorCode::UnknownMemberId);
    assert!(!group.has_keys());
}

#[test]
fn heartbeats_do_not_prolong_the_wait_of_a_member_that_does_not_rejoin() {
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
    group.leave(0, None);
    assert!(group.commit("", from.to_wire() + 10).is_ok());
    assert_eq!(group.position().offset(), from.offset() + 10);
}
