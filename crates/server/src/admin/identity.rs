//! The sender of one request, and what it may do for as long as that request lasts.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anabranch_core::security::Operation::{self, Describe};
use anabranch_core::security::ResourceType;
use axum::http::StatusCode;
use axum::response::Response;

use super::durably::unavailable;
use super::logins::{Proof, User, resource_names};
use super::routes::refused;
use super::state::Admin;
use super::visibility::Visibility;
use crate::broker::Broker;
use crate::broker::cluster::Requester;
use crate::security::kafka_users::{Granted, LoginFailure, LoginStatus, ResourceNames};
use crate::security::{Access, Principal, RelayedClient};

/// How often a request that is still open lets the node renew its user's login at Kafka.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);

/// An operation on a resource.
pub(super) type Right<'a> = (Operation, ResourceType, &'a str);

/// Who sent a request. Handlers find it among the request's extensions if the request needed a login.
#[derive(Clone)]
pub(super) struct Identity(Arc<Sender>);

struct Sender {
    user: User,
    peer: SocketAddr,
    /// The sessions and the secret of its own, for a request of the console.
    session: Option<(Admin, String)>,
}

impl Identity {
    pub(super) fn new(user: User, peer: SocketAddr, session: Option<(Admin, String)>) -> Self {
        Self(Arc::new(Sender { user, peer, session }))
    }

    /// Returns the user that another node has authenticated, if any.
    pub(super) fn vouched_for(requester: &Requester) -> Option<Self> {
        let user = User {
            principal: Principal::user(requester.user.as_deref()?),
            proof: match &requester.granted {
                Some(granted) => Proof::Forwarded(Arc::new(granted.clone())),
                None => Proof::Lasting,
            },
        };
        Some(Self::new(user, requester.peer, None))
    }

    pub(super) fn principal(&self) -> &Principal {
        &self.0.user.principal
    }

    /// Returns what Kafka has last allowed the user; `None` unless Kafka decides. See also [`Self::is_valid`].
    pub(super) fn granted(&self) -> Option<Arc<Granted>> {
        match &self.0.user.proof {
            Proof::Lasting | Proof::Own(..) => None,
            Proof::Forwarded(granted) => Some(Arc::clone(granted)),
            Proof::Kafka(user) => Some(match user.status() {
                LoginStatus::Current(granted) | LoginStatus::Outdated(granted) => granted,
                LoginStatus::Revoked => Arc::default(),
            }),
        }
    }

    pub(super) fn is_valid(&self) -> bool {
        let now = Instant::now();
        let is_current = match &self.0.user.proof {
            Proof::Kafka(user) => matches!(user.status(), LoginStatus::Current(_)),
            _ => !self.0.user.has_ended(now),
        };
        let is_live = |(admin, secret): &(Admin, String)| admin.sessions().find(secret, now).is_some();
        is_current && self.0.session.as_ref().is_none_or(is_live)
    }

    /// Has Kafka confirm the login and the permissions if it decides, now and for as long as this identity is in use.
    /// `named` is what the request names.
    pub(super) async fn confirm(
        &self,
        broker: &Arc<Broker>,
        named: ResourceNames,
    ) -> Result<(), LoginFailure> {
        let Proof::Kafka(user) = &self.0.user.proof else {
            return Ok(());
        };
        let user = Arc::clone(user);
        let names = move |broker: &Broker| {
            let mut names = resource_names(broker);
            names.topics.extend(named.topics.iter().cloned());
            names.groups.extend(named.groups.iter().cloned());
            names
        };
        user.renew(names(broker)).await?;
        let in_use = Arc::downgrade(&self.0);
        let door = Arc::downgrade(broker);
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(RENEWAL_INTERVAL).await;
                let broker = door.upgrade().filter(|_| in_use.strong_count() > 0);
                let Some(names) = broker.map(|broker| names(&broker)) else {
                    return;
                };
                if let Err(LoginFailure::Rejected(_)) = user.renew(names).await {
                    return;
                }
            }
        });
        Ok(())
    }

    /// Returns the permissions as they are now; `None` if the user may do everything.
    fn access(&self, broker: &Broker) -> Option<Access> {
        let granted = self.granted().map(|granted| granted as Arc<dyn RelayedClient>);
        broker
            .rights
            .of_client(self.principal(), self.0.peer, granted.as_ref())
    }

    /// Returns what the principal may see now, for a response that is limited to `group`, if any. The error is the
    /// response: the login has ended, or the group is hidden.
    pub(super) fn visibility(
        identity: Option<&Self>,
        broker: &Broker,
        group: Option<&str>,
    ) -> Result<Visibility, Box<Response>> {
        let Some(identity) = identity else {
            return Ok(Visibility::All);
        };
        identity.require_valid()?;
        if let Some(group) = group {
            identity.require(broker, (Describe, ResourceType::Group, group))?;
        }
        Ok(identity
            .access(broker)
            .map_or(Visibility::All, Visibility::Restricted))
    }

    fn require_valid(&self) -> Result<(), Box<Response>> {
        if self.is_valid() {
            return Ok(());
        }
        Err(match &self.0.user.proof {
            Proof::Kafka(user) if matches!(user.status(), LoginStatus::Outdated(_)) => unchecked(),
            _ => Box::new(refused(StatusCode::FORBIDDEN, "forbidden", "the login has ended")),
        })
    }

    /// Checks a right against the rules as they are now. The error is the response.
    pub(super) fn require(&self, broker: &Broker, right: Right<'_>) -> Result<(), Box<Response>> {
        self.require_by(broker, right, |access| access.check(right.0, right.1, right.2))
    }

    /// Checks a right with `allows`. The error names `right`.
    pub(super) fn require_by(
        &self,
        broker: &Broker,
        (operation, resource_type, name): Right<'_>,
        allows: impl FnOnce(Access) -> bool,
    ) -> Result<(), Box<Response>> {
        self.require_valid()?;
        if self.access(broker).is_none_or(allows) {
            return Ok(());
        }
        let remark = match (self.granted(), operation, resource_type) {
            (Some(_), Operation::AlterConfigs, ResourceType::Group) => {
                "; grant that in Kafka, or Delete if Kafka is older than 4.0"
            }
            (Some(_), _, ResourceType::Topic) => ", or Kafka has no such topic",
            _ => "",
        };
        let text = format!(
            "{} may not {operation:?} the {resource_type:?} {name:?}{remark}",
            self.principal()
        );
        Err(Box::new(refused(StatusCode::FORBIDDEN, "forbidden", &text)))
    }

    /// Checks a right of a route. If Kafka decides, it is asked anew about each change of a group.
    pub(super) async fn require_for_route(
        &self,
        broker: &Broker,
        right: Right<'_>,
    ) -> Result<(), Box<Response>> {
        let (operation, resource_type, name) = right;
        match &self.0.user.proof {
            Proof::Kafka(user) if resource_type == ResourceType::Group && operation != Describe => {
                let is_allowed = user.allows_on_group(operation, name).await.map_err(|why| {
                    unavailable(
                        "unavailable",
                        &format!("Kafka has not reported the user's permissions: {why}"),
                    )
                })?;
                self.require_by(broker, right, |access| {
                    access.record(is_allowed, operation, resource_type, name)
                })
            }
            _ => self.require(broker, right),
        }
    }
}

/// Returns the response to a login on which Kafka has given no verdict.
pub(super) fn unchecked() -> Box<Response> {
    unavailable("unavailable", UNCHECKED)
}

pub(super) const UNCHECKED: &str =
    "the node cannot check the login at Kafka now; retry, and see the node's log";
