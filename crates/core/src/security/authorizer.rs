//! Decides whether a principal may perform an operation, as Kafka's `StandardAuthorizer` does.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Bound;

use super::acl::{Acl, Operation, PatternType, Permission, ResourceType, WILDCARD};

/// The principal of clients that have not authenticated.
pub const ANONYMOUS: &str = "User:ANONYMOUS";

/// In a rule, it matches every principal.
const EVERY_USER: &str = "User:*";

/// Who makes a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subject<'a> {
    /// `User:NAME`.
    pub principal: &'a str,
    /// The client's address; `None` if it is unknown, which only rules for every host match.
    pub host: Option<IpAddr>,
}

impl<'a> Subject<'a> {
    /// Returns the text for [`Caller::host`](crate::group::Caller::host): `/ADDRESS` as in Kafka, then a space and the
    /// principal unless it is anonymous. The coordinator recognizes a member's connections by client id and this text,
    /// so it never takes another principal for that member.
    pub fn origin(&self) -> String {
        let host = self.host.map(|host| host.to_string()).unwrap_or_default();
        match self.principal {
            ANONYMOUS => format!("/{host}"),
            principal => format!("/{host} {principal}"),
        }
    }

    /// Parses the result of [`Self::origin`].
    pub fn of_origin(origin: &'a str) -> Self {
        let (host, principal) = origin.split_once(' ').unwrap_or((origin, ANONYMOUS));
        Self {
            principal,
            host: host.trim_start_matches('/').parse().ok(),
        }
    }
}

/// Returns the result of [`Subject::origin`] without the principal, as tools show a member's host.
pub fn host_of_origin(origin: &str) -> &str {
    origin.split_once(' ').map_or(origin, |(host, _)| host)
}

/// The settings that go with `authorizer.class.name`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuthorizerSettings {
    /// `super.users`: principals that may do everything, whatever the rules say.
    pub super_users: BTreeSet<String>,
    /// `allow.everyone.if.no.acl.found`: whether a resource without any rule is open to all.
    pub allow_without_acl: bool,
}

/// The rules of one resource pattern, by principal.
type Entries = BTreeMap<String, BTreeSet<Acl>>;

/// The rules, and whether they are enforced.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Authorizer {
    pub(super) settings: Option<AuthorizerSettings>,
    /// No inner collection is empty.
    patterns: BTreeMap<(ResourceType, PatternType), BTreeMap<String, Entries>>,
    count: usize,
}

impl Authorizer {
    /// Returns the settings; `None` if ACLs are off, so that everything is allowed.
    pub fn settings(&self) -> Option<&AuthorizerSettings> {
        self.settings.as_ref()
    }

    /// Iterates over all rules, in order.
    pub fn acls(&self) -> impl Iterator<Item = &Acl> {
        let entries = self.patterns.values().flat_map(BTreeMap::values);
        entries.flat_map(BTreeMap::values).flatten()
    }

    /// Returns the number of rules.
    pub fn count(&self) -> usize {
        self.count
    }

    /// Returns whether exactly this rule exists.
    pub fn contains(&self, acl: &Acl) -> bool {
        let names = self.patterns.get(&(acl.resource_type, acl.pattern_type));
        let acls = names.and_then(|names| names.get(&acl.name)?.get(&acl.principal));
        acls.is_some_and(|acls| acls.contains(acl))
    }

    /// Returns whether `subject` may perform `operation` on a resource. A denial wins over every permission.
    pub fn allows(
        &self,
        subject: Subject<'_>,
        operation: Operation,
        resource_type: ResourceType,
        name: &str,
    ) -> bool {
        let Some(settings) = self
            .settings
            .as_ref()
            .filter(|all| !all.super_users.contains(subject.principal))
        else {
            return true;
        };
        let (mut has_acl, mut is_allowed) = (false, false);
        for entries in self.matching(resource_type, name) {
            has_acl = true;
            for acl in of_subject(entries, subject) {
                match acl.permission {
                    Permission::Deny if [operation, Operation::All].contains(&acl.operation) => return false,
                    Permission::Deny => {}
                    Permission::Allow => is_allowed |= implies(acl.operation, operation),
                }
            }
        }
        is_allowed || (!has_acl && settings.allow_without_acl)
    }

