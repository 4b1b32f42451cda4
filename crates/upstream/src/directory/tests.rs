use super::log::{Reader, encode};
use super::rules::*;
use super::table::*;

fn names(range: std::ops::Range<usize>) -> Names {
    range.map(|index| format!("t{index:03}")).collect()
}

fn with_topics(count: usize, live: &Live) -> Table {
    let mut table = Table::default();
    place_topics(&table, live, &names(0..count))
        .into_iter()
        .for_each(|change| table.apply(change));
    table
}

fn join(table: &mut Table, live: &Live, id: &str, topics: &Names, is_tied: bool) {
    place_group(table, live, 0, id, topics, is_tied)
        .into_iter()
        .for_each(|change| table.apply(change));
}

fn shift(table: &mut Table, to: u16, bundle: &Bundle) {
    bundle
        .topics
        .iter()
        .for_each(|name| table.topics.get_mut(name).unwrap().shard = to);
    bundle
        .groups
        .iter()
        .for_each(|id| table.groups.get_mut(id).unwrap().shard = to);
}

/// Carries out the plans of all shards until there is none. Returns the number of topics moved.
fn settle(table: &mut Table, live: &Live) -> usize {
    let mut moved = 0;
    for _ in 0..10 {
        let plans = live.iter().map(|shard| plan(table, live, *shard));
        let moves = Vec::from_iter(plans.flat_map(|plan| plan.gather.into_iter().chain(plan.balance)));
        if moves.is_empty() {
            return moved;
        }
        for (to, bundle) in moves {
            shift(table, to, &bundle);
            moved += bundle.topics.len();
        }
    }
    panic!("the moves do not end");
}

fn loads(table: &Table, live: &Live, class_min: u8) -> Vec<usize> {
    let count = |shard: &u16| {
        table
            .topics
            .values()
            .filter(|one| one.shard == *shard && one.class >= class_min)
            .count()
    };
    live.iter().map(count).collect()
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
    evacuate(&table, &live, 1)
        .iter()
        .for_each(|(to, bundle)| shift(&mut table, *to, bundle));
    assert_eq!(loads(&table, &live, 0), [8; 3]);
}

#[test]
fn busy_topics_are_spread_whatever_the_idle_ones() {
    let live = Live::from([0, 1, 2]);
    let mut table = with_topics(72, &live);
    table
        .topics
        .values_mut()
        .filter(|one| one.shard == 0)
        .for_each(|one| one.class = traffic_class(500_000));
    settle(&mut table, &live);
    assert_eq!(
        (loads(&table, &live, 2), loads(&table, &live, 0)),
        (vec![8; 3], vec![24; 3])
    );
}

#[test]
fn a_wide_group_draws_its_topics_together_only_while_it_is_tied() {
    let live = Live::from([0, 1, 2]);
    let mut table = with_topics(24, &live);
    join(&mut table, &live, "wide", &names(0..24), false);
    assert_eq!(settle(&mut table, &live), 0);
    join(&mut table, &live, "narrow", &names(1..3), false);
    settle(&mut table, &live);
    assert!(
        names(1..3)
            .iter()
            .all(|name| table.topics[name].shard == table.groups["narrow"].shard)
    );
    join(&mut table, &live, "wide", &Names::new(), true);
    settle(&mut table, &live);
    assert_eq!(loads(&table, &live, 0), [24, 0, 0]);
    table.groups.get_mut("wide").unwrap().is_tied = false;
    settle(&mut table, &live);
    assert_eq!(loads(&table, &live, 0), [8; 3]);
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

fn setting(node: i32, base: u64, is_snapshot: bool, bytes: usize) -> Vec<Vec<u8>> {
    encode(
        node,
        base,
        is_snapshot,
        &[Change::Setting(vec![node as u8], Some(vec![0; bytes]))],
    )
}

/// Returns the version, and the nodes whose writes are in the table.
fn replay(start: i64, records: &[&Vec<u8>]) -> Result<(u64, Vec<u8>), String> {
    let mut reader = Reader::starting_at(start);
    (start..)
        .zip(records)
        .try_for_each(|(offset, record)| reader.take(offset, record))?;
    if reader.needs_snapshot {
        return Err(crate::journal::NO_SNAPSHOT.to_owned());
    }
    Ok((
        reader.table.version,
        reader.table.settings.keys().map(|key| key[0]).collect(),
    ))
}

#[test]
fn of_the_writes_on_one_version_the_first_complete_one_counts() {
    let (a, b, c) = (
        setting(1, 0, false, 600_000),
        setting(2, 0, false, 600_000),
        setting(3, 1, false, 1),
    );
    let foreign = b"typed into a console producer".to_vec();
    assert_eq!(
        replay(0, &[&a[0], &b[0], &b[0], &foreign, &b[1], &a[1], &c[0], &c[0]]),
        Ok((2, vec![2, 3]))
    );
}

#[test]
fn a_trimmed_directory_has_no_table_before_its_snapshot_is_complete() {
    let (snapshot, next) = (setting(1, 7, true, 600_000), setting(2, 8, false, 1));
    assert!(replay(50, &[&snapshot[0]]).is_err());
    assert_eq!(
        replay(50, &[&snapshot[0], &snapshot[1], &next[0]]),
        Ok((9, vec![1, 2]))
    );
    assert!(
        replay(50, &[&next[0]])
            .unwrap_err()
            .contains("without a snapshot")
    );
    assert!(
        replay(0, &[&b"anbd\x02".to_vec()])
            .unwrap_err()
            .contains("upgrade this node")
    );
}

#[test]
fn a_directory_that_begins_anywhere_has_the_table_of_its_last_snapshot_or_none() {
    let writes = [
        setting(1, 5, false, 1),
        setting(2, 6, false, 1),
        // Void: it is late.
        setting(3, 5, true, 1),
        setting(4, 7, false, 1),
        setting(5, 8, true, 600_000),
        setting(6, 9, false, 1),
    ];
    let records = Vec::from_iter(writes.iter().flatten());
    for start in 0..=records.len() {
        let expected = (start <= 4).then(|| (10, vec![5, 6]));
        assert_eq!(replay(50, &records[start..]).ok(), expected, "from {start}");
    }
    assert!(replay(50, &records[2..4]).is_err());
}

#[test]
fn a_node_gets_no_shard_without_a_partition() {
    let nodes = [1, 2, 3].into();
    let mut table = Table::default();
    for node in 1..=3 {
        let change = super::rules::take_shard(&table, node, &nodes, 2);
        change.into_iter().for_each(|change| table.apply(change));
    }
    assert_eq!(
        [1, 2, 3].map(|node| table.shard_at(node)),
        [Some(0), Some(1), None]
    );
}
