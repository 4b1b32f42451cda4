use crate::directory::load::*;
use crate::directory::rules::*;
use crate::directory::standing::NodeEntry;
use crate::directory::table::*;

fn names(range: std::ops::Range<usize>) -> Names {
    range.map(|index| format!("t{index:03}")).collect()
}

/// Returns a table in which node N serves shard N, and clients have reached it.
pub(super) fn serving(live: &Live) -> Table {
    let mut table = Table::default();
    for shard in live {
        let (node, phase) = ((*shard).into(), Phase::Serving);
        table.shards.insert(*shard, ShardEntry { node, term: 0, phase });
        let entry = NodeEntry {
            seat: (*shard, 0),
            is_reached: true,
            ..NodeEntry::default()
        };
        table.nodes.insert(node, entry);
    }
    table
}

fn grant(table: &mut Table, live: &Live, wishes: &[Wish]) {
    place(table, live, 0, wishes)
        .into_iter()
        .for_each(|change| table.apply(change));
    assert!(wishes.iter().all(|wish| wish.is_met(table)));
}

/// Returns a table of four shards with these topics in the live ones.
fn with_topics(count: usize, live: &Live) -> Table {
    let mut table = serving(&(0..4).collect());
    grant(
        &mut table,
        live,
        &[Wish {
            topics: names(0..count),
            ..Wish::default()
        }],
    );
    table
}

fn reads(id: &str, topics: Names) -> Wish {
    Wish {
        group: Some(id.to_owned()),
        topics,
        ..Wish::default()
    }
}

fn set_rate(table: &mut Table, bytes_per_second: u64, concerns: impl Fn(&TopicEntry) -> bool) {
    let topics = table.topics.values_mut().filter(|one| concerns(one));
    topics.for_each(|one| one.class = class_of(bytes_per_second));
}

/// Returns the number of topics moved.
fn shift(table: &mut Table, moves: &[Move]) -> usize {
    for Move { to, bundle, .. } in moves {
        bundle
            .topics
            .iter()
            .for_each(|name| table.topics.get_mut(name).unwrap().shard = *to);
        bundle
            .groups
            .iter()
            .for_each(|id| table.groups.get_mut(id).unwrap().shard = *to);
    }
    moves.iter().map(|one| one.bundle.topics.len()).sum()
}

/// Carries out the plans of all shards until there is none. Returns the number of topics moved.
fn settle(table: &mut Table, live: &Live) -> usize {
    let mut moved = 0;
    for _ in 0..10 {
        let own = |shard: &u16| [gather(table, live, *shard), follow_topics(table, live, *shard)].concat();
        let mut moves = Vec::from_iter(live.iter().flat_map(own));
        if moves.is_empty() {
            moves = balance(table, live);
        }
        if moves.is_empty() {
            return moved;
        }
        moved += shift(table, &moves);
    }
    panic!("the moves do not end");
}

/// Counts the topics with at least this traffic.
fn loads(table: &Table, live: &Live, rate_min: u64) -> Vec<usize> {
    let counts = |one: &&TopicEntry| rate_of(one.class) >= rate_min;
    Vec::from_iter(live.iter().map(|shard| {
        table
            .topics
            .values()
            .filter(counts)
            .filter(|one| one.shard == *shard)
            .count()
    }))
}

#[test]
fn a_class_gives_its_traffic_within_an_eighth() {
    for rate in (10..34).flat_map(|bits| [1 << bits, (3 << bits) / 2 + 7, (2 << bits) - 1]) {
        assert!(
            (rate - rate / 8..=rate).contains(&rate_of(class_of(rate))),
            "{rate}"
        );
    }
    assert_eq!([0, 1_023, 1_024, 2_048].map(class_of), [1, 1, 4, 12]);
    assert_eq!(rate_of(u8::MAX), rate_of(class_of(u64::MAX)));
}

#[test]
fn an_added_shard_gets_its_part_and_nothing_else_moves() {
    let mut table = with_topics(24, &[0].into());
    for shards in 2..=4 {
        let live = Live::from_iter(0..shards);
        assert_eq!(settle(&mut table, &live), 24 / live.len());
        assert_eq!(loads(&table, &live, 0), vec![24 / live.len(); live.len()]);
    }
    let live = Live::from([0, 2, 3]);
    let moves = evacuate(&table, &live, 1);
    assert_eq!(
        (shift(&mut table, &moves), loads(&table, &live, 0)),
        (6, vec![8; 3])
    );
}

