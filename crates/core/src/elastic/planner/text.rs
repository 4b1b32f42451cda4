//! Decisions and refusals as one sentence each, for people.

use super::cause::Cause;
use super::decision::{Change, Decision, How, Kind, Move, Refusal, ShareChange, Why, WhyNot};
use super::inputs::{DivideInputs, IdleMember, Inputs, SlowInputs};
use crate::elastic::caveats::enable_hint;

/// Most members that a sentence names.
const NAMES_MAX: usize = 4;

impl Decision {
    /// What was done, and why, in one sentence.
    pub fn sentence(&self) -> String {
        let change = &self.change;
        if let Some(Inputs::Slow(inputs)) = &self.inputs {
            return slow(inputs, change);
        }
        let first = change.moves.first();
        let of = first.map_or_else(String::new, |moved| moved.of.to_string());
        let owner = first.and_then(|moved| moved.from.clone()).unwrap_or_default();
        let to = first.map_or("", |moved| &moved.to);
        let cause = self.clause();
        match change.kind {
            Kind::Split if self.cause == Cause::Standing => format!(
                "split {of}{cause}: {} {} of {owner}{}",
                takers(change),
                slot_count(grants(change).iter().map(|moved| moved.slots.len()).sum()),
                means(change, &owner),
            ),
            Kind::Split if before(change) == 0 && self.cause != Cause::Load => format!(
                "split {of} into {} even parts{cause}, for {}{}",
                change.shares.len(),
                list(&change.shares, |share| share.member.clone()),
                means(change, &owner),
            ),
            Kind::Split | Kind::Steal => format!(
                "split {of}{cause}: of {} remaining records, {}{}",
                number(before(change)),
                list(&change.shares, |share| {
                    let verb = if share.member == owner { "keeps" } else { "gets" };
                    format!("{} {verb} {}", share.member, number(share.after))
                }),
                means(change, &owner),
            ),
            Kind::Isolate => format!(
                "split {of} around a hot key{cause}: {owner} keeps the slot with most of the {} remaining records, \
                 and {} the rest{}",
                number(before(change)),
                takers(change),
                means(change, &owner),
            ),
            Kind::Merge => format!(
                "{} {} of {of} that had no owner{cause}",
                takers(change),
                slots(change)
            ),
            Kind::Balance if self.cause.is_for_keepers() => {
                let partitions = list(&change.moves, |moved| moved.of.to_string());
                let back = if self.cause == Cause::Home { " back" } else { "" };
                format!("moved {partitions} from {owner}{back} to {to}{cause}")
            }
            Kind::Balance => balance(change, &cause),
            Kind::Return => format!(
                "returned {} of {of} to {to}, which did not commit their delivered records in time",
                slots(change),
            ),
            Kind::Fold if self.merges_slices() => format!("merged the slices of {of} at {to}{cause}"),
            Kind::Fold => format!(
                "moved {} of {of} from {} to {to}{cause}",
                slots(change),
                list(&change.moves, |moved| moved.from.clone().unwrap_or_default()),
            ),
            Kind::Plain => format!("ended the split of {of} at {owner}{cause}"),
        }
    }

    /// Returns whether a decision of the kind `Fold` is there to leave fewer slices. Others exchange slots.
    fn merges_slices(&self) -> bool {
        self.inputs.is_some() || matches!(self.cause, Cause::Limit(_))
    }

    /// Returns the words that name the cause, with the space or comma before them. They are empty for slots that
    /// only had no owner, and for an unknown cause.
    fn clause(&self) -> String {
        let words = match self.cause {
            Cause::Load => {
                return load_clause(self).map_or_else(String::new, |why| format!(" because {why}"));
            }
            Cause::Limit(limit) => return format!(" because {limit}"),
            Cause::Standing => " for the standing split",
            Cause::Keepers if self.change.kind == Kind::Balance => {
                ", which reads only partitions without a backlog"
            }
            Cause::Keepers => ", so that no member reads both a backlog and quiet partitions",
            Cause::Home => ", because the group has no keepers any more",
            Cause::Deferral => ", for the layout of the deferral",
            Cause::Tenants => ", to keep loud or braked keys apart",
            Cause::Operator => " at an operator's request",
            Cause::Drill => " in a drill",
            Cause::Other(_) => "",
        };
        words.to_owned()
    }
}

