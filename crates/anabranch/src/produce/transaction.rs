//! `produce --transactional-id`: all records in one transaction.

use std::time::Duration;

use rdkafka::producer::Producer;

use super::Sender;
use crate::failure::{Failure, Outcome};

/// How long an abort may take. The broker aborts at the transaction's timeout in any case.
const ABORT_TIMEOUT: Duration = Duration::from_secs(5);

/// Fences any other producer of the transactional id, and begins the transaction.
pub(super) fn begin(producer: &Sender, timeout: Duration) -> Outcome {
    let begun = producer
        .init_transactions(timeout)
        .and_then(|()| producer.begin_transaction());
    begun.map_err(|error| Failure::failed(format!("cannot begin the transaction: {error}")))
}

/// Commits if all records were read and acknowledged, else aborts.
pub(super) fn end(producer: &Sender, sent: Outcome, timeout: Duration) -> Outcome {
    if let Err(failure) = sent {
        abort(producer);
        return Err(failure.hint(
            "no record was committed. A transaction may take 60 s, or what -X transaction.timeout.ms=N allows",
        ));
    }
    producer.commit_transaction(timeout).map_err(|error| {
        Failure::failed(format!(
            "the commit of the transaction was not confirmed: {error}"
        ))
        .hint("`anabranch txn describe ID` shows its state")
    })
}

/// Aborts, as far as the broker can be reached.
pub(super) fn abort(producer: &Sender) {
    let _ = producer.abort_transaction(ABORT_TIMEOUT);
}
