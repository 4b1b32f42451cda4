//! `anabranch group export`: prints the settings of groups as a file for `group apply`.

use std::collections::BTreeMap;

use anabranch_core::config::group::RELEASED;
use anabranch_core::group::{Brakes, FileLimits};
use anabranch_ordering::OrderSettings;
use serde_json::{Value, json};

use super::file::{GROUPS, VOUCH, quoted, typed};
use super::part_limits::HIDDEN;
use super::plan::{CONNECTOR, MODE, ORDER, Present, SLICES, enables, has};
use crate::client::Admin;
use crate::failure::Outcome;
use crate::group::connector;
use crate::output::{self, Format};

/// A group's table.
#[derive(Debug, Default)]
pub(super) struct Exported {
    values: BTreeMap<String, Value>,
    comments: Vec<String>,
}

/// Prints the groups that have settings or are enabled. Applying the output changes nothing, also with `--prune`.
pub(in crate::group) fn run(admin: &Admin, regex: Option<&str>, format: Format) -> Outcome {
    let pattern = regex.map(crate::topic::pattern).transpose()?;
    let mut names = super::all_groups(admin)?;
    names.retain(|group| pattern.as_ref().is_none_or(|pattern| pattern.is_match(group)));
    let mut present = super::read_present(admin, names)?;
    super::part_limits::read_file_keys(admin, &mut present, |_| false)?;
    let shown = present.iter().filter(|(_, present)| {
        !present.own.is_empty() || !present.limits.listed.is_empty() || present.is_enabled()
    });
    let groups = BTreeMap::from_iter(shown.map(|(group, present)| (group.as_str(), Exported::of(present))));
    match format {
        Format::Text => output::print(&toml(&groups)),
        Format::Json => {
            let values =
                BTreeMap::from_iter(groups.iter().map(|(group, exported)| (group, &exported.values)));
            output::print_json(&json!({ GROUPS: values }))
        }
    }
}

impl Exported {
    /// Leaves out what belongs to an incident: a file that had it would bring it back afterwards.
    pub(super) fn of(present: &Present) -> Self {
        let mut settings = present.own.clone();
        let mut comments = Vec::new();
        if present.is_enabled() && !settings.contains_key(ORDER) {
            let order = &present.status.inherited_order;
            comments.push(format!(
                "It is enabled by {ORDER}={order} of its topics or the broker."
            ));
        }
        if has(&settings, Brakes::SUSPENDED, "true") {
            comments.push("Left out: it is suspended.".to_owned());
        }
        let limits = &present.limits;
        if let Some(rate) = limits.operators_rate {
            comments.push(format!(
                "Left out: an operator's rate limit of {rate} records a second."
            ));
        }
        if limits.has_operators_keys {
            comments.push("Left out: an operator's brakes on keys.".to_owned());
        }
        if !limits.operators_topics.is_empty() {
            comments.push(format!(
                "Left out: an operator's brakes on topics, {}.",
                limits.operators_topics
            ));
        }
        if has(&limits.listed, Brakes::KEYS, HIDDEN) {
            comments.push("Its limited keys are shown only with AlterConfigs on the group.".to_owned());
        }
        settings.retain(|name, _| !FileLimits::LISTED.contains(&name.as_str()));
        settings.extend(limits.listed.clone());
        if has(&settings, RELEASED, "true") && has(&settings, MODE, "off") {
            settings.remove(MODE);
            comments.push("Left out: it is released.".to_owned());
        }
        settings.remove(Brakes::SUSPENDED);
        settings.remove(Brakes::UNTIL);
        settings.remove(RELEASED);
        settings.retain(|name, _| !OrderSettings::RECORDED.contains(&name.as_str()));
        // The order implies it.
        if enables(&settings) && has(&settings, MODE, SLICES) {
            settings.remove(MODE);
        }
        let mut values = BTreeMap::from_iter(
            settings
                .iter()
                .map(|(name, text)| (name.clone(), typed(name, text))),
        );
        if settings
            .get(CONNECTOR)
            .is_some_and(|class| !class.is_empty() && connector::needs_vouching(class))
        {
            values.insert(VOUCH.to_owned(), true.into());
        }
        Self { values, comments }
    }
}

pub(super) fn toml(groups: &BTreeMap<&str, Exported>) -> String {
    if groups.is_empty() {
        return format!("[{GROUPS}]\n");
    }
    let tables = groups.iter().map(|(group, exported)| {
        let mut table = format!("[{GROUPS}.{}]\n", key(group));
        table.extend(exported.comments.iter().map(|comment| format!("# {comment}\n")));
        table.extend(
            exported
                .values
                .iter()
                .map(|(name, value)| format!("{} = {value}\n", key(name))),
        );
        table
    });
    // TOML allows no DEL in a string, and JSON leaves it.
    output::without_controls(&Vec::from_iter(tables).join("\n"))
}

/// Returns a name as a TOML key, in quotes if it needs them.
fn key(name: &str) -> String {
    if name
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || "_-".contains(c))
    {
        name.to_owned()
    } else {
        quoted(name)
    }
}
