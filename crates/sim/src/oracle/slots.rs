//! A divided cursor has every slot once: in one tail, in one transit, or loose. Counted anew from what is durable, after each
//! change.

use std::fmt;

use anabranch_core::cursor::Divided;
use anabranch_core::slots::SlotSet;

use super::commits::Key;
use super::{Verdict, Violation};

/// The sentence.
pub const SENTENCE: &str =
    "the slices and transits of a group's partition divide the 4096 slots: none twice, none missing";

/// Counts the slots of a cursor.
pub fn check(key: &Key, cursor: &Divided) -> Verdict {
    let mut seen = SlotSet::empty();
    let mut place = |what: fmt::Arguments<'_>, slots: SlotSet| {
        if !seen.is_disjoint(&slots) {
            let twice = seen.intersection(&slots);
            return Err(wrong(key, &format!("{what} has slots again: {twice:?}")));
        }
        seen.insert_all(&slots);
        Ok(())
    };
    place(format_args!("what is loose"), cursor.loose().slots())?;
    for (name, chain) in cursor.chains() {
        let (name, member) = (name.get(), chain.member());
        place(
            format_args!("the tail of chain {name} ({member})"),
            chain.tail().pieces.slots(),
        )?;
        for transit in chain.transits() {
            place(
                format_args!("a transit of chain {name} ({member})"),
                transit.pieces.slots(),
            )?;
        }
    }
    match SlotSet::all().difference(&seen) {
        missing if missing.is_empty() => Ok(()),
        missing => Err(wrong(key, &format!("slots are nowhere: {missing:?}"))),
    }
}

fn wrong(key: &Key, what: &str) -> Violation {
    Violation::new(SENTENCE, format!("{key:?}: {what}"))
}
