//! `anabranch group history`: what has happened to a group, and which member had a record or a key.

use anabranch_server::admin::model::{GroupHistory, OwnerTerm, Owners};
use serde::de::DeserializeOwned;

use crate::ambiguous::{partition_note, printed_partition};
use crate::client::AdminApi;
use crate::failure::{Exit, Failure, Outcome};
use crate::number::number;
use crate::output::{self, Format};
use crate::table::Table;
use crate::time::{format_time_ms, now_ms, parse_date_ms, parse_time_ms, understood};

const EXAMPLES: &str = "\
Examples:
  anabranch group history billing                                  joins, moves, stalls, resets, decisions
  anabranch group history billing --at 03:00                       those up to 03:00 UTC
  anabranch group history billing orders:0 --offset 170805         which member had this record
  anabranch group history billing orders --key k7 --at 03:00+01:00 which member had this key then";

const DAY_MS: i64 = 86_400_000;

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// The group.
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    group: String,
    /// Where the offset or key is, if the group reads several topics or partitions.
    #[arg(value_name = "TOPIC[:PARTITION]")]
    place: Option<String>,
    /// Name the member that had this record: a log offset, or the slice offset at which a member got it.
    #[arg(long, allow_negative_numbers = true, value_parser = number("an offset", 0i64..))]
    offset: Option<i64>,
    /// Name the member that had this key: text, or 0x and its bytes in hexadecimal.
    #[arg(long, allow_hyphen_values = true)]
    key: Option<String>,
    /// The time to ask about: the latest 03:00, 2026-01-31T03:00+01:00, or -6h. Without a zone it is UTC.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = |text: &str| parse_past_ms(text, now_ms()))]
    at: Option<i64>,
    /// How many of the latest entries are listed.
    #[arg(short = 'n', long, value_name = "N", default_value_t = 50, value_parser = number("a whole number of entries", 1..=1_000u32))]
    limit: u32,
}

/// Reads a time as milliseconds since 1970. A time of day is its latest occurrence.
fn parse_past_ms(text: &str, now_ms: i64) -> Result<i64, String> {
    let text = text.trim();
    let on_first_day = match text.find(':') {
        Some(1) => parse_date_ms(&format!("1970-01-01T0{text}")),
        Some(2) => parse_date_ms(&format!("1970-01-01T{text}")),
        _ => None,
    };
    match on_first_day {
        Some(ms) => Ok(now_ms - (now_ms - ms).rem_euclid(DAY_MS)),
        None => parse_time_ms(text, now_ms),
    }
}

pub(super) fn run(api: &AdminApi, args: &Args, format: Format) -> Outcome {
    let is_list = args.offset.is_none() && args.key.is_none();
    if let Some(place) = args.place.as_ref().filter(|_| is_list) {
        return Err(
            Failure::usage(format!("{place}: a topic needs --offset or --key"))
                .hint("without a topic, the command lists the history of the whole group"),
        );
    }
    if let Some(at_ms) = args.at {
        output::note(&understood(at_ms), format);
    }
    if is_list {
        let mut query = vec![("limit", args.limit.to_string())];
        query.extend(args.at.map(|ms| ("until_ms", ms.to_string())));
        let history = ask(api, args, "history", &query)?;
        return print_history(&history, format);
    }
    let place = args.place.as_deref();
    let mut owners = ask(api, args, "owners", &question(args, place)?);
    let is_not_found =
        |result: &Outcome<Owners>| result.as_ref().is_err_and(|one| one.exit == Exit::NotFound);
    if is_not_found(&owners)
        && let Some((topic, index)) = place.and_then(printed_partition)
    {
        let second = ask(
            api,
            args,
            "owners",
            &question(args, Some(&format!("{topic}:{index}")))?,
        );
        if !is_not_found(&second) {
            output::note(&partition_note(topic, index), format);
            owners = second;
        }
    }
    print_owners(&owners?, format)
}

