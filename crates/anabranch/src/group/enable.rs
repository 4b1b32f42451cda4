//! `anabranch group enable`: turn splitting on for a group, and declare what its application needs.

use serde::Serialize;

use super::connector;
use super::signs::Signs;
use crate::client::{Admin, AdminUrl, ConfigChange, ConfigOwner};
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
    /// Only in a dry run.
    #[serde(flatten)]
    signs: Option<Signs>,
}

/// Stores mode and order in one request, and prints what they declare. A dry run stores nothing.
pub(super) fn run(admin: &Admin, url: &AdminUrl, args: &Args, format: Format) -> Outcome {
    let group = &args.group;
    let programs = check_programs(admin, args)?;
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

fn store(admin: &Admin, args: &Args) -> Outcome {
    let group = &args.group;
    let mut settings = vec![("elastic.mode", MODE), ("elastic.order", args.order.as_str())];
    settings.extend(args.connector.as_deref().map(|class| (CONNECTOR_KEY, class)));
    let slices_max = args.slices_max.map(|most| most.to_string());
    settings.extend(slices_max.as_deref().map(|most| ("elastic.slices.max", most)));
    settings.extend(args.standing.then_some((STANDING_KEY, "true")));
    let changes = Vec::from_iter(settings.into_iter().map(|(name, value)| ConfigChange {
        name: name.to_owned(),
        value: Some(value.to_owned()),
    }));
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
        lines.extend(self.programs.iter().map(|sentence| format!("{sentence}.")));
        lines.extend(self.standing_line());
        lines.extend(self.slices_line());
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

    fn standing_line(&self) -> Option<String> {
        self.standing.then(|| {
            format!(
                "With {STANDING_KEY}=true, each partition is spread evenly over the members once the group has committed in it. \
                 `anabranch group config {} {STANDING_KEY}=false` ends that.",
                output::argument(self.group)
            )
        })
    }

    fn dry_run_lines(&self, signs: &Signs) -> Vec<String> {
        let Self { group, order, .. } = self;
        let mut lines = vec![format!(
            "Group {group} would get elastic.mode={MODE} and elastic.order={order}. Check that its application"
        )];
        lines.extend(checklist::numbered(&self.vouched_for));
        lines.extend(self.programs.iter().map(|sentence| format!("{sentence}.")));
        lines.extend(self.standing_line());
        lines.extend(self.slices_line());
        lines.extend(signs.lines());
        lines.push(format!(
            "In staging, `anabranch group drill {}` puts most items to the test.",
            output::argument(group)
        ));
        lines
    }
}
