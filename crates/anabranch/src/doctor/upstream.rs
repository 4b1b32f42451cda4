//! The Kafka cluster of upstream mode: reachability, versions and the rights of the service account.

use anabranch_server::settings::Settings;
use anabranch_server::upstream::{Checked, check};

use super::finding::Finding;

const CHECK: &str = "upstream";

pub(super) fn examine(settings: &Settings) -> Vec<Finding> {
    let checked = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime.block_on(check(&settings.config(), &settings.upstream)),
        Err(error) => vec![Checked::Error(
            format!("Kafka was not asked: {error}"),
            "see the limits of this process",
        )],
    };
    let finding = |checked| match checked {
        Checked::Good(text) => Finding::good(CHECK, text),
        Checked::Warning(text, remedy) => Finding::warning(CHECK, text, remedy),
        Checked::Error(text, remedy) => Finding::error(CHECK, text, remedy),
        Checked::Commands(lines) => {
            let text = "an administrator of Kafka, whose client properties are in admin.properties, must run";
            Finding::note(CHECK, text).remedy(lines.join("\n"))
        }
    };
    checked.into_iter().map(finding).collect()
}
