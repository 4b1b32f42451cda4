//! The oracle of slices notices each kind of wrong id, record and position.

use super::*;
use crate::oracle::truth::Truth;
use anabranch_core::cursor::Slice;
use anabranch_core::slots::SlotSet;
use anabranch_wire::ErrorCode;
use anabranch_wire::batch::patch;

fn slice(id: u32, slots: &SlotSet) -> Slice {
    Slice {
        id: SliceId::new(id).unwrap(),
        start: 0,
        pieces: Pieces::of(0, slots),
        to: None,
        ceiling: None,
    }
}

fn granted(id: u32, slots: &SlotSet) -> CursorChange {
    CursorChange {
        version: 1,
        edit: Edit::Grant {
            member: "m".to_owned(),
            epoch: 1,
            slice: slice(id, slots),
        },
    }
}

fn answer(id: u32, batch: &Bytes) -> Got {
    let at = |offset| SliceOffset::new(SliceId::new(id), offset).unwrap().to_wire();
    let mut bytes = batch.to_vec();
    patch(&mut bytes, at(0), -1);
    Got {
        tp: Tp::default(),
        asked: at(0),
        error: ErrorCode::None,
        start: at(0),
        high_watermark: at(1),
        batches: vec![bytes.into()],
    }
}

#[test]
fn an_id_means_one_thing_for_ever_and_grows_along_a_chain() {
    let (key, mut oracle) = (("g".to_owned(), Tp::default()), Slices::default());
    let all = SlotSet::all();
    oracle
        .edited(&key, &[granted(5, &all)], &Placement::default(), 1)
        .unwrap();
    assert!(
        oracle
            .edited(&key, &[granted(5, &all)], &Placement::default(), 2)
            .is_err(),
        "twice"
    );
    let next = |id| CursorChange {
        version: 2,
        edit: Edit::Succeed {
            chain: SliceId::new(5).unwrap(),
            to: 1,
            slice: slice(id, &all),
            transit: Pieces::new(),
        },
    };
    oracle.edited(&key, &[next(7)], &Placement::default(), 3).unwrap();
    assert!(
        oracle.edited(&key, &[next(6)], &Placement::default(), 4).is_err(),
        "smaller"
    );
}

#[test]
fn a_position_that_was_passed_before_it_was_asked_for_is_not_told() {
    let (key, mut oracle) = (("g".to_owned(), Tp::default()), Slices::default());
    oracle
        .edited(&key, &[granted(5, &SlotSet::all())], &Placement::default(), 10)
        .unwrap();
    let id = SliceId::new(5).unwrap();
    let advanced = |pos| CursorChange {
        version: 2,
        edit: Edit::Advance {
            chain: id,
            front: id,
            pos,
            closed: Vec::new(),
            opened: SlotSet::empty(),
            note: None,
        },
    };
    oracle
        .edited(&key, &[advanced(4)], &Placement::default(), 20)
        .unwrap();
    oracle
        .edited(&key, &[advanced(9)], &Placement::default(), 30)
        .unwrap();
    let groups = Coordinator::default();
    let reader = Reader {
        who: "a member",
        group: "g",
        member: "m",
        is_member: true,
    };
    let told = |at, began| {
        let at = SliceOffset::new(Some(id), at).unwrap();
        oracle.told(&reader, key.1, at, began, &groups)
    };
    told(0, 20).unwrap();
    assert!(told(3, 25).is_err());
    told(4, 30).unwrap();
    assert!(told(4, 31).is_err());
    told(9, 31).unwrap();
}

#[test]
fn what_is_read_must_be_the_slices_own_and_its_id_durable() {
    let (key, mut oracle, mut truth) = (
        ("g".to_owned(), Tp::default()),
        Slices::default(),
        Truth::default(),
    );
    truth.add(key.1, 0, &[1]);
    let records = truth.of(key.1).unwrap();
    let own: SlotSet = std::iter::once(records.at(0).unwrap().1).collect();
    oracle
        .edited(&key, &[granted(5, &own)], &Placement::default(), 1)
        .unwrap();
    let others = SlotSet::all().difference(&own);
    oracle
        .edited(&key, &[granted(6, &others)], &Placement::default(), 1)
        .unwrap();
    let reader = |member| Reader {
        who: "a member",
        group: "g",
        member,
        is_member: true,
    };
    let batch = record::batch(&[1], 0, None);
    let found = oracle.read(&reader("m"), &answer(5, &batch), records).unwrap();
    assert_eq!(found.records.len(), 1);
    let read = |member, id, batch| oracle.read(&reader(member), &answer(id, batch), records);
    assert!(read("m", 6, &batch).is_err(), "a record of another slice");
    assert!(read("m", 7, &batch).is_err(), "not durable");
    assert!(read("n", 5, &batch).is_err(), "somebody else's");
    let expelled = Reader {
        is_member: false,
        ..reader("n")
    };
    oracle.read(&expelled, &answer(5, &batch), records).unwrap();
    assert!(oracle.read(&expelled, &answer(7, &batch), records).is_err());
    assert!(
        read("m", 5, &record::batch(&[4], 0, None)).is_err(),
        "another record"
    );
}
