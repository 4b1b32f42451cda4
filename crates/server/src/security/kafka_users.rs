//! Users of the HTTP port whose login and permissions Kafka decides (`upstream.auth=relay`), as the HTTP API sees them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anabranch_client::Secret;
use anabranch_core::security::{Operation, ResourceType};
use serde::{Deserialize, Serialize};

use super::RelayedClient;
use crate::support::BoxFuture;

/// What a client of the HTTP port logs in with.
pub(crate) enum Presented {
    Password { user: String, password: Secret },
    Token(Secret),
}

/// Why a login does not hold. Each reason is for the log.
#[derive(Debug)]
pub(crate) enum LoginFailure {
    Rejected(String),
    /// Kafka has given no verdict.
    Unchecked(String),
}

/// The topics and groups that a response may name.
#[derive(Clone, Debug, Default)]
pub(crate) struct ResourceNames {
    pub(crate) topics: BTreeSet<String>,
    pub(crate) groups: BTreeSet<String>,
}

/// What Kafka allowed a user at one moment. Whatever is not listed is denied. A node sends this to other nodes in
/// place of the password, since their requests are stored in Kafka.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Granted {
    /// Kafka's authorized operations: bit n is the operation with number n.
    pub(crate) cluster: i32,
    pub(crate) topics: BTreeMap<String, i32>,
    /// The groups that the user may describe. For other operations see [`KafkaUser::allows_on_group`].
    pub(crate) groups: BTreeSet<String>,
}

impl RelayedClient for Granted {
    fn allows(&self, operation: Operation, resource_type: ResourceType, name: &str) -> bool {
        let has_operation = |operations: &i32| operations & (1 << operation as i32) != 0;
        match resource_type {
            ResourceType::Cluster => has_operation(&self.cluster),
            ResourceType::Topic => self.topics.get(name).is_some_and(has_operation),
            ResourceType::Group => operation == Operation::Describe && self.groups.contains(name),
            _ => false,
        }
    }
}

/// What is known of a user's login.
#[derive(Clone)]
pub(crate) enum LoginStatus {
    /// Kafka has confirmed it recently.
    Current(Arc<Granted>),
    /// Kafka has not confirmed it for too long. It may become current again.
    Outdated(Arc<Granted>),
    /// Kafka has rejected it since. This is final.
    Revoked,
}

/// Checks logins at Kafka.
pub(crate) trait KafkaLogins: Send + Sync {
    /// Returns a user whose credentials Kafka has accepted, now or earlier. Call [`KafkaUser::renew`] before relying on it.
    fn log_in(
        self: Arc<Self>,
        presented: Presented,
    ) -> BoxFuture<'static, Result<Arc<dyn KafkaUser>, LoginFailure>>;
}

/// A user whose credentials the node keeps, in order to ask Kafka again.
pub(crate) trait KafkaUser: Send + Sync {
    /// Returns the user's name, for logs.
    fn name(&self) -> &str;

    fn status(&self) -> LoginStatus;

    /// Repeats the login if that is due, and learns the permissions on `names` and on what other nodes serve.
    fn renew(&self, names: ResourceNames) -> BoxFuture<'_, Result<(), LoginFailure>>;

    /// Asks Kafka now whether it allows an operation on a group. The error says why there is no verdict.
    fn allows_on_group<'a>(
        &'a self,
        operation: Operation,
        id: &'a str,
    ) -> BoxFuture<'a, Result<bool, String>>;
}
