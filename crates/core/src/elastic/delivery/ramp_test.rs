use super::*;
use crate::cursor::SliceId;

/// Runs a Java consumer on a backlog in each of its partitions, over a link of 1 ms. Returns the records of each poll.
fn polls(partitions: usize, count: usize, mut poll_ms: impl FnMut(usize, u64) -> u64) -> Vec<u64> {
    let (mut ramp, mut now_ms, mut busy_ms) = (Ramp::default(), 1, 0);
    let mut parts = Vec::from_iter((0..partitions).map(|_| (RampPart::default(), 0)));
    let mut polls = Vec::new();
    while polls.len() < count {
        let mut records = 0;
        for (part, offset) in &mut parts {
            let fetch = Fetch {
                at: SliceOffset::new(None, *offset).unwrap(),
                arrived_ms: now_ms,
                wait_ms: 500,
                available: 100_000,
                readers: 1,
                delivered: None,
                is_in_poll: true,
                is_ahead: true,
                holds_quiet_partition: false,
                has_rate_limit: false,
                is_exempt: false,
            };
            let limit = ramp.limit(part, fetch, now_ms).0.unwrap_or(100_000);
            *offset += limit as i64;
            records += limit;
        }
        // It sends the next Fetch when it is done with the response before, and before it works on this one.
        now_ms += std::mem::take(&mut busy_ms).max(1);
        if records > 0 {
            busy_ms = poll_ms(polls.len(), records);
            polls.push(records);
        }
    }
    polls
}

#[test]
fn a_slow_application_polls_about_every_second() {
    for record_ms in [20, 150, 2_000] {
        let all = polls(1, 100, |_, records| records * record_ms);
        let most = all.iter().max().copied();
        assert!(
            most <= Some((1_000 / record_ms).max(3)),
            "{record_ms} ms: {all:?}"
        );
    }
}

#[test]
fn the_partitions_of_a_response_share_that_second() {
    let all = polls(10, 14, |_, records| records * 10);
    assert!(
        all[6..].iter().all(|records| (90..=110).contains(records)),
        "{all:?}"
    );
}

#[test]
fn a_fast_application_has_no_limit_after_nine_responses() {
    let all = polls(1, 14, |_, records| records / 200);
    assert_eq!(all[..8], [1, 3, 10, 30, 100, 300, 1_000, 3_000]);
    assert!(all[9..].iter().all(|records| *records == 100_000), "{all:?}");
}

#[test]
fn a_cost_for_each_poll_lets_responses_grow_tenfold_until_the_limit_ends() {
    assert_eq!(polls(1, 6, |_, _| 1_000), [1, 3, 30, 300, 3_000, 100_000]);
    let warming_up = polls(1, 7, |nth, _| if nth == 0 { 1_150 } else { 1_000 });
    assert!(warming_up[4] >= 500, "{warming_up:?}");
}

#[test]
fn a_first_record_as_slow_as_the_next_three_does_not_make_records_seem_free() {
    for first_ms in [290, 300, 320] {
        let all = polls(
            1,
            30,
            |nth, records| if nth == 0 { first_ms } else { records * 100 },
        );
        assert!(all.iter().all(|records| *records <= 50), "{all:?}");
    }
}

#[test]
fn both_costs_together_lose_less_than_a_tenth() {
    for slowness in [1, 30] {
        let cost_ms = |nth: usize, records: u64| (1_000 + 20 * records) * if nth > 5 { slowness } else { 1 };
        let all = polls(1, 200, cost_ms);
        let records: u64 = all.iter().sum();
        assert!(all.len() as u64 * 1_000 < records * 20 / 10, "{all:?}");
    }
}

#[test]
fn one_slow_record_does_not_make_polls_long_for_good() {
    let all = polls(1, 40, |nth, records| if nth == 0 { 1_200 } else { records * 500 });
    assert!(all.iter().all(|records| *records <= 30), "{all:?}");
    assert!(all[30..].iter().all(|records| *records <= 3), "{all:?}");
}

#[test]
fn a_slow_first_record_does_not_hide_the_cost_of_a_poll_for_good() {
    let all = polls(1, 20, |nth, records| match nth {
        0 => 6_000,
        _ => 2_000 + records * 100,
    });
    assert!(all[14..].iter().all(|records| *records >= 30), "{all:?}");
}

