//! Samples the records of the group that is being enabled.

use anabranch_ordering::{OrderBy, Source};

use crate::client::{Admin, Connection, GroupDescription};
use crate::evidence::{self, Evidence, RecordReport, SAMPLE_BYTES, Scope, topics_of};
use crate::failure::Outcome;

/// What no sample can show of an ordering key with Protobuf field numbers.
const LATER_MESSAGES: &str = "the ordering key has Protobuf field numbers, and a message type that comes later may use them \
    for other fields, so that its records are misordered. The broker reports such a type only if it is in the same schema, \
    or if the broker has schema.registry.url. Order by a header if a topic may get another type";

/// The sample of a group's topics, and of those that its ordering keys name.
pub(super) struct GroupRecords {
    pub(super) evidence: Evidence,
    scope: Scope,
    members: u64,
    /// Why the group's own topics are not known.
    unknown: Option<String>,
    /// Whether the group is known to read no topic yet.
    is_new: bool,
    /// Topics with an ordering key that the group does not read.
    unread: Vec<String>,
}

impl GroupRecords {
    /// Reads what it may: enabling a group needs no permission to describe it, or to read its topics.
    pub(super) fn read(
        admin: &Admin,
        connection: &Connection,
        found: &Outcome<Option<GroupDescription>>,
        order_by: &OrderBy,
    ) -> Self {
        let mut scope = Scope::default();
        let mut members = 0;
        let mut is_new = found.is_ok();
        let unknown = match found {
            Ok(Some(group)) => {
                if let Ok(Ok(offsets)) = admin.committed(&group.group) {
                    scope.committed = offsets
                        .into_iter()
                        .map(|one| (one.at, one.offset.max(0) as u64))
                        .collect();
                } else {
                    is_new = false;
                }
                scope.topics = topics_of(group, scope.committed.keys().map(|at| &at.topic));
                members = group.members.len() as u64;
                scope
                    .topics
                    .is_empty()
                    .then(|| "it shows no subscription and no offset".to_owned())
            }
            Ok(None) => Some("it does not exist yet".to_owned()),
            Err(failure) => Some(failure.message.clone()),
        };
        let mut unread = Vec::new();
        for topic in order_by.entries().filter_map(|(topic, _)| topic) {
            if scope.topics.insert(topic.to_owned()) && unknown.is_none() {
                unread.push(topic.to_owned());
            }
        }
        Self {
            evidence: evidence::read(admin, connection, &scope, SAMPLE_BYTES),
            scope,
            members,
            unknown,
            is_new,
            unread,
        }
    }

    pub(super) fn report(&self, order_by: &OrderBy) -> RecordReport {
        let mut report = self.evidence.report(&self.scope.topics, order_by, self.members);
        let unread = self
            .unread
            .iter()
            .map(|topic| format!("--order-by names topic {topic}, which the group does not read"));
        report.signs.extend(unread);
        let mut sources = order_by.entries().flat_map(|(_, key)| key.sources());
        if sources.any(|source| matches!(source, Source::Protobuf(..))) {
            report.records_unchecked.insert(0, LATER_MESSAGES.to_owned());
        }
        if let Some(why) = &self.unknown {
            let mut text = format!("the group's topics are not known: {why}");
            if order_by.entries().any(|(topic, _)| topic.is_none()) {
                text += ". The ordering key was not tried, and no Protobuf name was resolved; --order-by TOPIC=SOURCE does both";
            }
            // The topics of a new group are taken to be those that its ordering keys name.
            let names_its_topics =
                self.is_new && !order_by.is_empty() && order_by.entries().all(|(topic, _)| topic.is_some());
            report
                .objections
                .extend((!names_its_topics).then(|| text.clone()));
            report.records_unchecked.push(text);
        }
        report
    }
}
