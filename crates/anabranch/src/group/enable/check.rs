//! Runs the checks of `group enable` for one group or many. It stores nothing and prints nothing.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use anabranch_advice::enabling::{GroupFacts, accept_value, labelled};
use anabranch_advice::survey::Approval;
use anabranch_core::elastic::SignKind;
use anabranch_core::elastic::names::is_changelog;
use anabranch_ordering::{OrderBy, OrderSettings, SETTING};
use anabranch_server::admin::outlook::CheckedItem;

use super::records::{Question, Samples};
use super::refusal::Refusal;
use crate::client::{
    Admin, AdminUrl, ApiError, ConfigChange, ConfigEntry, Connection, GroupDescription, TopicPartition,
};
use crate::evidence::{MemberSigns, RecordReport, stored_accept, stored_order_by, topics_of};
use crate::failure::{Failure, Outcome};
use crate::group::{connector, existing};
use crate::programs;

pub(super) const MODE: &str = "slices";
const CONNECTOR_KEY: &str = "elastic.connector";

/// How a group is to be enabled.
#[derive(Debug, Default)]
pub(in crate::group) struct Wanted {
    pub(in crate::group) group: String,
    /// Whether `elastic.order` is to be `none`, and not `key`.
    pub(in crate::group) is_unordered: bool,
    /// Empty if none is given.
    pub(in crate::group) order_by: OrderBy,
    pub(in crate::group) schema_registry: Option<String>,
    pub(in crate::group) accept: BTreeSet<SignKind>,
    pub(in crate::group) connector: Option<String>,
    pub(in crate::group) vouch: bool,
    pub(in crate::group) force: bool,
    pub(in crate::group) strict: bool,
    pub(in crate::group) approves_messages: bool,
    /// Whether the stored ordering keys, connector and accepted signs stay where none are given.
    pub(in crate::group) keeps_stored: bool,
}

/// The result of the checks.
#[derive(Debug)]
pub(in crate::group) struct Checked {
    /// The mode, the order, and the ordering keys, accepted signs and connector as far as they have or had a value.
    pub(in crate::group) changes: Vec<ConfigChange>,
    /// The settings that say where the ordering keys were tried, as far as they change.
    pub(in crate::group) recorded: Vec<ConfigChange>,
    /// The group's present settings.
    pub(in crate::group) before: Vec<ConfigEntry>,
    /// Why the changes must not be stored.
    pub(in crate::group) refusal: Option<Refusal>,
    /// False only if the group is known not to exist.
    pub(in crate::group) exists: bool,
    /// The ordering keys, with numbers for the names of Protobuf fields.
    pub(super) order_by: OrderBy,
    pub(super) accepted: BTreeSet<SignKind>,
    /// Its signs include those in the topics and the members.
    pub(super) report: RecordReport,
    /// Why the behaviour of the members is not known.
    pub(super) members_unchecked: Option<String>,
    pub(super) checked_items: Vec<CheckedItem>,
    /// What is known of the connector; `None` without one.
    pub(super) connector: Option<String>,
}

/// What the checks of several groups share.
pub(in crate::group) struct Checker<'a> {
    admin: &'a Admin,
    /// Enabling needs no permission to describe a group, so a failure to do that is kept.
    groups: BTreeMap<String, Outcome<Option<GroupDescription>>>,
    /// The topics in which each group has committed; absent if its offsets cannot be read.
    committed_topics: BTreeMap<String, BTreeSet<String>>,
    configs: BTreeMap<String, Result<Vec<ConfigEntry>, ApiError>>,
    changelogs: OnceCell<Vec<String>>,
    members: MemberSigns<'a>,
    samples: Samples<'a>,
}

