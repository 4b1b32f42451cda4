//! The rate limits that a file puts on a group, and on its keys, topics and partitions.
//!
//! The broker gets them as one setting, and itself keeps what an operator has set, even meanwhile.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_advice::survey::SurveyedRecord;
use anabranch_core::config::Values;
use anabranch_core::data_format::OWN_SLOTS;
use anabranch_core::group::{Brakes, FileLimits, Part, PartBrake};
use anabranch_core::key_text;
use anabranch_ordering::{OrderingKey, slot_of};
use anabranch_wire::ErrorCode;
use anabranch_wire::slot::slot_of_key;

use super::file::FORCE;
use super::plan::{Change, Plan, Present};
use super::{GroupPlan, Problem, order_by};
use crate::client::{Admin, AdminUrl, Connection};
use crate::evidence::{self, SAMPLE_BYTES, Scope, topics_of};
use crate::failure::Outcome;

/// The most keys that a problem names.
const NAMED_MAX: usize = 5;

/// Stands for the keys of a file that the user may not learn. No file can have it as a value.
pub(super) const HIDDEN: &str = "(hidden)";

fn keys_in(table: &Values) -> BTreeMap<Part, PartBrake> {
    Brakes::given_parts(Brakes::KEYS, table.get(Brakes::KEYS).map_or("", String::as_str))
}

/// Reads the keys that the former file has limited, which needs AlterConfigs on their group. Without that they are
/// [`HIDDEN`], or a failure if `are_needed` for the group.
pub(super) fn read_file_keys(
    admin: &Admin,
    groups: &mut BTreeMap<String, Present>,
    are_needed: impl Fn(&str) -> bool,
) -> Outcome {
    let hiding = Vec::from_iter(groups.iter_mut().filter(|(_, present)| present.limits.hides_keys));
    let names = Vec::from_iter(hiding.iter().map(|(group, _)| (*group).clone()));
    for ((group, present), (_, limits)) in hiding.into_iter().zip(admin.limit_origins(&names, true)?) {
        match limits {
            Ok(limits) => present.limits = limits.ok_or_else(super::older_broker)?,
            Err(error) if are_needed(group) || !error.is(ErrorCode::GroupAuthorizationFailed) => {
                let failure = error.failure(&format!("read the limits on the keys of group \"{group}\""));
                return Err(failure.hint("that needs AlterConfigs on the group; no group was changed"));
            }
            Err(_) => {
                present
                    .limits
                    .listed
                    .insert(Brakes::KEYS.to_owned(), HIDDEN.to_owned());
            }
        }
    }
    Ok(())
}

impl Present {
    /// Adds the change of the file's limits to a plan: for each setting that differs from the former file's, or whose limits
    /// an operator has lifted or raised.
    pub(super) fn plan_limits(&self, table: &Values, plan: &mut Plan) {
        let limits = FileLimits::listed_in(table);
        let table = limits.to_table();
        for name in FileLimits::LISTED {
            let to = table.get(name);
            let present = [self.limits.listed.get(name), self.limits.holding.get(name)];
            if let Some(from) = present.into_iter().find(|from| *from != to) {
                plan.changes.push(Change {
                    name: name.to_owned(),
                    from: from.cloned(),
                    to: to.cloned(),
                });
            }
        }
        plan.limits = plan.changes.iter().any(Change::is_of_limits).then(|| Change {
            name: FileLimits::SETTING.to_owned(),
            from: FileLimits::listed_in(&self.limits.listed).text(),
            to: limits.text(),
        });
    }
}

/// Returns the keys that have a brake, as far as the HTTP listener shows them to this user.
fn braked_keys(url: &AdminUrl, group: &str) -> BTreeMap<Part, PartBrake> {
    let parts = url
        .open()
        .and_then(|api| api.brakes(group))
        .unwrap_or_default()
        .parts;
    let keys = parts.into_iter().filter_map(|part| {
        let brake = PartBrake {
            is_suspended: part.suspended,
            until_ms: None,
            records_per_second: part.records_per_second,
        };
        Some((Part::Key(key_text::parse(&part.name.key?)), brake))
    });
    keys.collect()
}

