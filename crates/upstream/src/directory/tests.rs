mod placement;
mod standing;

use anabranch_core::codec::{Decoder, Encoder};

use super::log::{Reader, encode, id_of};
use super::table::*;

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

/// Returns a change with a key and a value as a node of 0.3.0 reads it, and writes it into its snapshots.
fn setting_bytes(key: &[u8], value: &str) -> Vec<u8> {
    let mut e = Encoder::new();
    Change::Setting(key.to_vec(), Some(value.into())).put(&mut e);
    e.into_bytes()
}

#[test]
fn nodes_and_ties_are_stored_as_settings_that_no_engine_has() {
    let node = r#"{"seat":[1,7],"started_ms":5,"crashes":2,"profile":{"listeners":[{"name":"A","protocol":"SASL_SSL","mechanisms":["PLAIN"],"relays_logins":true,"is_loopback":false}],"settings":{"elastic.mode":"off"}},"is_reached":true,"used":["A"],"hindrance":{"cause":"drained","text":"why"},"is_drained":true,"is_forced":false}"#;
    let stored = [
        (&b"\x40\x04\0\0\0\x09\0"[..], node),
        (b"\x41\x01g\0", r#"["a","b"]"#),
    ];
    let mut table = Table::default();
    for (key, value) in stored {
        let (bytes, mut e) = (setting_bytes(key, value), Encoder::new());
        let change = Change::get(&mut Decoder::new(&bytes)).unwrap();
        change.put(&mut e);
        assert_eq!(e.into_bytes(), bytes);
        table.apply(change);
    }
    assert_eq!(
        (table.nodes[&9].seat, table.ties["g"].len(), table.settings.len()),
        ((1, 7), 2, 0)
    );
    assert_eq!(table.into_changes().len(), 2);
    let engine = anabranch_core::node::Node::new(Default::default()).unwrap();
    let settings = stored.map(|(key, value)| (key.to_vec(), value.into())).into();
    assert!(engine.adopt_settings(&settings).is_empty());

    let later = setting_bytes(stored[0].0, r#"{"hindrance":{"cause":"new","text":""},"new":1}"#);
    let change = Change::get(&mut Decoder::new(&later));
    assert!(matches!(change, Ok(Change::Node(9, Some(entry))) if !entry.takes_work()));
}

#[test]
fn subjects_are_stored_as_the_removal_of_a_setting_that_never_exists() {
    let requested = Change::Requested([b"ab".to_vec(), b"c".to_vec()].into());
    let [bytes, as_setting] = [
        requested.clone(),
        Change::Setting(b"\x42\x06\x02\x02ab\x01c\0".to_vec(), None),
    ]
    .map(|change| {
        let mut e = Encoder::new();
        change.put(&mut e);
        e.into_bytes()
    });
    assert_eq!(bytes, as_setting);
    assert_eq!(Change::get(&mut Decoder::new(&bytes)).unwrap(), requested);
}

#[test]
fn a_write_has_asked_for_the_subjects_that_it_lists_or_else_for_those_that_it_changes() {
    let set = |key: u8, value: u8| Change::Setting(vec![key], Some(vec![value]));
    let listed = Change::Requested([vec![9]].into());
    let writes = [
        (0, false, vec![set(1, 1), set(2, 1)]),
        // Void: it is late.
        (0, false, vec![set(3, 1), listed.clone()]),
        (1, true, vec![set(1, 1), set(2, 1), set(2, 2)]),
        (2, true, vec![set(1, 1), set(2, 2)]),
        (3, true, vec![set(1, 1), set(2, 2), listed]),
    ];
    let records = writes.map(|(base, is_snapshot, changes)| encode(1, base, is_snapshot, &changes).remove(0));
    let mut reader = Reader::default();
    for (offset, record) in (0..).zip(&records) {
        reader.take(offset, record).unwrap();
    }
    let found = reader.settings_writes.iter();
    let found = found.map(|write| (write.id, Vec::from_iter(write.subjects.iter().map(|key| key[0]))));
    assert_eq!(
        Vec::from_iter(found),
        [
            (id_of(&records[0]), vec![1, 2]),
            (id_of(&records[2]), vec![2]),
            (id_of(&records[4]), vec![9]),
        ]
    );
}
