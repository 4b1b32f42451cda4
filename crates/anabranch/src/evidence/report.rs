//! The lists of a report as lines for a terminal.

use anabranch_advice::survey::{KeyFigures, LoudTenant};

use crate::output::word;

/// So many lines of one list are printed as text.
const PRINTED_MAX: usize = 10;

/// Returns the first lines of a list, and one that counts the others.
pub(crate) fn shortened(mut all: impl Iterator<Item = String>) -> Vec<String> {
    let mut lines = Vec::from_iter(all.by_ref().take(PRINTED_MAX));
    if let more @ 1.. = all.count() {
        lines.push(format!("and {more} more; --format json has all"));
    }
    lines
}

/// Returns a line for each ordering key, with the flag that selects it and its figures.
pub(crate) fn key_lines(all: &[KeyFigures]) -> Vec<String> {
    shortened(all.iter().map(|figures| {
        let value = word(&format!("{}={}", figures.topic, figures.order_by));
        format!("--order-by {value}: {}", figures.text())
    }))
}

/// Returns the flags of `group enable` that let the other tenants pass a loud one, each after a space.
pub(crate) fn tenant_flags(tenant: &LoudTenant) -> String {
    let separator = if tenant.order_by.starts_with('-') {
        '='
    } else {
        ' '
    };
    let mut flags = format!(" --order-by{separator}{} --keepers 1", word(&tenant.order_by));
    if !tenant.accept.is_empty() {
        flags = format!("{flags} --accept {}", word(&tenant.accept.join(",")));
    }
    flags
}
