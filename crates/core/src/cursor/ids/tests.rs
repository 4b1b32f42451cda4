//! Tests of the pool of slice ids.

use super::*;
use proptest::prelude::*;

const REST: i64 = SLICE_ID_QUARANTINE_MS as i64;

fn id(number: u32) -> SliceId {
    SliceId::new(number).unwrap()
}

fn take(ids: &mut SliceIds, above: Option<u32>, now_ms: i64) -> Option<u32> {
    let found = ids.free(above.map(id), SliceId::LAST, now_ms)?;
    ids.apply(&SliceIdsChange::Taken {
        id: found,
        group: "g".into(),
    });
    Some(found.get())
}

fn retire(ids: &mut SliceIds, number: u32, at_ms: i64) {
    ids.apply(&SliceIdsChange::Retired {
        ids: vec![id(number)],
        at_ms,
    });
}

#[test]
fn low_ids_come_first_and_go_round() {
    let mut ids = SliceIds::default();
    assert_eq!(take(&mut ids, None, 0), Some(1));
    assert_eq!(take(&mut ids, None, 0), Some(2));
    retire(&mut ids, 1, 0);
    assert_eq!(
        take(&mut ids, None, REST),
        Some(3),
        "1 is free again, but the ids go round"
    );
    assert_eq!(take(&mut ids, Some(100), 0), Some(101));
    for expected in 102..=127 {
        assert_eq!(take(&mut ids, None, 0), Some(expected));
    }
    assert_eq!(take(&mut ids, None, 0), Some(4), "1 rests; round to the gap");
    assert_eq!(
        take(&mut ids, Some(110), 0),
        Some(128),
        "a chain goes on among the others"
    );
    assert_eq!(take(&mut ids, None, REST), Some(5), "low ones are preferred");
}

#[test]
fn a_retired_id_rests_before_it_comes_again() {
    let mut ids = SliceIds::default();
    for number in 1..=127 {
        let (id, group) = (id(number), String::new());
        ids.apply(&SliceIdsChange::Taken { id, group });
    }
    retire(&mut ids, 9, 1_000);
    let free = |ids: &SliceIds, now_ms| ids.free(None, SliceId::LAST_EXACT_IN_DOUBLE, now_ms);
    assert_eq!(free(&ids, 1_000 + REST - 1), None);
    assert_eq!(free(&ids, 1_000 + REST), Some(id(9)));
    let left = |ids: &SliceIds, up_to, now_ms| ids.left(up_to, now_ms);
    let low = SliceId::LAST_EXACT_IN_DOUBLE;
    assert_eq!((left(&ids, low, 1_000), left(&ids, low, 1_000 + REST)), (0, 1));
    assert_eq!(left(&ids, SliceId::LAST, 1_000), SliceId::LAST.get() - 127);
    assert_eq!(free(&ids, 0), None, "a clock that went back frees nothing");
    retire(&mut ids, 10, 1_000 + REST - 1);
    assert_eq!(ids.get(id(9)), Some(IdUse::Retired { since_ms: 1_000 }));
    retire(&mut ids, 11, 1_000 + REST);
    assert_eq!(ids.get(id(9)), None, "it is forgotten when others retire");
    assert!(ids.get(id(10)).is_some() && ids.get(id(11)).is_some());
    assert_eq!(
        (
            left(&ids, low, 1_000 + REST),
            left(&ids, SliceId::LAST, 1_000 + REST)
        ),
        (1, SliceId::LAST.get() - 126)
    );
}

#[test]
fn the_pool_of_a_partition_that_is_divided_for_ever_does_not_grow() {
    let mut ids = SliceIds::default();
    let step_ms = REST / 100;
    for round in 0..1_000 {
        let number = take(&mut ids, None, round * step_ms).unwrap();
        retire(&mut ids, number, round * step_ms);
    }
    assert_eq!((ids.resting.len(), ids.by_time.len()), (100, 100));
    assert_eq!(ids.largest(), None);
}

