//! The numbers of causes. A reader keeps a number that it does not know, so a new cause needs no new data format.

use crate::elastic::planner::cause::{Cause, LimitCause};

pub(super) const NUMBERS: [(u8, Cause); 24] = [
    (1, Cause::Load),
    (2, Cause::Standing),
    (3, Cause::Keepers),
    (4, Cause::Home),
    (5, Cause::Deferral),
    (6, Cause::Tenants),
    (7, Cause::Operator),
    (8, Cause::Drill),
    (32, Cause::Limit(LimitCause::Unrecorded)),
    (33, Cause::Limit(LimitCause::NotEnabled)),
    (34, Cause::Limit(LimitCause::Off)),
    (35, Cause::Limit(LimitCause::Queues)),
    (36, Cause::Limit(LimitCause::SlicesMax)),
    (37, Cause::Limit(LimitCause::Clients)),
    (38, Cause::Limit(LimitCause::Topic)),
    (39, Cause::Limit(LimitCause::Rights)),
    (40, Cause::Limit(LimitCause::UntriedTopic)),
    (41, Cause::Limit(LimitCause::NoOrderingKey)),
    (42, Cause::Limit(LimitCause::Members)),
    (43, Cause::Limit(LimitCause::OrderChanged)),
    (44, Cause::Limit(LimitCause::Sibling)),
    (45, Cause::Limit(LimitCause::Barrier)),
    (46, Cause::Limit(LimitCause::UnreadSlice)),
    (47, Cause::Limit(LimitCause::NoFaster)),
];

pub(super) fn number(cause: Cause) -> u8 {
    if let Cause::Other(number) = cause {
        return number;
    }
    let found = NUMBERS.iter().find(|(_, known)| *known == cause);
    debug_assert!(found.is_some(), "{cause:?} has no number");
    found.map_or(0, |(number, _)| *number)
}

pub(super) fn of_number(number: u8) -> Cause {
    let found = NUMBERS.iter().find(|(known, _)| *known == number);
    found.map_or(Cause::Other(number), |(_, cause)| *cause)
}
