//! An access rule in Kafka's model, and the filters that select rules.

use std::fmt;
use std::net::IpAddr;

use anabranch_wire::ErrorCode;

use crate::Refused;
use crate::codec::{CodecError, Decoder, Encoder};
use crate::limits::{ACL_TEXT_BYTES_MAX, reached};

/// The name of the one resource of type [`ResourceType::Cluster`].
pub const CLUSTER_NAME: &str = "kafka-cluster";

/// As a literal resource name or a host, it matches all.
pub(super) const WILDCARD: &str = "*";

/// In a filter, this number matches every value of its field.
const ANY: i8 = 1;

/// The pattern type of a filter that selects all rules that apply to a resource.
const MATCH: i8 = 2;

macro_rules! coded {
    ($(#[$doc:meta] $name:ident { $($variant:ident = $code:literal),* })*) => {$(
        #[$doc]
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $name {
            $(#[doc = concat!("Number ", $code, " in Kafka's protocol.")] $variant = $code,)*
        }

        impl $name {
            /// All values.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            /// Returns the value with Kafka's number `code`, if there is one.
            pub fn from_code(code: i8) -> Option<Self> {
                Self::ALL.iter().copied().find(|one| *one as i8 == code)
            }
        }
    )*};
}

coded! {
    /// The kind of thing that a rule is about.
    ResourceType { Topic = 2, Group = 3, Cluster = 4, TransactionalId = 5, DelegationToken = 6, User = 7 }
    /// How the name in a rule is compared with the name of a resource.
    PatternType { Literal = 3, Prefixed = 4 }
    /// What a principal does with a resource.
    Operation {
        All = 2, Read = 3, Write = 4, Create = 5, Delete = 6, Alter = 7, Describe = 8, ClusterAction = 9,
        DescribeConfigs = 10, AlterConfigs = 11, IdempotentWrite = 12, CreateTokens = 13, DescribeTokens = 14,
        TwoPhaseCommit = 15
    }
    /// Whether a rule allows or denies.
    Permission { Deny = 2, Allow = 3 }
}

/// One access rule. The order of the fields is that of a listing.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl {
    /// The kind of resource.
    pub resource_type: ResourceType,
    /// How `name` is compared.
    pub pattern_type: PatternType,
    /// The name or prefix; the literal `*` is every resource of the type.
    pub name: String,
    /// `User:NAME`; `User:*` is every principal.
    pub principal: String,
    /// A client's IP address, or `*`.
    pub host: String,
    /// The operation.
    pub operation: Operation,
    /// Whether it is allowed or denied.
    pub permission: Permission,
}

/// The fields of a rule or a filter as Kafka's protocol has them. In a filter, `None` and 1 match every value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AclFields {
    /// See [`ResourceType`].
    pub resource_type: i8,
    /// See [`PatternType`]. In a filter, 2 selects the rules that apply to the resource `name`.
    pub pattern_type: i8,
    /// See [`Acl::name`].
    pub name: Option<String>,
    /// See [`Acl::principal`].
    pub principal: Option<String>,
    /// See [`Acl::host`].
    pub host: Option<String>,
    /// See [`Operation`].
    pub operation: i8,
    /// See [`Permission`].
    pub permission: i8,
}

fn invalid(why: impl Into<String>) -> Refused {
    Refused::new(ErrorCode::InvalidRequest, why)
}

fn known<T>(value: Option<T>, what: &str, code: i8) -> Result<T, Refused> {
    value.ok_or_else(|| invalid(format!("{code} is not a valid {what}")))
}

