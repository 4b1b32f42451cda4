//! What one client may do: the authorizer's decisions for its principal and address, and the log of denials.

use std::net::SocketAddr;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Instant;

use anabranch_core::security::{Authorizer, CLUSTER_NAME, Operation, ResourceType, Subject};
use anabranch_engine::rights::Permissions;

use super::Principal;
use super::decisions::Rules;
use crate::support::log_limit::LogLimit;

/// So many characters of a resource name are logged.
const NAME_SHOWN_MAX: usize = 255;

/// A client whose login the back end has relayed to Kafka.
pub(crate) trait RelayedClient: std::any::Any + Send + Sync {
    /// Returns whether Kafka allowed an operation when it was last asked.
    fn allows(&self, operation: Operation, resource_type: ResourceType, name: &str) -> bool;
}

/// The rules in force, readable without the broker's lock.
#[derive(Debug)]
pub(crate) struct Rights {
    /// `None` if ACLs are off, which does not change while the broker runs.
    current: Option<RwLock<Arc<Rules>>>,
    denials: Arc<LogLimit>,
    /// In upstream mode no rule opens the state topics, which clients would reach as the service account.
    hidden_prefix: Option<&'static str>,
}

impl Rights {
    pub(crate) fn new(authorizer: &Arc<Authorizer>, hidden_prefix: Option<&'static str>) -> Self {
        Self {
            hidden_prefix,
            current: authorizer.settings().map(|_| RwLock::new(Rules::new(authorizer))),
            denials: Arc::default(),
        }
    }

    /// Puts changed rules in force. Call it under the lock that changed them.
    pub(crate) fn publish(&self, authorizer: &Arc<Authorizer>) {
        if let Some(current) = &self.current {
            *current.write().unwrap_or_else(PoisonError::into_inner) = Rules::new(authorizer);
        }
    }

    /// Returns what a client may do now; `None` if ACLs are off.
    pub(crate) fn of(&self, principal: &Principal, peer: SocketAddr) -> Option<Access> {
        let rules = self
            .current
            .as_ref()?
            .read()
            .unwrap_or_else(PoisonError::into_inner);
        Some(Access {
            authority: Authority::Own(Arc::clone(&rules), self.hidden_prefix),
            principal: principal.clone(),
            peer,
            denials: Arc::clone(&self.denials),
        })
    }

    /// Returns what a client may do now. If its login was relayed, Kafka decides.
    pub(crate) fn of_client(
        &self,
        principal: &Principal,
        peer: SocketAddr,
        relay: Option<&Arc<dyn RelayedClient>>,
    ) -> Option<Access> {
        let Some(relay) = relay else {
            return self.of(principal, peer);
        };
        Some(Access {
            authority: Authority::Kafka(Arc::clone(relay)),
            principal: principal.clone(),
            peer,
            denials: Arc::clone(&self.denials),
        })
    }
}

/// Who decides about a client's rights.
#[derive(Clone)]
enum Authority {
    /// With [`Rights::hidden_prefix`].
    Own(Arc<Rules>, Option<&'static str>),
    Kafka(Arc<dyn RelayedClient>),
}

/// The rights of one client at one moment.
#[derive(Clone)]
pub(crate) struct Access {
    authority: Authority,
    pub(crate) principal: Principal,
    peer: SocketAddr,
    denials: Arc<LogLimit>,
}

impl Permissions for Access {
    fn permits(&self, operation: Operation, resource_type: ResourceType, name: &str) -> bool {
        self.check(operation, resource_type, name)
    }
}

impl Access {
    fn subject(&self) -> Subject<'_> {
        self.principal.at(self.peer)
    }

    /// Returns whether the operation is allowed. For filtering lists: a denial is not logged.
    pub(crate) fn allows(&self, operation: Operation, resource_type: ResourceType, name: &str) -> bool {
        match &self.authority {
            Authority::Own(_, Some(prefix)) if name.starts_with(prefix) => false,
            Authority::Own(rules, _) => rules.allows(self.subject(), operation, resource_type, name),
            Authority::Kafka(relay) => relay.allows(operation, resource_type, name),
        }
    }

    /// Returns whether a Deny rule forbids the operation. Kafka does not say why it forbids one.
    pub(crate) fn denies(&self, operation: Operation, resource_type: ResourceType, name: &str) -> bool {
        match &self.authority {
            Authority::Own(rules, _) => {
                rules
                    .authorizer
                    .denies(self.subject(), operation, resource_type, name)
            }
            Authority::Kafka(relay) => !relay.allows(operation, resource_type, name),
        }
    }

