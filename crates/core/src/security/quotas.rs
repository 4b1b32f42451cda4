//! Client quotas (KIP-546): which rates are set, and which of them applies to a client.

use std::collections::BTreeMap;
use std::fmt;

use anabranch_wire::ErrorCode;

use super::SecurityChange;
use crate::Refused;
use crate::codec::{CodecError, Decoder, Encoder};
use crate::limits::{QUOTA_ENTITIES_MAX, QUOTA_NAME_BYTES_MAX, reached};

const USER: &str = "user";
const CLIENT_ID: &str = "client-id";
const IP: &str = "ip";

/// What a quota limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuotaKind {
    /// Bytes of Produce requests per second.
    ProducerBytes = 0,
    /// Bytes of fetched records per second.
    ConsumerBytes = 1,
    /// Time spent on requests, in percent of one thread.
    RequestTime = 2,
    /// Partitions created or deleted per second.
    Mutations = 3,
}

impl QuotaKind {
    /// All kinds, in the order of their numbers.
    pub const ALL: [Self; 4] = [
        Self::ProducerBytes,
        Self::ConsumerBytes,
        Self::RequestTime,
        Self::Mutations,
    ];

    /// Returns Kafka's name of the quota.
    pub fn name(self) -> &'static str {
        match self {
            Self::ProducerBytes => "producer_byte_rate",
            Self::ConsumerBytes => "consumer_byte_rate",
            Self::RequestTime => "request_percentage",
            Self::Mutations => "controller_mutation_rate",
        }
    }

    pub(super) fn get(d: &mut Decoder<'_>) -> Result<Self, CodecError> {
        let found = Self::ALL.get(usize::from(d.u8()?)).copied();
        found.ok_or_else(|| d.invalid("unknown quota"))
    }
}

/// The value of a quota: finite and positive.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct QuotaRate(f64);

impl Eq for QuotaRate {}

impl QuotaRate {
    /// Returns `None` unless `value` is finite and positive.
    pub fn new(value: f64) -> Option<Self> {
        (value.is_finite() && value > 0.0).then_some(Self(value))
    }

    /// Returns the value, in the unit of its [`QuotaKind`].
    pub fn value(self) -> f64 {
        self.0
    }

    pub(super) fn get(d: &mut Decoder<'_>) -> Result<Self, CodecError> {
        Self::new(f64::from_le_bytes(d.raw()?)).ok_or_else(|| d.invalid("a quota is not a positive number"))
    }
}

/// The user or the client id of a [`QuotaEntity`].
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum EntityName {
    /// The entity does not have this part, so all values share its quota.
    #[default]
    Absent,
    /// Each value has a quota of its own.
    Default,
    /// This value only.
    Named(String),
}

impl EntityName {
    fn put(&self, e: &mut Encoder) {
        match self {
            Self::Absent => e.u8(0),
            Self::Default => e.u8(1),
            Self::Named(name) => {
                e.u8(2);
                e.str(name);
            }
        }
    }

    fn get(d: &mut Decoder<'_>) -> Result<Self, CodecError> {
        match d.u8()? {
            0 => Ok(Self::Absent),
            1 => Ok(Self::Default),
            2 => d.string().map(Self::Named),
            _ => Err(d.invalid("unknown part of a quota entity")),
        }
    }
}

/// The clients that a quota is set for.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct QuotaEntity {
    /// A principal without `User:`.
    pub user: EntityName,
    /// The client id of requests.
    pub client_id: EntityName,
}

fn invalid<T>(why: impl Into<String>) -> Result<T, Refused> {
    Err(Refused::new(ErrorCode::InvalidRequest, why))
}

