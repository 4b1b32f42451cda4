//! `anabranch group enable`: turn splitting on for a group, and say what its application needs.

mod order_change;
mod records;

use std::time::Duration;

use anabranch_ordering::{OrderBy, SETTING};
use serde::Serialize;

use self::order_change::OrderChange;
use self::records::GroupRecords;
use super::connector;
use super::signs::{Signs, member_objection};
use crate::client::{Admin, AdminUrl, ConfigChange, ConfigOwner, Connection};
use crate::evidence::{self, OrderByArgs, RecordReport, key_lines, stored_order_by};
use crate::failure::{Failure, Outcome};
use crate::output::{self, Format};
use crate::{checklist, programs};

const MODE: &str = "slices";
const CONNECTOR_KEY: &str = "elastic.connector";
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
    /// Change nothing, and fail, if the records show a sign against a split or cannot be read, or if members share a client id and seek on assignment. Having one partition is no such sign.
    #[arg(long, conflicts_with = "force")]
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
    vouched_for: Vec<&'static str>,
    dry_run: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    connector: Option<&'a str>,
    /// What is known of the connector, or of the programs that the client ids suggest.
    programs: Vec<String>,
    #[serde(flatten)]
    signs: Signs,
}

/// Stores mode and order in one request, and prints what the operator vouches for. A dry run stores nothing.
pub(super) fn run(
    admin: &Admin,
    connection: &Connection,
    url: &AdminUrl,
    args: &Args,
    format: Format,
) -> Outcome {
    let group = &args.group;
    let given = args.ordering.setting()?;
    let needs_order = args.order != "none";
    if !needs_order && !given.is_empty() {
        return Err(Failure::usage(
            "--order none keeps no order, and --order-by keeps one; give one of them",
        ));
    }
    let programs = check_programs(admin, args)?;
    let found = super::find(admin, group);
    let before = admin
        .configs_of(ConfigOwner::Group(group))
        .ok()
        .and_then(Result::ok)
        .unwrap_or_default();
    let stored = stored_order_by(&before);
    let mut order_by = if needs_order {
        stored.clone()
    } else {
        OrderBy::default()
    };
    let mut records = None;
    if !given.is_empty() {
        let read = records.insert(GroupRecords::read(admin, connection, &found, &given));
        order_by = check_order_by(read, &given, connection, args)?;
    }
    let sample = || {
        records
            .unwrap_or_else(|| GroupRecords::read(admin, connection, &found, &order_by))
            .report(&order_by)
    };
    let apply = || {
        if args.dry_run {
            return Ok(());
        }
        store(
            admin,
            args,
            (!given.is_empty() || order_by != stored).then_some(&order_by),
        )
    };
    let mut report = RecordReport::default();
    if needs_order && args.strict {
        report = sample();
        if let Ok(Some(found)) = &found {
            report.objections.extend(member_objection(admin, url, found)?);
        }
        check_strictly(group, &report)?;
        apply()?;
    } else {
        // Without an ordering key to try, the split does not wait for the sample.
        apply()?;
        if needs_order {
            report = sample();
        }
    }
    if needs_order {
        report.signs.extend(dropped_entries(&stored, &order_by));
    }
    let signs = if args.dry_run {
        Signs::read(admin, url, group, report)?
    } else {
        Signs::of_records(report)
    };
    // The value is empty if the group inherits the order of its topics or of the broker.
    let former_order = before
        .iter()
        .find(|one| one.name == "elastic.order")
        .map(|one| one.value.as_str());
    let may_be_enabled = former_order.is_some_and(|order| order != "auto");
    let was_enabled = may_be_enabled && former_order != Some("");
    let may_be_split = match &found {
        Ok(None) => false,
        Ok(Some(found)) if crate::advise::has_moved(found) => true,
        _ => may_be_enabled || !order_by.is_empty(),
    };
    let order_change = (needs_order && may_be_split && !args.dry_run)
        .then(|| OrderChange::wait(url, group, Duration::from_millis(args.wait), format));
    let declaration = Declaration {
        group,
        mode: MODE,
        order: &args.order,
        order_by: (!order_by.is_empty()).then(|| order_by.to_string()),
        order_change,
        standing: args.standing,
        slices_max: args.slices_max,
        vouched_for: checklist::requirements(&args.order),
        dry_run: args.dry_run,
        connector: args.connector.as_deref(),
        programs,
        signs,
    };
    if format == Format::Json {
        return output::print_json(&declaration);
    }
    let lines = if args.dry_run {
        declaration.dry_run_lines()
    } else {
        declaration.stored_lines(args.strict, was_enabled)
    };
    lines
        .iter()
        .try_for_each(|line| output::print(&output::line(line)))?;
    if args.dry_run {
        output::say("nothing was changed; leave out --dry-run to do it");
    } else if matches!(found, Ok(None)) {
        output::say(&format!(
            "there is no group \"{group}\" yet; these settings apply once there is"
        ));
    }
    Ok(())
}

