//! The TOML file of `group apply`: one table `[groups.ID]` for each group, with its settings under their own names.

use std::collections::BTreeSet;

use anabranch_core::config::group::RELEASED;
use anabranch_core::config::{self, ConfigKey, ConfigType, Scope, Values};
use anabranch_core::group::{Brakes, FileLimits};
use anabranch_ordering::OrderSettings;
use toml::de::{DeTable, DeValue};

use super::Problem;

/// The one table at the top of the file.
pub(super) const GROUPS: &str = "groups";

/// What `group enable` takes as `--vouch` and `--force`. The broker stores neither.
pub(super) const VOUCH: &str = "vouch";
pub(super) const FORCE: &str = "force";

/// The longest string of Kafka's protocol.
const GROUP_ID_BYTES_MAX: usize = i16::MAX as usize;

/// A group as the file lists it.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) group: String,
    /// The line that first names it, from 1.
    pub(super) line: usize,
    /// As the broker takes them.
    pub(super) settings: Values,
    pub(super) vouch: bool,
    pub(super) force: bool,
}

/// Returns the groups of a file, or all its mistakes. Invalid TOML hides any other.
pub(super) fn parse(text: &str) -> Result<Vec<Entry>, Vec<Problem>> {
    let mut reader = Reader {
        line_ends: text.match_indices('\n').map(|(offset, _)| offset).collect(),
        problems: Vec::new(),
    };
    let entries = match DeTable::parse(text) {
        Ok(document) => reader.document(document.get_ref()),
        Err(error) => {
            let offset = error.span().map_or(0, |span| span.start);
            let line = text
                .lines()
                .nth(reader.line(offset) - 1)
                .unwrap_or_default()
                .trim();
            let advice = if line.contains("order.by") && !line.starts_with('"') {
                "; beside elastic.order, write \"elastic.order.by\" in quotes"
            } else {
                ""
            };
            reader.reject(
                offset,
                format!("not valid TOML: {}{advice}", error.message().trim()),
            );
            Vec::new()
        }
    };
    if reader.problems.is_empty() {
        Ok(entries)
    } else {
        Err(reader.problems)
    }
}

struct Reader {
    /// The offset of each line feed.
    line_ends: Vec<usize>,
    problems: Vec<Problem>,
}

/// A value under its dotted name, however the file nests it.
struct Assignment<'a> {
    offset: usize,
    name: String,
    value: &'a DeValue<'a>,
}

impl Reader {
    fn line(&self, offset: usize) -> usize {
        1 + self.line_ends.partition_point(|end| *end < offset)
    }

    fn reject(&mut self, offset: usize, text: String) {
        let line = Some(self.line(offset));
        self.problems.push(Problem { line, text });
    }

    fn document(&mut self, document: &DeTable<'_>) -> Vec<Entry> {
        // With --prune, a file that a failed command has left empty would disable all groups.
        if document.is_empty() {
            self.reject(
                0,
                format!("the file is empty; one without any group has the line [{GROUPS}]"),
            );
        }
        let mut entries = Vec::new();
        for (key, value) in document {
            match value.get_ref() {
                DeValue::Table(groups) if key.get_ref() == GROUPS => {
                    for (group, settings) in groups {
                        entries.extend(self.entry(group.get_ref(), group.span().start, settings.get_ref()));
                    }
                }
                _ => self.reject(
                    key.span().start,
                    format!(
                        "`{}` is not expected here: each group is a table such as [{GROUPS}.billing]",
                        key.get_ref()
                    ),
                ),
            }
        }
        entries
    }

    fn entry(&mut self, group: &str, offset: usize, settings: &DeValue<'_>) -> Option<Entry> {
        if group.is_empty() || group.len() > GROUP_ID_BYTES_MAX {
            self.reject(
                offset,
                format!(
                    "a group id has 1 to {GROUP_ID_BYTES_MAX} bytes, not {}",
                    group.len()
                ),
            );
            return None;
        }
        let DeValue::Table(settings) = settings else {
            self.reject(
                offset,
                format!("`{group}` is not a table: each group is one, such as [{GROUPS}.billing]"),
            );
            return None;
        };
        let mut entry = Entry {
            group: group.to_owned(),
            line: self.line(offset),
            ..Entry::default()
        };
        let mut assignments = Vec::new();
        flatten("", settings, &mut assignments);
        assignments.sort_by_key(|assignment| assignment.offset);
        let mut names = BTreeSet::new();
        for assignment in &assignments {
            let added = if names.insert(&assignment.name) {
                entry.add(assignment)
            } else {
                Err(format!("`{}` is set twice", assignment.name))
            };
            if let Err(why) = added {
                self.reject(assignment.offset, format!("group \"{group}\": {why}"));
            }
        }
        Some(entry)
    }
}

