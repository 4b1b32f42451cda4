//! Why a group is not enabled, and the command that goes on.

use std::collections::BTreeSet;

use anabranch_advice::enabling::{accept_value, is_about_keys};
use anabranch_advice::survey::KeyFigures;
use anabranch_client::printable;
use anabranch_core::elastic::SignKind;

use crate::evidence::{RecordReport, key_lines};
use crate::failure::Failure;
use crate::output;

/// Stands for a secret of the command line, which must not get into a log.
const HIDDEN: &str = "HIDDEN";

/// A client property whose name has one of these words may hold a secret.
const SECRET_WORDS: [&str; 7] = [
    "password",
    "secret",
    "jaas",
    "key.pem",
    "user.info",
    "token",
    "oauthbearer.config",
];

/// All reasons why a group is not enabled, and what a second try must change.
#[derive(Debug, Default)]
pub(in crate::group) struct Refusal {
    /// Sentences without the last full stop. That of a sign begins with its name in brackets.
    pub(in crate::group) reasons: Vec<String>,
    /// The kinds that have yet to be accepted.
    pub(in crate::group) accept: BTreeSet<SignKind>,
    pub(in crate::group) needs_connector: bool,
    pub(in crate::group) needs_vouch: bool,
    pub(in crate::group) needs_force: bool,
    pub(in crate::group) fails_strict: bool,
}

impl Refusal {
    /// Returns the failure of the command whose arguments are `typed`.
    pub(super) fn failure(&self, group: &str, proposals: &[KeyFigures], typed: &[String]) -> Failure {
        let item = |text: &String| format!("- {text}");
        let mut message = vec![format!(
            "cannot enable group \"{group}\", and nothing was changed:"
        )];
        message.extend(self.reasons.iter().map(item));
        let mut hint = Vec::new();
        if !proposals.is_empty() && (self.is_about_keys() || self.needs_force) {
            hint.push(format!("These fields {}:", RecordReport::PROPOSING));
            hint.extend(key_lines(proposals).iter().map(item));
        }
        hint.extend(self.next_steps(typed));
        let joined = |lines: &[String]| Vec::from_iter(lines.iter().map(|text| printable(text))).join("\n  ");
        Failure::failed(joined(&message)).hint(joined(&hint))
    }

    fn is_about_keys(&self) -> bool {
        self.accept.iter().any(|kind| is_about_keys(*kind))
    }

    /// Returns what to decide, and as the last line the command that then succeeds.
    pub(super) fn next_steps(&self, typed: &[String]) -> Vec<String> {
        let mut lines = Vec::new();
        if self.is_about_keys() {
            lines.push("If the records need no order at all, use --order none.".to_owned());
        }
        let conditions = [
            (
                !self.accept.is_empty(),
                "the application's code shows that each sign is harmless",
            ),
            (
                self.accept.contains(&SignKind::OrderingKey),
                "it needs no order but that of the ordering key",
            ),
            (self.needs_vouch, "you have checked the connector"),
            (self.needs_force, "later records will have the ordering key"),
            (self.fails_strict, "you can do without a check of those records"),
            (
                self.needs_connector,
                "you put the sink's connector.class in the place of CLASS",
            ),
        ];
        let conditions = conditions
            .into_iter()
            .filter_map(|(applies, text)| applies.then_some(text));
        let shown = Vec::from_iter(typed.iter().map(|word| without_secret(word)));
        let secrets = if shown == typed {
            String::new()
        } else {
            format!(", with your secrets in the place of {HIDDEN}")
        };
        lines.push(format!(
            "If {}, run this{secrets}:",
            Vec::from_iter(conditions).join(", and ")
        ));
        lines.push(format!("  {}", self.command(&shown)));
        lines
    }

    /// Returns the command that was typed, changed so that it enables the group.
    fn command(&self, typed: &[String]) -> String {
        let (flags, positional) =
            typed.split_at(typed.iter().position(|word| word == "--").unwrap_or(typed.len()));
        let is_dropped = |word: &str| word == "--dry-run" || (self.fails_strict && word == "--strict");
        let mut words = vec!["anabranch"];
        words.extend(flags.iter().map(String::as_str).filter(|word| !is_dropped(word)));
        let accept = accept_value(&self.accept);
        for (is_needed, added) in [
            (self.needs_connector, &["--connector", "CLASS"][..]),
            (self.needs_vouch, &["--vouch"]),
            (self.needs_force, &["--force"]),
            (!accept.is_empty(), &["--accept", accept.as_str()]),
        ] {
            if is_needed {
                words.extend(added);
            }
        }
        words.extend(positional.iter().map(String::as_str));
        Vec::from_iter(words.into_iter().map(output::word)).join(" ")
    }
}

/// Returns a word of a command line without the password of a URL, or the value of a secret client property.
fn without_secret(word: &str) -> String {
    if let Some((scheme, rest)) = word.split_once("://")
        && let Some((_, host)) = rest.rsplit_once('@')
    {
        return format!("{scheme}://{HIDDEN}@{host}");
    }
    let (flag, property) = word.split_at(if word.starts_with("-X=") { 3 } else { 0 });
    match property.split_once('=') {
        Some((name, _)) if is_secret(name.trim_start_matches("-X")) => format!("{flag}{name}={HIDDEN}"),
        _ => word.to_owned(),
    }
}

fn is_secret(name: &str) -> bool {
    let is_property = ["sasl.", "ssl.", "basic.", "bearer.", "schema.registry."]
        .iter()
        .any(|prefix| name.starts_with(prefix));
    is_property && SECRET_WORDS.iter().any(|word| name.contains(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn last_step(refusal: &Refusal, typed: &[&str]) -> String {
        let typed = Vec::from_iter(typed.iter().map(ToString::to_string));
        refusal.next_steps(&typed).pop().unwrap()
    }

    #[test]
    fn the_command_keeps_what_was_typed_and_adds_its_flags_before_the_end_of_flags() {
        let refusal = Refusal {
            accept: [SignKind::UniqueKeys, SignKind::Compacted].into(),
            fails_strict: true,
            needs_vouch: true,
            ..Refusal::default()
        };
        let typed = [
            "-b",
            "h:1",
            "group",
            "enable",
            "--strict",
            "--dry-run",
            "--order-by",
            "t=value:#1",
            "--",
            "-it's $x",
        ];
        assert_eq!(
            last_step(&refusal, &typed),
            r"  anabranch -b h:1 group enable --order-by 't=value:#1' --vouch --accept compacted,unique-keys -- '-it'\''s $x'"
        );
    }

    #[test]
    fn the_command_has_no_secret() {
        let typed = [
            "-X",
            "sasl.password=s3=cret",
            "-Xssl.key.password=s3",
            "-X=sasl.jaas.config=s3",
            "--schema-registry=https://me:s3@host",
            "-Xsasl.username=me",
            "tokens=header:id",
        ];
        let command = last_step(&Refusal::default(), &typed);
        assert!(!command.contains("s3"), "{command}");
        assert!(
            command.ends_with("'-Xsasl.username=me' 'tokens=header:id'"),
            "{command}"
        );
    }
}
