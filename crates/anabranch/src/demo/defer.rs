//! `anabranch demo --mode defer`: a group comes back after an outage, and one member reads the new records first.
//!
//! A key has no order across the boundary. So the oracle takes its records on the two sides for those of two keys.

use anabranch_server::admin::model::{DeferRequest, Deferral};

use super::Args;
use super::incident::{self, Incident, PATIENCE, Report, STREAM_RECORDS_MAX, Status};
use super::oracle::Written;
use super::place::{Made, Place};
use super::workload::Workload;
use crate::failure::{Failure, Outcome};
use crate::output::{self, Format, grouped};

pub(super) fn run(args: &Args, format: Format) -> Outcome {
    let backlog = incident::backlog_size(args, "defer", args.members - 1)?;
    let workload = Workload::drawn(backlog + STREAM_RECORDS_MAX, args.keys, args.zipf);
    let interrupted = crate::interrupt::flag()?;
    let place = Place::open(args, &Made::ENABLED)?;
    let played = play(&Incident {
        args,
        place: &place,
        workload: &workload,
        backlog,
        format,
        interrupted: &interrupted,
    });
    let closed = place.close();
    let report = played?;
    let note = "            (a key counts once before the boundary, and once from it on)\n";
    report.print(format, note)?;
    closed?;
    super::judge(&report.verdict, report.interrupted)?;
    if !report.ended {
        return Err(Failure::failed(
            "the backlog was processed, and the deferral has not ended",
        ));
    }
    Ok(())
}

fn play(incident: &Incident<'_>) -> Outcome<Report> {
    let place = incident.place;
    let group = &place.group;
    let api = incident.api()?;
    incident.say(&format!(
        "{} at {}: group {group} was down, and has a backlog of {} records in one partition of {}.\n",
        place.title(),
        place.address(),
        grouped(incident.backlog),
        place.topic
    ))?;
    let writer = incident.write_backlog()?;
    let request = DeferRequest {
        keepers: Some(1),
        min_lag: Some(1),
        cancel: false,
        execute: true,
    };
    let deferral = api.defer(group, request, PATIENCE, incident.format)?;
    incident.say(&format!(
        "\n$ anabranch group defer {group} --keepers 1 --execute\nWarning: {}\n\n\
         The members start, and new records arrive all the time. Both lags count a record until it is\n\
         committed, which happens once a second.\n",
        deferral.warning
    ))?;
    let played = incident.play(&writer, |_| Ok(status(&api.deferral(group)?)))?;
    let sides = by_side(
        incident.written(&played),
        incident.backlog as usize,
        incident.workload.key_count(),
    );
    Ok(incident.report(&played, &sides))
}

fn status(deferral: &Deferral) -> Status {
    let count = |role: &str| {
        deferral
            .members
            .iter()
            .filter(|member| member.role == role)
            .count() as u64
    };
    let line = if deferral.is_active() {
        format!(
            "backlog {:>9} with {}; new records {:>5} with {}",
            grouped(deferral.backlog),
            output::plural(count("backlog"), "member"),
            grouped(deferral.new_records),
            output::plural(count("keeper"), "keeper")
        )
    } else {
        "the backlog is gone, and the deferral has ended by itself".to_owned()
    };
    Status {
        line,
        has_ended: !deferral.is_active(),
    }
}

/// Returns the records with a key of its own for the new records of each of the `keys` keys.
fn by_side(written: &[Written], backlog: usize, keys: u32) -> Vec<Written> {
    let mut in_backlog = vec![0; keys as usize];
    for record in &written[..backlog] {
        in_backlog[record.key as usize] += 1;
    }
    let new = written[backlog..].iter().map(|record| Written {
        key: keys + record.key,
        seq: record.seq - in_backlog[record.key as usize],
    });
    written[..backlog].iter().copied().chain(new).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_new_records_of_a_key_are_numbered_as_another_key() {
        let record = |(key, seq)| Written { key, seq };
        let written = [(0, 0), (1, 0), (0, 1), (0, 2), (1, 1), (0, 3)].map(record);
        let expected = [(0, 0), (1, 0), (0, 1), (2, 0), (3, 0), (2, 1)].map(record);
        assert_eq!(by_side(&written, 3, 2), expected);
    }
}
