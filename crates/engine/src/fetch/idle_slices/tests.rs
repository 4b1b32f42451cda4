use std::sync::Arc;

use anabranch_core::group::elastic::ClientSoftware;
use anabranch_core::group::{
    Caller, CommitPartition, Connection, ConsumerHeartbeat, InheritedOffsets, OffsetCommit, OffsetFetch,
    Order, TopicRef, Uncounted,
};
use anabranch_core::ids::{LogId, Offset, TopicId};
use anabranch_store::sim_disk::SimDisk;
use anabranch_wire::batch::{BatchBuilder, BatchHeader};

use crate::GroupClock;
use crate::fetch::progress::{Conditions, Progress, Step};
use crate::fetch::{Fetch, Place, Source, Want, WantTopic};
use crate::slice_fetch::Part;
use crate::slices::ScanCache;
use crate::tests::{Tested, append, at, commit, create_partitions, fetch, open};

const PARTITIONS: i32 = 12;

/// Two members that each have a slice of every partition of an empty topic.
struct SplitGroup {
    engine: Tested,
    logs: Vec<LogId>,
    members: [ConsumerHeartbeat; 2],
}

fn caller(member: usize) -> Caller {
    Caller {
        client_id: format!("member-{member}"),
        connection: Connection(member as u64 + 1),
        software: ClientSoftware::new("librdkafka", "2.14.1"),
        ..Caller::default()
    }
}

impl SplitGroup {
    fn new() -> Self {
        let mut engine = open(&Arc::new(SimDisk::new(1)));
        let logs = create_partitions(
            &mut engine,
            PARTITIONS,
            &[("elastic.mode", "slices"), ("elastic.order", "key")],
        );
        let members = ["a", "b"].map(|name| ConsumerHeartbeat {
            version: 1,
            group_id: "g".to_owned(),
            member_id: name.to_owned(),
            rebalance_timeout_ms: 300_000,
            topic_names: Some(vec!["t".to_owned()]),
            owned: Some(Vec::new()),
            ..ConsumerHeartbeat::default()
        });
        let mut group = Self {
            engine,
            logs,
            members,
        };
        group.rebalance();
        for member in 0..2 {
            let partitions = group.committed_offsets(member).into_iter();
            group.commit_offsets(member, partitions.map(|(partition, _)| (partition, 0)).collect());
        }
        for partition in 0..PARTITIONS {
            let order = Order::Split((group.topic(), partition));
            let (ordered, _) = group.engine.group(at(2), |groups, topics, now| {
                groups.order(now, topics, "g", &Uncounted, (order, false))
            });
            assert!(
                ordered.as_ref().is_some_and(|it| !it.decisions.is_empty()),
                "{ordered:?}"
            );
            group.rebalance();
        }
        group
    }

    fn commit_offsets(&mut self, member: usize, offsets: Vec<(i32, Offset)>) {
        let partitions = offsets.into_iter().map(|(partition, offset)| CommitPartition {
            partition,
            offset,
            ..CommitPartition::default()
        });
        let request = OffsetCommit {
            version: 9,
            group_id: "g".to_owned(),
            member_id: self.members[member].member_id.clone(),
            generation_or_epoch: self.members[member].member_epoch,
            retention_ms: -1,
            topics: vec![(TopicRef::Name("t".to_owned()), partitions.collect())],
            ..OffsetCommit::default()
        };
        let _ = self.engine.group(at(2), |groups, topics, now| {
            groups.commit(now, topics, &caller(member), &request)
        });
    }

    /// Appends a batch with 100 keys to the first partition.
    fn append_keys(&mut self) {
        let mut batch = BatchBuilder::new();
        for key in 0..100 {
            batch.append(5, Some(&[key]), Some(b"x"), &[]);
        }
        let batch = batch.finish().unwrap();
        let header = BatchHeader::parse(&batch).unwrap();
        let _appended = self.engine.append(at(3), self.logs[0], &header, batch).unwrap();
        commit(&mut self.engine);
    }

    /// Returns whether the first member gets records at an offset of the first partition.
    fn gets_records(&mut self, offset: Offset) -> bool {
        let request = Arc::new(fetch(0, offset, 1 << 20));
        let mut progress = Progress::new(request, false, at(3).mono_ms, at(503).mono_ms);
        matches!(self.wake(&mut progress), Step::Respond(reads, _) if !reads[0].as_ref().unwrap().batches.is_empty())
    }

    fn topic(&self) -> TopicId {
        self.engine.node().topic_by_name("t").unwrap().id
    }

    fn heartbeat(&mut self, member: usize) {
        let request = &mut self.members[member];
        let (response, _) = self.engine.group(at(2), |groups, topics, now| {
            groups.consumer_heartbeat(now, topics, [1; 16], &caller(member), request)
        });
        let response = response.unwrap();
        request.member_epoch = response.member_epoch;
        request.owned = response.assignment.or(request.owned.take());
    }

    fn rebalance(&mut self) {
        for member in [0, 1].repeat(5) {
            self.heartbeat(member);
            self.committed_offsets(member);
        }
    }

