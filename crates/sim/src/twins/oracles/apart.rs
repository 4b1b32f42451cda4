//! Drawn applications that an oracle does not judge. The summary still counts them, each kind in a row of its own.

use super::failing::SHORT_BACKOFF_S;
use super::{Figures, Oracle};
use crate::twins::application::{Application, MERGE_DELAY_S, Scaling};

/// Returns the oracles that do not judge an application, each with the name of its kind.
pub(in crate::twins) fn kinds_apart(application: &Application, off: &Figures) -> Vec<(Oracle, &'static str)> {
    let has_slow_spell = application.slowdowns.iter().any(|slowdown| {
        let mut incidents = application.incidents.iter();
        slowdown.member.is_none()
            && incidents.any(|it| it.from_s == slowdown.from_s && it.to_s == slowdown.to_s)
    });
    // Its ideal leaves the database to the fastest member, but members that take turns there commit equally fast.
    let has_unequal_speeds = application
        .slowdowns
        .iter()
        .any(|slowdown| slowdown.member.is_some())
        || (1..application.members)
            .any(|member| application.slowness_at(member, 0.0) != application.slowness_at(0, 0.0));
    let has_hang = matches!(application.scaling, Scaling::Hang { .. });
    let kinds = [
        (
            Oracle::Help,
            "shared database, unequal speeds",
            application.cost.connections.is_some() && has_unequal_speeds,
        ),
        // The ideal gives its keys to others at once, but no broker can tell before its timeout.
        (Oracle::Help, "a member hangs", has_hang),
        (Oracle::NoHarmLasts, "a member hangs", has_hang),
        (
            Oracle::NeverSlower,
            "shared database",
            application.cost.connections.is_some(),
        ),
        (Oracle::NeverSlower, "busy group", application.is_busy),
        (Oracle::NeverSlower, "slow spell of all", has_slow_spell),
        (
            Oracle::Ends,
            "other merge delay",
            application.merge_delay_s() != MERGE_DELAY_S,
        ),
        (Oracle::KeyOrder, "off twin breaks it", off.out_of_order > 0),
        (
            Oracle::StepsAside,
            "back-off above 1 s",
            application.longest_backoff_s() > SHORT_BACKOFF_S,
        ),
        (Oracle::Together, "any application", true),
    ];
    let applying = kinds.into_iter().filter(|(.., applies)| *applies);
    applying.map(|(oracle, kind, _)| (oracle, kind)).collect()
}
