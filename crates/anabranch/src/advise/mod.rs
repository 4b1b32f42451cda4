//! `anabranch advise`: estimates what splitting would gain for the groups of any Kafka cluster. It only reads.
//!
//! ```text
//! watch (offsets over time) -> anabranch_advice (rates, keys, times, finding) -> advice, summary -> text
//!                                                                   obstacles ------'
//! ```

mod advice;
mod enable_step;
mod obstacles;
mod slice_commits;
mod summary;
mod tenant;
#[cfg(test)]
mod tests;
mod text;
mod transactions;
mod watch;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anabranch_advice::{FETCH_BYTES, GroupLoad, Samples, Schedule};
use anabranch_ordering::OrderBy;
use anabranch_registry::Registry;
use anabranch_server::admin::checklist::ITEMS;
use anabranch_server::settings::parse_size_bytes;
use indicatif::{ProgressBar, ProgressFinish};
use serde::Serialize;

use self::advice::{Advice, Advisor, KEYLESS_NOTE, Verdict};
use self::enable_step::Known;
use self::obstacles::Catalog;
pub(crate) use self::obstacles::has_moved;
use self::tenant::TenantAdvice;
use crate::client::{Admin, AdminUrl, ConfigEntry, ConfigOwner, Connection, Fetcher, Invocation};
use crate::evidence::{self, MemberSigns, OrderByArgs, SAMPLE_BYTES, stored_accept, stored_order_by};
use crate::failure::{Failure, Outcome};
use crate::number::number;
use crate::output::{self, Format, human_bytes};

const EXAMPLES: &str = "\
Examples:
  anabranch advise -b kafka1:9092                             every group that you may describe
  anabranch advise -b kafka1:9092 billing --members 12,24
  anabranch advise -b kafka1:9092 billing --order-by value:/account/id
  anabranch advise --command-config client.properties billing --watch 2m

It joins no group and commits nothing. It needs Describe on the groups, and Read on their topics.";

/// Sampling ends after this time, even if its budget is not used up.
const SAMPLE_TIME_MAX: Duration = Duration::from_secs(15);

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// The groups [default: all].
    #[arg(value_name = "GROUP", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    groups: Vec<String>,
    #[command(flatten)]
    options: Options,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

#[derive(Debug, Default, clap::Args)]
struct Options {
    /// Watch for exactly this long [default: 20s; up to 4m while a member has not committed often enough].
    #[arg(long, value_name = "DURATION", value_parser = watch_time)]
    watch: Option<Duration>,
    /// The budget for reading records, for all groups together; 0 reads no record.
    #[arg(long, value_name = "SIZE", default_value = "64MiB", value_parser = parse_size_bytes)]
    sample_bytes: u64,
    /// Member counts to estimate, beside today's [default: 2, 4 and 8 times as many].
    #[arg(long, value_name = "N,N", value_delimiter = ',', value_parser = number("a whole number of members", 1..=100_000u64))]
    members: Vec<u64>,
    /// Records that one member processes in a second, in place of the measured rate.
    #[arg(long, value_name = "RECORDS", value_parser = rate)]
    rate: Option<f64>,
    #[command(flatten)]
    ordering: OrderByArgs,
}

impl Options {
    fn schedule(&self) -> Schedule {
        self.watch.map_or(Schedule::UNTIL_KNOWN, |time| {
            Schedule::exactly(time.as_secs_f64())
        })
    }
}

fn watch_time(text: &str) -> Result<Duration, String> {
    crate::time::duration_within(text, &(1_000..=3_600_000))
}

fn rate(text: &str) -> Result<f64, &'static str> {
    let rate = text.parse().ok().filter(|rate| (1e-6..=1e9).contains(rate));
    rate.ok_or("expected records a second above 0, such as 200 or 0.5")
}

/// The result of the command.
#[derive(Serialize)]
struct Report {
    watched_ms: u128,
    sampled_bytes: u64,
    slice_offsets: slice_commits::SliceCommits,
    sample_budget_bytes: u64,
    /// Those that gain come first, each kind by falling lag.
    groups: Vec<Advice>,
    /// Each completes "a split gives wrong results in an application that ...".
    check_in_code: Vec<&'static str>,
    /// The ordering keys that the times go by.
    #[serde(skip)]
    order_by: OrderBy,
}

