//! Which rights each API needs. The dispatcher calls a handler only through [`Rule`], so an API without one does not compile.
//!
//! ```text
//! request -> Rule::authorize --Reject--------------------------------------------> response
//!               |  removes the topics and groups that are denied                      ^
//!               +--Allow, Amend--> handler --> Amend: adds their errors, filters lists +
//! ```
//!
//! Without Describe, a topic that exists and one that does not get the same response. Rules
//! run only if ACLs are on. Some handlers decide under the broker's lock instead; their rules say so.

mod cluster;
mod groups;
mod offset_fetch;
mod records;
pub(crate) mod share;
mod streams;
mod topics;
mod transactions;

use anabranch_core::ids::TopicId;
use anabranch_core::security::Operation;
use anabranch_wire::ErrorCode;
use anabranch_wire::prim::{Request, Uuid};

use crate::broker::Broker;
use crate::net::connection::Close;
use crate::security::Access;

/// The rights that a request needs.
pub(crate) trait Rule: Request {
    /// Decides about the request, and removes from it what is denied.
    fn authorize(&mut self, judge: &Judge<'_>) -> Verdict<Self::Response>;

    /// Returns whether the request asks for the keys that a file limits, which needs AlterConfigs on their group.
    fn reads_limited_keys(&self) -> bool {
        false
    }
}

/// What becomes of a request.
pub(crate) enum Verdict<R> {
    /// The handler serves it.
    Allow,
    /// The handler serves what is left of it, and this changes the response.
    Amend(Box<dyn Fn(&mut R) + Send + Sync>),
    /// The handler is not called.
    Reject(R),
    /// The handler is not called, and the connection ends.
    Close(Close),
}

impl<R> Verdict<R> {
    fn amend(change: impl Fn(&mut R) + Send + Sync + 'static) -> Self {
        Self::Amend(Box::new(change))
    }

    /// Allows the request if `is_allowed`, and else rejects it with `response`.
    fn require(is_allowed: bool, response: impl FnOnce() -> R) -> Self {
        if is_allowed {
            Self::Allow
        } else {
            Self::Reject(response())
        }
    }

    /// Appends the results of the denied items to the list of the response.
    fn append<T: Clone + Send + Sync + 'static>(denied: Vec<T>, list: fn(&mut R) -> &mut Vec<T>) -> Self
    where
        R: 'static,
    {
        match denied.is_empty() {
            true => Self::Allow,
            false => Self::amend(move |response| list(response).extend_from_slice(&denied)),
        }
    }
}

/// What a rule decides with.
pub(crate) struct Judge<'a> {
    pub(crate) access: &'a Access,
    pub(crate) broker: &'a Broker,
    /// The version of the request.
    pub(crate) version: i16,
}

impl Judge<'_> {
    fn topic_error(&self) -> i16 {
        self.broker.code(ErrorCode::TopicAuthorizationFailed)
    }

    fn group_error(&self) -> i16 {
        self.broker.code(ErrorCode::GroupAuthorizationFailed)
    }

    fn cluster_error(&self) -> i16 {
        self.broker.code(ErrorCode::ClusterAuthorizationFailed)
    }

    fn transaction_error(&self) -> i16 {
        self.broker.code(ErrorCode::TransactionalIdAuthorizationFailed)
    }

    /// Returns the name of the topic with this id, if there is one. An id never gets another name.
    fn topic_name(&self, id: Uuid) -> Option<String> {
        let name = |core: &mut crate::broker::Core| Some(core.node().topic_by_id(TopicId(id))?.name.clone());
        self.broker.with(name)
    }

    /// Returns the error for a topic that a request names by id if `by_id`, else by name; `None` if it is allowed.
    fn deny_topic(&self, operation: Operation, by_id: bool, name: &str, id: Uuid) -> Option<i16> {
        let is_allowed = match by_id.then(|| self.topic_name(id)) {
            None => self.access.topic(operation, name),
            Some(Some(name)) => self.access.topic(operation, &name),
            Some(None) => return Some(self.broker.code(ErrorCode::UnknownTopicId)),
        };
        (!is_allowed).then(|| self.topic_error())
    }

    /// Returns the error for a topic that is named by name; `None` if it is allowed.
    fn deny_named(&self, operation: Operation, name: &str) -> Option<i16> {
        self.deny_topic(operation, false, name, Uuid::default())
    }
}

/// Removes the items for which `deny` returns an error code, and returns the result that `result` makes of each.
fn remove<T, U>(
    items: &mut Vec<T>,
    deny: impl Fn(&T) -> Option<i16>,
    result: impl Fn(&T, i16) -> U,
) -> Vec<U> {
    let mut denied = Vec::new();
    items.retain(|item| deny(item).map(|code| denied.push(result(item, code))).is_none());
    denied
}

/// The message of every denial. Clients add the resource.
fn message() -> Option<String> {
    Some("Authorization failed.".to_owned())
}
