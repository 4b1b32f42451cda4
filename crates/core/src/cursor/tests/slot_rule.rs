//! A split keeps the slot rule that it was made with.

use anabranch_wire::slot::SlotRule;

use super::bench::*;
use crate::codec::{Decoder, Encoder};
use crate::cursor::*;
use crate::slots::SlotSet;

/// A split as the journal of data format 1 has it, held by `a`.
fn of_format_1() -> Bench {
    let mut bench = Bench::new(&[0, 1, 0]);
    let edit = Edit::Divide {
        kept: Plain::default(),
    };
    CursorChange { version: 1, edit }.apply(&mut bench.cursor);
    bench.grant("a", 1, &SlotSet::all()).unwrap();
    bench
}

fn rule_of_reads(bench: &Bench) -> SlotRule {
    match bench.divided().locate(&bench.live, id(1), 0) {
        Found::Read(plan) => plan.sieve.rule(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn reads_snapshots_and_recalls_have_the_rule_of_their_split() {
    for (mut bench, rule, kind) in [
        (of_format_1(), SlotRule::ByBatch, 1),
        (Bench::held(&[0, 1, 0]), SlotRule::ByOffset, 2),
    ] {
        assert_eq!(rule_of_reads(&bench), rule);
        bench.fetch(1, 0, 2);
        bench.release("a", &half(1)).unwrap();
        let mut e = Encoder::new();
        bench.cursor.put(&mut e);
        let bytes = e.into_bytes();
        let restored = Cursor::get(&mut Decoder::new(&bytes)).unwrap();
        assert_eq!((bytes[0], &restored), (kind, &bench.cursor));
        assert_eq!(bench.divided().slot_scheme().rule(), rule);

        let mut live = Live::default();
        live.recover(bench.divided(), 3, 0);
        let recalls = bench.divided().recall_wanted(&live);
        assert!(!recalls.is_empty());
        assert!(recalls.iter().all(|recall| recall.sieve.rule() == rule));
    }
}

#[test]
fn the_split_after_a_merge_has_the_current_rule() {
    let mut bench = of_format_1();
    bench.step(|step| step.collapse(Plain::default()));
    bench.divide().unwrap();
    assert_eq!(bench.divided().slot_scheme().rule(), SlotRule::CURRENT);
}