impl Refusal {
    /// What was not done, and why, in one sentence.
    pub fn sentence(&self) -> String {
        let what = match (&self.inputs, &self.about) {
            (Inputs::Slow(inputs), _) => return still_slow(inputs),
            (Inputs::Divide(inputs), about) => {
                let idle = list(&inputs.needy, |needy| needy.id.clone());
                match about {
                    Some((of, owner)) => format!("cannot split {of} (owner {owner}) for {idle}"),
                    None => format!("no work for {idle}"),
                }
            }
            (Inputs::Grant(inputs), _) => {
                format!("cannot grant {} of {}", slot_count(inputs.slots.len()), inputs.of)
            }
            _ => "no change".to_owned(),
        };
        format!("{what}: {}", self.why_not.sentence())
    }
}

impl WhyNot {
    /// Returns the obstacle as a clause. It names neither the partition nor its owner.
    pub fn sentence(&self) -> String {
        match self {
            Self::Paused => "an operator has paused the planner".to_owned(),
            Self::NothingToServe => "no move would shorten a backlog enough to pay at the moment".to_owned(),
            Self::NoReceiver => "no member can take them at the moment".to_owned(),
            Self::Waiting { left_ms } => format!("the planner waits for another {} ms", number(*left_ms)),
            Self::NotQuiet => "one member may not keep up with the partition".to_owned(),
            Self::EvenEnough => "no move would even out the load enough".to_owned(),
            Self::Off => format!("the group is not enabled, or elastic.mode is off; {}", enable_hint("GROUP")),
            Self::Queues => format!("elastic.mode is queues; {}", enable_hint("GROUP")),
            Self::Excluded { text } => text.clone(),
            Self::Ineligible { member, text } => format!("member {member} prevents it: {text}"),
            Self::BelowThreshold { remaining, needed } => format!(
                "{} records are left to split, and the minimum is {}",
                number(*remaining),
                number(*needed)
            ),
            Self::FinishingSoon { left_ms, needed_ms } => format!(
                "{} ms of work are left to split, and the minimum is {} ms",
                number(*left_ms),
                number(*needed_ms)
            ),
            Self::Cooldown { left_ms } => {
                format!(
                    "keys of this topic or these members were moved recently; the cooldown ends in {} ms", number(*left_ms)
                )
            }
            Self::SlicesMax { max } => format!("it already has {max} owners (elastic.slices.max)"),
            Self::IdsExhausted => "too few slice ids are free for its members. A client that may be JavaScript has only \
                 127, and those of expired sessions return late; while they are short, the group's status says where they \
                 are and what helps"
                .to_owned(),
            // A share of one slot is not counted, and its estimate is far off just when the key is hot.
            Self::HotKey { slot, .. } => format!(
                "all the owner's records are in slot {} (a hot key), which one member must process in order",
                slot.get()
            ),
            Self::Rewound => {
                "the owner went back to earlier records, and has not committed them again".to_owned()
            }
            Self::Blind => {
                "after the restart, the broker does not know yet which records were delivered".to_owned()
            }
            Self::ChainFull => "the owner has the maximum number of slices until it commits".to_owned(),
            Self::NeverCommits => {
                "the owner fetches records but does not commit; check whether it is stalled".to_owned()
            }
            Self::SlowRecord { offset } => format!("the owner is stalled at offset {offset}"),
            Self::InTransit => "some of its slots are already in transit".to_owned(),
            Self::OwnerAbsent => "the owner is leaving or temporarily away".to_owned(),
        }
    }
}

fn slow(inputs: &SlowInputs, change: &Change) -> String {
    let record = slow_record(inputs);
    match &inputs.holder {
        Some(holder) => format!(
            "{holder} is stalled at {record}: {} {} that it is not processing",
            takers(change),
            slots(change)
        ),
        None => format!("{} the slot of {record}", takers(change)),
    }
}

fn still_slow(inputs: &SlowInputs) -> String {
    let record = slow_record(inputs);
    let state = match &inputs.holder {
        Some(holder) => format!("{holder} is stalled at {record}, and no more of its slots can be moved"),
        None => format!("{record} waits for a member without other slots of the partition"),
    };
    match inputs.record.suspects {
        1 => format!(
            "{state}; raise max.poll.interval.ms, or see `anabranch group skip` if it crashes its consumer"
        ),
        _ => format!("{state}; raise max.poll.interval.ms"),
    }
}