#[test]
fn a_large_backlog_begins_with_short_polls_although_each_has_a_cost() {
    let all = polls(1, 13, |_, records| 2_000 + records * 100);
    assert_eq!(all[..4], [1, 3, 30, 40]);
    assert_eq!(all[11..], [280, 280]);
}

#[test]
fn two_trials_that_took_equally_long_by_chance_are_corrected() {
    let all = polls(1, 30, |nth, records| match nth {
        0 => 1_200,
        1 => 1_210,
        _ => records * 140,
    });
    assert!(all[12..].iter().all(|records| *records <= 20), "{all:?}");
}

#[test]
fn an_application_that_is_slow_only_once_does_not_wait_at_every_other_fetch() {
    for wait_ms in [500, 1_000, 5_000] {
        let (mut ramp, mut part) = (Ramp::default(), RampPart::default());
        let (mut now_ms, mut offset, mut empty_responses) = (1, 0, 0);
        for nth in 0..20 {
            let fetch = Fetch {
                at: SliceOffset::new(None, offset).unwrap(),
                arrived_ms: now_ms,
                wait_ms,
                available: 100_000,
                readers: 1,
                delivered: None,
                is_in_poll: true,
                is_ahead: true,
                holds_quiet_partition: false,
                has_rate_limit: false,
                is_exempt: false,
            };
            let records = ramp.limit(&mut part, fetch, now_ms).0.unwrap_or(100_000);
            offset += records as i64;
            if records == 0 {
                (now_ms, empty_responses) = (now_ms + wait_ms, empty_responses + 1);
                ramp.limit(&mut part, fetch, now_ms);
            }
            // The first record is processed after the second Fetch.
            now_ms += if nth == 1 { 2 * wait_ms } else { 1 };
        }
        assert!(
            empty_responses == 1 && offset > 100_000,
            "{wait_ms} ms: {empty_responses}, {offset}"
        );
    }
}

#[test]
fn a_slice_beside_a_quiet_partition_gets_short_responses_although_each_poll_has_a_cost() {
    let longest_poll_ms = |holds_quiet_partition| {
        let mut ramp = Ramp::default();
        let mut part = RampPart::default();
        let mut now_ms = 1;
        let mut offset = 0;
        let mut busy_ms = 0;
        let mut longest_ms = 0;
        for _ in 0..40 {
            let fetch = Fetch {
                at: SliceOffset::new(SliceId::new(1), offset).unwrap(),
                arrived_ms: now_ms,
                wait_ms: 500,
                available: 100_000,
                readers: 1,
                delivered: None,
                is_in_poll: true,
                is_ahead: true,
                holds_quiet_partition,
                has_rate_limit: false,
                is_exempt: false,
            };
            let records = ramp.limit(&mut part, fetch, now_ms).0.unwrap();
            offset += records as i64;
            now_ms += std::mem::take(&mut busy_ms).max(1);
            if records > 0 {
                busy_ms = 2_000 + records * 100;
            }
            longest_ms = longest_ms.max(busy_ms);
        }
        longest_ms
    };
    assert_eq!([false, true].map(longest_poll_ms), [30_000, 6_000]);
}

#[test]
fn fetches_that_the_queue_limit_has_paced_show_no_speed() {
    let mut ramp = Ramp::default();
    let mut part = RampPart::default();
    let mut offset = 0;
    let timed = Vec::from_iter((1..=10).map(|second| {
        let fetch = Fetch {
            at: SliceOffset::new(SliceId::new(1), offset).unwrap(),
            arrived_ms: second * 1_000,
            wait_ms: 1_000,
            available: 100_000,
            readers: 1,
            delivered: None,
            is_in_poll: true,
            is_ahead: true,
            holds_quiet_partition: true,
            has_rate_limit: false,
            is_exempt: false,
        };
        let (records, timed) = ramp.limit(&mut part, fetch, fetch.arrived_ms);
        offset += records.unwrap_or(100_000) as i64;
        if second == 5 {
            ramp.paced_by_queue();
        }
        timed.is_some()
    }));
    assert_eq!(timed[4..9], [true, false, false, false, true]);
}

