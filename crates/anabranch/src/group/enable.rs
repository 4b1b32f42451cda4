//! `anabranch group enable`: turn splitting on for a group, and declare what its application needs.

use serde::Serialize;

use super::signs::Signs;
use crate::checklist;
use crate::client::{Admin, AdminUrl, ConfigChange, ConfigOwner};
use crate::failure::Outcome;
use crate::output::{self, Format};

const MODE: &str = "slices";

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The group. It need not exist yet, and its members may be running.
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    group: String,
    /// What the application needs of a partition. key: the order of each key, and nothing else. none: nothing, so even one key is spread over the members.
    #[arg(long, default_value = "key", value_parser = ["key", "none"])]
    order: String,
    /// Only show the safety checklist, and the signs against a split that the broker has seen in this group.
    #[arg(long)]
    dry_run: bool,
}

/// The settings that were stored, or that a dry run would store.
#[derive(Debug, Serialize)]
struct Declaration<'a> {
    group: &'a str,
    mode: &'a str,
    order: &'a str,
    vouched_for: Vec<&'static str>,
    dry_run: bool,
    /// Only in a dry run.
    #[serde(flatten)]
    signs: Option<Signs>,
}

/// Stores mode and order in one request, and prints what they declare. A dry run stores nothing.
pub(super) fn run(admin: &Admin, url: &AdminUrl, args: &Args, format: Format) -> Outcome {
    let group = &args.group;
    let signs = if args.dry_run {
        Some(Signs::read(admin, url, group)?)
    } else {
        store(admin, args)?;
        None
    };
    let declaration = Declaration {
        group,
        mode: MODE,
        order: &args.order,
        vouched_for: checklist::requirements(&args.order),
        dry_run: args.dry_run,
        signs,
    };
    if format == Format::Json {
        return output::print_json(&declaration);
    }
    let lines = match &declaration.signs {
        Some(signs) => declaration.dry_run_lines(signs),
        None => declaration.stored_lines(),
    };
    lines
        .iter()
        .try_for_each(|line| output::print(&output::line(line)))?;
    if args.dry_run {
        output::say("nothing was changed; leave out --dry-run to do it");
    } else if matches!(super::find(admin, group), Ok(None)) {
        output::say(&format!(
            "there is no group \"{group}\" yet; these settings apply once there is"
        ));
    }
    Ok(())
}

fn store(admin: &Admin, Args { group, order, .. }: &Args) -> Outcome {
    let changes =
        [("elastic.mode", MODE), ("elastic.order", order.as_str())].map(|(name, value)| ConfigChange {
            name: name.to_owned(),
            value: Some(value.to_owned()),
        });
    admin
        .alter_configs_of(ConfigOwner::Group(group), &changes)?
        .map_err(|error| error.failure(&format!("enable splitting for group \"{group}\"")))?;
    Ok(())
}

impl Declaration<'_> {
    fn stored_lines(&self) -> Vec<String> {
        let Self { group, order, .. } = self;
        let id = output::argument(group);
        let mut lines = vec![format!(
            "Group {group} has elastic.mode={MODE} and elastic.order={order}. You have vouched that its application"
        )];
        lines.extend(checklist::numbered(&self.vouched_for));
        lines.push(format!(
            "`anabranch group explain {id}` shows what may still prevent a split, such as a pause or a mark."
        ));
        lines.push(format!(
            "`anabranch group config {id} elastic.mode=off elastic.order=auto` turns splitting off."
        ));
        lines
    }

    fn dry_run_lines(&self, signs: &Signs) -> Vec<String> {
        let Self { group, order, .. } = self;
        let mut lines = vec![format!(
            "Group {group} would get elastic.mode={MODE} and elastic.order={order}. Check that its application"
        )];
        lines.extend(checklist::numbered(&self.vouched_for));
        lines.extend(signs.lines());
        lines
    }
}
