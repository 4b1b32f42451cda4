//! `anabranch group enable`: turn splitting on for a group, and say what its application needs.
//!
//! ```text
//! records: a sample -> check: the settings to store -+-> signs: what is printed
//!                                                    '-> refusal: all reasons, and the command that goes on
//! ```

mod check;
mod order_change;
pub(super) mod proposal;
mod records;
mod refusal;
mod signs;

use std::time::Duration;

use anabranch_core::elastic::SignKind;
use anabranch_ordering::SETTING;
use anabranch_server::admin::outlook::CheckedItem;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use serde::Serialize;

use self::check::MODE;
pub(super) use self::check::{Checked, Checker, Wanted};
use self::order_change::OrderChange;
use self::signs::SignList;
use super::connector;
use crate::client::{Admin, AdminUrl, ConfigChange, ConfigOwner, Connection, GroupDescription};
use crate::evidence::OrderByArgs;
use crate::failure::Outcome;
use crate::output::{self, Format, group_command};
use crate::{checklist, programs};

const KEEPERS_KEY: &str = "elastic.keepers";
const STANDING_KEY: &str = "elastic.split.standing";

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The group. It need not exist yet, and its members may be running.
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    group: String,
    /// What the application needs of a partition. key: the order of each key, and nothing else. none: nothing, so even one key is spread over the members.
    #[arg(long, default_value = "key", value_parser = ["key", "none"])]
    order: String,
    #[command(flatten)]
    ordering: OrderByArgs,
    /// Go on although no sampled record has the ordering key.
    #[arg(long, requires = "order_by")]
    force: bool,
    /// Confirm that the ordering key's field numbers mean the same in every Protobuf message of the sample, as in the versions of one schema.
    #[arg(long)]
    approve_messages: bool,
    /// Enable the group in spite of this kind of sign, which a refusal names. Repeat it, or use commas. It is stored in elastic.accept, beside what was accepted before.
    #[arg(long, value_name = "SIGN", value_delimiter = ',', value_parser = PossibleValuesParser::new(SignKind::NAMES).try_map(|name| SignKind::named(&name).ok_or("there is no such sign")))]
    accept: Vec<SignKind>,
    /// Also fail if the records cannot be read, some lack the ordering key, or the group does not exist. A dry run then fails whenever the command would.
    #[arg(long)]
    strict: bool,
    /// If a partition is split by another order, wait so long for the new one to hold.
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = crate::time::parse_duration_ms)]
    wait: u64,
    /// Spread every partition evenly over the members before there is a backlog, and keep the split. Help then comes at once, but members always see slice offsets.
    #[arg(long)]
    standing: bool,
    /// The most members that share one partition. Start with 2 if they share a database or a service; `group limit` changes it.
    #[arg(long, value_name = "N", value_parser = crate::number::number("a whole number", 1_u32..=4_096))]
    slices_max: Option<u32>,
    /// While a few keys have most of the backlog, keep so many members for all other keys. With the tenant as --order-by, one tenant's import does not stop the others. 0 turns that off.
    #[arg(long, value_name = "N", value_parser = crate::number::number("a whole number of members", 0_u32..=4_096))]
    keepers: Option<u32>,
    /// For a Kafka Connect sink: its connector.class. One that is never safe is rejected.
    #[arg(long, value_name = "CLASS", value_parser = connector::class)]
    connector: Option<String>,
    /// Confirm that you have checked a connector that is unknown, or safe only with certain settings.
    #[arg(long, requires = "connector")]
    vouch: bool,
    /// Only show the safety checklist, and the signs against a split in this group's members and records.
    #[arg(long)]
    dry_run: bool,
}

/// The settings that were stored, or that a dry run would store.
#[derive(Debug, Serialize)]
struct Declaration<'a> {
    group: &'a str,
    mode: &'a str,
    order: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    order_by: Option<String>,
    /// Only if the group may be split by another order.
    #[serde(skip_serializing_if = "Option::is_none")]
    order_change: Option<OrderChange>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    standing: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    slices_max: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    keepers: Option<u32>,
    /// The kinds of signs that are accepted.
    accept: Vec<&'static str>,
    vouched_for: Vec<&'static str>,
    /// The Protobuf messages that `--approve-messages` approves, each after its topic.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    approved_messages: Vec<String>,
    dry_run: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    connector: Option<&'a str>,
    /// What is known of the connector, or of the programs that the client ids suggest.
    programs: Vec<String>,
    #[serde(flatten)]
    signs: SignList<'a>,
    /// The items of the checklist that the broker has checked itself.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    checked_items: &'a [CheckedItem],
    /// Whether the command would fail without `--dry-run`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    refused: bool,
}