/// Returns a Java consumer's Fetch of a slice, when it also holds a quiet partition.
fn beside_quiet(offset: i64, arrived_ms: u64) -> Fetch {
    Fetch {
        at: SliceOffset::new(SliceId::new(1), offset).unwrap(),
        arrived_ms,
        wait_ms: 500,
        available: 100_000,
        readers: 1,
        delivered: None,
        is_in_poll: true,
        is_ahead: true,
        holds_quiet_partition: true,
        has_rate_limit: false,
        is_exempt: false,
    }
}

/// Runs a batch listener on a slice, whose queue is full whenever it gets one record. Returns the records of each poll.
fn paced_polls(slow_poll: usize) -> Vec<u64> {
    let mut ramp = Ramp::default();
    let mut part = RampPart::default();
    let mut now_ms = 1;
    let mut busy_ms = 0;
    let mut offset = 0;
    let mut polls = Vec::new();
    while polls.len() < 30 {
        let fetch = beside_quiet(offset, now_ms);
        let records = ramp.limit(&mut part, fetch, now_ms).0.unwrap();
        offset += records as i64;
        if records == 1 {
            ramp.paced_by_queue();
        }
        now_ms += std::mem::take(&mut busy_ms).max(1);
        if records > 0 {
            busy_ms = 2_000 + records * 100 + if polls.len() == slow_poll { 5_000 } else { 0 };
            polls.push(records);
        }
    }
    polls
}

#[test]
fn a_rough_measurement_is_repeated_although_the_queue_limit_paces_all_fetches() {
    // A slow record in either of the first two responses makes polls seem to be free.
    for slow_poll in [0, 1] {
        let polls = paced_polls(slow_poll);
        assert!(polls[20..].iter().sum::<u64>() >= 200, "{polls:?}");
    }
}

/// A Java consumer with a slice beside a quiet partition. Its records take 50 ms each, and its polls are free.
#[derive(Default)]
struct BesideQuiet {
    ramp: Ramp,
    part: RampPart,
    now_ms: u64,
    offset: i64,
    /// The records of the latest response.
    in_work: u64,
}

impl BesideQuiet {
    /// Looks at a Fetch that has arrived so many milliseconds ago. Returns its limit.
    fn look(&mut self, offset: i64, waited_ms: u64) -> u64 {
        let fetch = beside_quiet(offset, self.now_ms - waited_ms);
        self.ramp.limit(&mut self.part, fetch, self.now_ms).0.unwrap()
    }

    /// Fetches ahead, and works on the response before for `extra_ms` longer than usual. Returns the limit.
    fn poll(&mut self, extra_ms: u64) -> u64 {
        self.now_ms += 1;
        let records = self.look(self.offset, 0);
        self.offset += records as i64;
        self.now_ms += std::mem::replace(&mut self.in_work, records) * 50 + extra_ms;
        records
    }
}

#[test]
fn responses_that_are_too_large_shrink_although_the_queue_limit_paces_all_fetches() {
    let mut client = BesideQuiet::default();
    let polls = Vec::from_iter((0..60).map(|nth| {
        // For a while it seems that a poll has a cost.
        let records = client.poll(if nth < 8 { 300 } else { 0 });
        if nth >= 5 {
            client.ramp.paced_by_queue();
        }
        records
    }));
    assert!(polls[..10].iter().any(|records| *records > 40), "{polls:?}");
    assert!(polls[30..].iter().all(|records| *records <= 14), "{polls:?}");
}

#[test]
fn the_time_for_which_the_queue_limit_holds_a_fetch_is_no_cost_of_a_poll() {
    let mut client = BesideQuiet::default();
    for _ in 0..10 {
        client.now_ms += 1;
        client.look(client.offset, 0);
        client.ramp.paced_by_queue();
        client.now_ms += 250;
        let records = client.look(client.offset, 250);
        assert!(records <= 14, "{records}");
        client.offset += records as i64;
        client.now_ms += 50;
    }
}

#[test]
fn a_repeated_fetch_does_not_make_records_seem_faster() {
    for repeated in 4..40 {
        let mut client = BesideQuiet::default();
        for _ in 0..repeated {
            client.poll(0);
        }
        // It fetches ahead from the old position, and drops that response after its work.
        let records = std::mem::take(&mut client.in_work);
        client.now_ms += 1;
        client.look(client.offset - records as i64, 0);
        client.ramp.repeated(&client.part);
        client.now_ms += records * 50;
        let polls = Vec::from_iter((0..20).map(|_| client.poll(0)));
        assert!(
            polls.iter().all(|records| *records <= 14),
            "after {repeated} polls: {polls:?}"
        );
    }
}

