//! The data format in use, and whether an upgrade waits to be finalized.

use std::time::Duration;

use anabranch_core::data_format::{AUTOMATIC, NEWEST, describe};
use anabranch_server::admin::model::DataFormat;
use anabranch_server::offline::{self, OpenError};
use anabranch_server::settings::Settings;

use super::finding::Finding;
use crate::client::AdminApi;

pub(super) const CHECK: &str = "format";

/// Asks a running broker. Returns `None` if it does not tell this user.
pub(super) fn of_broker(api: &AdminApi) -> Option<Finding> {
    let format: DataFormat = api.get("cluster/format", Duration::ZERO).ok()?;
    Some(judge(format.current, format.supported))
}

/// Reads the data directory of a standalone broker, if there is one.
pub(super) fn of_directory(settings: &Settings) -> Option<Finding> {
    if settings.upstream.is_on() {
        return None;
    }
    match offline::data_format(&settings.server.data_dir) {
        Ok(format) if format < AUTOMATIC => Some(Finding::note(
            CHECK,
            format!(
                "data format {format} is in use, and the newest supported is {NEWEST}; a start raises it to {AUTOMATIC}, \
                 so take a backup first"
            ),
        )),
        Ok(format) => Some(judge(format, NEWEST)),
        Err(error @ OpenError::NewerFormat { .. }) => Some(Finding::error(
            CHECK,
            error.to_string(),
            "see docs/operate/upgrades.md",
        )),
        Err(_) => None,
    }
}

fn judge(current: u32, supported: u32) -> Finding {
    if current < supported {
        Finding::note(CHECK, describe(current, supported))
    } else {
        Finding::good(CHECK, describe(current, supported))
    }
}