fn slow_record(inputs: &SlowInputs) -> String {
    let (offset, of) = (inputs.record.offset, &inputs.offer.of);
    match inputs.record.suspects {
        1 => format!("the slow record at offset {offset} of {of}"),
        many => format!(
            "a slow record of {of}, one of {} from offset {offset} on",
            number(many)
        ),
    }
}

fn balance(change: &Change, cause: &str) -> String {
    let partitions = match &change.moves[..] {
        [one] => one.of.to_string(),
        many => format!("{} partitions", many.len()),
    };
    let loads = list(&change.shares, |share: &ShareChange| {
        format!(
            "{} {} (was {})",
            share.member,
            number(share.after),
            number(share.before)
        )
    });
    format!("assigned {partitions}{cause}; remaining records: {loads}")
}

/// Returns the moves that give slots to another member.
fn grants(change: &Change) -> Vec<&Move> {
    let moves = change.moves.iter();
    moves
        .filter(|moved| moved.from.as_ref() != Some(&moved.to))
        .collect()
}

/// Returns "a gets", or "a and b get".
fn takers(change: &Change) -> String {
    let grants = grants(change);
    let names = list(&grants, |moved| moved.to.clone());
    format!("{names} {}", if grants.len() == 1 { "gets" } else { "get" })
}

fn slots(change: &Change) -> String {
    slot_count(change.moves.iter().map(|moved| moved.slots.len()).sum())
}

fn slot_count(count: usize) -> String {
    match count {
        1 => "1 slot".to_owned(),
        many => format!("{} slots", number(many as u64)),
    }
}

fn before(change: &Change) -> u64 {
    change.shares.first().map_or(0, |share| share.before)
}

/// Returns what about the members' load a decision answers, as a clause.
fn load_clause(decision: &Decision) -> Option<String> {
    let quiet = |delay_ms| format!("it had no backlog for {} ms", number(delay_ms));
    Some(match decision.inputs.as_ref()? {
        Inputs::Divide(inputs) => receivers_clause(&decision.change, inputs),
        Inputs::Fold(inputs) => quiet(inputs.merge_delay_ms),
        Inputs::Plain(inputs) => quiet(inputs.merge_delay_ms),
        Inputs::Balance(_) => match decision.change.why {
            Why::NoHolder => "a partition had no owner".to_owned(),
            Why::MemberIdle => "a member was idle".to_owned(),
            _ => "the load was uneven".to_owned(),
        },
        Inputs::Grant(_) | Inputs::Return(_) | Inputs::Slow(_) => return None,
    })
}

fn receivers_clause(change: &Change, inputs: &DivideInputs) -> String {
    let grants = grants(change);
    let (who, was) = match grants[..] {
        [one] => (one.to.clone(), "was"),
        ref many => (format!("{} members", many.len()), "were"),
    };
    // A receiver that is still at work counts as drained for no time.
    let is_at_work =
        |one: &IdleMember| one.drained && one.for_ms == 0 && grants.iter().any(|moved| moved.to == one.id);
    if inputs.needy.iter().any(is_at_work) {
        return format!("{who} had time to spare");
    }
    match change.why {
        Why::MemberDrained => format!("{who} had caught up"),
        _ => format!("{who} {was} idle"),
    }
}

fn means(change: &Change, owner: &str) -> String {
    match change.moves.first().map(|moved| moved.how) {
        Some(How::Regrant) => " (the partition is revoked from its owner and assigned again)".to_owned(),
        Some(How::Divide) => format!(" (first split: the partition is revoked from {owner} once)"),
        _ => String::new(),
    }
}

/// The first few, and how many more there are.
fn list<T>(values: &[T], text: impl Fn(&T) -> String) -> String {
    let shown: Vec<String> = values.iter().take(NAMES_MAX).map(text).collect();
    let more = values.len().saturating_sub(shown.len());
    match (shown.split_last(), more) {
        (None, _) => "no member".to_owned(),
        (Some(_), 1..) => format!("{} and {more} more", shown.join(", ")),
        (Some((last, [])), 0) => last.clone(),
        (Some((last, first)), 0) => format!("{} and {last}", first.join(", ")),
    }
}

/// A number with its thousands apart.
pub(in crate::elastic) fn number(value: u64) -> String {
    let digits = value.to_string();
    let mut out = String::with_capacity(digits.len() + digits.len() / 3);
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}
