//! The durable state of security: users, ACLs and quotas. No cryptography: the server derives and checks the keys that are stored here.

mod acl;
mod authorizer;
mod buckets;
mod quotas;
mod users;

pub use acl::{Acl, AclFields, CLUSTER_NAME, Operation, PatternType, Permission, ResourceType};
pub use authorizer::{ANONYMOUS, Authorizer, AuthorizerSettings, Subject, host_of_origin};
pub use buckets::{Buckets, ClientQuota};
pub use quotas::{EntityName, QuotaEntity, QuotaFilter, QuotaKind, QuotaRate, Quotas};
pub use users::{ScramCredential, ScramMechanism, Secret, UserAlteration, Users};

use std::sync::Arc;

use crate::codec::{CodecError, Decoder, Encoder};

/// The first kind of journal entry that is a [`SecurityChange`].
pub(crate) const FIRST_TAG: u8 = 64;

/// One change of the [`SecurityState`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SecurityChange {
    /// Sets or deletes one credential of a user.
    SetCredential {
        /// The user name.
        user: String,
        /// The mechanism that the credential is for.
        mechanism: ScramMechanism,
        /// The credential from now on; `None` deletes it.
        credential: Option<ScramCredential>,
    },
    /// Sets the key from which the salts of unknown users are derived.
    SetDecoyKey(Secret),
    /// Adds a rule.
    AddAcl(Acl),
    /// Removes a rule.
    RemoveAcl(Acl),
    /// Turns ACLs on with these settings, or off. The rules are kept either way.
    SetAuthorizer(Option<AuthorizerSettings>),
    /// Sets or removes one quota of an entity.
    SetQuota {
        /// The clients that it is for.
        entity: QuotaEntity,
        /// What it limits.
        kind: QuotaKind,
        /// Its value from now on; `None` removes it.
        rate: Option<QuotaRate>,
    },
}

impl SecurityChange {
    /// Writes the kind and the fields.
    pub(crate) fn put(&self, e: &mut Encoder) {
        match self {
            Self::SetCredential {
                user,
                mechanism,
                credential,
            } => {
                e.u8(64);
                e.str(user);
                e.u8(mechanism.code().unsigned_abs());
                e.opt(credential.as_ref(), |e, credential| credential.put(e));
            }
            Self::SetDecoyKey(key) => {
                e.u8(65);
                e.bytes(&key.0);
            }
            Self::AddAcl(acl) => {
                e.u8(66);
                acl.put(e);
            }
            Self::RemoveAcl(acl) => {
                e.u8(67);
                acl.put(e);
            }
            Self::SetQuota { entity, kind, rate } => {
                e.u8(69);
                entity.put(e);
                e.u8(*kind as u8);
                e.opt(*rate, |e, rate| e.raw(&rate.value().to_le_bytes()));
            }
            Self::SetAuthorizer(settings) => {
                e.u8(68);
                e.opt(settings.as_ref(), |e, settings| {
                    e.list(&settings.super_users, |e, principal| e.str(principal));
                    e.bool(settings.allow_without_acl);
                });
            }
        }
    }

    /// Reads the fields of the kind `tag`, which was read at byte `at`.
    pub(crate) fn get(d: &mut Decoder<'_>, tag: u8, at: usize) -> Result<Self, CodecError> {
        Ok(match tag {
            64 => Self::SetCredential {
                user: d.string()?,
                mechanism: ScramMechanism::from_code(d.u8()?.cast_signed())
                    .ok_or_else(|| d.invalid("unknown SCRAM mechanism"))?,
                credential: d.opt(ScramCredential::get)?,
            },
            65 => Self::SetDecoyKey(Secret(d.bytes()?.to_vec())),
            66 => Self::AddAcl(Acl::get(d)?),
            67 => Self::RemoveAcl(Acl::get(d)?),
            68 => Self::SetAuthorizer(d.opt(|d| {
                let super_users = d.list(Decoder::string)?;
                if !super_users.is_sorted_by(|a, b| a < b) {
                    return Err(d.invalid("the super users are not ascending"));
                }
                Ok(AuthorizerSettings {
                    super_users: super_users.into_iter().collect(),
                    allow_without_acl: d.bool()?,
                })
            })?),
            69 => Self::SetQuota {
                entity: QuotaEntity::get(d)?,
                kind: QuotaKind::get(d)?,
                rate: d.opt(QuotaRate::get)?,
            },
            _ => {
                return Err(CodecError::UnknownTag {
                    at,
                    tag: u64::from(tag),
                    what: "journal entry",
                });
            }
        })
    }
}