/// Collects the values of a table. The recursion is bounded, since the parser rejects deep nesting.
fn flatten<'a>(prefix: &str, table: &'a DeTable<'a>, assignments: &mut Vec<Assignment<'a>>) {
    for (key, value) in table {
        let name = format!("{prefix}{}", key.get_ref());
        match value.get_ref() {
            DeValue::Table(inner) if !inner.is_empty() => flatten(&format!("{name}."), inner, assignments),
            value => assignments.push(Assignment {
                offset: key.span().start,
                name,
                value,
            }),
        }
    }
}

impl Entry {
    fn add(&mut self, Assignment { name, value, .. }: &Assignment<'_>) -> Result<(), String> {
        match (name.as_str(), value) {
            (VOUCH, DeValue::Boolean(is_set)) => self.vouch = *is_set,
            (FORCE, DeValue::Boolean(is_set)) => self.force = *is_set,
            (VOUCH | FORCE, _) => return Err(format!("`{name}` must be true or false")),
            (Brakes::SUSPENDED | Brakes::UNTIL, _) => {
                return Err(format!(
                    "`{name}` is not for a file; use `anabranch group suspend` and `anabranch group continue`"
                ));
            }
            (recorded, _)
                if OrderSettings::RECORDED.contains(&recorded) || recorded == FileLimits::SETTING =>
            {
                return Err(format!(
                    "`{name}` is not for a file, since the broker writes it; remove it"
                ));
            }
            (RELEASED, _) => {
                return Err(format!(
                    "`{name}` is not for a file; use `anabranch group release`"
                ));
            }
            _ => {
                let key = config::find(Scope::Group, name).map_err(|unknown| {
                    let is_short = config::lookup(Scope::Group, &format!("elastic.{name}")).is_some();
                    let short = is_short.then(|| {
                        format!("`{name}` is not a group configuration; did you mean `elastic.{name}`?")
                    });
                    short
                        .or_else(|| self.unquoted_id(name, value))
                        .unwrap_or_else(|| unknown.message().to_owned())
                })?;
                let text = text_of(key, value)?;
                key.check(&text).map_err(|wrong| wrong.message().to_owned())?;
                if [Brakes::KEYS, Brakes::TOPICS].contains(&key.name)
                    && Brakes::given_parts(name, &text)
                        .values()
                        .any(|brake| brake.is_suspended)
                {
                    return Err(format!(
                        "`{name}` takes only limits here, since a suspension is not for a file; use `anabranch group suspend`"
                    ));
                }
                self.settings.insert(name.clone(), text);
            }
        }
        Ok(())
    }

    /// Explains an unknown name that is the rest of a group id with dots, alone or before a setting.
    fn unquoted_id(&self, name: &str, value: &DeValue<'_>) -> Option<String> {
        let mut dots = name.match_indices('.').map(|(offset, _)| offset);
        let setting = dots.find(|dot| config::lookup(Scope::Group, &name[dot + 1..]).is_some());
        let end = setting.or(value.is_table().then_some(name.len()))?;
        let id = quoted(&format!("{}.{}", self.group, &name[..end]));
        Some(format!(
            "`{name}` is not a group configuration; if the group's id has dots, write [{GROUPS}.{id}]"
        ))
    }
}

/// Returns a value as the broker takes it, if it has the type of its setting.
fn text_of(key: &ConfigKey, value: &DeValue<'_>) -> Result<String, String> {
    let (text, expected) = match key.kind {
        ConfigType::Boolean => (
            value.as_bool().map(|is_set| is_set.to_string()),
            "true or false, without quotes",
        ),
        ConfigType::Short | ConfigType::Int | ConfigType::Long => {
            let number = value.as_integer().map(|number| {
                let plain = i64::from_str_radix(number.as_str(), number.radix());
                plain.map_or_else(|_| number.to_string(), |plain| plain.to_string())
            });
            (number, "a whole number, without quotes")
        }
        ConfigType::List => {
            let words = value.as_array().and_then(|words| {
                words
                    .iter()
                    .map(|word| word.get_ref().as_str())
                    .collect::<Option<Vec<_>>>()
            });
            (
                words.map(|words| words.join(",")),
                "a list of texts in quotes, such as [\"a\", \"b\"]",
            )
        }
        _ => (
            value.as_str().map(|text| text.trim().to_owned()),
            "a text in quotes",
        ),
    };
    text.ok_or_else(|| format!("`{}` must be {expected}", key.name))
}

/// Returns a stored value with the type of its setting. JSON writes these types as TOML does.
pub(super) fn typed(name: &str, text: &str) -> serde_json::Value {
    match config::lookup(Scope::Group, name).map(|key| key.kind) {
        Some(ConfigType::Boolean) => text.eq_ignore_ascii_case("true").into(),
        Some(ConfigType::Short | ConfigType::Int | ConfigType::Long) => {
            text.parse::<i64>().map_or_else(|_| text.into(), Into::into)
        }
        Some(ConfigType::List) => {
            let words = text.split(',').map(str::trim).filter(|word| !word.is_empty());
            BTreeSet::from_iter(words).into_iter().collect()
        }
        _ => text.into(),
    }
}

/// Returns a text as a TOML string.
pub(super) fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}
