//! Samples the records of the groups that are being enabled. Groups with equal topics and ordering keys share a sample.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use anabranch_advice::survey::{FailedTrial, Survey};
use anabranch_ordering::OrderBy;

use crate::client::{Admin, Connection, TopicPartition};
use crate::evidence::{self, Evidence, RecordReport, SAMPLE_BYTES, Scope};
use crate::failure::Outcome;

/// What no sample can show of an ordering key with Protobuf field numbers.
const LATER_MESSAGES: &str = "the ordering key has Protobuf field numbers, and a message type that comes later may use them \
    for other fields. No slice passes a record of such a type unless the broker has schema.registry.url and finds the same \
    fields in it, or --approve-messages approves it, so its partition may stay whole. Order by a header if a topic may get another type";

/// What a sample is taken for.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Question {
    pub(super) topics: BTreeSet<String>,
    /// `None` if the records need no order, so that none is read.
    pub(super) order_by: Option<OrderBy>,
    /// Whether the ordering keys are new, and must be tried.
    pub(super) is_given: bool,
    pub(super) schema_registry: Option<String>,
    pub(super) members: u64,
}

/// What a sample has shown.
#[derive(Default)]
pub(super) struct Sampled {
    /// Without the records, which would fill the memory when many groups are checked.
    pub(super) evidence: Evidence,
    /// The ordering keys as they are to be stored.
    pub(super) order_by: OrderBy,
    pub(super) failed_trial: Option<FailedTrial>,
    pub(super) report: RecordReport,
}

/// The samples that were taken.
pub(super) struct Samples<'a> {
    admin: &'a Admin,
    connection: &'a Connection,
    /// The lowest committed offsets of all groups, so that a sample covers the backlog of each.
    committed: BTreeMap<TopicPartition, u64>,
    taken: Vec<(Question, Rc<Sampled>)>,
}

impl<'a> Samples<'a> {
    pub(super) fn new(
        admin: &'a Admin,
        connection: &'a Connection,
        committed: BTreeMap<TopicPartition, u64>,
    ) -> Self {
        Self {
            admin,
            connection,
            committed,
            taken: Vec::new(),
        }
    }

    /// Reads what it may: enabling a group needs no permission to read its topics. Fails for an ordering key that the
    /// broker cannot follow.
    pub(super) fn get(&mut self, question: &Question) -> Outcome<Rc<Sampled>> {
        if let Some((_, sampled)) = self.taken.iter().find(|(other, _)| other == question) {
            return Ok(Rc::clone(sampled));
        }
        let sampled = Rc::new(self.take(question)?);
        self.taken.push((question.clone(), Rc::clone(&sampled)));
        Ok(sampled)
    }

    fn take(&self, question: &Question) -> Outcome<Sampled> {
        let Some(order_by) = &question.order_by else {
            return Ok(Sampled {
                evidence: evidence::without_records(self.admin, &question.topics)?,
                ..Sampled::default()
            });
        };
        let committed = self.committed.iter();
        let scope = Scope {
            topics: question.topics.clone(),
            committed: committed
                .filter(|(at, _)| question.topics.contains(&at.topic))
                .map(|(at, offset)| (at.clone(), *offset))
                .collect(),
        };
        let mut evidence = evidence::read(self.admin, self.connection, &scope, SAMPLE_BYTES);
        let mut order_by = order_by.clone();
        let mut failed_trial = None;
        if question.is_given {
            let registry = self.connection.registry(question.schema_registry.as_deref())?;
            order_by = evidence::resolve(&evidence, &order_by, registry.as_ref())?;
            failed_trial = evidence.try_out(&order_by).err();
        }
        let mut report = evidence.report(&scope.topics, &order_by, question.members);
        if order_by.entries().any(|(_, key)| key.reads_protobuf()) {
            report.records_unchecked.insert(0, LATER_MESSAGES.to_owned());
        }
        evidence.survey = Survey::default();
        Ok(Sampled {
            evidence,
            order_by,
            failed_trial,
            report,
        })
    }
}
