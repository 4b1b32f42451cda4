//! One version of the ACLs, with its recent decisions.
//!
//! A client asks for the same right in every request, and a search of thousands of rules misses the processor's caches
//! dozens of times. A change of the rules replaces the whole value, so no decision outlives them.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use anabranch_core::security::{Authorizer, Operation, ResourceType, Subject};

/// Decisions that are kept. A new one replaces the one in its slot.
const SLOTS: usize = 1_024;

/// A decision is kept only if its principal and its resource name have at most so many bytes together.
const TEXT_BYTES_MAX: usize = 512;

#[derive(Debug)]
struct Decision {
    question: (Option<IpAddr>, Operation, ResourceType),
    principal: Box<str>,
    name: Box<str>,
    is_allowed: bool,
}

#[derive(Debug)]
pub(super) struct Rules {
    pub(super) authorizer: Arc<Authorizer>,
    recent: Box<[Mutex<Option<Decision>>]>,
}

impl Rules {
    pub(super) fn new(authorizer: &Arc<Authorizer>) -> Arc<Self> {
        Arc::new(Self {
            authorizer: Arc::clone(authorizer),
            recent: (0..SLOTS).map(|_| Mutex::default()).collect(),
        })
    }

    /// Decides as [`Authorizer::allows`] does.
    pub(super) fn allows(
        &self,
        subject: Subject<'_>,
        operation: Operation,
        resource_type: ResourceType,
        name: &str,
    ) -> bool {
        let decide = || self.authorizer.allows(subject, operation, resource_type, name);
        if subject.principal.len() + name.len() > TEXT_BYTES_MAX {
            return decide();
        }
        let mut hasher = DefaultHasher::new();
        (subject.principal, subject.host, operation as u8, name).hash(&mut hasher);
        // Nobody waits for a slot that another thread is using.
        let Ok(mut slot) = self.recent[hasher.finish() as usize % SLOTS].try_lock() else {
            return decide();
        };
        let question = (subject.host, operation, resource_type);
        let is_same = |known: &&Decision| {
            known.question == question && *known.principal == *subject.principal && *known.name == *name
        };
        if let Some(known) = slot.as_ref().filter(is_same) {
            return known.is_allowed;
        }
        let decision = slot.insert(Decision {
            question,
            principal: subject.principal.into(),
            name: name.into(),
            is_allowed: decide(),
        });
        decision.is_allowed
    }
}

#[cfg(test)]
mod tests {
    use anabranch_core::meta::{Command, State};
    use anabranch_core::security::{Acl, AuthorizerSettings, PatternType, Permission, SecurityChange};

    use super::*;

    #[test]
    fn a_kept_decision_is_used_only_for_its_own_question() {
        let mut state = State::default();
        state.apply(&Command::Security(SecurityChange::SetAuthorizer(Some(
            AuthorizerSettings::default(),
        ))));
        state.apply(&Command::Security(SecurityChange::AddAcl(Acl {
            resource_type: ResourceType::Topic,
            pattern_type: PatternType::Prefixed,
            name: "1".to_owned(),
            principal: "User:a".to_owned(),
            host: "10.0.0.1".to_owned(),
            operation: Operation::Read,
            permission: Permission::Allow,
        })));
        let state = state.security();
        let (rules, mut allowed) = (Rules::new(state.authorizer()), 0);
        // More questions than slots, each asked twice in a row.
        for number in 0..16 * 1_000 {
            let subject = Subject {
                principal: ["User:a", "User:b"][number & 1],
                host: Some([10, 0, 0, (number >> 1 & 1) as u8].into()),
            };
            let operation = [Operation::Read, Operation::Write][number >> 2 & 1];
            let kind = [ResourceType::Topic, ResourceType::Group][number >> 3 & 1];
            let name = (number >> 4).to_string();
            let expected = state.authorizer().allows(subject, operation, kind, &name);
            for _ in 0..2 {
                assert_eq!(rules.allows(subject, operation, kind, &name), expected);
            }
            allowed += usize::from(expected);
        }
        assert_eq!(allowed, 111);
    }
}