/// Fails if the records or the members show a sign, or if the records were not read.
fn check_strictly(group: &str, report: &RecordReport) -> Outcome {
    if report.objections.is_empty() {
        return Ok(());
    }
    let list = |lines: Vec<String>| String::from_iter(lines.iter().flat_map(|line| ["\n  - ", line]));
    let mut hint =
        "nothing was changed. If the application's code shows that a split is safe, leave out --strict"
            .to_owned();
    if !report.proposals.is_empty() {
        let proposals = list(key_lines(&report.proposals));
        hint = format!("{hint}. These fields {}:{proposals}", RecordReport::PROPOSING);
    }
    let objections = list(report.objections.clone());
    Err(Failure::failed(format!("--strict does not enable group \"{group}\":{objections}")).hint(hint))
}

/// Returns a sign for each stored ordering key that the new setting leaves without a successor.
fn dropped_entries(stored: &OrderBy, new: &OrderBy) -> Vec<String> {
    let is_covered = |topic| new.entries().any(|(other, _)| other.is_none() || other == topic);
    let dropped = stored.entries().filter(|(topic, _)| !is_covered(*topic));
    Vec::from_iter(dropped.map(|(topic, key)| {
        format!(
            "--order-by replaces all ordering keys, so {} is no longer ordered by {key}",
            topic.unwrap_or("any other topic")
        )
    }))
}

/// Tries the ordering keys of the command line on the records, and returns them as they are to be stored.
fn check_order_by(
    records: &GroupRecords,
    given: &OrderBy,
    connection: &Connection,
    args: &Args,
) -> Outcome<OrderBy> {
    let registry = connection.registry(args.ordering.schema_registry.as_deref())?;
    let resolved = evidence::resolve(&records.evidence, given, registry.as_ref())?;
    match records.evidence.try_out(&resolved).map_err(Failure::from) {
        Err(mut failure) if !args.force => {
            let hint = failure.hint.take().unwrap_or_default();
            Err(failure.hint(format!(
                "{hint}. Nothing was changed; if later records will have it, add --force"
            )))
        }
        _ => Ok(resolved),
    }
}

/// Returns what is known of the group's program. Fails for a Kafka Connect sink that may not be enabled so.
fn check_programs(admin: &Admin, args: &Args) -> Outcome<Vec<String>> {
    if let Some(class) = &args.connector {
        connector::check_possible(class)?;
        let sentence = connector::sentence(class);
        if args.vouch || !connector::needs_vouching(class) {
            return Ok(vec![sentence]);
        }
        if args.dry_run {
            return Ok(vec![format!("{sentence}. Enabling it takes --vouch")]);
        }
        return Err(Failure::failed(sentence).hint("once you have checked that, add --vouch"));
    }
    // Enabling needs no permission to describe the group, and the broker checks its members anyway.
    let Ok(Some(found)) = super::find(admin, &args.group) else {
        return Ok(Vec::new());
    };
    if args.dry_run {
        return Ok(programs::sentences(&found));
    }
    if !programs::is_connect_sink(&found) {
        return Ok(programs::named(&found));
    }
    let configs = admin
        .configs_of(ConfigOwner::Group(&args.group))?
        .unwrap_or_default();
    match configs
        .iter()
        .find(|one| one.name == CONNECTOR_KEY && !one.value.is_empty())
    {
        Some(stored) => {
            connector::check_possible(&stored.value).map(|()| vec![connector::sentence(&stored.value)])
        }
        None => Err(Failure::failed(format!(
            "group \"{}\" belongs to a Kafka Connect sink, whose safety depends on its connector",
            args.group
        ))
        .hint("name its connector.class with --connector CLASS")),
    }
}