impl<'a> Checker<'a> {
    /// Describes the groups that will be checked, and reads their offsets and settings.
    pub(in crate::group) fn new(
        admin: &'a Admin,
        connection: &'a Connection,
        url: &'a AdminUrl,
        groups: &[String],
    ) -> Outcome<Self> {
        let described = admin.describe_many(groups)?.into_iter().map(|(id, described)| {
            let found = existing(&id, described);
            (id, found)
        });
        let configs = BTreeMap::from_iter(admin.group_configs(groups)?);
        let groups = BTreeMap::from_iter(described);
        let known = groups.iter().filter(|(_, found)| matches!(found, Ok(Some(_))));
        let mut committed_topics = BTreeMap::new();
        let mut lowest = BTreeMap::<TopicPartition, u64>::new();
        for (id, offsets) in admin.committed_many(&Vec::from_iter(known.map(|(id, _)| id.clone())))? {
            let Ok(offsets) = offsets else { continue };
            committed_topics.insert(id, offsets.iter().map(|one| one.at.topic.clone()).collect());
            for one in offsets {
                let offset = lowest.entry(one.at).or_insert(u64::MAX);
                *offset = (one.offset.max(0) as u64).min(*offset);
            }
        }
        Ok(Self {
            admin,
            groups,
            committed_topics,
            configs,
            changelogs: OnceCell::new(),
            members: MemberSigns::new(url),
            samples: Samples::new(admin, connection, lowest),
        })
    }

    /// Returns the description of a group; `None` if it does not exist or may not be described.
    pub(super) fn description(&self, group: &str) -> Option<&GroupDescription> {
        self.groups.get(group)?.as_ref().ok()?.as_ref()
    }

    /// Checks one of the groups that were given to [`Self::new`]. Fails for what no further flag would mend.
    pub(in crate::group) fn check(&mut self, wanted: &Wanted) -> Outcome<Checked> {
        let group = &wanted.group;
        if wanted.is_unordered && !wanted.order_by.is_empty() {
            return Err(Failure::usage(
                "--order none keeps no order, and --order-by keeps one; give one of them",
            ));
        }
        let before = self.configs.get(group).cloned().unwrap_or(Ok(Vec::new()));
        let before =
            before.map_err(|error| error.failure(&format!("read the settings of group \"{group}\"")))?;
        let kept = if wanted.keeps_stored { &before[..] } else { &[] };
        let mut refusal = Refusal::default();
        let class = wanted
            .connector
            .as_deref()
            .or_else(|| value_of(kept, CONNECTOR_KEY));
        let connector = self.check_connector(wanted, class, &mut refusal)?;

        let question = self.question(wanted, &stored_order_by(kept));
        let sampled = self.samples.get(&question)?;
        let mut report = sampled.report.clone();
        if let Some(trial) = &sampled.failed_trial {
            if trial.is_topic_missing && !wanted.force {
                let hint = format!(
                    "{}. Nothing was changed; if it comes later, add --force",
                    trial.hint
                );
                return Err(Failure::from(trial.clone()).hint(hint));
            }
            if !wanted.force {
                refusal.needs_force = true;
                refusal.reasons.push(format!("{}; {}", trial.message, trial.hint));
            }
        }
        let stored = OrderSettings::read(|name| value_of(&before, name));
        report.leave_later_topics(&stored.clone().with_order_by(sampled.order_by.clone()));
        let recorded = recorded(wanted, &before, &report, &sampled.order_by)?;
        self.note_unknown_topics(wanted, &sampled.order_by, &mut report);
        if !wanted.is_unordered {
            let dropped = dropped_entries(stored.order_by(), &sampled.order_by);
            report.signs.remarks.extend(dropped);
        }

        let found = self.description(group);
        let seen = self.members.read(self.admin, group, found);
        let changelogs = self.changelogs.get_or_init(|| {
            let names = self.admin.topic_names().unwrap_or_default().into_iter();
            names.filter(|name| is_changelog(name)).collect()
        });
        let members = found.iter().flat_map(|found| &found.members);
        let facts = GroupFacts {
            id: group,
            topics: sampled.evidence.facts_of(&question.topics),
            client_ids: members.map(|member| member.client_id.as_str()).collect(),
            assignor: found.map_or("", |found| found.assignor.as_str()),
            changelogs: changelogs.iter().map(String::as_str).collect(),
            has_connector: class.is_some(),
            reported: seen.signs,
            are_members_seen: seen.unchecked.is_none(),
        };
        report.signs.lasting.extend(facts.signs());

        let accepted = &stored_accept(kept) | &wanted.accept;
        refusal.accept = report.signs.to_accept(&accepted);
        refusal
            .reasons
            .extend(report.signs.refusing(&accepted).map(labelled));
        if wanted.strict {
            let reasons = report.strict_reasons(&accepted);
            refusal.fails_strict = !reasons.is_empty();
            refusal
                .reasons
                .extend(reasons.iter().map(|why| format!("--strict: {why}")));
        }
        Ok(Checked {
            changes: changes(wanted, &before, &sampled.order_by, &accepted, class),
            recorded,
            refusal: (!refusal.reasons.is_empty()).then_some(refusal),
            exists: !matches!(self.groups.get(group), Some(Ok(None))),
            order_by: sampled.order_by.clone(),
            accepted,
            report,
            members_unchecked: seen.unchecked,
            checked_items: seen.checked_items,
            connector,
            before,
        })
    }

