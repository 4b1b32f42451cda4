//! Says which brakes are set on a group. A suspended group is neither stalled nor behind.

use anabranch_core::group::elastic::Limiter;

use super::plural;
use crate::admin::model::{GroupBrakes, Health};
use crate::admin::monitor::drain::Recent;

const AWAITS_COMMIT: &str = "A member gets no more records until it commits. If the application commits rarely or never, \
    raise elastic.rate.ahead.ms.";

pub(super) fn describe(health: &mut Health, brakes: GroupBrakes, limiter: Option<Limiter>) {
    if brakes.suspended {
        describe_suspension(health, &brakes);
    }
    let mut sentences = vec![std::mem::take(&mut health.summary)];
    if let Some(rate) = brakes.records_per_second {
        sentences.push(format!("It is limited to {} a second.", plural(rate, "record")));
    }
    if let Some(most) = brakes.slices_max {
        sentences.push(format!(
            "At most {} may share a partition.",
            plural(most, "member")
        ));
    }
    let has_brake = brakes.suspended || !brakes.parts.is_empty() || sentences.len() > 1;
    sentences.extend(brakes.ends());
    sentences.extend(
        brakes
            .obstacle
            .iter()
            .map(|why| format!("Its brake does not hold as it should: {why}.")),
    );
    health.summary = sentences.join(" ");
    if limiter == Some(Limiter::Prefetch) && !brakes.suspended && health.stalls.is_empty() {
        let rest = health.action.as_deref().unwrap_or_default();
        health.action = Some(format!("{AWAITS_COMMIT} {rest}").trim_end().to_owned());
    }
    health.brakes = has_brake.then_some(brakes);
}

fn describe_suspension(health: &mut Health, brakes: &GroupBrakes) {
    let unread = plural(health.unread, "unread record");
    let group = &health.group;
    health.stalls.clear();
    health.bottleneck = None;
    health.drain = Recent::default().forecast(true).filter(|_| health.unread > 0);
    if brakes.stopped {
        "suspended".clone_into(&mut health.condition);
        health.summary = format!("Group {group} is suspended, with {unread}.");
        let action =
            "`anabranch group reset` changes its offsets, and `anabranch group continue` lets it work again.";
        health.action = Some(action.to_owned());
        return;
    }
    "suspending".clone_into(&mut health.condition);
    health.summary = format!("Group {group} is being suspended, with {unread}.");
    let awaited = brakes.waits_for.as_ref().filter(|_| brakes.obstacle.is_none());
    health.action =
        awaited.map(|members| format!("It waits because {members}. Restart members that no longer poll."));
}