/// What [`SecurityChange`]s have led to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecurityState {
    users: Users,
    decoy_key: Option<Secret>,
    /// Shared, so that the server can decide without its lock; copied on a change.
    authorizer: Arc<Authorizer>,
    /// Shared likewise.
    quotas: Arc<Quotas>,
}

impl SecurityState {
    /// Returns the SCRAM users.
    pub fn users(&self) -> &Users {
        &self.users
    }

    /// Returns the ACLs.
    pub fn authorizer(&self) -> &Arc<Authorizer> {
        &self.authorizer
    }

    /// Returns the client quotas.
    pub fn quotas(&self) -> &Arc<Quotas> {
        &self.quotas
    }

    /// Returns the key for the salts of unknown users; `None` before the first start with SASL.
    pub fn decoy_key(&self) -> Option<&Secret> {
        self.decoy_key.as_ref()
    }

    pub(crate) fn apply(&mut self, change: &SecurityChange) {
        match change {
            SecurityChange::SetCredential {
                user,
                mechanism,
                credential,
            } => self.users.set(user, *mechanism, credential.clone()),
            SecurityChange::SetDecoyKey(key) => self.decoy_key = Some(key.clone()),
            SecurityChange::AddAcl(acl) => Arc::make_mut(&mut self.authorizer).insert(acl),
            SecurityChange::RemoveAcl(acl) => Arc::make_mut(&mut self.authorizer).remove(acl),
            SecurityChange::SetQuota { entity, kind, rate } => {
                Arc::make_mut(&mut self.quotas).set(entity, *kind, *rate);
            }
            SecurityChange::SetAuthorizer(settings) => {
                Arc::make_mut(&mut self.authorizer).settings.clone_from(settings);
            }
        }
    }

    /// Returns the changes that build this state from nothing.
    pub(crate) fn changes(&self) -> Vec<SecurityChange> {
        let mut changes: Vec<_> = self.users.changes().collect();
        changes.extend(self.decoy_key.clone().map(SecurityChange::SetDecoyKey));
        changes.extend(self.authorizer.acls().cloned().map(SecurityChange::AddAcl));
        let settings = self.authorizer.settings().cloned();
        changes.extend(settings.map(|settings| SecurityChange::SetAuthorizer(Some(settings))));
        changes.extend(self.quotas.changes());
        changes
    }

    /// Writes the last field of a snapshot's state, or nothing if the state is empty.
    pub(crate) fn put(&self, e: &mut Encoder) {
        let changes = self.changes();
        if !changes.is_empty() {
            e.list(&changes, |e, change| change.put(e));
        }
    }

    /// Reads what [`Self::put`] wrote, up to the end of the section.
    pub(crate) fn get(d: &mut Decoder<'_>) -> Result<Self, CodecError> {
        let mut state = Self::default();
        if d.remaining() > 0 {
            let changes = d.list(|d| {
                let (at, tag) = (d.position(), d.u8()?);
                SecurityChange::get(d, tag, at)
            })?;
            if changes.is_empty() {
                return Err(d.invalid("an empty security state is not written"));
            }
            changes.iter().for_each(|change| state.apply(change));
        }
        Ok(state)
    }
}

#[cfg(test)]
mod authorizer_test;
#[cfg(test)]
mod quotas_test;
#[cfg(test)]
mod tests;