pub(crate) fn run(args: &Args, format: Format) -> Outcome {
    let registry = match &args.options.ordering.schema_registry {
        Some(url) => args.connection.registry(Some(url))?,
        None => registry(&args.connection, format),
    };
    let admin = Admin::connect(&args.connection)?;
    advise(
        &admin,
        &args.connection,
        registry.as_ref(),
        &args.groups,
        &args.options,
        format,
    )
}

/// Prints the advice for a group that a node's Kafka cluster coordinates. The node forwards the requests.
pub(crate) fn explain(admin: &Admin, connection: &Connection, group: &str, format: Format) -> Outcome {
    // Long enough for two commits at the clients' default interval.
    let options = Options {
        watch: Some(Duration::from_secs(12)),
        sample_bytes: 16 << 20,
        ..Options::default()
    };
    output::note(
        &format!("Kafka coordinates group {group}; watching it as `anabranch advise` does"),
        format,
    );
    let registry = registry(connection, format);
    advise(
        admin,
        connection,
        registry.as_ref(),
        &[group.to_owned()],
        &options,
        format,
    )
}

/// Opens the schema registry of the client properties. They may have a login that only serializers support.
fn registry(connection: &Connection, format: Format) -> Option<Registry> {
    connection.registry(None).unwrap_or_else(|failure| {
        output::note(
            &format!("note: hot keys are not decoded: {}", failure.message),
            format,
        );
        None
    })
}

/// Corrects the notes of a group whose `own` ordering keys are not those that the times go by.
fn note_own_order(advice: &mut Advice, sampled_by: &OrderBy, own: &OrderBy) {
    if own == sampled_by {
        return;
    }
    if advice
        .partitions
        .iter()
        .all(|partition| own.of_topic(&partition.topic).is_some())
    {
        advice.notes.retain(|note| note != KEYLESS_NOTE);
    }
    if !advice.estimates.is_empty() {
        let note = "the times go by the records' keys; name only this group for times by its ordering key";
        advice.notes.push(note.to_owned());
    }
}

/// Returns what the `given` ordering keys and a group's settings say for the step that enables it.
fn known(topics: BTreeSet<String>, given: &OrderBy, configs: &[ConfigEntry]) -> Known {
    let own = if given.is_empty() {
        stored_order_by(configs)
    } else {
        given.clone()
    };
    let has_no_order = |entry: &ConfigEntry| entry.name == "elastic.order" && entry.value == "none";
    Known {
        topics,
        given: given.clone(),
        is_unordered: own.is_empty() && configs.iter().any(has_no_order),
        own,
        accepted: stored_accept(configs),
        signs: Vec::new(),
    }
}

