//! Decisions in data formats before 11, which have no field for the cause and always have inputs.
//!
//! A decision without inputs gets *stand-ins*: values that no real question has, and by which older releases word it.

use super::Version;
use crate::elastic::planner::cause::{Cause, LimitCause};
use crate::elastic::planner::decision::{Change, Decision, How, Kind, Move, Why};
use crate::elastic::planner::inputs::{
    BalanceInputs, FoldInputs, FoldShare, GrantInputs, Inputs, Load, Receiver,
};
use crate::elastic::planner::settings::Mode;

/// The quiet time that marks a move of a layout.
const LAYOUT_QUIET_MS: u64 = u64::MAX;

/// The cause of an entry that shows none.
const UNKNOWN: Cause = Cause::Other(0);

/// Returns the inputs to store for a change that has none.
pub(super) fn stand_in(cause: Cause, change: &Change) -> Inputs {
    match change.moves.first() {
        Some(first) if first.how == How::Grant => grant(first, change),
        Some(first) if first.how != How::Assign => fold(cause, first, change),
        _ => balance(change),
    }
}

fn grant(moved: &Move, change: &Change) -> Inputs {
    Inputs::Grant(Box::new(GrantInputs {
        of: moved.of.clone(),
        slots: moved.slots.clone(),
        remaining: change.shares.first().map_or(0, |share| share.after),
        weights: None,
        for_ms: 0,
        receivers: vec![Receiver {
            id: moved.to.clone(),
            load: 0,
            slots: 0,
        }],
        sharers: 0,
        slices_max: 1,
        split_min_remaining: 1,
    }))
}

fn fold(cause: Cause, first: &Move, change: &Change) -> Inputs {
    let shares = change.shares.iter().map(|share| {
        let mut moves = change.moves.iter();
        let given = moves.find(|moved| moved.from.as_ref() == Some(&share.member));
        FoldShare {
            member: share.member.clone(),
            slots: given.map(|moved| moved.slots.clone()).unwrap_or_default(),
            remaining: share.before,
            takes: given.is_none(),
        }
    });
    let quiet_for_ms = match cause {
        Cause::Limit(_) => None,
        Cause::Keepers | Cause::Home => Some(0),
        _ => Some(LAYOUT_QUIET_MS),
    };
    Inputs::Fold(Box::new(FoldInputs {
        of: first.of.clone(),
        shares: shares.collect(),
        quiet_for_ms,
        merge_delay_ms: 0,
        mode: quiet_for_ms.map_or(Mode::Off, |_| Mode::Slices),
    }))
}

fn balance(change: &Change) -> Inputs {
    let members = change.shares.iter().map(|share| Load {
        id: share.member.clone(),
        records: share.before,
        items: 0,
        needy: false,
        takes: change.moves.iter().any(|moved| moved.to == share.member),
    });
    Inputs::Balance(Box::new(BalanceInputs {
        paused: false,
        members: members.collect(),
        topics: Vec::new(),
        items: Vec::new(),
        balanced_ago_ms: None,
        cooldown_ms: 0,
        cut_gives: 0,
        min_remaining: 0,
    }))
}

/// Returns the decision of an entry, with the cause that its inputs show.
pub(super) fn recognise(at_ms: i64, change: Change, stored: Inputs) -> Decision {
    let of_stand_in = cause_of_stand_in(&change, &stored);
    let cause = of_stand_in.unwrap_or_else(|| cause_of_question(&change, &stored));
    let mut inputs = Some(stored);
    let stand_in = inputs.take_if(|_| of_stand_in.is_some());
    Decision {
        version: Version::One { stand_in },
        ..Decision::new(at_ms, cause, change, inputs)
    }
}

/// Returns the cause that stand-ins show; `None` for the inputs of a real question.
fn cause_of_stand_in(change: &Change, inputs: &Inputs) -> Option<Cause> {
    match inputs {
        Inputs::Balance(inputs)
            if inputs.min_remaining == 0 && inputs.members.iter().any(|member| !member.takes) =>
        {
            Some(if change.why == Why::Quiet {
                Cause::Keepers
            } else {
                Cause::Home
            })
        }
        Inputs::Fold(inputs)
            if inputs.merge_delay_ms == 0 && inputs.shares.iter().any(|slice| !slice.takes) =>
        {
            match (inputs.mode, inputs.quiet_for_ms) {
                (Mode::Off, _) => Some(Cause::Limit(LimitCause::Unrecorded)),
                (Mode::Slices, Some(0)) => Some(Cause::Keepers),
                (Mode::Slices, Some(LAYOUT_QUIET_MS)) => Some(UNKNOWN),
                (Mode::Slices | Mode::Queues, _) => None,
            }
        }
        Inputs::Grant(inputs) if inputs.sharers == 0 && inputs.split_min_remaining == 1 => {
            (inputs.for_ms == 0 && inputs.receivers.len() == 1).then_some(UNKNOWN)
        }
        _ => None,
    }
}

fn cause_of_question(change: &Change, inputs: &Inputs) -> Cause {
    let of_merge = |mode, delay_ms| match mode {
        Mode::Off => Cause::Limit(LimitCause::Unrecorded),
        Mode::Queues => Cause::Limit(LimitCause::Queues),
        // An operator's merge is planned without a delay, and so is any under `elastic.merge.delay.ms=0`.
        Mode::Slices if delay_ms == 0 => UNKNOWN,
        Mode::Slices => Cause::Load,
    };
    let has_no_records = change.shares.first().is_none_or(|share| share.before == 0);
    match inputs {
        Inputs::Fold(inputs) => of_merge(inputs.mode, inputs.merge_delay_ms),
        Inputs::Plain(inputs) => of_merge(inputs.mode, inputs.merge_delay_ms),
        Inputs::Divide(inputs) if change.kind == Kind::Split && has_no_records => {
            // A standing split gives each member its part in slots. An operator's or a drill's split is even.
            let has_parts = inputs.needy.iter().any(|member| member.arrivals > 0);
            if has_parts { Cause::Standing } else { UNKNOWN }
        }
        _ => Cause::Load,
    }
}