    /// Returns whether `other` has the same principal, host and version of the rules.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let has_same_rules = match (&self.authority, &other.authority) {
            (Authority::Own(rules, _), Authority::Own(others, _)) => Arc::ptr_eq(rules, others),
            (Authority::Kafka(granted), Authority::Kafka(others)) => Arc::ptr_eq(granted, others),
            _ => false,
        };
        has_same_rules && self.principal == other.principal && self.peer.ip() == other.peer.ip()
    }

    pub(crate) fn allows_on_cluster(&self, operation: Operation) -> bool {
        self.allows(operation, ResourceType::Cluster, CLUSTER_NAME)
    }

    pub(crate) fn writes_any_topic(&self) -> bool {
        matches!(&self.authority, Authority::Own(rules, _)
            if rules.authorizer.allows_any(self.subject(), Operation::Write, ResourceType::Topic))
    }

    /// Returns whether the operation is allowed, and logs that if it is administrative. Logs a denial, at most one a minute
    /// for each address.
    pub(crate) fn check(&self, operation: Operation, resource_type: ResourceType, name: &str) -> bool {
        self.record(
            self.allows(operation, resource_type, name),
            operation,
            resource_type,
            name,
        )
    }

    /// Logs a verdict as [`Self::check`] does, and returns it.
    pub(crate) fn record(
        &self,
        is_allowed: bool,
        operation: Operation,
        resource_type: ResourceType,
        name: &str,
    ) -> bool {
        if is_allowed {
            self.note_allowed(operation, resource_type, name);
        }
        if !is_allowed && let Some(suppressed) = self.denials.admit(self.peer.ip(), Instant::now()) {
            let (principal, peer) = (&self.principal, self.peer);
            let name: String = name.chars().take(NAME_SHOWN_MAX).collect();
            tracing::warn!(target: "audit", %principal, %peer, suppressed, "denied {operation:?} on {resource_type:?} {name:?}");
        }
        is_allowed
    }

    /// Logs that an operation is allowed, unless it only reads, describes or writes records.
    fn note_allowed(&self, operation: Operation, resource_type: ResourceType, name: &str) {
        if matches!(
            operation,
            Operation::Create | Operation::Delete | Operation::Alter | Operation::AlterConfigs
        ) {
            let (principal, peer) = (&self.principal, self.peer);
            let name: String = name.chars().take(NAME_SHOWN_MAX).collect();
            tracing::info!(target: "audit", %principal, %peer, "allowed {operation:?} on {resource_type:?} {name:?}");
        }
    }

    pub(crate) fn topic(&self, operation: Operation, name: &str) -> bool {
        self.check(operation, ResourceType::Topic, name)
    }

    pub(crate) fn group(&self, operation: Operation, id: &str) -> bool {
        self.check(operation, ResourceType::Group, id)
    }

    pub(crate) fn transaction(&self, operation: Operation, id: &str) -> bool {
        self.check(operation, ResourceType::TransactionalId, id)
    }

    pub(crate) fn cluster(&self, operation: Operation) -> bool {
        self.check(operation, ResourceType::Cluster, CLUSTER_NAME)
    }

    /// Returns whether the client may create the topic `name`.
    pub(crate) fn creates_topic(&self, name: &str) -> bool {
        self.topic_or_cluster(Operation::Create, name)
    }

    /// Checks an operation on a topic that the same right on the cluster allows too.
    pub(crate) fn topic_or_cluster(&self, operation: Operation, name: &str) -> bool {
        if !self.allows_on_cluster(operation) {
            return self.topic(operation, name);
        }
        self.note_allowed(operation, ResourceType::Topic, name);
        true
    }

    /// Keeps the allowed ones of `operations`, a set with bit n for the operation with number n. "Not asked" stays.
    pub(crate) fn narrow(&self, operations: i32, resource_type: ResourceType, name: &str) -> i32 {
        let listed = Operation::ALL
            .iter()
            .filter(|one| operations & (1 << **one as i32) != 0);
        let denied = listed.filter(|one| !self.allows(**one, resource_type, name));
        denied.fold(operations, |left, one| left & !(1 << *one as i32))
    }
}