/// Checks the group, stores its settings in one request, and prints what the operator vouches for. A dry run stores nothing.
pub(super) fn run(
    admin: &Admin,
    connection: &Connection,
    url: &AdminUrl,
    args: &Args,
    format: Format,
) -> Outcome {
    let group = &args.group;
    let wanted = Wanted {
        group: group.clone(),
        is_unordered: args.order == "none",
        order_by: args.ordering.setting()?,
        schema_registry: args.ordering.schema_registry.clone(),
        accept: args.accept.iter().copied().collect(),
        connector: args.connector.clone(),
        vouch: args.vouch,
        force: args.force,
        strict: args.strict,
        approves_messages: args.approve_messages,
        keeps_stored: true,
    };
    let mut checker = Checker::new(admin, connection, url, std::slice::from_ref(group))?;
    let mut checked = checker.check(&wanted)?;
    let found = checker.description(group);
    let typed = Vec::from_iter(
        std::env::args_os()
            .skip(1)
            .map(|word| word.to_string_lossy().into_owned()),
    );
    if let Some(refusal) = &checked.refusal
        && (!args.dry_run || args.strict || refusal.needs_force)
    {
        return Err(refusal.failure(group, &checked.report.proposals, &typed));
    }
    if !args.dry_run {
        store(admin, args, &checked)?;
    } else if checked.members_unchecked.is_none()
        && let Ok(seen) = url.open().and_then(|api| api.group(group))
    {
        checked.report.signs.remarks.extend(signs::stalled_members(&seen));
    }
    // The value is empty if the group inherits the order of its topics or of the broker.
    let former_order = checked
        .before
        .iter()
        .find(|one| one.name == "elastic.order")
        .map(|one| one.value.as_str());
    let was_enabled = matches!(former_order, Some("key" | "none"));
    let may_be_split = checked.exists
        && (was_enabled
            || former_order == Some("")
            || !checked.order_by.is_empty()
            || found.is_some_and(crate::advise::has_moved));
    let order_change = (!wanted.is_unordered && may_be_split && !args.dry_run)
        .then(|| OrderChange::wait(url, group, Duration::from_millis(args.wait), format));
    let declaration = Declaration {
        group,
        mode: MODE,
        order: &args.order,
        order_by: (!checked.order_by.is_empty()).then(|| checked.order_by.to_string()),
        order_change,
        standing: args.standing,
        slices_max: args.slices_max,
        keepers: args.keepers,
        accept: checked.accepted.iter().map(|kind| kind.name()).collect(),
        vouched_for: checklist::requirements(&args.order, &checked.order_by),
        approved_messages: approved_messages(args, &checked),
        dry_run: args.dry_run,
        connector: args.connector.as_deref(),
        programs: program_sentences(&checked, found, args.dry_run),
        signs: SignList::of(&checked),
        checked_items: &checked.checked_items,
        refused: checked.refusal.is_some(),
    };
    if format == Format::Json {
        return output::print_json(&declaration);
    }
    let mut lines = if args.dry_run {
        declaration.dry_run_lines(url)
    } else {
        declaration.stored_lines(url, was_enabled)
    };
    lines.extend(
        checked
            .refusal
            .iter()
            .flat_map(|refusal| refusal.next_steps(&typed)),
    );
    lines
        .iter()
        .try_for_each(|line| output::print(&output::line(line)))?;
    if checked.refusal.is_some() {
        output::say("nothing was changed");
    } else if args.dry_run {
        output::say("nothing was changed; leave out --dry-run to do it");
    } else if !checked.exists {
        output::say(&format!(
            "there is no group \"{group}\" yet; these settings apply once there is"
        ));
    }
    Ok(())
}

fn approved_messages(args: &Args, checked: &Checked) -> Vec<String> {
    let trials = checked.report.trials.iter().filter(|_| args.approve_messages);
    Vec::from_iter(trials.flat_map(|(topic, trial)| {
        let messages = trial.messages.all.iter();
        messages.map(move |message| format!("{topic}: {message}"))
    }))
}

/// Returns what is known of the connector, or else of the programs that the client ids suggest.
fn program_sentences(checked: &Checked, found: Option<&GroupDescription>, is_dry_run: bool) -> Vec<String> {
    match (&checked.connector, found) {
        // The reasons of the refusal have that sentence.
        (Some(_), _)
            if checked
                .refusal
                .as_ref()
                .is_some_and(|refusal| refusal.needs_vouch) =>
        {
            Vec::new()
        }
        (Some(sentence), _) => vec![sentence.clone()],
        (None, Some(found)) if is_dry_run => programs::sentences(found),
        (None, Some(found)) => programs::named(found),
        (None, None) => Vec::new(),
    }
}

