//! The limits that a file puts on keys, topics and partitions.
//!
//! They are appended to the group's brakes, so that the broker itself keeps what an operator has set, even meanwhile. That
//! is a second request, since a key can have a limit only once its group is enabled.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_advice::survey::SurveyedRecord;
use anabranch_core::config::Values;
use anabranch_core::group::{Brakes, Part, PartBrake};
use anabranch_ordering::{OrderingKey, slot_of};
use anabranch_wire::slot::slot_of_key;

use super::file::FORCE;
use super::plan::{Change, Present};
use super::{GroupPlan, Problem, order_by};
use crate::client::{Admin, AdminUrl, Connection};
use crate::evidence::{self, SAMPLE_BYTES, Scope, topics_of};
use crate::failure::{Failure, Outcome};

pub(super) const SETTINGS: [&str; 2] = [Brakes::KEYS, Brakes::TOPICS];

/// The most keys that a problem names.
const NAMED_MAX: usize = 5;

pub(super) type Parts = BTreeMap<Part, PartBrake>;

fn parts_in(settings: &Values, name: &str) -> Parts {
    Brakes::parts_in(name, settings.get(name).map_or("", String::as_str))
}

/// Reads the keys that have a brake from the HTTP listener, since the group's settings do not show them.
pub(super) fn read_keys(url: &AdminUrl, group: &str) -> Outcome<Parts> {
    let parts = url.open()?.brakes(group)?.parts.into_iter();
    let keys = parts.filter(|part| part.name.topic.is_none()).map(|part| {
        let brake = PartBrake {
            is_suspended: part.suspended,
            records_per_second: part.records_per_second,
        };
        Some((Part::Key(part.name.key?.into_bytes()), brake))
    });
    keys.collect::<Option<_>>().ok_or_else(|| {
        Failure::failed(format!(
            "cannot compare the keys of group \"{group}\" with the file"
        ))
        .hint(format!(
            "{} needs Read on the group's topics; no group was changed",
            Brakes::KEYS
        ))
    })
}

impl Present {
    /// Returns the parts that have a brake by one setting; `None` for keys that were not read.
    fn parts(&self, name: &str) -> Option<Parts> {
        if name == Brakes::KEYS && self.own.contains_key(name) {
            return self.keys.clone();
        }
        Some(parts_in(&self.own, name))
    }

    /// Returns, for each of the two settings, the limits of a file that are new or lower than the present ones.
    pub(super) fn added_limits(&self, listed: &Values) -> Vec<Change> {
        Vec::from_iter(SETTINGS.into_iter().filter_map(|name| {
            let mut present = self.parts(name).unwrap_or_default();
            let mut added = parts_in(listed, name);
            added.retain(|part, limit| present.get(part).is_none_or(|brake| brake.with(*limit) != *brake));
            present.retain(|part, _| added.contains_key(part));
            present.values_mut().for_each(|brake| brake.is_suspended = false);
            (!added.is_empty()).then(|| Change {
                name: name.to_owned(),
                from: Some(Brakes::parts_text(&present)).filter(|text| !text.is_empty()),
                to: Some(Brakes::parts_text(&added)),
            })
        }))
    }

    /// Returns whether a part has a brake that a file lacks.
    pub(super) fn has_other_brakes(&self, listed: &Values) -> bool {
        SETTINGS.into_iter().any(|name| {
            let listed = parts_in(listed, name);
            let is_other = |(part, brake): (Part, PartBrake)| {
                listed.get(&part).is_none_or(|limit| limit.with(brake) != *limit)
            };
            self.parts(name)
                .is_none_or(|parts| parts.into_iter().any(is_other))
        })
    }
}

/// Returns a problem for each key that gets its first limit, and has the same slot as another in a sample of the group's
/// records. The broker's own sample cannot serve: the file may change the ordering key.
pub(super) fn check_neighbours(
    admin: &Admin,
    connection: &Connection,
    group: &GroupPlan<'_>,
) -> Outcome<Vec<Problem>> {
    let Some(entry) = group.entry.filter(|entry| !entry.force) else {
        return Ok(Vec::new());
    };
    let present = group.present.parts(Brakes::KEYS).unwrap_or_default();
    let listed = parts_in(&entry.settings, Brakes::KEYS);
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
    let mut scope = scope_of(admin, group.group)?;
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
                neighbours.entry(key).or_default().insert(shown(&other));
            }
        }
    }
    problems.extend(neighbours.into_iter().map(|(key, others)| {
        let named = Vec::from_iter(others.into_iter().take(NAMED_MAX)).join(", ");
        group.problem(&format!(
            "key {} has the same slot as {named}, which would be limited with it; {remedy}",
            shown(key)
        ))
    }));
    Ok(problems)
}

fn shown(key: &[u8]) -> String {
    format!("{:?}", String::from_utf8_lossy(key))
}

fn key_of(record: &SurveyedRecord, order_by: Option<&OrderingKey>) -> Option<Vec<u8>> {
    let Some(order_by) = order_by else {
        return record.part(anabranch_ordering::Part::Key).map(<[u8]>::to_vec);
    };
    let mut sources = order_by.sources().iter();
    sources.find_map(|source| Some(record.extract(source).ok()?.into_owned()))
}

/// Returns the topics of a group, and where its backlog begins. Both are empty if it does not exist.
fn scope_of(admin: &Admin, group: &str) -> Outcome<Scope> {
    let Some(found) = crate::group::find(admin, group)? else {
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
