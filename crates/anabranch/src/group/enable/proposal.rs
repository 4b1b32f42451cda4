//! What `group explain` says of a group that is not enabled, that a sign keeps from being split, or that has a loud tenant.

use std::cell::OnceCell;

use anabranch_advice::enabling::{Signs, accept_value, gives_up_order, is_about_keys, labelled};
use anabranch_advice::survey::{LoudTenant, TENANT_BACKLOG_MIN};
use anabranch_server::admin::model::{Form, Group, GroupSign, Health};
use serde::Deserialize;

use crate::client::{AdminApi, AdminUrl};
use crate::evidence::tenant_flags;
use crate::output::group_command;

/// The part of the route `signs` that decides the command.
#[derive(Deserialize)]
struct Examined {
    order: String,
    lasting_signs: Vec<GroupSign>,
    connector_problem: Option<String>,
    passes_strict: bool,
    tenant: Option<LoudTenant>,
}

/// The broker's sample of a group's records. It is requested at its first use, and only once.
pub(in crate::group) struct Sample<'a> {
    api: &'a AdminApi,
    group: &'a str,
    examined: OnceCell<Option<Examined>>,
}

impl<'a> Sample<'a> {
    pub(in crate::group) fn new(api: &'a AdminApi, group: &'a str) -> Self {
        Self {
            api,
            group,
            examined: OnceCell::new(),
        }
    }

    /// Returns what the broker has found; `None` if the request has failed.
    fn examined(&self) -> Option<&Examined> {
        let ask = || self.api.ask_about_group(self.group, "signs", &[]).ok();
        self.examined.get_or_init(ask).as_ref()
    }

    /// Returns the tenant with most of a consumer group's backlog. A deferral would not survive its command.
    pub(in crate::group) fn tenant(&self, health: &Health) -> Option<&LoudTenant> {
        let has_two_lags = health.deferral.is_some() || health.apart.is_some();
        if health.unread < TENANT_BACKLOG_MIN || health.enabled.is_none() || has_two_lags {
            return None;
        }
        self.examined()?.tenant.as_ref()
    }

    /// Returns the sentences on that tenant, and the command that lets the other tenants pass it.
    pub(in crate::group) fn tenant_lines(&self, health: &Health, url: &AdminUrl) -> Vec<String> {
        let Some(tenant) = self.tenant(health) else {
            return Vec::new();
        };
        let command = group_command("enable", self.group, &(tenant_flags(tenant) + &flags(url)));
        let mut lines = tenant.sentences.clone();
        lines.push(format!("  {command}"));
        lines
    }
}

/// Says that the group is not enabled, and what becomes of an earlier split. `group` is `None` if the broker knows only
/// its offsets.
pub(in crate::group) fn state_lines(health: &Health, group: Option<&Group>, url: &AdminUrl) -> Vec<String> {
    let is_split = |group: &&Group| group.partitions.iter().any(|one| one.form == Form::Divided);
    let Some(group) = group.filter(is_split) else {
        return vec!["It is not enabled, so it is not split, and reads as on Kafka.".to_owned()];
    };
    let mut lines = vec![
        "It is not enabled, so no new split is made, and the slices of an earlier one merge at one member."
            .to_owned(),
    ];
    if health.keeps_slice_offsets {
        let mut text = "Its members keep slice offsets until they leave, so that no offset falls.".to_owned();
        if health.custody.is_some() {
            let release = group_command("release", &group.group, &flags(url));
            text = format!(
                "{text} This node holds the group meanwhile. If the application can bear offsets that fall, `{release}` ends that."
            );
        }
        lines.push(text);
    }
    lines
}

/// Returns whether a group has a sign that stops its splits, or would once it is enabled.
pub(in crate::group) fn has_stopping_sign(health: &Health) -> bool {
    let refusing = health.signs.iter().filter(|sign| !sign.accepted);
    refusing
        .filter_map(GroupSign::sign)
        .any(|sign| sign.kind.stops_splits())
}

/// Returns the command that enables a group, after what to decide for it. The broker samples the records for that.
pub(in crate::group) fn command_lines(sample: &Sample<'_>, url: &AdminUrl) -> Vec<String> {
    let group = sample.group;
    let found = sample.examined();
    let is_unordered = found.is_some_and(|found| found.order == "none");
    let order = if is_unordered { " --order none" } else { "" };
    let command = |own: &str| group_command("enable", group, &format!("{order}{own}{}", flags(url)));
    let dry_run = command(" --dry-run");
    let unchecked = || {
        vec![format!(
            "To split it, begin with `{dry_run}`, which prints the safety checklist and the signs against a split."
        )]
    };
    let Some(found) = found else {
        return unchecked();
    };
    if let Some(problem) = &found.connector_problem {
        return vec![format!("Before it can be split: {problem}.")];
    }
    let refusing = found.lasting_signs.iter().filter(|sign| !sign.accepted);
    let signs = Signs {
        lasting: refusing.filter_map(GroupSign::sign).collect(),
        remarks: Vec::new(),
    };
    let condition = format!("If its application passes the safety checklist, which `{dry_run}` prints");
    if signs.lasting.is_empty() {
        if !found.passes_strict {
            return unchecked();
        }
        return vec![format!("{condition}, run `{}`.", command(""))];
    }
    let kinds = signs.to_accept(&[].into());
    let mut lines = vec!["These signs speak against a split:".to_owned()];
    lines.extend(signs.lasting.iter().map(|sign| format!("  - {}", labelled(sign))));
    if kinds.iter().any(|kind| is_about_keys(*kind)) {
        lines.push(
            "The dry run may propose ordering keys. If the records need no order at all, use --order none."
                .to_owned(),
        );
    }
    if kinds.iter().any(|kind| gives_up_order(*kind)) {
        lines.push(format!(
            "Only you can give up that order. Begin with `{dry_run}`."
        ));
        return lines;
    }
    lines.push(format!(
        "{condition}, and its code shows that each sign is harmless, run `{}`.",
        command(&format!(" --accept {}", accept_value(&kinds)))
    ));
    lines
}

fn flags(url: &AdminUrl) -> String {
    url.broker_flags() + &url.listener_flag()
}
