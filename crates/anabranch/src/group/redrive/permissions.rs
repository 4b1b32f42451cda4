//! Names the permission that a redrive lacks. A broker's denial does not.

use anabranch_wire::ErrorCode;

use crate::client::ApiError;
use crate::failure::Failure;

/// Returns the hint for a denied operation on a `topic` or a `group`.
pub(super) fn hint(operation: &str, kind: &str, name: &str) -> String {
    format!(
        "a redrive needs {operation} on {kind} \"{name}\"; add that ACL for this user, and for a node's service account in Kafka"
    )
}

/// Gives a failure that hint if the broker has denied the request.
pub(super) fn explain(failure: Failure, error: &ApiError, operation: &str, name: &str) -> Failure {
    if error.is(ErrorCode::TopicAuthorizationFailed) {
        failure.hint(hint(operation, "topic", name))
    } else if error.is(ErrorCode::GroupAuthorizationFailed) {
        failure.hint(hint(operation, "group", name))
    } else {
        failure
    }
}
