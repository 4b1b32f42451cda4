//! The durable state of security. No cryptography: the server derives and checks the keys that are stored here.

mod users;

pub use users::{ScramCredential, ScramMechanism, Secret, UserAlteration, Users};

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
}

impl SecurityState {
    /// Returns the SCRAM users.
    pub fn users(&self) -> &Users {
        &self.users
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
        }
    }

    /// Returns the changes that build this state from nothing.
    fn changes(&self) -> Vec<SecurityChange> {
        let mut changes: Vec<_> = self.users.changes().collect();
        changes.extend(self.decoy_key.clone().map(SecurityChange::SetDecoyKey));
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
mod tests;