fn ask<T: DeserializeOwned>(
    api: &AdminApi,
    args: &Args,
    route: &str,
    query: &[(&str, String)],
) -> Outcome<T> {
    api.ask_about_group(&args.group, route, query).map_err(|failure| {
        if failure.message.starts_with("there is no topic") {
            failure.hint("`anabranch topic list` shows all topics; a partition is written like orders:0")
        } else {
            failure
        }
    })
}

fn question(args: &Args, place: Option<&str>) -> Outcome<Vec<(&'static str, String)>> {
    let mut query = Vec::new();
    match place.and_then(|place| place.split_once(':')) {
        Some((topic, partition)) if partition.parse::<i32>().is_ok() => {
            query.push(("topic", topic.to_owned()));
            query.push(("partition", partition.to_owned()));
        }
        Some((topic, other)) => {
            return Err(Failure::usage(format!(
                "{topic}:{other}: expected TOPIC or TOPIC:PARTITION"
            )));
        }
        None => query.extend(place.map(|topic| ("topic", topic.to_owned()))),
    }
    query.extend(args.offset.map(|offset| ("offset", offset.to_string())));
    query.extend(args.key.clone().map(|key| ("key", key)));
    query.extend(args.at.map(|ms| ("at_ms", ms.to_string())));
    Ok(query)
}

fn beginning(begins_ms: Option<i64>) -> String {
    match begins_ms {
        Some(ms) => format!("The history begins at {}.", format_time_ms(ms)),
        None => "The history has not begun: no member has joined.".to_owned(),
    }
}

fn print_history(history: &GroupHistory, format: Format) -> Outcome {
    if format == Format::Json {
        return output::print_json(history);
    }
    let earlier = if history.has_earlier {
        " -n and --at show earlier entries."
    } else if history.entries.is_empty() && history.begins_ms.is_some() {
        " It does not reach back to that time."
    } else {
        ""
    };
    let mut text = output::line(&format!("{}{earlier}", beginning(history.begins_ms)));
    for entry in &history.entries {
        let time = format_time_ms(entry.time_ms);
        text.push_str(&output::line(&format!(
            "{time}  {:8}  {}",
            entry.kind, entry.text
        )));
    }
    output::print(&text)
}

fn print_owners(owners: &Owners, format: Format) -> Outcome {
    if format == Format::Json {
        return output::print_json(owners);
    }
    for partition in &owners.partitions {
        output::print(&output::line(&partition.text))?;
        if !partition.terms.is_empty() {
            let mut table = Table::new(&["", "MEMBER", "SINCE", "UNTIL", "SLOT", "FROM", "COMMITTED"]);
            for term in &partition.terms {
                table.row(row(term));
            }
            output::print(&format!("\n{}\n", table.render()))?;
        }
    }
    output::print(&output::line(&beginning(owners.begins_ms)))
}

fn row(term: &OwnerTerm) -> Vec<String> {
    let now = term.is_current.then(|| "now".to_owned());
    vec![
        if term.is_match { "*" } else { " " }.to_owned(),
        term.member.clone(),
        output::or_dash(term.since_ms.map(format_time_ms)),
        output::or_dash(term.until_ms.map(format_time_ms).or(now)),
        term.slot
            .map_or_else(|| "all".to_owned(), |slot| slot.to_string()),
        output::or_dash(term.from_offset),
        output::or_dash(term.committed_offset),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_of_day_is_its_latest_occurrence() {
        let now_ms = parse_date_ms("2026-01-31T09:00Z").unwrap();
        for (text, meant) in [
            ("03:00", "2026-01-31T03:00Z"),
            ("3:00:07", "2026-01-31T03:00:07Z"),
            ("23:30", "2026-01-30T23:30Z"),
            ("03:00+09:00", "2026-01-30T18:00Z"),
            ("-6h", "2026-01-31T03:00Z"),
            ("2026-01-02 03:00", "2026-01-02T03:00Z"),
        ] {
            assert_eq!(parse_past_ms(text, now_ms).ok(), parse_date_ms(meant), "{text}");
        }
        assert!(parse_past_ms("25:00", now_ms).is_err());
    }
}
