use super::*;

const LATER_MS: u64 = FETCH_SESSION_EVICTION_MS + 1;

/// A topic, a partition and an offset.
type At<'a> = (&'a str, i32, i64);

fn request(connection: u64, (id, epoch): (i32, i32), named: &[At<'_>]) -> SessionRequest {
    let topic = |&(name, partition, offset): &At<'_>| WantTopic {
        place: Place::Name(name.to_owned()),
        partitions: vec![Want {
            partition,
            leader_epoch: -1,
            offset,
            bytes_max: 100,
        }],
    };
    SessionRequest {
        connection: Connection(connection),
        id,
        epoch,
        uses_topic_ids: false,
        topics: named.iter().map(topic).collect(),
        forgotten: Vec::new(),
    }
}

fn flat(topics: &[WantTopic]) -> Vec<At<'_>> {
    let mut all = Vec::new();
    for topic in topics {
        let Place::Name(name) = &topic.place else {
            panic!("topics are named here");
        };
        let wants = topic.partitions.iter();
        all.extend(wants.map(|want| (name.as_str(), want.partition, want.offset)));
    }
    all
}

/// Opens a session with `count` partitions. Every id is drawn as the largest, so that ids collide and wrap.
fn open(cache: &mut FetchSessions, now_ms: u64, connection: u64, count: i32) -> Option<SessionFetch> {
    let named: Vec<At<'_>> = (0..count).map(|partition| ("t", partition, 0)).collect();
    let request = request(connection, (NO_SESSION, INITIAL_EPOCH), &named);
    let (topics, fetch) = cache.begin(now_ms, request, || -1).unwrap();
    assert_eq!(flat(&topics), named);
    fetch
}

