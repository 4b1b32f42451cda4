//! `anabranch group disable`: turn splitting off for a group, and wait until each partition has one member.

use std::collections::BTreeSet;
use std::time::Duration;

use anabranch_server::admin::model::{Form, Group, Partition};
use serde::Serialize;

use super::waiting::Wait;
use crate::client::{Admin, AdminApi, AdminUrl, ConfigChange, ConfigOwner};
use crate::failure::{Exit, Failure, Outcome};
use crate::output::{self, Format};

const DEFERRAL_WARNING: &str = "this ends the group's deferral: new records wait behind the backlog again";

/// A message names so many partitions.
const NAMED_MAX: usize = 4;

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The group. It need not exist yet, and its members may be running.
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    group: String,
    /// How long to wait for its slices to merge. The broker continues that afterwards.
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = crate::time::parse_duration_ms)]
    wait: u64,
}

#[derive(Debug, Serialize)]
struct Disabled<'a> {
    group: &'a str,
    /// False if the broker has no such group.
    exists: bool,
    /// The partitions in which members keep slice offsets.
    split_partitions: usize,
    /// Why the broker could not be asked whether the slices have merged.
    #[serde(skip_serializing_if = "Option::is_none")]
    unchecked: Option<String>,
}

pub(super) fn run(admin: &Admin, url: &AdminUrl, args: &Args, format: Format) -> Outcome {
    let group = &args.group;
    // Splitting must be turned off also where the HTTP port is out of reach.
    let api = url.open().and_then(|api| match api.group(group) {
        Err(failure) if failure.exit != Exit::NotFound => Err(failure),
        _ => Ok(api),
    });
    let is_deferring = api.as_ref().is_ok_and(|api| api.active_deferral(group).is_some());
    let change = ConfigChange {
        name: "elastic.order".to_owned(),
        value: Some("partition".to_owned()),
    };
    admin
        .alter_configs_of(ConfigOwner::Group(group), &[change])?
        .map_err(|error| error.failure(&format!("disable group \"{group}\"")))?;
    if is_deferring {
        output::note(DEFERRAL_WARNING, format);
    }
    let in_force = format!(
        "the group stays disabled, and its slices go on merging; `{}` waits for that again",
        output::group_command("disable", group, &(url.broker_flags() + &url.listener_flag()))
    );
    let wait = Wait {
        url,
        limit: Duration::from_millis(args.wait),
        in_force: &in_force,
        format,
    };
    let api = match api {
        Ok(api) => api,
        Err(failure) => {
            let unchecked = Some(failure.message);
            return Disabled {
                unchecked,
                ..Disabled::of(admin, group)
            }
            .print(format);
        }
    };
    let mut is_announced = false;
    let disabled = wait.until(api, |api, is_over| {
        let found = match api.group(group) {
            Err(unknown) if unknown.exit == Exit::NotFound => return Ok(Some(Disabled::of(admin, group))),
            found => found?,
        };
        let Some(awaited) = awaited(api, &found)? else {
            return Ok(Some(Disabled {
                group,
                exists: true,
                split_partitions: found.partitions.iter().filter(|one| is_split(one)).count(),
                unchecked: None,
            }));
        };
        if is_over {
            let explain =
                output::group_command("explain", group, &(url.broker_flags() + &url.listener_flag()));
            let text = format!("group \"{group}\" is still waiting for {awaited}");
            return Err(Failure::failed(text).hint(format!("`{explain}` names a member that holds that up")));
        }
        if !std::mem::replace(&mut is_announced, true) {
            output::note(&format!("the setting is stored; waiting for {awaited}"), format);
        }
        Ok(None)
    })?;
    disabled.print(format)
}

fn is_split(partition: &Partition) -> bool {
    partition.form == Form::Divided
}

/// Returns what has yet to happen until each partition has one member; `None` if nothing.
fn awaited(api: &AdminApi, found: &Group) -> Outcome<Option<String>> {
    // Another node may have stored the setting.
    if found.elastic.enabled {
        return Ok(Some("the setting to hold at its broker".to_owned()));
    }
    let split = Vec::from_iter(found.partitions.iter().filter(|one| is_split(one)));
    let may_be_unread = split.is_empty() || found.members.is_empty() || {
        let brakes = api.brakes(&found.group)?;
        brakes.suspended || brakes.parts.iter().any(|part| part.suspended)
    };
    let merging = split.into_iter().filter(|one| !has_merged(one, may_be_unread));
    let names = Vec::from_iter(merging.map(|one| format!("{}-{}", one.topic, one.partition)));
    if names.len() > NAMED_MAX {
        return Ok(Some(format!("the slices of {} partitions to merge", names.len())));
    }
    if !names.is_empty() {
        return Ok(Some(format!("the slices of {} to merge", names.join(", "))));
    }
    // A partition has slices only when its owner has revoked the partition.
    Ok(found
        .elastic
        .splitting
        .then(|| "the end of a split that has just begun".to_owned()))
}

/// Returns whether one member has all keys of a split partition. With `may_be_unread` it is enough that none has any.
fn has_merged(partition: &Partition, may_be_unread: bool) -> bool {
    let members = BTreeSet::from_iter(partition.shares.iter().map(|share| &share.member));
    match members.len() {
        0 => may_be_unread,
        1 => partition.transits.is_empty() && partition.loose.is_empty(),
        _ => false,
    }
}

impl<'a> Disabled<'a> {
    /// Returns the result for a group of which no split is known.
    fn of(admin: &Admin, group: &'a str) -> Self {
        Self {
            group,
            exists: !matches!(super::find(admin, group), Ok(None)),
            split_partitions: 0,
            unchecked: None,
        }
    }

    fn print(&self, format: Format) -> Outcome {
        if format == Format::Json {
            return output::print_json(self);
        }
        let group = self.group;
        let mut lines = vec![match &self.unchecked {
            None => format!("Group {group} is disabled: each partition has at most one member."),
            Some(why) => format!(
                "Group {group} is disabled, and any slices merge now. The broker could not be asked when that is done: {why}."
            ),
        }];
        if self.split_partitions > 0 {
            lines.push(format!(
                "So that no offset falls, {} slice offsets until the present members have left.",
                match self.split_partitions {
                    1 => "1 partition keeps".to_owned(),
                    count => format!("{count} partitions keep"),
                }
            ));
        }
        super::release::print_lines(&lines)?;
        if !self.exists {
            output::say(&format!(
                "there is no group \"{group}\" yet; this applies once there is"
            ));
        }
        Ok(())
    }
}
