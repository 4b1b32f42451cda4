//! Sentences about the state of a group, for `group describe` and `group explain`.

use anabranch_server::admin::model::{Deferral, Group, Health};

use super::brakes::report::{lift_line, suspend_key_command};
use crate::client::AdminUrl;
use crate::output::{grouped, plural};

/// Returns a line for the broker's mark and one for what splitting would gain, as far as the group has them. If the caller
/// `lists_signs`, the gain leaves out the broker's obstacle, whose command may lack some of them.
pub(super) fn lines(group: &Group, lists_signs: bool) -> Vec<String> {
    let (name, elastic) = (&group.group, &group.elastic);
    let id = crate::output::argument(name);
    let mark = elastic.never_split.as_ref().map(|reason| {
        format!(
            "The broker has marked group {name} as not to be split: {reason}. `anabranch group resume {id}` clears the mark."
        )
    });
    let gain = elastic.gain.as_ref().map(|gain| {
        let text = if lists_signs && gain.obstacle.is_some() {
            let idle = plural(gain.idle_members.into(), "idle member");
            format!("{idle} beside {} records", grouped(gain.records))
        } else {
            gain.text.clone()
        };
        format!("What splitting would gain now: {text}.")
    });
    mark.into_iter().chain(gain).collect()
}

/// Returns a line for the advice on a deferral and one for its roles, as far as it has them.
pub(super) fn deferral_lines(deferral: &Deferral) -> impl Iterator<Item = String> {
    let roles = Some(deferral.roles.clone()).filter(|roles| !roles.is_empty());
    deferral.advice.clone().into_iter().chain(roles)
}

/// Returns whether a reason only repeats the group's mark.
pub(super) fn repeats_mark(group: &Group, reason: &str) -> bool {
    let mark = group.elastic.never_split.as_deref();
    mark.is_some_and(|mark| reason.contains(mark))
}

/// Returns the broker's diagnosis, with the commands for the records that it names.
pub(super) fn diagnosis(health: &Health, url: &AdminUrl) -> Vec<String> {
    let (broker, listener) = (url.broker_flags(), url.listener_flag());
    let id = crate::output::argument(&health.group);
    let print = |topic: &str, partition: i32, offset: i64, layout: &str| {
        format!(
            "`anabranch consume{broker} -p {partition} --from {offset} -n 1 -f {layout} {}`",
            crate::output::argument(topic)
        )
    };
    let mut lines = vec![health.summary.clone()];
    lines.extend(
        health
            .held_back
            .iter()
            .filter(|held| !held.routine)
            .map(|held| held.text.clone()),
    );
    lines.extend(health.action.clone());
    lines.extend(health.deferral.iter().flat_map(deferral_lines));
    if let Some(apart) = &health.apart {
        lines.extend(apart.warnings.iter().chain(&apart.details).cloned());
    }
    lines.extend(health.brakes.as_ref().and_then(|brakes| lift_line(brakes, url)));
    lines.extend(health.keepers.iter().map(|keepers| keepers.text.clone()));
    let skip = |topic: &str, partition: i32, offset: i64| {
        format!("`anabranch group skip{broker}{listener} {id} {topic}:{partition} {offset}`")
    };
    for failing in &health.failing_keys {
        lines.push(failing.text.clone());
        let mut stalls = health.stalls.iter();
        // A stall has these commands below.
        if stalls.any(|stall| {
            stall.topic == failing.topic
                && stall.partition == failing.partition
                && stall.offset == failing.offset
        }) {
            continue;
        }
        let key = failing.key.as_ref().filter(|_| failing.may_suspend_key);
        let suspend = key.map(|key| {
            format!(
                " `{}` stops the retries, and discards nothing.",
                suspend_key_command(&health.group, key, url)
            )
        });
        lines.push(format!(
            "  {} prints the record, and {} skips it.{}",
            print(&failing.topic, failing.partition, failing.offset, "json"),
            skip(&failing.topic, failing.partition, failing.offset),
            suspend.unwrap_or_default()
        ));
    }
    let mut offered = Vec::new();
    for stall in health
        .stalls
        .iter()
        .filter(|stall| !stall.at_gap && !stall.needs_restart)
    {
        if let Some(key) = stall
            .key
            .as_ref()
            .filter(|key| stall.may_suspend_key && !offered.contains(key))
        {
            offered.push(key);
            lines.push(format!(
                "  If only this key's records fail: `{}` lets the other keys pass, and discards nothing.",
                suspend_key_command(&health.group, key, url)
            ));
        }
        let (topic, partition, offset) = (&stall.topic, stall.partition, stall.offset);
        lines.push(format!(
            "  {} prints the record. Only if the member's log shows that it fails: {} skips it.",
            print(topic, partition, offset, "json"),
            skip(topic, partition, offset)
        ));
    }
    for hot in &health.hot_keys {
        if !health.summary.contains(&hot.text) {
            lines.push(format!("A hot key: {}.", hot.text));
        }
        if hot.key.is_none() && hot.order_by.is_some() {
            let command = print(&hot.topic, hot.partition, hot.offset, "json");
            lines.push(format!(
                "  {command} prints such a record, if you may read the topic."
            ));
        } else if hot.key.is_none() {
            let command = print(&hot.topic, hot.partition, hot.offset, "'%k\\n'");
            lines.push(format!("  {command} prints the key, if you may read the topic."));
        }
    }
    lines.extend(health.ordering.iter().cloned());
    lines.extend(health.custody_text.clone());
    lines
}