impl QuotaEntity {
    /// Makes an entity of Kafka's pairs of type and name, where `None` is the default.
    ///
    /// # Errors
    /// INVALID_REQUEST.
    pub fn from_parts<'a>(parts: impl Iterator<Item = (&'a str, Option<&'a str>)>) -> Result<Self, Refused> {
        let mut entity = Self::default();
        for (entity_type, name) in parts {
            let part = match entity_type {
                USER => &mut entity.user,
                CLIENT_ID => &mut entity.client_id,
                IP => {
                    return invalid(
                        "quotas by ip are not supported; max.connections.per.ip limits an address",
                    );
                }
                _ => return invalid("the entity types are user and client-id"),
            };
            if *part != EntityName::Absent {
                return invalid(format!("the entity has the type {entity_type} twice"));
            }
            if name.is_some_and(|name| {
                name.is_empty() || reached::QUOTA_NAME_BYTES_MAX.when(name.len() > QUOTA_NAME_BYTES_MAX)
            }) {
                return invalid(format!("a {entity_type} has 1 to {QUOTA_NAME_BYTES_MAX} bytes"));
            }
            *part = name.map_or(EntityName::Default, |name| EntityName::Named(name.to_owned()));
        }
        match entity == Self::default() {
            true => invalid("the entity has neither a user nor a client-id"),
            false => Ok(entity),
        }
    }

    /// Returns the pairs of [`Self::from_parts`].
    pub fn parts(&self) -> impl Iterator<Item = (&'static str, Option<&str>)> {
        let both = [(USER, &self.user), (CLIENT_ID, &self.client_id)];
        both.into_iter().filter_map(|(entity_type, part)| match part {
            EntityName::Absent => None,
            EntityName::Default => Some((entity_type, None)),
            EntityName::Named(name) => Some((entity_type, Some(name.as_str()))),
        })
    }

    pub(super) fn put(&self, e: &mut Encoder) {
        self.user.put(e);
        self.client_id.put(e);
    }

    pub(super) fn get(d: &mut Decoder<'_>) -> Result<Self, CodecError> {
        Ok(Self {
            user: EntityName::get(d)?,
            client_id: EntityName::get(d)?,
        })
    }
}

impl fmt::Display for QuotaEntity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = self.parts().map(|(entity_type, name)| match name {
            Some(name) => format!("{entity_type} {name:?}"),
            None => format!("the default {entity_type}"),
        });
        f.write_str(&Vec::from_iter(parts).join(" and "))
    }
}

/// The filter of DescribeClientQuotas.
#[derive(Debug)]
pub struct QuotaFilter<'a> {
    /// By entity type: the name that must match, or `None` if the type need only be present.
    wanted: BTreeMap<&'a str, Option<Option<&'a str>>>,
    is_strict: bool,
}

impl<'a> QuotaFilter<'a> {
    /// Makes a filter of Kafka's entity types, match types and names. A strict one selects no entity with further types.
    ///
    /// # Errors
    /// INVALID_REQUEST; UNSUPPORTED_VERSION for an unknown entity type, as in Kafka.
    pub fn new(
        components: impl Iterator<Item = (&'a str, i8, Option<&'a str>)>,
        is_strict: bool,
    ) -> Result<Self, Refused> {
        let mut wanted = BTreeMap::new();
        for (entity_type, match_type, name) in components {
            if ![USER, CLIENT_ID, IP].contains(&entity_type) {
                let why = "the entity types are user, client-id and ip";
                return Err(Refused::new(ErrorCode::UnsupportedVersion, why));
            }
            let name = match (match_type, name) {
                (0, Some(_)) | (1, None) => Some(name),
                (2, None) => None,
                _ => return invalid("the match types are 0 with a name, and 1 and 2 without"),
            };
            if wanted.insert(entity_type, name).is_some() {
                return invalid(format!("the filter has the type {entity_type} twice"));
            }
        }
        if wanted.contains_key(IP) && wanted.len() > 1 {
            return invalid("a filter by ip has no other type");
        }
        Ok(Self { wanted, is_strict })
    }

    /// Returns whether the filter selects `entity`.
    pub fn selects(&self, entity: &QuotaEntity) -> bool {
        let matching = entity.parts().filter(|(entity_type, name)| {
            let wanted = self.wanted.get(*entity_type);
            wanted.is_some_and(|wanted| wanted.is_none_or(|wanted| wanted == *name))
        });
        matching.count() == self.wanted.len()
            && (!self.is_strict || entity.parts().count() == self.wanted.len())
    }
}