    /// Returns whether a Deny rule forbids `operation` to `subject`, as opposed to no rule allowing it.
    pub fn denies(
        &self,
        subject: Subject<'_>,
        operation: Operation,
        resource_type: ResourceType,
        name: &str,
    ) -> bool {
        let mut acls = self
            .matching(resource_type, name)
            .flat_map(|entries| of_subject(entries, subject));
        acls.any(|acl| {
            acl.permission == Permission::Deny && [operation, Operation::All].contains(&acl.operation)
        }) && !self.allows(subject, operation, resource_type, name)
    }

    /// Returns whether `subject` may perform `operation` on at least one resource of a type. Takes time in proportion to
    /// the number of patterns.
    pub fn allows_any(
        &self,
        subject: Subject<'_>,
        operation: Operation,
        resource_type: ResourceType,
    ) -> bool {
        // No topic has this character, so only wildcards and the default apply to it.
        const UNNAMED: &str = "\0";
        let allows = |name: &str| self.allows(subject, operation, resource_type, name);
        let patterns = PatternType::ALL
            .iter()
            .filter_map(|kind| self.patterns.get(&(resource_type, *kind)));
        let mut acls = patterns
            .flat_map(BTreeMap::values)
            .flat_map(|entries| of_subject(entries, subject));
        allows(UNNAMED)
            || acls.any(|acl| match acl.pattern_type {
                PatternType::Literal => allows(&acl.name),
                PatternType::Prefixed => allows(&format!("{}{UNNAMED}", acl.name)),
            })
    }

    /// Iterates over the rules of each pattern that matches a resource.
    fn matching<'a>(
        &'a self,
        resource_type: ResourceType,
        name: &'a str,
    ) -> impl Iterator<Item = &'a Entries> {
        let literals = self.patterns.get(&(resource_type, PatternType::Literal));
        let literals = [name, WILDCARD]
            .into_iter()
            .filter_map(move |name| literals?.get(name));
        let prefixes = self.patterns.get(&(resource_type, PatternType::Prefixed));
        // Every prefix that is still to be found is a prefix of `rest`, which gets shorter at each step.
        let mut rest = name;
        literals.chain(std::iter::from_fn(move || {
            while !rest.is_empty() {
                let mut before = prefixes?.range::<str, _>((Bound::Unbounded, Bound::Included(rest)));
                let (candidate, entries) = before.next_back()?;
                let common = rest
                    .bytes()
                    .zip(candidate.bytes())
                    .take_while(|(a, b)| a == b)
                    .count();
                let is_prefix = common == candidate.len();
                rest = &rest[..rest.floor_char_boundary(common.saturating_sub(usize::from(is_prefix)))];
                if is_prefix {
                    return Some(entries);
                }
            }
            None
        }))
    }

    pub(super) fn insert(&mut self, acl: &Acl) {
        let names = self
            .patterns
            .entry((acl.resource_type, acl.pattern_type))
            .or_default();
        let acls = names
            .entry(acl.name.clone())
            .or_default()
            .entry(acl.principal.clone())
            .or_default();
        self.count += usize::from(acls.insert(acl.clone()));
    }

    pub(super) fn remove(&mut self, acl: &Acl) {
        let key = (acl.resource_type, acl.pattern_type);
        let names = self.patterns.entry(key).or_default();
        let entries = names.entry(acl.name.clone()).or_default();
        let acls = entries.entry(acl.principal.clone()).or_default();
        self.count -= usize::from(acls.remove(acl));
        if acls.is_empty() {
            entries.remove(&acl.principal);
        }
        if entries.is_empty() {
            names.remove(&acl.name);
        }
        if names.is_empty() {
            self.patterns.remove(&key);
        }
    }
}

fn of_subject<'a>(entries: &'a Entries, subject: Subject<'a>) -> impl Iterator<Item = &'a Acl> {
    let is_host = move |acl: &&Acl| {
        acl.host == WILDCARD
            || acl
                .host
                .parse()
                .is_ok_and(|host: IpAddr| Some(host.to_canonical()) == subject.host)
    };
    let principals = [subject.principal, EVERY_USER].into_iter();
    principals
        .filter_map(|principal| entries.get(principal))
        .flatten()
        .filter(is_host)
}

/// Returns whether the permission for `granted` includes `wanted`.
fn implies(granted: Operation, wanted: Operation) -> bool {
    use Operation::{All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
    granted == wanted
        || matches!(
            (granted, wanted),
            (All, _) | (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs)
        )
}