#[test]
fn new_groups_are_placed_with_their_topics_in_one_write_and_stay_with_them() {
    let (live, mut table) = (Live::from([0, 1, 2]), with_topics(0, &Live::new()));
    let wishes = Vec::from_iter((0..60).map(|n| reads(&format!("g{n}"), names(4 * n..4 * n + 4))));
    grant(&mut table, &live, &wishes);
    assert_eq!(
        (settle(&mut table, &live), loads(&table, &live, 0)),
        (0, vec![80; 3])
    );
    let moves = evacuate(&table, &[0, 1].into(), 2);
    shift(&mut table, &moves);
    for group in table.groups.values() {
        assert!(
            group
                .topics
                .iter()
                .all(|name| table.topics[name].shard == group.shard)
        );
    }
}

#[test]
fn topics_are_spread_by_their_bytes_and_a_slight_difference_moves_nothing() {
    let live = Live::from([0, 1, 2]);
    let mut table = with_topics(9, &live);
    set_rate(&mut table, 150_000, |_| true);
    set_rate(&mut table, 180_000, |one| one.shard == 0);
    assert_eq!(settle(&mut table, &live), 0);
    set_rate(&mut table, 3_000_000, |one| one.shard == 0);
    assert_eq!(
        (settle(&mut table, &live), loads(&table, &live, 1_000_000)),
        (2, vec![1; 3])
    );
}

#[test]
fn idle_topics_stay_beside_a_busy_one_and_busy_ones_of_one_group_are_parted() {
    let live = Live::from([0, 1, 2]);
    let mut table = with_topics(30, &live);
    table.topics.get_mut("t000").unwrap().class = class_of(50_000_000);
    assert_eq!(settle(&mut table, &live), 0);

    let mut table = with_topics(0, &live);
    grant(&mut table, &live, &[reads("g", names(0..3))]);
    assert_eq!(settle(&mut table, &live), 0);
    set_rate(&mut table, 3_000_000, |_| true);
    assert_eq!(
        (settle(&mut table, &live), loads(&table, &live, 0)),
        (2, vec![1; 3])
    );
}

#[test]
fn a_group_draws_only_the_topics_that_it_is_tied_to_and_only_meanwhile() {
    let live = Live::from([0, 1, 2]);
    let mut table = with_topics(24, &live);
    set_rate(&mut table, 100_000, |_| true);
    grant(
        &mut table,
        &live,
        &[reads("wide", names(0..24)), reads("narrow", names(4..6))],
    );
    assert_eq!(settle(&mut table, &live), 0);
    let tied = |ties| Wish {
        ties,
        ..reads("wide", names(0..24))
    };
    // For one topic the group moves.
    grant(&mut table, &live, &[tied(names(2..3))]);
    assert_eq!((settle(&mut table, &live), table.groups["wide"].shard), (0, 2));
    grant(&mut table, &live, &[tied(names(0..3))]);
    settle(&mut table, &live);
    assert!(
        names(0..3)
            .iter()
            .all(|name| table.topics[name].shard == table.groups["wide"].shard)
    );
    assert!(
        loads(&table, &live, 0)
            .iter()
            .all(|count| (7..=9).contains(count))
    );
    assert_eq!(knot(&table, &live), None);

    grant(
        &mut table,
        &live,
        &[Wish {
            is_tied: true,
            ..tied(Names::new())
        }],
    );
    settle(&mut table, &live);
    let found = knot(&table, &live).unwrap();
    assert_eq!(
        (found.percent, found.topics.len(), found.groups),
        (100, 24, ["wide".to_owned()].into())
    );
    assert_eq!(loads(&table, &live, 0)[found.node as usize], 24);
    table.groups.get_mut("wide").unwrap().is_tied = false;
    table.ties.clear();
    settle(&mut table, &live);
    assert_eq!(loads(&table, &live, 0), [8; 3]);
}

#[test]
fn a_node_that_no_client_has_reached_is_tried_with_one_group() {
    let (live, mut table) = (Live::from([0, 1]), with_topics(8, &[0].into()));
    set_rate(&mut table, 0, |_| true);
    grant(&mut table, &live, &[reads("g", names(6..7))]);
    table.nodes.get_mut(&1).unwrap().is_reached = false;
    let due = |table: &Table| try_first(table, &balance(table, &live), 0, |_| true);
    let trial = due(&table);
    assert_eq!((shift(&mut table, &trial), table.groups["g"].shard), (1, 1));
    assert_eq!(due(&table), []);
    table.nodes.get_mut(&1).unwrap().is_reached = true;
    assert_eq!(due(&table).len(), 3);
}

#[test]
fn each_shard_has_one_standby_and_names_without_an_entry_are_spread() {
    let live = Live::from([0, 2, 5]);
    assert_eq!(
        [0, 1, 2, 5].map(|shard| standby(&live, shard)),
        [2, 2, 5, 0].map(Some)
    );
    assert_eq!(standby(&[3].into(), 3), None);
    for shard in &live {
        let count = names(0..900)
            .iter()
            .filter(|name| by_hash(&live, name) == Some(*shard))
            .count();
        assert!((240..360).contains(&count), "{count}");
    }
}
