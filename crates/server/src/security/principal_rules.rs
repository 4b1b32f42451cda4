//! Kafka's `ssl.principal.mapping.rules`: from the subject of a certificate to a user name.

use std::fmt;
use std::str::FromStr;

use regex::{Captures, Regex};

/// Rules such as `RULE:^CN=([^,]*),.*$/$1/L,DEFAULT`. The first whose pattern matches the whole subject gives the name.
#[derive(Clone, Debug)]
pub struct PrincipalRules {
    text: String,
    rules: Vec<Rule>,
}

#[derive(Clone, Debug)]
enum Rule {
    /// The name is the subject.
    Default,
    Replace(Box<Replacement>),
}

#[derive(Clone, Debug)]
struct Replacement {
    whole: Regex,
    pattern: Regex,
    parts: Vec<Part>,
    case: fn(&str) -> String,
}

#[derive(Clone, Debug)]
enum Part {
    Literal(char),
    Group(usize),
}

impl Default for PrincipalRules {
    fn default() -> Self {
        Self {
            text: "DEFAULT".to_owned(),
            rules: vec![Rule::Default],
        }
    }
}

impl fmt::Display for PrincipalRules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl FromStr for PrincipalRules {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_separator = |c: char| c == ',' || c.is_whitespace();
        let mut rules = Vec::new();
        let mut rest = text.trim_start_matches(is_separator);
        while !rest.is_empty() {
            let number = rules.len() + 1;
            let (rule, after) = parse_rule(rest).map_err(|why| format!("rule {number}: {why}"))?;
            if !after.trim_start().is_empty() && !after.trim_start().starts_with(',') {
                return Err(format!("rule {number} is not followed by a comma"));
            }
            rules.push(rule);
            rest = after.trim_start_matches(is_separator);
        }
        Ok(Self {
            text: text.trim().to_owned(),
            rules,
        })
    }
}

impl PrincipalRules {
    /// Returns the user name for `subject`; `None` if no rule matches.
    pub fn apply(&self, subject: &str) -> Option<String> {
        self.rules.iter().find_map(|rule| match rule {
            Rule::Default => Some(subject.to_owned()),
            Rule::Replace(rule) => rule
                .whole
                .is_match(subject)
                .then(|| (rule.case)(&rule.replace_all(subject))),
        })
    }
}

impl Replacement {
    /// Replaces as Java does, which also finds an empty match directly after another match.
    fn replace_all(&self, subject: &str) -> String {
        let mut name = String::new();
        let (mut copied, mut from) = (0, Some(0));
        while let Some(groups) = from.and_then(|from| self.pattern.captures_at(subject, from)) {
            let found = groups.get_match();
            name.push_str(&subject[copied..found.start()]);
            self.expand(&groups, &mut name);
            copied = found.end();
            from = match found.is_empty() {
                true => subject[copied..]
                    .chars()
                    .next()
                    .map(|next| copied + next.len_utf8()),
                false => Some(copied),
            };
        }
        name + &subject[copied..]
    }

    fn expand(&self, groups: &Captures<'_>, name: &mut String) {
        for part in &self.parts {
            match part {
                Part::Literal(character) => name.push(*character),
                Part::Group(index) => name.push_str(groups.get(*index).map_or("", |group| group.as_str())),
            }
        }
    }
}

/// Parses the rule at the start of `text`, and returns the text after it.
fn parse_rule(text: &str) -> Result<(Rule, &str), String> {
    const SYNTAX: &str = "expected DEFAULT or RULE:pattern/replacement/ and then L, U or nothing";
    if let Some(rest) = text.strip_prefix("DEFAULT") {
        return Ok((Rule::Default, rest));
    }
    let (pattern, rest) = text
        .strip_prefix("RULE:")
        .and_then(split_at_slash)
        .ok_or(SYNTAX)?;
    let (replacement, rest) = split_at_slash(rest).ok_or(SYNTAX)?;
    let (case, rest): (fn(&str) -> String, _) = match rest.split_at_checked(1) {
        Some(("L", rest)) => (str::to_lowercase, rest),
        Some(("U", rest)) => (str::to_uppercase, rest),
        _ => (str::to_owned, rest),
    };
    let compile = |pattern: &str| {
        Regex::new(pattern).map_err(|error| {
            let error = error.to_string();
            format!(
                "the pattern cannot be used: {}",
                error.lines().last().unwrap_or_default()
            )
        })
    };
    let (pattern, whole) = (compile(pattern)?, compile(&format!("^(?:{pattern})$"))?);
    let rule = Replacement {
        parts: parse_replacement(replacement, &pattern)?,
        whole,
        pattern,
        case,
    };
    Ok((Rule::Replace(Box::new(rule)), rest))
}

