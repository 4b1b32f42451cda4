//! `anabranch group config` and `anabranch cluster config`: show and change the settings that a running broker stores.

use anabranch_core::config::{GroupPattern, Source};
use anabranch_core::group::Brakes;
use anabranch_wire::ErrorCode;
use serde::Serialize;

use crate::client::{Admin, ApiError, ConfigChange, ConfigEntry, ConfigOwner};
use crate::failure::{Failure, Outcome};
use crate::output::{self, Format, Table};
use crate::topic::assignment;

/// The source of a group's setting that its topics decide, and else the broker.
const INHERITED: &str = "inherited";

/// The settings to change.
#[derive(Debug, clap::Args)]
pub(crate) struct Changes {
    /// Settings to store, all or none. Without any change, all settings are shown.
    #[arg(value_name = "KEY=VALUE", value_parser = assignment)]
    set: Vec<(String, String)>,
    /// Remove the stored value of a setting; may be given several times.
    #[arg(long, value_name = "KEY")]
    unset: Vec<String>,
}

impl Changes {
    pub(crate) fn is_empty(&self) -> bool {
        self.set.is_empty() && self.unset.is_empty()
    }
}

/// A setting with the value in force.
#[derive(Debug, Serialize)]
struct Row {
    name: String,
    value: String,
    source: &'static str,
    /// Whether it is set nowhere, also if it is inherited.
    #[serde(skip)]
    is_default: bool,
}

impl From<ConfigEntry> for Row {
    fn from(entry: ConfigEntry) -> Self {
        let sources = [
            (Source::Group, "group"),
            (Source::Broker, "broker"),
            (Source::ClusterDefault, "cluster-default"),
            (Source::Static, "startup"),
            (Source::Default, "default"),
        ];
        let source = sources
            .into_iter()
            .find(|(source, _)| *source as i32 == entry.source);
        Self {
            name: entry.name,
            value: entry.value,
            source: source.map_or("unknown", |(_, name)| name),
            is_default: entry.source == Source::Default as i32,
        }
    }
}

/// Applies the changes and prints the settings that they name, or prints all settings if there is no change.
pub(crate) fn run(admin: &Admin, owner: ConfigOwner<'_>, changes: &Changes, format: Format) -> Outcome {
    let set = changes
        .set
        .iter()
        .map(|(name, value)| (name, Some(value.clone())));
    let unset = changes.unset.iter().map(|name| (name, None));
    let change = |(name, value): (&String, _)| ConfigChange {
        name: name.clone(),
        value,
    };
    let changes: Vec<ConfigChange> = set.chain(unset).map(change).collect();
    if !changes.is_empty() {
        admin
            .alter_configs_of(owner, &changes)?
            .map_err(|error| failure(&error, owner, "change"))?;
    }
    let entries = admin
        .configs_of(owner)?
        .map_err(|error| failure(&error, owner, "read"))?;
    let is_shown =
        |entry: &ConfigEntry| changes.is_empty() || changes.iter().any(|one| one.name == entry.name);
    let mut rows: Vec<Row> = entries.into_iter().filter(is_shown).map(Row::from).collect();
    if let ConfigOwner::Group(_) = owner {
        inherit(admin, &mut rows)?;
    }
    rows.sort_by(|a, b| a.name.cmp(&b.name));
    for row in &rows {
        if let Some(warning) = GroupPattern::warning_for(&row.name, &row.value) {
            output::note(&format!("warning: {warning}"), format);
        }
    }
    match format {
        Format::Json => output::print_json(&rows),
        Format::Text => {
            let mut table = Table::new(&["SETTING", "VALUE", "FROM"]);
            let has_inherited = rows.iter().any(|row| row.source == INHERITED);
            for row in rows {
                let origin = crate::config::origin_text(&row.name, row.source, row.is_default);
                let is_hidden = row.name == Brakes::KEYS && !row.is_default;
                let value = if is_hidden {
                    "(hidden)".to_owned()
                } else {
                    row.value
                };
                table.row(vec![row.name, value, origin]);
            }
            table.print()?;
            if has_inherited {
                output::say("inherited: the broker's value, which holds unless the topic has its own");
            }
            Ok(())
        }
    }
}

/// Fills in the broker's value where a group has none, because each of its topics may have another.
fn inherit(admin: &Admin, rows: &mut [Row]) -> Outcome {
    if rows.iter().all(|row| !row.value.is_empty()) {
        return Ok(());
    }
    let (_, nodes, _) = admin.describe_cluster()?;
    let Some(broker) = nodes.first().map(|node| ConfigOwner::Broker(node.id)) else {
        return Ok(());
    };
    let entries = admin
        .configs_of(broker)?
        .map_err(|error| failure(&error, broker, "read"))?;
    for row in rows.iter_mut().filter(|row| row.value.is_empty()) {
        if let Some(entry) = entries.iter().find(|entry| entry.name == row.name) {
            row.value.clone_from(&entry.value);
            row.source = INHERITED;
            row.is_default = entry.source == Source::Default as i32;
        }
    }
    Ok(())
}

fn failure(error: &ApiError, owner: ConfigOwner<'_>, verb: &str) -> Failure {
    let (whose, command) = match owner {
        ConfigOwner::Group(id) => (
            format!("group \"{id}\""),
            format!("group config {}", output::argument(id)),
        ),
        ConfigOwner::Broker(id) => (format!("broker {id}"), "cluster config".to_owned()),
    };
    let failure = error.failure(&format!("{verb} the settings of {whose}"));
    if error.is(ErrorCode::InvalidConfig) {
        failure.hint(format!(
            "`anabranch {command}` lists the settings; nothing was changed"
        ))
    } else {
        failure
    }
}
