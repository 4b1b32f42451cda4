//! `anabranch cluster finalize`.

use std::time::Duration;

use anabranch_server::admin::model::DataFormat;
use serde_json::json;

use crate::client::AdminUrl;
use crate::failure::Outcome;
use crate::output::{self, Format};

pub(super) fn run(url: &AdminUrl, format: Format) -> Outcome {
    let api = url.open()?;
    let before: DataFormat = api.get("cluster/format", Duration::ZERO)?;
    // Also if this shard has the newest format: an earlier attempt may have missed another.
    let after: DataFormat = api.post("cluster/finalize", &json!({}))?;
    match format {
        Format::Json => output::print_json(&json!({
            "previous": before.current,
            "current": after.current,
            "supported": after.supported,
        })),
        Format::Text if before == after => output::print(&format!(
            "The data format is already {}, the newest.\n",
            after.current
        )),
        Format::Text => output::print(&format!(
            "Raised the data format from {} to {}. Older releases can no longer run.\n",
            before.current, after.current
        )),
    }
}
