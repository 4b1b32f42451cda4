//! `anabranch demo --mode tenants`: one tenant has begun an import, and keepers stay with all others.
//!
//! The record key is the tenant, and the backlog is the import. No command follows the group's settings.

use super::Args;
use super::incident::{self, Incident, Report, STREAM_RECORDS_MAX, Status};
use super::place::{Made, Place};
use super::workload::Workload;
use crate::failure::{Failure, Outcome};
use crate::output::{self, Format, grouped};

const IMPORTER: &str = "acme";

/// The default wait of 10 s would be half of the demo.
const SETTINGS: [(&str, &str); 2] = [("elastic.keepers", "1"), ("elastic.quiet.wait.ms", "1000")];

/// With fewer records left, a group without a loud key has got past its import.
const LAG_LEFT_MAX: u64 = 100;

pub(super) fn run(args: &Args, format: Format) -> Outcome {
    // One member reads a tenant's records of a partition.
    let backlog = incident::backlog_size(args, "tenants", 1)?;
    let workload = Workload::drawn(STREAM_RECORDS_MAX, args.keys, args.zipf).after(IMPORTER, backlog);
    let interrupted = crate::interrupt::flag()?;
    let place = Place::open(args, &Made::ENABLED)?;
    let mut was_loud = false;
    let incident = Incident {
        args,
        place: &place,
        workload: &workload,
        backlog,
        format,
        interrupted: &interrupted,
    };
    let played = play(&incident, &mut was_loud);
    let unset = place.configure_group(&SETTINGS.map(|(name, _)| (name, None)));
    let closed = place.close().and(unset);
    let mut report = played?;
    report.was_loud = Some(was_loud);
    report.print(format, "")?;
    closed?;
    super::judge(&report.verdict, report.interrupted)?;
    if !report.ended {
        return Err(Failure::failed(
            "the import was processed, and its tenant is still set apart",
        ));
    }
    Ok(())
}

/// Plays the incident, and notes whether the broker has ever set a key apart.
fn play(incident: &Incident<'_>, was_loud: &mut bool) -> Outcome<Report> {
    let place = incident.place;
    let group = &place.group;
    let api = incident.api()?;
    place.configure_group(&SETTINGS.map(|(name, value)| (name, Some(value))))?;
    incident.say(&format!(
        "{} at {}: tenant {IMPORTER} imports {} records into one partition of {}.\n\n\
         $ anabranch group enable {group} --keepers 1\n\
         $ anabranch group config {group} elastic.quiet.wait.ms=1000\n\n\
         The members start, and records of the other tenants arrive all the time. Both lags count a record\n\
         until it is committed, which happens once a second.\n",
        place.title(),
        place.address(),
        grouped(incident.backlog),
        place.topic
    ))?;
    let writer = incident.write_backlog()?;
    let played = incident.play(&writer, |lag| {
        let apart = api.health(group)?.and_then(|health| health.apart);
        let has_ended = apart.is_none() && lag <= LAG_LEFT_MAX;
        *was_loud |= apart.is_some();
        let line = match apart {
            Some(apart) => format!(
                "loud tenant {:>9}; quiet tenants {:>5} with {}",
                grouped(apart.slowed_records),
                grouped(apart.quiet_records),
                output::plural(apart.keepers.len() as u64, "keeper")
            ),
            None if has_ended => "the import is done, and no tenant is set apart".to_owned(),
            None => format!("all tenants {:>9}; none is set apart", grouped(lag)),
        };
        Ok(Status { line, has_ended })
    })?;
    Ok(incident.report(&played, incident.written(&played)))
}