fn advise(
    admin: &Admin,
    connection: &Connection,
    registry: Option<&Registry>,
    named: &[String],
    options: &Options,
    format: Format,
) -> Outcome {
    let order_by = options.ordering.setting()?;
    let progress = match format {
        Format::Text => ProgressBar::new_spinner().with_finish(ProgressFinish::AndClear),
        Format::Json => ProgressBar::hidden(),
    };
    progress.set_message("describing groups");
    progress.enable_steady_tick(Duration::from_millis(200));
    // A group that cannot be read fails the command, but only after the others are printed.
    let mut failures: Vec<Failure> = Vec::new();
    let groups = watch::describe(admin, named, &mut failures)?;
    let watched = watch::watch(
        admin,
        groups,
        options.schedule(),
        options.rate,
        &progress,
        &mut failures,
    )?;
    if watched.groups.is_empty() && !failures.is_empty() {
        return crate::topic::merge(failures);
    }
    let history = &watched.history;
    let transactions = transactions::OpenTransactions::read(admin, history)?;
    let loads = |samples: &Samples| {
        let groups = watched.groups.iter();
        Vec::from_iter(groups.map(|group| GroupLoad::of(history, &group.history, options.rate, samples)))
    };
    let unsampled = loads(&Samples::default());
    progress.set_message("sampling records");
    let mut scope = watched.scope(&unsampled, !named.is_empty());
    scope.topics.extend(
        order_by
            .entries()
            .filter_map(|(topic, _)| topic.map(str::to_owned)),
    );
    let evidence = evidence::read(
        admin,
        connection,
        &scope,
        SAMPLE_BYTES.min(options.sample_bytes / 4),
    );
    let given = evidence::resolve(&evidence, &order_by, registry)?;
    failures.extend(evidence.try_out(&given).err().map(Failure::from));
    let is_anabranch = matches!(admin.instance(), Ok(Some(_)));
    let configs_of = |group: &str| {
        let configs = is_anabranch.then(|| admin.configs_of(ConfigOwner::Group(group)).ok()?.ok());
        configs.flatten().unwrap_or_default()
    };
    // All groups share one sample, so it can go by a stored ordering key only if there is one group.
    let order_by = match &watched.groups[..] {
        [only] if given.is_empty() => stored_order_by(&configs_of(&only.description.group)),
        _ => given.clone(),
    };
    let fetcher = Fetcher::new(connection)?;
    let deadline = Instant::now() + SAMPLE_TIME_MAX;
    let samples = Samples::take(
        &unsampled,
        &order_by,
        options.sample_bytes.saturating_sub(evidence.survey.bytes),
        |places, spent| {
            progress.set_message(format!(
                "sampling keys: {} of at most {}",
                human_bytes(spent),
                human_bytes(options.sample_bytes)
            ));
            (Instant::now() < deadline).then(|| fetcher.fetch(places, FETCH_BYTES))
        },
    );
    let advisor = Advisor {
        options,
        samples: &samples,
        order_by: &order_by,
        given: &given,
        transactions: &transactions,
        catalog: &Catalog::read(admin, history.logs.keys().map(|at| at.topic.as_str()))?,
        registry,
        bootstrap: connection.broker(),
        has_properties: connection.has_properties(),
        is_anabranch,
    };
    let mut groups = Vec::from_iter(
        watched
            .groups
            .iter()
            .zip(loads(&samples))
            .map(|(group, load)| advisor.advise(group, &load)),
    );
    let mut url = AdminUrl::default();
    url.complete(
        connection,
        Invocation {
            format,
            ..Invocation::default()
        },
    );
    let members = MemberSigns::new(&url);
    for ((advice, group), load) in groups.iter_mut().zip(&watched.groups).zip(&unsampled) {
        if !group.needs_evidence(load, !named.is_empty()) && advice.enable_step.is_none() {
            continue;
        }
        if advice.verdict == Verdict::AlreadyMoved && !is_anabranch && given.is_empty() {
            let why = "only its node knows the group's ordering key, so run this there for the signs in its records";
            advice.records.records_unchecked.push(why.to_owned());
            continue;
        }
        let mut known = known(group.topics(), &given, &configs_of(&advice.group));
        note_own_order(advice, &order_by, &known.own);
        advice.records = evidence.report(&known.topics, &known.own, advice.members);
        let mut facts = advisor.catalog.facts(&group.description, load);
        let find_tenant = |known: &Known| tenant::find(&evidence, known, load);
        let has_tenant = tenant::is_wanted(advice.verdict) && find_tenant(&known).is_some();
        if is_anabranch && (has_tenant || advice.enable_step.is_some()) {
            let seen = members.read(admin, &advice.group, Some(&group.description));
            facts.are_members_seen = seen.unchecked.is_none();
            facts.reported = seen.signs;
        }
        known.signs = advisor.catalog.signs(&facts);
        // Its command depends on the signs, for which the broker is asked only if there is a command.
        if has_tenant && let Some(found) = find_tenant(&known) {
            let is_sink = crate::programs::is_connect_sink(&group.description);
            advice.tenant = Some(TenantAdvice::new(found, &advisor, &advice.group, is_sink));
        }
        enable_step::add(advice, &known);
    }
    groups.sort_by_key(|advice| (advice.verdict, Reverse(advice.lag)));
    progress.finish_and_clear();
    let report = Report {
        watched_ms: Duration::from_secs_f64(history.seconds()).as_millis(),
        sampled_bytes: samples.bytes + evidence.survey.bytes,
        slice_offsets: watched.slice_commits.clone(),
        sample_budget_bytes: options.sample_bytes,
        groups,
        check_in_code: ITEMS.iter().map(|item| item.violation).collect(),
        order_by: order_by.clone(),
    };
    match format {
        Format::Json => output::print_json(&report)?,
        Format::Text => {
            output::print(&(text::report(&report, !named.is_empty()) + &report.slice_offsets.text()))?;
        }
    }
    if !advisor.is_anabranch
        && let Some(why) = admin.node_obstacle()?
    {
        output::say(&format!("warning: {why}"));
    }
    crate::topic::merge(failures)
}
