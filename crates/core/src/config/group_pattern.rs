//! The pattern of the groups that are left out of the metrics.

use regex::{Regex, RegexBuilder};

use crate::re2::{self, Subject};

/// The broker setting that has the pattern.
pub(crate) const EXCLUDE: &str = "metrics.group.exclude";

/// The most memory of a compiled pattern.
const COMPILED_BYTES_MAX: usize = 1 << 20;

/// A pattern that matches all of these ids is taken to match every group.
const UNLIKE_IDS: [&str; 5] = [
    "a",
    "7",
    "Z",
    "orders.eu-west_1",
    "3f2b8c1e-5a47-4d09-b6e3-0c9d1f4e7a52",
];

/// A regular expression that may match anywhere in a group id, as `--group.exclude` of `kafka_exporter` does. The
/// default matches no group.
#[derive(Clone, Debug, Default)]
pub struct GroupPattern(Option<Regex>);

impl GroupPattern {
    /// Compiles a pattern. An empty one matches no group. The error says what is wrong, to stand after a colon.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim();
        if text.is_empty() {
            return Ok(Self::default());
        }
        let built = RegexBuilder::new(&re2::translate(text, Subject::GroupIds))
            .size_limit(COMPILED_BYTES_MAX)
            .build();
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

    /// Returns a warning, without a full stop, if the pattern matches every group.
    pub fn warning(&self) -> Option<String> {
        UNLIKE_IDS.iter().all(|id| self.matches(id)).then(|| {
            format!(
                "{EXCLUDE} matches every group, so no group has metrics or alerts; if that is a mistake, look for an \
                 empty alternative, as in ^ci-|"
            )
        })
    }

    /// Returns the [`Self::warning`] for the value of a broker setting; `None` for other settings and invalid values.
    pub fn warning_for(name: &str, value: &str) -> Option<String> {
        (name == EXCLUDE).then(|| Self::parse(value).ok()?.warning())?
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
            (r"^\w{8}-\w{4}-\w{4}-\w{4}-\w{12}$", UNLIKE_IDS[4], true),
            (r"^[\w-]{36}$", UNLIKE_IDS[4], true),
            (r"^[\w-.]{1,249}$", "a.b-c", true),
            (r"^[^\W\d]+\S$", "ci7", true),
            (r"^\w+$", "grüppe", false),
            (r"^a\\w$", r"a\w", true),
            (r"^[a&&b]$", "&", true),
            (r"^[+--]$", ",", true),
            (r"^[a~~b]$", "~", true),
            (r"\<ci", "ci", false),
            (r"\<ci", "<ci", true),
            (r"\bci", "üci", true),
            (r"\Bci", "üci", false),
            (r"^\Qa.b\E$", "a.b", true),
            (r"^\101[[]a{b}$", "A[a{b}", true),
            (r"a\sb", "a\tb", true),
            (r"a\sb", "a\u{b}b", false),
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
    fn a_pattern_that_matches_every_group_is_accepted_with_a_warning() {
        for pattern in ["^ci-|", "|^ci-", "a||b", ".*", ".+", "^", "x*", r"\w"] {
            assert!(GroupPattern::warning_for(EXCLUDE, pattern).is_some(), "{pattern}");
        }
        for pattern in ["", "^$", "^ci-|^$", "[a-z]", "^[0-9a-f-]{36}$"] {
            assert_eq!(GroupPattern::warning_for(EXCLUDE, pattern), None, "{pattern}");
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
