//! Which node gets which shard.

use super::*;

fn member(id: i32, shards: u16, owned: &[u16], generation: i32) -> Announcement {
    let node = Node {
        id,
        listeners: Vec::new(),
        http: None,
        shards,
    };
    Announcement {
        node,
        owned: owned.to_vec(),
        generation,
        spreads: false,
        format: FORMAT,
        reports: Vec::new(),
    }
}

#[test]
fn a_newcomer_is_the_standby_of_a_single_shard() {
    assert_eq!(
        place(vec![member(1, 1, &[], -1), member(2, 1, &[0], 4)]).owners,
        [2]
    );
}

#[test]
fn a_node_that_was_away_does_not_get_its_shard_back() {
    assert_eq!(
        place(vec![member(1, 1, &[0], 3), member(2, 1, &[0], 4)]).owners,
        [2]
    );
}

#[test]
fn nodes_come_and_go_and_only_the_shards_move_that_must() {
    for shards in 1..20 {
        let mut owners: Vec<i32> = Vec::new();
        for ids in [
            &[1][..],
            &[1, 2],
            &[1, 2, 3],
            &[1, 2, 3, 4, 5],
            &[2, 3, 4, 5],
            &[5],
        ] {
            let owned =
                |id| Vec::from_iter((0..shards).filter(|shard| owners.get(usize::from(*shard)) == Some(id)));
            let before: Vec<usize> = ids.iter().map(|id| owned(id).len()).collect();
            let placed = place(ids.iter().map(|id| member(*id, shards, &owned(id), 1)).collect()).owners;
            let loads: Vec<usize> = ids
                .iter()
                .map(|id| placed.iter().filter(|owner| *owner == id).count())
                .collect();
            assert!(
                loads.iter().max().unwrap() - loads.iter().min().unwrap() <= 1,
                "{placed:?}"
            );
            let moved = (0..placed.len())
                .filter(|shard| owners.get(*shard) != Some(&placed[*shard]))
                .count();
            let gained: usize = loads
                .iter()
                .zip(before)
                .map(|(load, before)| load.saturating_sub(before))
                .sum();
            assert_eq!(moved, gained, "{owners:?} to {placed:?}");
            owners = placed;
        }
    }
}

#[test]
fn a_shard_goes_only_to_a_node_that_is_configured_with_it() {
    assert_eq!(
        place(vec![member(1, 1, &[], 1), member(2, 3, &[], 1)]).owners,
        [1, 2, 2]
    );
}

#[test]
fn a_node_does_not_start_beside_one_that_reads_no_format_8() {
    for (formats, is_refused) in [
        (vec![(1, FORMAT), (2, FORMAT)], false),
        (vec![(1, FORMAT), (2, 8)], false),
        (vec![(1, FORMAT), (2, 7)], true),
        (Vec::new(), true),
    ] {
        let assignment = Assignment {
            placement: place(vec![member(1, 1, &[], -1), member(2, 1, &[0], 4)]),
            formats,
            ..Assignment::default()
        };
        let refusal = assignment.refusal(1);
        assert_eq!(refusal.is_some(), is_refused);
        assert!(refusal.is_none_or(|text| text.contains("node 2") && !text.contains("node 1")));
    }
}