/// Stores the settings. An empty `order_by` removes the ordering key, and `None` leaves it.
fn store(admin: &Admin, args: &Args, order_by: Option<&OrderBy>) -> Outcome {
    let group = &args.group;
    let mut settings = vec![("elastic.mode", MODE), ("elastic.order", args.order.as_str())];
    settings.extend(args.connector.as_deref().map(|class| (CONNECTOR_KEY, class)));
    let slices_max = args.slices_max.map(|most| most.to_string());
    settings.extend(slices_max.as_deref().map(|most| ("elastic.slices.max", most)));
    settings.extend(args.standing.then_some((STANDING_KEY, "true")));
    let mut changes = Vec::from_iter(settings.into_iter().map(|(name, value)| ConfigChange {
        name: name.to_owned(),
        value: Some(value.to_owned()),
    }));
    changes.extend(order_by.map(|order_by| ConfigChange {
        name: SETTING.to_owned(),
        value: (!order_by.is_empty()).then(|| order_by.to_string()),
    }));
    admin
        .alter_configs_of(ConfigOwner::Group(group), &changes)?
        .map_err(|error| error.failure(&format!("enable splitting for group \"{group}\"")))?;
    Ok(())
}

impl Declaration<'_> {
    /// Returns the result. `--strict` is the step after `advise` or a dry run, which have printed the checklist.
    fn stored_lines(&self, is_strict: bool, was_enabled: bool) -> Vec<String> {
        let Self { group, order, .. } = self;
        let id = output::argument(group);
        let mut lines = vec![format!(
            "Group {group} has elastic.mode={MODE} and elastic.order={order}. You have vouched that its application"
        )];
        if is_strict {
            lines[0] += " passes the safety checklist, which --dry-run prints.";
        } else {
            lines.extend(checklist::numbered(&self.vouched_for, &[]));
        }
        lines.extend(self.order_by_line());
        lines.extend(self.programs.iter().map(|sentence| format!("{sentence}.")));
        lines.extend(self.standing_line());
        lines.extend(self.slices_line());
        lines.extend(self.signs.warning_lines());
        // At a first enable the operator knows of no other order, so only a wait for one is news.
        if let Some(change) = &self.order_change
            && (was_enabled || !change.was_immediate)
        {
            lines.push(change.text.clone());
        }
        lines.push(format!(
            "`anabranch group explain {id}` shows what may still prevent a split, such as a pause or a mark."
        ));
        lines.push(format!(
            "`anabranch group config {id} elastic.mode=off elastic.order=auto` turns splitting off."
        ));
        lines
    }

    fn slices_line(&self) -> Option<String> {
        let most = self.slices_max?;
        Some(format!(
            "With elastic.slices.max={most}, no more members than that share a partition."
        ))
    }

    fn order_by_line(&self) -> Option<String> {
        let order_by = self.order_by.as_ref()?;
        Some(format!(
            "With {SETTING}={order_by}, \"key\" means that ordering key: records that differ in it keep no order, even if their own keys are equal."
        ))
    }

    fn standing_line(&self) -> Option<String> {
        self.standing.then(|| {
            format!(
                "With {STANDING_KEY}=true, each partition is spread evenly over the members once the group has committed in it. \
                 `anabranch group config {} {STANDING_KEY}=false` ends that.",
                output::argument(self.group)
            )
        })
    }

    fn dry_run_lines(&self) -> Vec<String> {
        let Self { group, order, .. } = self;
        let mut lines = vec![format!(
            "Group {group} would get elastic.mode={MODE} and elastic.order={order}. Check that its application"
        )];
        lines.extend(checklist::numbered(&self.vouched_for, &self.signs.checked_items));
        lines.extend(self.order_by_line());
        lines.extend(self.programs.iter().map(|sentence| format!("{sentence}.")));
        lines.extend(self.standing_line());
        lines.extend(self.slices_line());
        lines.extend(self.signs.lines());
        lines.push(format!(
            "In staging, `anabranch group drill {}` puts most items to the test.",
            output::argument(group)
        ));
        lines
    }
}