#[test]
fn the_largest_id_counts_while_a_group_is_divided() {
    let mut ids = SliceIds::default();
    assert_eq!((ids.largest(), ids.groups().count()), (None, 0));
    for _ in 0..3 {
        take(&mut ids, None, 0);
    }
    assert_eq!(ids.groups().collect::<Vec<_>>(), ["g"]);
    retire(&mut ids, 3, 0);
    assert_eq!(
        ids.largest(),
        Some(id(3)),
        "somebody may not know yet that it is over"
    );
    retire(&mut ids, 1, 0);
    retire(&mut ids, 2, 0);
    assert_eq!((ids.largest(), ids.groups().count()), (None, 0));
}

#[test]
fn exhaustion_is_an_answer() {
    let mut ids = SliceIds::default();
    assert_eq!(ids.free(Some(SliceId::LAST), SliceId::LAST, 0), None);
    for number in 1..=SliceId::LAST.get() {
        ids.apply(&SliceIdsChange::Taken {
            id: id(number),
            group: String::new(),
        });
    }
    assert_eq!(ids.free(None, SliceId::LAST, i64::MAX), None);
    retire(&mut ids, 131_071, 0);
    assert_eq!(
        ids.free(Some(id(131_070)), SliceId::LAST, REST),
        Some(SliceId::LAST)
    );
    assert_eq!(ids.free(None, SliceId::LAST, REST), Some(SliceId::LAST));
}

#[test]
fn strays_are_found() {
    let mut ids = SliceIds::default();
    for _ in 0..3 {
        take(&mut ids, None, 0);
    }
    retire(&mut ids, 1, 0);
    assert_eq!(ids.strays(|id, group| group == "g" && id.get() == 2), [id(3)]);
}

proptest! {
    #[test]
    fn no_id_is_given_twice_and_the_pool_comes_back(
        ops in prop::collection::vec((prop::option::of(1..150u32), any::<bool>()), 0..300)
    ) {
        let mut ids = SliceIds::default();
        let mut taken = BTreeSet::new();
        for (now_ms, (above, gives_back)) in ops.into_iter().enumerate() {
            if let Some(got) = take(&mut ids, above, now_ms as i64) {
                prop_assert!(above.is_none_or(|above| got > above));
                prop_assert!(taken.insert(got), "{} was taken or rests", got);
                if gives_back {
                    retire(&mut ids, got, now_ms as i64);
                }
            }
        }
        let mut e = Encoder::new();
        ids.put(&mut e);
        let bytes = e.into_bytes();
        let mut d = Decoder::new(&bytes);
        prop_assert_eq!(SliceIds::get_from(&mut d).unwrap(), ids);
        prop_assert!(d.finish().is_ok());
    }
}

const SMALL: SliceId = SliceId::LAST_EXACT_IN_DOUBLE;

/// Takes up to `count` ids for a group whose clients can represent those up to `up_to`.
fn take_many(ids: &mut SliceIds, up_to: SliceId, count: usize) -> Vec<u32> {
    let one = |_| {
        let (id, group) = (ids.free(None, up_to, 0)?, "g".to_owned());
        ids.apply(&SliceIdsChange::Taken { id, group });
        Some(id.get())
    };
    (0..count).map_while(one).collect()
}

#[test]
fn a_group_that_can_use_large_ids_leaves_half_of_the_small_ones() {
    let mut ids = SliceIds::default();
    let expected: Vec<u32> = (1..=63).chain(128..265).collect();
    assert_eq!(take_many(&mut ids, SliceId::LAST, 200), expected);
    assert_eq!(take_many(&mut ids, SMALL, 200), (64..=127).collect::<Vec<_>>());
}

#[test]
fn it_takes_none_once_groups_that_need_them_have_used_half() {
    let mut ids = SliceIds::default();
    take_many(&mut ids, SMALL, 100);
    assert_eq!(take_many(&mut ids, SliceId::LAST, 2), [128, 129]);
    assert_eq!(ids.left(SMALL, 0), 27);
}
