//! The pattern of the groups that are left out of the metrics.

use regex::{Regex, RegexBuilder};

/// The broker setting that has the pattern.
pub(crate) const EXCLUDE: &str = "metrics.group.exclude";

/// The most memory of a compiled pattern.
const COMPILED_BYTES_MAX: usize = 1 << 20;

/// A regular expression that may match anywhere in a group id, as `--group.exclude` of `kafka_exporter` does. The
/// default matches no group.
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
pub struct GroupPattern(Option<Regex>);

impl GroupPattern {
    /// Compiles a pattern. An empty one matches no group. The error says what is wrong, to stand after a colon.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim();
        if text.is_empty() {
            return Ok(Self::default());
        }
        let built = RegexBuilder::new(text).size_limit(COMPILED_BYTES_MAX).build();
        built.map(|regex| Self(Some(regex))).map_err(|error| {
            // The lines before the last draw the pattern.
            let error = error.to_string();
            let cause = error.lines().last().unwrap_or_default();
            let cause = cause.trim_start_matches("error: ").trim_end_matches('.');
            format!("it must be a regular expression, such as ^ci-|^console-consumer- ({cause})")
        })
    }

    /// Returns whether the pattern matches a part of a group id.
    pub fn matches(&self, group: &str) -> bool {
        self.0.as_ref().is_some_and(|regex| regex.is_match(group))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Scope, find};

    #[test]
    fn a_pattern_matches_anywhere_unless_it_is_anchored() {
        let cases = [
            ("", "ci-7", false),
            ("^$", "ci-7", false),
            ("ci-", "my-ci-7", true),
            ("^ci-", "my-ci-7", false),
            (r"^(pod|ci)-\d+$", "ci-7", true),
            ("(?i)^CI", "ci-7", true),
        ];
        for (pattern, group, is_match) in cases {
            assert_eq!(
                GroupPattern::parse(pattern).unwrap().matches(group),
                is_match,
                "{pattern}"
            );
        }
    }

    #[test]
    fn a_bad_pattern_is_rejected_in_one_line_with_its_cause() {
        let key = find(Scope::Broker, EXCLUDE).unwrap();
        let cases = [
            ("(ci-", "unclosed group"),
            ("*-test", "repetition operator"),
            ("(a{1000}){1000}", "size limit"),
        ];
        for (pattern, cause) in cases {
            let message = key.check(pattern).unwrap_err().to_string();
            assert!(message.contains(EXCLUDE) && message.contains(cause), "{message}");
            assert!(!message.contains('\n'), "{message}");
        }
    }
}
