//! What the settings leave open, and whether the TLS files can be used.

use anabranch_server::security::check_tls;
use anabranch_server::settings::Settings;

use super::finding::Finding;

const CHECK: &str = "security";

pub(super) fn examine(settings: &Settings) -> Vec<Finding> {
    let exposures = settings.exposures().into_iter();
    let mut findings: Vec<Finding> = exposures
        .map(|open| Finding::warning(CHECK, open.problem, open.remedy))
        .collect();
    for (index, listener) in settings.listen.iter().enumerate() {
        let security = settings.server.security.listeners.get(&index);
        let Some(tls) = security.and_then(|security| security.tls.as_ref()) else {
            continue;
        };
        let advertised = settings.advertised(listener).map(|told| told.host.as_str());
        match check_tls(tls, advertised) {
            Ok(warnings) if warnings.is_empty() => {
                findings.push(Finding::good(
                    CHECK,
                    format!("the TLS files of {listener} can be used"),
                ));
            }
            Ok(warnings) => findings.extend(warnings.into_iter().map(|warning| {
                Finding::warning(
                    CHECK,
                    format!("{listener}: {warning}"),
                    "a new certificate needs no restart",
                )
            })),
            Err(why) => findings.push(Finding::error(
                CHECK,
                format!("{listener}: {why}"),
                "a broker does not start with these files; a running one keeps those that it has",
            )),
        }
    }
    findings
}