/// Returns a problem for each key that gets its first limit, and has the same slot as another in a sample of the group's
/// records. The broker's own sample cannot serve: the file may change the ordering key. From data format 11 on the key gets
/// an own slot, and nothing is sampled.
pub(super) fn check_neighbours(
    admin: &Admin,
    connection: &Connection,
    url: &AdminUrl,
    group: &GroupPlan<'_>,
) -> Outcome<Vec<Problem>> {
    let Some(entry) = group.entry.filter(|entry| !entry.force) else {
        return Ok(Vec::new());
    };
    let listed = keys_in(&entry.settings);
    if listed.is_empty()
        || admin
            .instance()?
            .is_some_and(|broker| broker.data_format.current >= OWN_SLOTS)
    {
        return Ok(Vec::new());
    }
    let mut present = keys_in(&group.present.limits.holding);
    if group.present.limits.has_operators_keys && listed.keys().any(|key| !present.contains_key(key)) {
        present.extend(braked_keys(url, group.group));
    }
    // A former limit that this file ends does not excuse a neighbour.
    let former = keys_in(&group.present.limits.listed);
    present.retain(|key, brake| listed.contains_key(key) || brake.is_suspended || !former.contains_key(key));
    let is_new = |part: &&Part| {
        present
            .get(*part)
            .is_none_or(|brake| brake.records_per_second.is_none())
    };
    let new_keys = Vec::from_iter(listed.keys().filter(is_new).filter_map(Part::key));
    if new_keys.is_empty() {
        return Ok(Vec::new());
    }
    let order_by = order_by(&group.plan.after);
    let mut scope = scope_of(admin, group.group, group.exists)?;
    scope.topics.extend(
        order_by
            .entries()
            .filter_map(|(topic, _)| topic.map(str::to_owned)),
    );
    let remedy = format!("to go on all the same, give its table {FORCE} = true");
    let mut problems = Vec::new();
    let mut neighbours = BTreeMap::<&[u8], BTreeSet<String>>::new();
    for (topic, sample) in evidence::read(admin, connection, &scope, SAMPLE_BYTES)
        .survey
        .topics
    {
        if let Some(why) = &sample.error {
            let text = format!(
                "topic {topic} cannot be sampled for other keys in the slots of the limited ones: {why}"
            );
            problems.push(group.problem(&format!("{text}; {remedy}")));
        }
        let by = order_by.of_topic(&topic);
        let slot = |key: &[u8]| by.map_or_else(|| slot_of_key(key), |_| slot_of(Some(key)));
        let found = BTreeSet::from_iter(sample.records.iter().filter_map(|record| key_of(record, by)));
        let free = found.into_iter().filter(|key| {
            let part = Part::Key(key.clone());
            !listed.contains_key(&part) && !present.contains_key(&part)
        });
        for other in free {
            for key in new_keys.iter().filter(|key| slot(key) == slot(&other)) {
                neighbours
                    .entry(key)
                    .or_default()
                    .insert(key_text::quoted(&other));
            }
        }
    }
    problems.extend(neighbours.into_iter().map(|(key, others)| {
        let named = Vec::from_iter(others.into_iter().take(NAMED_MAX)).join(", ");
        group.problem(&format!(
            "key {} has the same slot as {named}, which would be limited with it until `anabranch cluster finalize`; {remedy}",
            key_text::quoted(key)
        ))
    }));
    Ok(problems)
}

fn key_of(record: &SurveyedRecord, order_by: Option<&OrderingKey>) -> Option<Vec<u8>> {
    let Some(order_by) = order_by else {
        return record.part(anabranch_ordering::Part::Key).map(<[u8]>::to_vec);
    };
    let mut sources = order_by.sources().iter();
    sources.find_map(|source| Some(record.extract(source).ok()?.into_owned()))
}

/// Returns the topics of a group, and where its backlog begins. Both are empty if it does not exist.
fn scope_of(admin: &Admin, group: &str, exists: bool) -> Outcome<Scope> {
    let found = match admin.describe_groups(&[group.to_owned()])?.pop() {
        // As in the checks of `group enable`, a group that has yet to come needs no Describe.
        Some((_, Err(error))) if !exists && error.is(ErrorCode::GroupAuthorizationFailed) => None,
        Some((_, described)) => crate::group::existing(group, described)?,
        None => None,
    };
    let Some(found) = found else {
        return Ok(Scope::default());
    };
    let offsets = admin.committed(group)?;
    let offsets =
        offsets.map_err(|error| error.failure(&format!("read the offsets of group \"{group}\"")))?;
    Ok(Scope {
        topics: topics_of(&found, offsets.iter().map(|committed| &committed.at.topic)),
        committed: offsets
            .into_iter()
            .map(|committed| (committed.at, committed.offset.max(0).unsigned_abs()))
            .collect(),
    })
}
