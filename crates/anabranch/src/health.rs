//! `anabranch health`: whether a broker serves clients, as an exit code: for a container's health check, which has no other
//! program at hand.

use std::time::Duration;

use anabranch_server::admin::model::DiskSpace;

use crate::client::{AdminUrl, ClientFile};
use crate::failure::Outcome;
use crate::output::{self, Format};

/// Longest wait for the answer: health checks come often, and a late answer is none.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

const EXAMPLES: &str = "\
Examples:
  anabranch health                                 the broker on this machine
  anabranch health --admin http://10.0.0.5:9099    another one

Exit codes: 0 it serves clients (even if it rejects records for lack of space), 1 it does not (shutting down, its store
has failed, or nothing can be written), 4 no response";

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    #[command(flatten)]
    pub(crate) admin: AdminUrl,
    #[command(flatten)]
    pub(crate) file: ClientFile,
}

pub(crate) fn run(args: &Args, format: Format) -> Outcome {
    let api = args.admin.open_without_login()?.with_patience(ANSWER_TIMEOUT);
    let disk = api.ready()?;
    match format {
        Format::Text => output::print(&text(disk)),
        Format::Json => output::print_json(&serde_json::json!({ "ready": true, "disk": disk })),
    }
}

fn text(disk: Option<DiskSpace>) -> String {
    let disk = disk.unwrap_or_default();
    let state = if disk.rejecting_records {
        "ready, but rejecting records: the disk is almost full. Delete a topic, shorten retention or add space"
    } else {
        "ready"
    };
    match disk.free_bytes {
        Some(bytes) => format!("{state}\ndisk: {} free\n", output::human_bytes(bytes)),
        None => format!("{state}\n"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_is_not_reported_as_plainly_ready() {
        let disk = DiskSpace {
            free_bytes: Some(0),
            rejecting_records: true,
            ..DiskSpace::default()
        };
        assert!(text(Some(disk)).starts_with("ready, but rejecting records"));
        assert_eq!(text(None), "ready\n");
    }
}
