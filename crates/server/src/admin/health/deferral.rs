//! The state of a group that defers. It has two lags, and their sum shows neither a backlog nor its end.

use super::diagnosis::outlook;
use crate::admin::model::{Deferral, Health};

const CONDITION: &str = "deferring";

/// The conditions that go by the sum of the lags.
pub(super) const BY_LAG: [&str; 5] = [
    "caught-up",
    "open-transaction",
    "hot-key",
    "falling-behind",
    "backlog",
];

/// Replaces the diagnosis of a group that advances. `speed_up` says what helps its backlog, and `suspended`
/// is the number of its suspended records.
pub(super) fn diagnose(health: &mut Health, deferral: &Deferral, speed_up: &str, suspended: u64) {
    // A partition without a commit says nothing about the others, unless it seems to be stalled.
    let advances = BY_LAG.contains(&health.condition.as_str())
        || (health.condition == "no-offsets" && health.stalls.is_empty());
    if !advances {
        return;
    }
    let outlook = outlook(health.drain, suspended, 0);
    health.summary = format!("{}{outlook}", deferral.summary);
    health.action = match &deferral.waits_for {
        Some(why) if !deferral.is_pending() => Some(format!("Its end waits because {why}.")),
        Some(members) => Some(format!("It waits because {members}.")),
        None if health.condition == "hot-key" => health.action.take(),
        None => (deferral.phase == "running" && deferral.backlog > 0).then(|| speed_up.to_owned()),
    };
    CONDITION.clone_into(&mut health.condition);
}

/// Adds the deferral. If another condition outranks it, its lags follow that one's sentence.
pub(super) fn describe(health: &mut Health, mut deferral: Deferral) {
    // More keepers do not help one that is stalled.
    if deferral.needs_keepers && health.condition == "stalled" {
        deferral.advice = None;
    }
    if health.condition != CONDITION {
        let lags = match deferral.phase.as_str() {
            "cancelled" => "Its deferral was cancelled",
            _ => "It defers its backlog",
        };
        health.summary = format!(
            "{} {lags}: its lag is {}, and {} of backlog.",
            health.summary,
            super::plural(deferral.new_records, "new record"),
            super::plural(deferral.backlog, "record")
        );
    }
    health.deferral = Some(deferral);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::outlook::Drain;

    fn diagnosed(condition: &str) -> Health {
        let deferral = Deferral {
            phase: "running".to_owned(),
            summary: "Both lags.".to_owned(),
            backlog: 9_000,
            new_records: 1,
            ..Deferral::default()
        };
        let mut health = Health {
            condition: condition.to_owned(),
            summary: "Its own sentence.".to_owned(),
            action: Some("Its own action.".to_owned()),
            drain: Some(Drain {
                empty_in_ms: Some(60_000),
            }),
            ..Health::default()
        };
        diagnose(&mut health, &deferral, "Add members.", 0);
        describe(&mut health, deferral);
        health
    }

    #[test]
    fn finished_new_records_do_not_make_a_group_fall_behind() {
        let health = diagnosed("falling-behind");
        assert_eq!(health.condition, "deferring");
        assert_eq!(health.summary, "Both lags. It will have caught up in about 60 s.");
        assert_eq!(health.action.as_deref(), Some("Add members."));
    }

    #[test]
    fn a_stall_outranks_the_deferral() {
        let health = diagnosed("stalled");
        assert_eq!(health.condition, "stalled");
        assert_eq!(
            health.summary,
            "Its own sentence. It defers its backlog: its lag is 1 new record, and 9,000 records of backlog."
        );
        assert_eq!(health.action.as_deref(), Some("Its own action."));
    }
}