#[test]
fn a_replay_on_a_new_connection_gets_responses_of_the_usual_size() {
    let mut client = BesideQuiet::default();
    let polls = Vec::from_iter((0..12).map(|_| {
        let records = client.poll(0);
        client.ramp.repeated(&client.part);
        records
    }));
    assert_eq!(polls[11], 13, "{polls:?}");
}

/// Runs a Java consumer on a slice. Returns the records of each poll, and what its fetches have shown.
fn slice_polls(count: usize, mut poll_ms: impl FnMut(usize, u64) -> u64) -> (Vec<u64>, Vec<Timed>) {
    let mut ramp = Ramp::default();
    let mut part = RampPart::default();
    let mut now_ms = 1;
    let mut busy_ms = 0;
    let mut polls = Vec::new();
    let mut shown = Vec::new();
    while polls.len() < count {
        let fetch = Fetch {
            at: SliceOffset::new(SliceId::new(1), polls.iter().sum::<u64>() as i64).unwrap(),
            arrived_ms: now_ms,
            wait_ms: 500,
            available: 100_000,
            readers: 4,
            delivered: None,
            is_in_poll: true,
            is_ahead: true,
            holds_quiet_partition: false,
            has_rate_limit: false,
            is_exempt: false,
        };
        let (records, timed) = ramp.limit(&mut part, fetch, now_ms);
        shown.extend(timed);
        now_ms += std::mem::take(&mut busy_ms).max(1);
        if let records @ 1.. = records.unwrap() {
            busy_ms = poll_ms(polls.len(), records);
            polls.push(records);
        }
    }
    (polls, shown)
}

#[test]
fn one_fast_poll_at_most_doubles_the_speed_and_two_show_a_recovery() {
    let fastest_us = |cheap: &[usize]| {
        let (_, shown) = slice_polls(
            20,
            |nth, records| if cheap.contains(&nth) { 5 } else { records * 50 },
        );
        shown
            .iter()
            .map(|timed| timed.poll.speed().unwrap().record_us())
            .min()
            .unwrap()
    };
    assert!(fastest_us(&[15]) >= 25_000);
    assert!(fastest_us(&[15, 16]) < 1_000);
}

#[test]
fn a_backlog_comes_in_full_polls_although_slow_records_hide_their_cost() {
    // A poll costs 2 s and a record 1 s, but each trial of three has a slow one.
    let (polls, _) = slice_polls(60, |_, records| {
        if records == 3 {
            9_000
        } else {
            2_000 + records * 1_000
        }
    });
    assert!(polls.iter().sum::<u64>() >= 60 * 8, "{polls:?}");
}

#[test]
fn a_client_that_fetches_only_after_its_work_gets_responses_of_a_second_also_when_records_get_costlier() {
    for first_ms in [1, 20, 400] {
        let mut ramp = Ramp::default();
        let mut part = RampPart::default();
        let mut now_ms = 1;
        let mut offset = 0;
        let mut times_ms = Vec::new();
        for nth in 0..120 {
            let fetch = Fetch {
                at: SliceOffset::new(SliceId::new(1), offset).unwrap(),
                arrived_ms: now_ms,
                wait_ms: 5_000,
                available: 100_000,
                readers: 3,
                delivered: None,
                is_in_poll: false,
                is_ahead: false,
                holds_quiet_partition: true,
                has_rate_limit: false,
                is_exempt: false,
            };
            let records = ramp.limit(&mut part, fetch, now_ms).0.unwrap_or(100_000);
            let record_ms = if nth < 60 { 5 } else { 30 };
            let ms = records * record_ms + if nth == 0 { first_ms } else { 1 };
            offset += records as i64;
            now_ms += ms;
            times_ms.push(ms);
        }
        let long = Vec::from_iter(times_ms.iter().filter(|ms| **ms > 2_000));
        assert!(
            long.len() <= 3 && long.iter().all(|ms| **ms < 7_000),
            "{times_ms:?}"
        );
    }
}