/// Sends the next incremental request.
fn next(
    cache: &mut FetchSessions,
    now_ms: u64,
    fetch: &mut SessionFetch,
    named: &[At<'_>],
) -> Vec<WantTopic> {
    let connection = cache.sessions[&fetch.id].connection.0;
    let request = request(connection, (fetch.id, fetch.next_epoch), named);
    let (topics, continued) = cache.begin(now_ms, request, || 0).unwrap();
    *fetch = continued.unwrap();
    topics
}

fn quiet(start: i64, high_watermark: i64) -> PartitionResult {
    PartitionResult {
        bounds: Some(FetchBounds {
            start,
            high_watermark,
        }),
        has_records: false,
    }
}

#[test]
fn an_incremental_request_stands_for_the_whole_list() {
    let mut cache = FetchSessions::new(10);
    let mut fetch = open(&mut cache, 0, 1, 2).unwrap();
    assert_eq!(
        flat(&next(&mut cache, 0, &mut fetch, &[])),
        [("t", 0, 0), ("t", 1, 0)]
    );
    let topics = next(
        &mut cache,
        0,
        &mut fetch,
        &[("u", 0, 1), ("t", 1, 7), ("u", 0, 2)],
    );
    assert_eq!(flat(&topics), [("t", 0, 0), ("t", 1, 7), ("u", 0, 2)]);

    let forget = |epoch, topic: &str, partitions: &[i32]| SessionRequest {
        forgotten: vec![(Place::Name(topic.to_owned()), partitions.to_vec())],
        ..request(1, (fetch.id, epoch), &[])
    };
    let (topics, _) = cache.begin(0, forget(3, "t", &[0, 1, 9]), || 0).unwrap();
    assert_eq!(flat(&topics), [("u", 0, 2)]);
    assert_eq!(cache.begin(0, forget(4, "u", &[0]), || 0), Ok((Vec::new(), None)));
    assert_eq!(cache.stats(), SessionStats::default());
}

#[test]
fn a_partition_is_sent_when_the_client_would_miss_something() {
    let mut cache = FetchSessions::new(10);
    let mut fetch = open(&mut cache, 0, 1, 4).unwrap();
    assert_eq!(cache.finish(0, fetch, &[quiet(0, 5); 4]), Ok(vec![true; 4]));
    let failed = PartitionResult {
        bounds: None,
        has_records: false,
    };
    let changed = [quiet(0, 5), quiet(1, 5), quiet(0, 6), failed];
    let healed = [quiet(0, 5), quiet(1, 5), quiet(0, 6), quiet(0, 5)];
    for (results, due) in [
        (changed, [false, true, true, true]),
        (changed, [false, false, false, true]),
        (healed, [false, false, false, true]),
        (healed, [false; 4]),
    ] {
        next(&mut cache, 0, &mut fetch, &[]);
        assert_eq!(cache.finish(0, fetch, &results), Ok(due.to_vec()));
    }
}

#[test]
fn partitions_that_got_records_are_read_last() {
    let mut cache = FetchSessions::new(10);
    let mut fetch = open(&mut cache, 0, 1, 3).unwrap();
    let served = PartitionResult {
        has_records: true,
        ..quiet(0, 5)
    };
    let results = [served, quiet(0, 5), quiet(0, 5)];
    cache.finish(0, fetch, &results).unwrap();
    let topics = next(&mut cache, 0, &mut fetch, &[]);
    assert_eq!(flat(&topics), [("t", 1, 0), ("t", 2, 0), ("t", 0, 0)]);
    assert_eq!(cache.finish(0, fetch, &results), Ok(vec![true, false, false]));
}

#[test]
fn rejected_requests_leave_the_session_as_it_is() {
    let mut cache = FetchSessions::new(10);
    let first = open(&mut cache, 0, 1, 1).unwrap();
    let mut error = |request| cache.begin(0, request, || 0).unwrap_err();
    assert_eq!(error(request(1, (5, 1), &[])), ErrorCode::FetchSessionIdNotFound);
    assert_eq!(
        error(request(1, (first.id, 2), &[])),
        ErrorCode::InvalidFetchSessionEpoch
    );
    let by_id = SessionRequest {
        uses_topic_ids: true,
        ..request(1, (first.id, 1), &[])
    };
    assert_eq!(error(by_id), ErrorCode::FetchSessionTopicIdError);
    let mut second = first;
    next(&mut cache, 0, &mut second, &[]);
    assert_eq!(
        cache.finish(0, first, &[quiet(0, 0)]),
        Err(ErrorCode::InvalidFetchSessionEpoch)
    );
    assert_eq!(cache.finish(0, second, &[quiet(0, 0)]), Ok(vec![true]));
}

#[test]
fn the_epoch_wraps_to_one() {
    let mut cache = FetchSessions::new(10);
    let mut fetch = open(&mut cache, 0, 1, 1).unwrap();
    fetch.next_epoch = i32::MAX;
    cache.sessions.get_mut(&fetch.id).unwrap().next_epoch = i32::MAX;
    next(&mut cache, 0, &mut fetch, &[]);
    assert_eq!(fetch.next_epoch, 1);
}

#[test]
fn a_session_ends_with_a_full_request_or_with_its_latest_connection() {
    let mut cache = FetchSessions::new(10);
    let [closed, moved] = [(); 2].map(|()| open(&mut cache, 0, 1, 1).unwrap());
    let last = request(1, (closed.id, FINAL_EPOCH), &[("t", 0, 0)]);
    assert_eq!(cache.begin(0, last, || 0).unwrap().1, None);
    assert_eq!(cache.finish(0, closed, &[quiet(0, 0)]), Ok(vec![true]));
    cache.begin(0, request(2, (moved.id, 1), &[]), || 0).unwrap();
    cache.connection_closed(Connection(1));
    assert_eq!(cache.stats().sessions, 1);
    cache.connection_closed(Connection(2));
    assert_eq!(cache.stats(), SessionStats::default());
    assert!(cache.by_connection.is_empty());
}

#[test]
fn a_full_cache_evicts_idle_sessions_first_and_then_smaller_old_ones() {
    let mut cache = FetchSessions::new(2);
    let idle = open(&mut cache, 0, 1, 9).unwrap();
    let mut small = open(&mut cache, 0, 2, 2).unwrap();
    assert_eq!(open(&mut cache, 1, 3, 20), None, "both are new");
    next(&mut cache, LATER_MS, &mut small, &[]);
    open(&mut cache, LATER_MS, 3, 3).unwrap();
    assert_ne!(cache.sessions[&idle.id].connection, Connection(1));
    assert_eq!(open(&mut cache, LATER_MS, 4, 2), None, "it is not larger");
    open(&mut cache, LATER_MS, 4, 3).unwrap();
    assert_eq!((cache.stats().partitions, cache.stats().evictions), (6, 2));
    assert_eq!(open(&mut FetchSessions::new(0), 0, 1, 1), None);
}

#[test]
fn a_client_that_opens_a_session_with_every_request_does_not_fill_the_cache() {
    let mut cache = FetchSessions::new(100);
    for now_ms in 0..200 {
        open(&mut cache, now_ms, 1, 1).unwrap();
    }
    assert_eq!(cache.stats().sessions, FETCH_SESSIONS_PER_CONNECTION_MAX);
}

#[test]
fn memory_bounds_new_sessions_and_growing_ones() {
    let mut cache = FetchSessions::new(100);
    cache.bytes_max = 2 * SESSION_BYTES + 10 * (PARTITION_BYTES + 1);
    let fetch = open(&mut cache, 0, 1, 5).unwrap();
    assert_eq!(open(&mut cache, LATER_MS, 2, 50), None);
    assert_eq!(cache.stats().evictions, 0, "an eviction would not have helped");
    open(&mut cache, 0, 2, 5).unwrap();
    let long = "x".repeat(1_000);
    let grown = cache.begin(0, request(1, (fetch.id, 1), &[(&long, 0, 0)]), || 0);
    assert_eq!(grown, Err(ErrorCode::FetchSessionIdNotFound));
    assert_eq!((cache.stats().sessions, cache.stats().partitions), (1, 5));
}