fn store(admin: &Admin, args: &Args, checked: &Checked) -> Outcome {
    let group = &args.group;
    let set = |name: &str, value: String| ConfigChange {
        name: name.to_owned(),
        value: Some(value),
    };
    let mut changes = [&checked.changes[..], &checked.recorded].concat();
    changes.extend(
        args.slices_max
            .map(|most| set("elastic.slices.max", most.to_string())),
    );
    changes.extend(args.keepers.map(|count| set(KEEPERS_KEY, count.to_string())));
    changes.extend(args.standing.then(|| set(STANDING_KEY, "true".to_owned())));
    admin
        .alter_configs_of(ConfigOwner::Group(group), &changes)?
        .map_err(|error| error.failure(&format!("enable splitting for group \"{group}\"")))?;
    Ok(())
}

impl Declaration<'_> {
    fn stored_lines(&self, url: &AdminUrl, was_enabled: bool) -> Vec<String> {
        let Self { group, order, .. } = self;
        let mut lines = vec![format!(
            "Group {group} has elastic.mode={MODE} and elastic.order={order}. You have vouched that its application"
        )];
        lines.extend(self.common_lines(url));
        // At a first enable the operator knows of no other order, so only a wait for one is news.
        if let Some(change) = &self.order_change
            && (was_enabled || !change.was_immediate)
        {
            lines.push(change.text.clone());
        }
        lines.push(format!(
            "`{}` shows what may still prevent a split, such as a pause or a mark.",
            group_command("explain", group, &(url.broker_flags() + &url.listener_flag()))
        ));
        lines.push(format!(
            "`{}` turns splitting off.",
            group_command("disable", group, &(url.broker_flags() + &url.listener_flag()))
        ));
        lines
    }

    fn dry_run_lines(&self, url: &AdminUrl) -> Vec<String> {
        let Self { group, order, .. } = self;
        let mut lines = vec![format!(
            "Group {group} would get elastic.mode={MODE} and elastic.order={order}. Check that its application"
        )];
        lines.extend(self.common_lines(url));
        lines.push(format!(
            "In staging, `{}` puts most items to the test.",
            group_command("drill", group, "")
        ));
        lines
    }

    fn common_lines(&self, url: &AdminUrl) -> Vec<String> {
        let mut lines = checklist::numbered(&self.vouched_for, self.checked_items);
        lines.extend(self.order_by_line());
        let approved = self.approved_messages.iter();
        lines.extend(approved.map(|message| format!("You approve the ordering key for {message}.")));
        lines.extend(self.missing_keys_line());
        lines.extend(self.programs.iter().map(|sentence| format!("{sentence}.")));
        lines.extend(self.standing_line(url));
        lines.extend(self.slices_line());
        lines.extend(self.keepers_line());
        lines.extend(self.signs.lines());
        lines
    }

    fn slices_line(&self) -> Option<String> {
        let most = self.slices_max?;
        Some(format!(
            "With elastic.slices.max={most}, no more members than that share a partition."
        ))
    }

    fn keepers_line(&self) -> Option<String> {
        let count = self.keepers.filter(|count| *count > 0)?;
        Some(format!(
            "With {KEEPERS_KEY}={count}, the group keeps {} for the other keys while a few keys have most of the backlog.",
            output::plural(count.into(), "member")
        ))
    }

    fn order_by_line(&self) -> Option<String> {
        let order_by = self.order_by.as_ref()?;
        Some(format!(
            "With {SETTING}={order_by}, \"key\" means that ordering key: records that differ in it keep no order, even if their own keys are equal."
        ))
    }

    fn missing_keys_line(&self) -> Option<String> {
        let name = SignKind::MissingKeys.name();
        (self.order != "none" && self.accept.contains(&name)).then(|| {
            format!(
                "Since {} has {name}, slices do not merge at a record without its key, and such a record keeps no order.",
                SignKind::SETTING
            )
        })
    }

    fn standing_line(&self, url: &AdminUrl) -> Option<String> {
        self.standing.then(|| {
            format!(
                "With {STANDING_KEY}=true, each partition is spread evenly over the members once the group has committed in it. \
                 `{}` ends that.",
                config_command(self.group, &format!("{STANDING_KEY}=false"), &url.broker_flags())
            )
        })
    }
}

/// Returns the command that stores a setting of a group. Each of the `flags` follows a space.
fn config_command(group: &str, setting: &str, flags: &str) -> String {
    if group.starts_with('-') {
        format!("{} {setting}", group_command("config", group, flags))
    } else {
        group_command("config", group, &format!(" {setting}{flags}"))
    }
}
