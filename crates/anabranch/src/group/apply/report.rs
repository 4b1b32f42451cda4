//! What `group apply` prints.

use anabranch_ordering::SETTING as ORDER_BY;
use serde::Serialize;

use super::GroupPlan;
use super::plan::{Kept, MODE, ORDER, PARTITION, enables};
use crate::client::AdminUrl;
use crate::failure::Outcome;
use crate::output::{self, Format, Table, plural};

/// The most groups that one note names.
const NAMES_MAX: usize = 5;

#[derive(Serialize)]
struct Report<'a> {
    dry_run: bool,
    groups: &'a [GroupPlan<'a>],
}

pub(super) fn print(plans: &[GroupPlan<'_>], url: &AdminUrl, dry_run: bool, format: Format) -> Outcome {
    if format == Format::Json {
        return output::print_json(&Report {
            dry_run,
            groups: plans,
        });
    }
    let changed = Vec::from_iter(plans.iter().filter(|group| !group.plan.changes.is_empty()));
    if !changed.is_empty() {
        let mut table = Table::new(&["GROUP", "SETTING", "FROM", "TO"]);
        let shown = |value: &Option<String>| value.clone().unwrap_or_else(|| "(default)".to_owned());
        for group in &changed {
            for change in &group.plan.changes {
                table.row(vec![
                    group.group.to_owned(),
                    change.name.clone(),
                    shown(&change.from),
                    shown(&change.to),
                ]);
            }
        }
        table.print()?;
    }
    let kept = plans
        .iter()
        .flat_map(|group| group.plan.kept.iter().map(|kept| kept_line(group, *kept, url)));
    for line in kept.chain([summary(plans, changed.len(), dry_run)]) {
        output::print(&output::line(&line))?;
    }
    for note in notes(plans) {
        output::say(&note);
    }
    if dry_run && !changed.is_empty() {
        output::say("nothing was changed; leave out --dry-run to do it");
    }
    Ok(())
}

fn kept_line(group: &GroupPlan<'_>, kept: Kept, url: &AdminUrl) -> String {
    let name = group.group;
    let command =
        |verb, flags: &str| output::group_command(verb, name, &format!("{flags}{}", url.broker_flags()));
    match kept {
        Kept::Suspension => format!(
            "Group {name} stays suspended; `{}` ends that.",
            command("continue", "")
        ),
        Kept::RateLimit => format!(
            "Group {name} keeps its rate limit of {} records a second, which an operator has set; `{}` removes it.",
            group.present.limits.operators_rate.unwrap_or_default(),
            command("limit", " --records-per-second none")
        ),
        Kept::PartBrakes => format!(
            "Group {name} keeps brakes on keys, topics or partitions that an operator has set; `{}` lists them.",
            command("limit", "")
        ),
        Kept::Release => format!(
            "Group {name} stays released, with {MODE}=off; to end that, run `{}`, and apply the file again.",
            command("config", &format!(" --unset {MODE}"))
        ),
        Kept::Deferral => format!(
            "Group {name} keeps its deferral, and stays enabled as it is; apply the file again when the deferral has ended."
        ),
        Kept::Mode => format!(
            "Group {name} keeps {MODE}=slices, since its topics or the broker have another mode, under which the offsets of a split would fall."
        ),
    }
}

fn summary(plans: &[GroupPlan<'_>], changed: usize, dry_run: bool) -> String {
    let listed = Vec::from_iter(plans.iter().filter(|group| !group.pruned));
    let enabled = listed
        .iter()
        .filter(|group| group.plan.order != PARTITION)
        .count();
    let pruned = plans
        .iter()
        .filter(|group| group.pruned && !group.plan.changes.is_empty())
        .count();
    let result = match (changed, dry_run) {
        (0, _) => "Nothing to change".to_owned(),
        (_, true) => format!("{} would change", plural(changed as u64, "group")),
        (_, false) => format!("{} changed", plural(changed as u64, "group")),
    };
    let by_prune = if pruned > 0 {
        format!(", {pruned} by --prune")
    } else {
        String::new()
    };
    format!(
        "{result}{by_prune}. The file has {}, {enabled} of them enabled.",
        plural(listed.len() as u64, "group")
    )
}

fn notes(plans: &[GroupPlan<'_>]) -> Vec<String> {
    let note = |text: &str, concerns: &dyn Fn(&GroupPlan<'_>) -> bool| {
        let names = Vec::from_iter(
            plans
                .iter()
                .filter(|group| concerns(group))
                .map(|group| group.group),
        );
        let shown = names[..names.len().min(NAMES_MAX)].join(", ");
        match names.len() {
            0 => None,
            1..=NAMES_MAX => Some(format!("{text}: {shown}")),
            count => Some(format!("{text}: {shown} and {} more", count - NAMES_MAX)),
        }
    };
    let may_be_split = |group: &GroupPlan<'_>| group.exists && group.present.is_enabled();
    let notes = [
        note(
            "these groups have no members or offsets here yet; the settings apply once they have",
            &|group| !group.exists && !group.pruned && !group.plan.changes.is_empty(),
        ),
        note(
            &format!("these groups have no setting in the file; \"{ORDER}\" = \"key\" would enable them"),
            &|group| {
                group.entry.is_some_and(|entry| entry.settings.is_empty()) && group.plan.order == PARTITION
            },
        ),
        note(
            "any split of these groups merges, and their members keep slice offsets until they have left",
            &|group| may_be_split(group) && group.plan.order == PARTITION && !group.plan.turns_mode_off(),
        ),
        note(
            &format!(
                "warning: without {MODE}=slices, the offsets of any split of these groups fall from slice offsets to log offsets"
            ),
            &|group| group.exists && group.plan.turns_mode_off(),
        ),
        note(
            "any split of these groups keeps its former order until its slices have merged",
            &|group| {
                let is_reordered = [ORDER, ORDER_BY]
                    .iter()
                    .any(|name| group.plan.change_of(name).is_some());
                may_be_split(group) && group.plan.order == "key" && is_reordered
            },
        ),
        note(
            &format!(
                "their topics or the broker have an {ORDER} that enables new groups too, as it had enabled these"
            ),
            &|group| group.pruned && !enables(&group.present.own),
        ),
    ];
    notes.into_iter().flatten().collect()
}
