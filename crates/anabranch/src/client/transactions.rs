//! ListTransactions and DescribeTransactions, which librdkafka does not have. They are sent to every node, in plaintext.

use std::collections::BTreeMap;

use anabranch_peer::PeerError;
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::{DescribeTransactionsRequest, ListTransactionsRequest};
use serde::Serialize;

use super::{Admin, Connection};
use crate::failure::{Failure, Outcome};

/// Ids in one DescribeTransactions.
const IDS_PER_REQUEST: usize = 1_000;

const ONGOING: &str = "Ongoing";

/// A transactional id with its latest transaction.
#[derive(Debug, Serialize)]
pub(crate) struct Transaction {
    pub(crate) transactional_id: String,
    /// Kafka's name of the state.
    pub(crate) state: String,
    pub(crate) producer_id: i64,
    pub(crate) producer_epoch: i16,
    pub(crate) timeout_ms: i32,
    /// Milliseconds since 1970; `None` before the first transaction.
    pub(crate) start_time_ms: Option<i64>,
    /// The partitions of the open transaction.
    pub(crate) topics: BTreeMap<String, Vec<i32>>,
}

impl Transaction {
    pub(crate) fn is_open(&self) -> bool {
        self.state == ONGOING
    }
}

/// A connection to each node of a cluster.
pub(crate) struct Transactions(Vec<anabranch_peer::Connection>);

impl Transactions {
    pub(crate) fn connect(connection: &Connection) -> Outcome<Self> {
        let protocol = connection
            .config()?
            .get("security.protocol")
            .map(str::to_lowercase);
        if protocol.is_some_and(|protocol| protocol != "plaintext") {
            return Err(
                Failure::usage("`anabranch txn` needs a listener without TLS and SASL")
                    .hint("name one with --bootstrap, or use kafka-transactions.sh"),
            );
        }
        let (_, nodes, _) = Admin::connect(connection)?.describe_cluster()?;
        let open = |node: &super::Node| {
            let address = match node.host.contains(':') && !node.host.starts_with('[') {
                true => format!("[{}]:{}", node.host, node.port),
                false => format!("{}:{}", node.host, node.port),
            };
            anabranch_peer::Connection::open(&address, "anabranch")
                .map_err(|error| Failure::unreachable(format!("cannot reach {address}: {error}")))
        };
        nodes.iter().map(open).collect::<Outcome<_>>().map(Self)
    }

    /// Describes the open transactions, or `all` transactional ids.
    pub(crate) fn list(&mut self, all: bool) -> Outcome<Vec<Transaction>> {
        let request = ListTransactionsRequest {
            state_filters: (!all).then(|| ONGOING.to_owned()).into_iter().collect(),
            ..Default::default()
        };
        let mut found = Vec::new();
        for node in &mut self.0 {
            let listed = node.call(0, &request).map_err(|error| unanswered(&error))?;
            if listed.error_code != 0 {
                return Err(rejected(listed.error_code));
            }
            for some in listed.transaction_states.chunks(IDS_PER_REQUEST) {
                found.extend(describe(
                    node,
                    some.iter().map(|one| one.transactional_id.clone()).collect(),
                )?);
            }
        }
        found.retain(|one| all || one.is_open());
        Ok(found)
    }

    pub(crate) fn describe(&mut self, id: &str) -> Outcome<Transaction> {
        for node in &mut self.0 {
            if let Some(found) = describe(node, vec![id.to_owned()])?.pop() {
                return Ok(found);
            }
        }
        Err(Failure::not_found(format!("there is no transactional id {id:?}"))
            .hint("`anabranch txn list --all` lists them"))
    }
}

/// Describes those of the ids that the node has.
fn describe(
    node: &mut anabranch_peer::Connection,
    transactional_ids: Vec<String>,
) -> Outcome<Vec<Transaction>> {
    let response = node.call(0, &DescribeTransactionsRequest { transactional_ids });
    let absent = [
        ErrorCode::TransactionalIdNotFound.code(),
        ErrorCode::NotCoordinator.code(),
    ];
    let states = response
        .map_err(|error| unanswered(&error))?
        .transaction_states
        .into_iter();
    states
        .filter(|one| !absent.contains(&one.error_code))
        .map(|one| match one.error_code {
            0 => Ok(Transaction {
                transactional_id: one.transactional_id,
                state: one.transaction_state,
                producer_id: one.producer_id,
                producer_epoch: one.producer_epoch,
                timeout_ms: one.transaction_timeout_ms,
                start_time_ms: Some(one.transaction_start_time_ms).filter(|ms| *ms >= 0),
                topics: one
                    .topics
                    .into_iter()
                    .map(|one| (one.topic, one.partitions))
                    .collect(),
            }),
            code => Err(rejected(code)),
        })
        .collect()
}

fn unanswered(error: &PeerError) -> Failure {
    Failure::failed(format!("cannot ask for transactions: {error}"))
}

fn rejected(code: i16) -> Failure {
    let name =
        ErrorCode::from_i16(code).map_or_else(|| format!("error {code}"), |error| format!("{error:?}"));
    Failure::failed(format!("the broker rejects the request for transactions: {name}"))
}
