//! The pages that alerts, messages and deployment files of released versions name. Those versions cannot be changed, so a
//! page that moves leaves a pointer at its old path.

/// Paths from the root of the repository, some with a heading.
const LINKS: &[&str] = &[
    "docs/compatibility.md",
    "docs/elastic.md",
    "docs/kubernetes.md",
    "docs/limits.md",
    "docs/monitoring.md",
    "docs/operate/alerts.md",
    "docs/operate/install.md",
    "docs/operate/kubernetes.md",
    "docs/operate/monitoring.md",
    "docs/operate/schemas.md",
    "docs/operate/security.md",
    "docs/operate/upgrades.md",
    "docs/operations.md#alerts",
    "docs/reference/limits.md",
    "docs/reference/programs.md",
    "docs/reference/upstream-mode.md",
    "docs/replacing-kafka.md",
    "docs/safety.md",
    "docs/schemas.md",
    "docs/security.md",
    "docs/standalone/replacing-kafka.md",
    "docs/upstream.md",
];

/// Returns the name and the text of a page at the root that has all these links, for [`crate::links::broken`].
pub(crate) fn page() -> (String, String) {
    let text = LINKS.iter().map(|link| format!("[released]({link})\n"));
    ("links of released versions".to_owned(), text.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::links::broken;

    #[test]
    fn a_missing_page_or_heading_is_reported() {
        assert_eq!(broken(&[page()], |_| false).len(), LINKS.len());
        let pointer = ("docs/operations.md".to_owned(), "# Operations\n".to_owned());
        let found = broken(&[page(), pointer], |_| true);
        assert!(
            matches!(&found[..], [one] if one.contains("docs/operations.md#alerts")),
            "{found:?}"
        );
    }
}
