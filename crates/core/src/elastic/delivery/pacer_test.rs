//! The guarantee of a rate limit, for readers of an endless backlog.

use super::*;
use crate::ids::TopicId;

/// Reads a partition of its own.
#[derive(Clone, Default)]
struct Client {
    /// How long it works on a response.
    away_ms: u64,
    is_stalled: bool,
    /// For a keeper: so many records arrive in a second.
    stream: Option<u64>,
    offset: i64,
    next_ms: u64,
}

/// Runs for a minute beside `starting` slices that never start, and returns the records that were delivered in each millisecond.
fn run(records_per_second: u64, starting: u64, clients: &mut [Client]) -> Vec<u64> {
    let limit = RateLimit {
        records_per_second,
        ahead_ms: 30_000,
    };
    let at = |offset| SliceOffset::new(None, offset).unwrap();
    let mut pacer = Pacer::default();
    let mut delivered = vec![0; 60_000];
    for (now_ms, sum) in (0..).zip(&mut delivered) {
        for (index, client) in (0_u8..)
            .zip(clients.iter_mut())
            .filter(|(_, one)| one.next_ms <= now_ms)
        {
            let connection = Connection(index.into());
            let tp = (TopicId::default(), index.into());
            let demand = Demand {
                tp,
                member_id: "m",
                from: at(client.offset),
                committed: (!client.is_stalled).then(|| at(client.offset)),
                slices: Vec::new(),
                records: client
                    .stream
                    .map_or(u64::MAX, |rate| rate * now_ms / 1_000 - client.offset as u64),
                may_be_outsider: false,
                is_keeper: client.stream.is_some(),
            };
            let now = Moment {
                real_ms: now_ms,
                group_ms: now_ms,
            };
            pacer.note_starting(now_ms, || starting);
            client.next_ms = match pacer.grant(limit, connection, &[demand], now)[0] {
                Grant::Records(0) => now_ms + 1,
                Grant::Records(records) => {
                    client.offset += records as i64;
                    *sum += records;
                    pacer.delivered(connection, tp, at(client.offset - 1), records);
                    now_ms + client.away_ms
                }
                Grant::AwaitsTurn(at_ms) | Grant::AwaitsCommit(at_ms) => at_ms,
            };
        }
    }
    delivered
}

#[test]
fn readers_share_the_rate_evenly_and_no_second_has_a_burst() {
    for (rate, count) in [(1, 3), (40, 1), (40, 8), (10, 20), (40, 100), (100_000, 8)] {
        let mut clients = vec![Client::default(); count];
        let delivered = run(rate, 0, &mut clients);
        let total: u64 = delivered.iter().sum();
        assert!(
            (rate * 58..=rate * 60).contains(&total),
            "{rate} {count}: {total}"
        );
        let most = delivered
            .windows(1_000)
            .step_by(50)
            .map(|second| second.iter().sum())
            .max();
        assert!(most <= Some(rate * 115 / 100 + 1), "{rate} {count}: {most:?}");
        let least = clients.iter().map(|client| client.offset as u64).min();
        assert!(
            least >= Some(total / count as u64 * 8 / 10),
            "{rate} {count}: {least:?}"
        );
    }
}

#[test]
fn a_keeper_gets_its_stream_and_the_backlog_the_rest() {
    // The keeper's stream and the time that it works on a response.
    for (stream, away_ms) in [(10, 0), (80, 0), (60, 300), (150, 0)] {
        let mut clients = vec![Client::default(); 12];
        clients[0].stream = Some(stream);
        clients[0].away_ms = away_ms;
        let total: u64 = run(100, 0, &mut clients).iter().sum();
        assert!((5_800..=6_026).contains(&total), "{stream}: {total}");
        let kept = clients[0].offset as u64;
        assert!(kept >= stream.min(100) * 59, "{stream}: {kept}");
    }
}

#[test]
fn a_client_that_works_in_batches_reaches_the_rate() {
    let total: u64 = run(
        1_000,
        0,
        &mut [Client {
            away_ms: 800,
            ..Client::default()
        }],
    )
    .iter()
    .sum();
    assert!((57_000..=60_000).contains(&total), "{total}");
}

#[test]
fn a_stalled_reader_prefetches_only_its_part_and_stops_no_other() {
    let mut clients = vec![Client::default(); 2];
    clients[0].is_stalled = true;
    run(40, 0, &mut clients);
    assert_eq!(clients[0].offset, 600);
    assert!(clients[1].offset > 1_750, "{}", clients[1].offset);
}

#[test]
fn a_handover_that_hangs_keeps_no_part_of_the_rate() {
    let delivered = run(40, 7, &mut [Client::default()]);
    let early: u64 = delivered[..10_000].iter().sum();
    let late: u64 = delivered[20_000..].iter().sum();
    assert!(early <= 60, "{early}");
    assert!(late >= 39 * 40, "{late}");
}

/// Returns whether a limit of 40 counts as reached after 12 s. The client prefetches, and commits every 5 s what it had
/// processed `delay_ms` earlier.
fn is_reached(processed_per_second: i64, delay_ms: i64) -> bool {
    let limit = RateLimit {
        records_per_second: 40,
        ahead_ms: 30_000,
    };
    let at = |offset| SliceOffset::new(None, offset).unwrap();
    let tp = (TopicId::default(), 0);
    let mut pacer = Pacer::default();
    let mut fetched = 0;
    let mut committed = 0;
    for now_ms in (0..12_000_i64).step_by(50) {
        if now_ms % 5_000 == 0 {
            committed = ((now_ms - delay_ms) * processed_per_second / 1_000).clamp(0, fetched);
        }
        let demand = Demand {
            tp,
            member_id: "m",
            from: at(fetched),
            committed: Some(at(committed)),
            slices: Vec::new(),
            records: u64::MAX,
            may_be_outsider: false,
            is_keeper: false,
        };
        let now = Moment {
            real_ms: now_ms as u64,
            group_ms: now_ms as u64,
        };
        if let Grant::Records(records) = pacer.grant(limit, Connection(0), &[demand], now)[0] {
            fetched += records as i64;
            pacer.delivered(Connection(0), tp, at(fetched - 1), records);
        }
    }
    pacer.is_reached(limit)
}

#[test]
fn a_limit_is_reached_only_while_the_application_processes_what_its_client_prefetches() {
    assert!(is_reached(40, 0));
    assert!(is_reached(40, 3_000), "late commits are no slow application");
    assert!(!is_reached(30, 0));
}