impl AclFields {
    /// Checks a new rule. Unlike Kafka, it rejects a host that is no address: a denial with it would never apply.
    ///
    /// # Errors
    /// INVALID_REQUEST.
    pub fn into_acl(self) -> Result<Acl, Refused> {
        let acl = Acl {
            resource_type: known(
                ResourceType::from_code(self.resource_type),
                "resource type",
                self.resource_type,
            )?,
            pattern_type: known(
                PatternType::from_code(self.pattern_type),
                "pattern type",
                self.pattern_type,
            )?,
            operation: known(Operation::from_code(self.operation), "operation", self.operation)?,
            permission: known(
                Permission::from_code(self.permission),
                "permission type",
                self.permission,
            )?,
            name: self.name.unwrap_or_default(),
            principal: self.principal.unwrap_or_default(),
            host: self.host.unwrap_or_default(),
        };
        if acl.name.is_empty()
            || reached::ACL_TEXT_BYTES_MAX.when(acl.name.len().max(acl.principal.len()) > ACL_TEXT_BYTES_MAX)
        {
            return Err(invalid(format!(
                "a resource name and a principal have 1 to {ACL_TEXT_BYTES_MAX} bytes"
            )));
        }
        if acl.resource_type == ResourceType::Cluster && acl.name != CLUSTER_NAME {
            return Err(invalid(format!(
                "the only name of the cluster resource is {CLUSTER_NAME}"
            )));
        }
        if !acl.principal.starts_with("User:") {
            return Err(invalid("a principal is written User:NAME"));
        }
        if acl.host != WILDCARD && acl.host.parse::<IpAddr>().is_err() {
            return Err(invalid(
                "a host is an IP address or *; names and ranges are not supported",
            ));
        }
        Ok(acl)
    }

    /// Checks a filter.
    ///
    /// # Errors
    /// INVALID_REQUEST for a number that Kafka does not define.
    pub fn check_filter(&self) -> Result<(), Refused> {
        let check = |is_known: bool, what, code| known((is_known || code == ANY).then_some(()), what, code);
        let is_pattern = self.pattern_type == MATCH || PatternType::from_code(self.pattern_type).is_some();
        check(
            ResourceType::from_code(self.resource_type).is_some(),
            "resource type",
            self.resource_type,
        )?;
        check(is_pattern, "pattern type", self.pattern_type)?;
        check(
            Operation::from_code(self.operation).is_some(),
            "operation",
            self.operation,
        )?;
        check(
            Permission::from_code(self.permission).is_some(),
            "permission type",
            self.permission,
        )
    }

    /// Returns whether this filter selects `acl`.
    pub fn selects(&self, acl: &Acl) -> bool {
        let code = |wanted: i8, code: i8| wanted == ANY || wanted == code;
        let text = |wanted: &Option<String>, text: &str| wanted.as_ref().is_none_or(|wanted| wanted == text);
        let is_resource = match self.pattern_type {
            MATCH => self.name.as_ref().is_none_or(|name| acl.covers(name)),
            wanted => code(wanted, acl.pattern_type as i8) && text(&self.name, &acl.name),
        };
        is_resource
            && code(self.resource_type, acl.resource_type as i8)
            && code(self.operation, acl.operation as i8)
            && code(self.permission, acl.permission as i8)
            && text(&self.principal, &acl.principal)
            && text(&self.host, &acl.host)
    }
}

impl Acl {
    /// Returns whether the rule's pattern matches the resource name `name`.
    pub fn covers(&self, name: &str) -> bool {
        match self.pattern_type {
            PatternType::Literal => self.name == name || self.name == WILDCARD,
            PatternType::Prefixed => name.starts_with(&self.name),
        }
    }

    pub(super) fn put(&self, e: &mut Encoder) {
        e.u8(self.resource_type as u8);
        e.u8(self.pattern_type as u8);
        e.str(&self.name);
        e.str(&self.principal);
        e.str(&self.host);
        e.u8(self.operation as u8);
        e.u8(self.permission as u8);
    }

    pub(super) fn get(d: &mut Decoder<'_>) -> Result<Self, CodecError> {
        fn code<T>(d: &mut Decoder<'_>, from_code: fn(i8) -> Option<T>) -> Result<T, CodecError> {
            from_code(d.u8()?.cast_signed()).ok_or_else(|| d.invalid("unknown number in an ACL"))
        }
        Ok(Self {
            resource_type: code(d, ResourceType::from_code)?,
            pattern_type: code(d, PatternType::from_code)?,
            name: d.string()?,
            principal: d.string()?,
            host: d.string()?,
            operation: code(d, Operation::from_code)?,
            permission: code(d, Permission::from_code)?,
        })
    }
}

impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:?} {:?} from {:?} to {:?} {:?} {:?} {:?}",
            self.permission,
            self.principal,
            self.host,
            self.operation,
            self.resource_type,
            self.pattern_type,
            self.name
        )
    }
}