/// All quotas. Every entity has at least one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Quotas(BTreeMap<QuotaEntity, BTreeMap<QuotaKind, QuotaRate>>);

impl Quotas {
    /// Returns the quotas by entity.
    pub fn all(&self) -> &BTreeMap<QuotaEntity, BTreeMap<QuotaKind, QuotaRate>> {
        &self.0
    }

    /// Returns the quota that applies to a client, by Kafka's order of precedence, and the entity that it is set for.
    pub fn of_client(
        &self,
        kind: QuotaKind,
        user: &str,
        client_id: &str,
    ) -> Option<(&QuotaEntity, QuotaRate)> {
        let names = |name: &str| {
            [
                EntityName::Named(name.to_owned()),
                EntityName::Default,
                EntityName::Absent,
            ]
        };
        let mut entities = names(user).into_iter().flat_map(|user| {
            names(client_id).map(|client_id| QuotaEntity {
                user: user.clone(),
                client_id,
            })
        });
        entities.find_map(|entity| {
            let (entity, rates) = self.0.get_key_value(&entity)?;
            Some((entity, *rates.get(&kind)?))
        })
    }

    /// Checks new values for the quotas of an entity, by name, and returns the changes. `None` removes a quota.
    ///
    /// # Errors
    /// INVALID_REQUEST; POLICY_VIOLATION if there are too many entities.
    pub fn alter<'a>(
        &self,
        entity: &QuotaEntity,
        values: impl Iterator<Item = (&'a str, Option<f64>)>,
    ) -> Result<Vec<SecurityChange>, Refused> {
        let mut rates = BTreeMap::new();
        for (name, value) in values {
            let Some(kind) = QuotaKind::ALL.into_iter().find(|kind| kind.name() == name) else {
                // As in Kafka, what cannot be set can be removed.
                if value.is_none() {
                    continue;
                }
                return invalid(format!(
                    "the quotas are {}",
                    QuotaKind::ALL.map(QuotaKind::name).join(", ")
                ));
            };
            let is_bytes = matches!(kind, QuotaKind::ProducerBytes | QuotaKind::ConsumerBytes);
            let rate = match value.map(QuotaRate::new) {
                Some(None) => return invalid(format!("{name} must be a finite number above 0")),
                Some(Some(rate)) if is_bytes && (rate.0.fract() > 1e-6 || rate.0 > i64::MAX as f64) => {
                    return invalid(format!("{name} must be a whole number below 2^63"));
                }
                rate => rate.flatten(),
            };
            if rates.insert(kind, rate).is_some() {
                return invalid(format!("{name} is altered twice"));
            }
        }
        let current = self.0.get(entity);
        rates.retain(|kind, rate| current.and_then(|current| current.get(kind)) != rate.as_ref());
        if current.is_none()
            && !rates.is_empty()
            && reached::QUOTA_ENTITIES_MAX.when(self.0.len() >= QUOTA_ENTITIES_MAX)
        {
            let why = format!("{QUOTA_ENTITIES_MAX} entities have quotas, which is the limit; use defaults");
            return Err(Refused::new(ErrorCode::PolicyViolation, why));
        }
        let change = |(kind, rate)| SecurityChange::SetQuota {
            entity: entity.clone(),
            kind,
            rate,
        };
        Ok(rates.into_iter().map(change).collect())
    }

    pub(super) fn set(&mut self, entity: &QuotaEntity, kind: QuotaKind, rate: Option<QuotaRate>) {
        let rates = self.0.entry(entity.clone()).or_default();
        match rate {
            Some(rate) => rates.insert(kind, rate),
            None => rates.remove(&kind),
        };
        if rates.is_empty() {
            self.0.remove(entity);
        }
    }

    pub(super) fn changes(&self) -> impl Iterator<Item = SecurityChange> {
        self.0.iter().flat_map(|(entity, rates)| {
            rates.iter().map(|(kind, rate)| SecurityChange::SetQuota {
                entity: entity.clone(),
                kind: *kind,
                rate: Some(*rate),
            })
        })
    }
}