/// Splits at the first slash that no backslash escapes.
fn split_at_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    text.split_once(|c| {
        let is_end = c == '/' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        is_end
    })
}

/// Parses Java's syntax: `$1`, `${name}`, `\x`. As in Kafka, a number that no group has is literal text.
fn parse_replacement(text: &str, pattern: &Regex) -> Result<Vec<Part>, String> {
    let digit = |c: &char| c.to_digit(10).map(|digit| digit as usize);
    let mut parts = Vec::new();
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        parts.push(match (character, characters.peek().and_then(digit)) {
            ('\\', _) => Part::Literal(characters.next().unwrap_or('\\')),
            ('$', Some(first)) if first < pattern.captures_len() => {
                let mut index = 0;
                while let Some(next) = characters.peek().and_then(digit)
                    && index * 10 + next < pattern.captures_len()
                {
                    index = index * 10 + next;
                    characters.next();
                }
                Part::Group(index)
            }
            ('$', None) => {
                let reference: String = characters.by_ref().take_while(|c| *c != '}').collect();
                let mut names = pattern.capture_names();
                let index = reference
                    .strip_prefix('{')
                    .and_then(|name| names.position(|one| one == Some(name)));
                Part::Group(
                    index.ok_or("a $ in the replacement names no group; write \\$ for the character")?,
                )
            }
            _ => Part::Literal(character),
        });
    }
    Ok(parts)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn apply(rules: &str, subject: &str) -> Option<String> {
        rules.parse::<PrincipalRules>().unwrap().apply(subject)
    }

    /// The names are those of Kafka 4.3.1's `SslPrincipalMapper`.
    #[test]
    fn names_are_kafkas() {
        for (rules, subject, name) in [
            ("RULE:(.*)/$1x/", "ab", "abxx"),
            ("RULE:^CN=(.*?),.*$/$1@$4/U", "CN=a,O=b", "A@$4"),
            ("RULE:CN=(.*?)/$1/", "CN=ab", "ab"),
            (r"RULE:^CN=(.*)\/(.*)$/$2\/$12/", "CN=a/b", "b/a2"),
            (
                "RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/L",
                "O=x,cN=Ab.c,O=d",
                "ab.c",
            ),
        ] {
            assert_eq!(apply(rules, subject).as_deref(), Some(name), "{rules}");
        }
    }

    #[test]
    fn the_first_rule_that_matches_the_whole_subject_counts() {
        let rules = "RULE:CN=(?<name>[a-z]+),OU=apps/${name}/ ,\n DEFAULT";
        assert_eq!(apply(rules, "CN=ann,OU=apps").as_deref(), Some("ann"));
        assert_eq!(
            apply(rules, "CN=ann,OU=apps,O=x").as_deref(),
            Some("CN=ann,OU=apps,O=x")
        );
        assert_eq!(apply("RULE:CN=a|CN=b/x/", "CN=ab"), None);
    }

    #[test]
    fn a_rule_that_cannot_be_applied_is_an_error() {
        for (rules, why) in [
            ("default", "expected DEFAULT"),
            ("DEFAULT,RULE:a/b", "rule 2: expected"),
            ("RULE:a/b/LU", "not followed by a comma"),
            ("RULE:(?!a).*/b/", "look-around"),
            ("RULE:a/$x/", "names no group"),
        ] {
            let error = rules.parse::<PrincipalRules>().unwrap_err();
            assert!(error.contains(why), "{rules}: {error}");
        }
    }
}