    /// Returns what is known of the group's connector, and adds to `refusal` what a Kafka Connect sink lacks.
    fn check_connector(
        &self,
        wanted: &Wanted,
        class: Option<&str>,
        refusal: &mut Refusal,
    ) -> Outcome<Option<String>> {
        let Some(class) = class else {
            if self
                .description(&wanted.group)
                .is_some_and(programs::is_connect_sink)
            {
                refusal.needs_connector = true;
                refusal.reasons.push(
                    "the group belongs to a Kafka Connect sink, whose safety depends on its connector"
                        .to_owned(),
                );
            }
            return Ok(None);
        };
        connector::check_possible(class)?;
        let sentence = connector::sentence(class);
        if wanted.connector.is_some() && connector::needs_vouching(class) && !wanted.vouch {
            refusal.needs_vouch = true;
            refusal.reasons.push(sentence.clone());
        }
        Ok(Some(sentence))
    }

    /// Returns the topics that a group reads, as far as they are known.
    fn topics_read(&self, group: &str) -> BTreeSet<String> {
        let committed = self.committed_topics.get(group).into_iter().flatten();
        self.description(group)
            .map(|found| topics_of(found, committed))
            .unwrap_or_default()
    }

    /// Returns what is to be sampled: the group's topics, and those that its ordering keys name.
    fn question(&self, wanted: &Wanted, stored: &OrderBy) -> Question {
        let is_given = !wanted.order_by.is_empty();
        let order_by = (!wanted.is_unordered).then_some(if is_given { &wanted.order_by } else { stored });
        let mut topics = self.topics_read(&wanted.group);
        let entries = order_by.iter().flat_map(|order_by| order_by.entries());
        topics.extend(entries.filter_map(|(topic, _)| topic.map(str::to_owned)));
        // Groups that share a sample get no figures for their members.
        let only = self.description(&wanted.group).filter(|_| self.groups.len() == 1);
        Question {
            topics,
            order_by: order_by.cloned(),
            is_given,
            schema_registry: wanted.schema_registry.clone(),
            members: only.map_or(0, |found| found.members.len() as u64),
        }
    }