    /// Returns the offset of each partition of a member.
    fn committed_offsets(&mut self, member: usize) -> Vec<(i32, Offset)> {
        let state = &self.members[member];
        let owned = state.owned.iter().flatten().flat_map(|(_, all)| all.clone());
        let request = OffsetFetch {
            group_id: "g".to_owned(),
            member_id: Some(state.member_id.clone()),
            member_epoch: state.member_epoch,
            topics: Some(vec![(TopicRef::Name("t".to_owned()), owned.collect())]),
        };
        let (response, _) = self.engine.group(at(2), |groups, topics, now| {
            groups.fetch(now, topics, &caller(member), &request, &InheritedOffsets::new())
        });
        let offsets = response.unwrap().into_iter().flat_map(|(_, offsets)| offsets);
        offsets.map(|found| (found.partition, found.offset)).collect()
    }

    /// Begins a Fetch of all slices of the first member, which parks.
    fn park(&mut self) -> Progress {
        let wants = self
            .committed_offsets(0)
            .into_iter()
            .map(|(partition, offset)| Want {
                partition,
                leader_epoch: -1,
                offset,
                bytes_max: 1 << 20,
            });
        let fetch = Fetch {
            bytes_min: 1,
            bytes_max: 1 << 20,
            topics: vec![WantTopic {
                place: Place::Name("t".to_owned()),
                partitions: wants.collect(),
            }],
        };
        let mut progress = Progress::new(Arc::new(fetch), false, at(3).mono_ms, at(503).mono_ms);
        assert!(matches!(self.wake(&mut progress), Step::Park(_)));
        assert_eq!(progress.look().len(), self.logs.len());
        progress
    }

    /// Runs a Fetch until it parks or responds.
    fn wake(&mut self, progress: &mut Progress) -> Step {
        let conditions = Conditions {
            now: at(3),
            group_clock: &GroupClock::default(),
            caller: &caller(0),
            permissions: None,
            bytes_allowed: usize::MAX,
            is_draining: false,
        };
        let mut step = Step::Advance;
        for _ in 0..20 {
            step = match step {
                Step::Advance => progress.advance(&mut self.engine, &conditions).0,
                Step::Read(limited) => {
                    let scans = ScanCache::new(1 << 20);
                    let reads = limited.read(self.engine.store(), &scans, progress.look(), Source::Disk);
                    progress.read_done(&limited, reads.unwrap(), false)
                }
                Step::Park(_) | Step::Respond(..) => return step,
            };
        }
        panic!("it neither parks nor responds: {progress:?}");
    }
}

#[test]
fn a_record_has_only_its_own_slice_and_the_first_looked_at_again() {
    let mut group = SplitGroup::new();
    let mut progress = group.park();
    let earlier = progress.look().clone();
    let mut batch = BatchBuilder::new();
    for key in 0..100 {
        batch.append(5, Some(&[key]), Some(b"x"), &[]);
    }
    let batch = batch.finish().unwrap();
    let header = BatchHeader::parse(&batch).unwrap();
    let _appended = group.engine.append(at(3), group.logs[7], &header, batch).unwrap();
    commit(&mut group.engine);

    let Step::Respond(reads, _) = group.wake(&mut progress) else {
        panic!("the record is not delivered");
    };
    let with_records = (0..reads.len()).filter(|index| !reads[*index].as_ref().unwrap().batches.is_empty());
    assert_eq!(Vec::from_iter(with_records), [7]);
    let is_new = |index: &usize| {
        let parts = [&earlier, progress.look()].map(|look| &look[*index].as_ref().unwrap().part);
        !matches!(parts, [Part::Slice(before), Part::Slice(now)] if Arc::ptr_eq(before, now))
    };
    assert_eq!(Vec::from_iter((0..reads.len()).filter(is_new)), [0, 7]);
}

#[test]
fn a_fetch_of_idle_slices_responds_when_they_are_lost() {
    let mut group = SplitGroup::new();
    let mut progress = group.park();
    group.members[0].member_epoch = -1;
    group.heartbeat(0);
    assert!(matches!(group.wake(&mut progress), Step::Respond(..)));
    assert!(
        progress
            .look()
            .iter()
            .all(|seen| seen.as_ref().unwrap().part == Part::Nothing)
    );
}

#[test]
fn a_forward_seek_gets_no_record_after_one_without_a_key_that_it_has_passed() {
    for (has_barrier, commits) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut group = SplitGroup::new();
        let (_, start) = group.committed_offsets(0)[0];
        assert!(!group.gets_records(start));
        group.append_keys();
        if has_barrier {
            append(&mut group.engine, group.logs[0], 1);
        }
        group.append_keys();
        let end = start + 200 + i64::from(has_barrier);
        if commits {
            group.commit_offsets(0, vec![(0, end)]);
        }
        assert!(!group.gets_records(end));
        let barrier = group
            .engine
            .node()
            .groups()
            .barrier_ahead("g", (group.topic(), 0));
        assert_eq!(
            barrier.map(|barrier| barrier.offsets.start),
            has_barrier.then_some(100)
        );
        group.append_keys();
        assert_eq!(group.gets_records(end), !has_barrier, "commits: {commits}");
    }
}