    /// Says why the group's topics are not known, or else which topics with an ordering key it does not read.
    fn note_unknown_topics(&self, wanted: &Wanted, order_by: &OrderBy, report: &mut RecordReport) {
        let read = self.topics_read(&wanted.group);
        let named = || order_by.entries().map(|(topic, _)| topic);
        if !read.is_empty() {
            let others = named().flatten().filter(|topic| !read.contains(*topic));
            report.signs.remarks.extend(
                others.map(|topic| format!("--order-by names topic {topic}, which the group does not read")),
            );
            return;
        }
        let (why, is_new) = match self.groups.get(&wanted.group) {
            Some(Err(failure)) => (failure.message.as_str(), false),
            Some(Ok(Some(_))) => (
                "it shows no subscription and no offset",
                self.committed_topics.contains_key(&wanted.group),
            ),
            _ => ("it does not exist yet", true),
        };
        let mut text = format!("the group's topics are not known: {why}");
        let has_entry_for_all = named().any(|topic| topic.is_none());
        if has_entry_for_all {
            text += ". The ordering key was not tried, and no Protobuf name was resolved; --order-by TOPIC=SOURCE does both";
        }
        // The topics of a new group are taken to be those that its ordering keys name.
        if !is_new || order_by.is_empty() || has_entry_for_all {
            report.unread.push(text.clone());
        }
        report.records_unchecked.push(text);
    }
}

/// Returns the value of a setting, unless it is empty.
fn value_of<'a>(configs: &'a [ConfigEntry], name: &str) -> Option<&'a str> {
    let entry = configs.iter().find(|entry| entry.name == name)?;
    Some(entry.value.as_str()).filter(|value| !value.is_empty())
}

fn changes(
    wanted: &Wanted,
    before: &[ConfigEntry],
    order_by: &OrderBy,
    accepted: &BTreeSet<SignKind>,
    class: Option<&str>,
) -> Vec<ConfigChange> {
    let settings = [
        ("elastic.mode", MODE.to_owned()),
        (
            "elastic.order",
            if wanted.is_unordered { "none" } else { "key" }.to_owned(),
        ),
        (SETTING, order_by.to_string()),
        (SignKind::SETTING, accept_value(accepted)),
        (CONNECTOR_KEY, class.unwrap_or_default().to_owned()),
    ];
    let touched = settings
        .into_iter()
        .filter(|(name, value)| !value.is_empty() || value_of(before, name).is_some());
    Vec::from_iter(touched.map(|(name, value)| ConfigChange {
        name: name.to_owned(),
        value: (!value.is_empty()).then_some(value),
    }))
}

/// Returns the changes that record the trial of the ordering keys.
fn recorded(
    wanted: &Wanted,
    before: &[ConfigEntry],
    report: &RecordReport,
    order_by: &OrderBy,
) -> Outcome<Vec<ConfigChange>> {
    let is_known = |name: &str| before.iter().any(|entry| entry.name == name);
    if wanted.approves_messages {
        if !OrderSettings::RECORDED.into_iter().all(is_known) {
            let failure = Failure::failed("--approve-messages needs a broker of 0.10.0 or later");
            return Err(failure.hint("upgrade it first"));
        }
        if report.trials.values().all(|trial| trial.messages.all.is_empty()) {
            let text = "--approve-messages: no sampled record has its ordering key in a Protobuf message that it names";
            return Err(Failure::failed(text).hint("nothing was changed; leave out the flag"));
        }
    }
    let approval = Approval {
        accepted: &wanted.accept,
        has_all_messages: wanted.approves_messages,
    };
    let stored = OrderSettings::read(|name| value_of(before, name));
    let mut settings = report.recorded(&stored, order_by, approval);
    // An older broker would reject them.
    settings.retain(|(name, _)| is_known(name));
    Ok(Vec::from_iter(settings.into_iter().map(|(name, value)| {
        ConfigChange {
            name: name.to_owned(),
            value: Some(value),
        }
    })))
}

/// Returns a remark for each stored ordering key that the new setting leaves without a successor.
fn dropped_entries(stored: &OrderBy, new: &OrderBy) -> Vec<String> {
    let is_covered = |topic| new.entries().any(|(other, _)| other.is_none() || other == topic);
    let dropped = stored.entries().filter(|(topic, _)| !is_covered(*topic));
    Vec::from_iter(dropped.map(|(topic, key)| {
        format!(
            "--order-by replaces all ordering keys, so {} is no longer ordered by {key}",
            topic.unwrap_or("any other topic")
        )
    }))
}
