//! SCRAM users: their credentials, and the rules of AlterUserScramCredentials.

use std::collections::BTreeMap;
use std::fmt;

use anabranch_wire::ErrorCode;

use super::SecurityChange;
use crate::Refused;
use crate::codec::{CodecError, Decoder, Encoder};
use crate::limits::{
    SCRAM_ITERATIONS_MAX, SCRAM_ITERATIONS_MIN, SCRAM_SALT_BYTES_MAX, USER_NAME_BYTES_MAX, USERS_MAX, reached,
};

/// Bytes that `Debug` does not print. Its `==` does not take constant time: do not check a login with it.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub Vec<u8>);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

/// A hash function of SCRAM.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ScramMechanism {
    /// SCRAM-SHA-256.
    Sha256,
    /// SCRAM-SHA-512.
    Sha512,
}

impl ScramMechanism {
    /// All mechanisms.
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// Returns Kafka's number for the mechanism.
    pub fn code(self) -> i8 {
        match self {
            Self::Sha256 => 1,
            Self::Sha512 => 2,
        }
    }

    /// Returns the mechanism with Kafka's number `code`, if there is one.
    pub fn from_code(code: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|one| one.code() == code)
    }

    /// Returns the mechanism's name in SASL.
    pub fn name(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }
}

/// What the broker stores to check a password (RFC 5802). It is not enough to log in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScramCredential {
    /// The salt of the key derivation.
    pub salt: Secret,
    /// Its iterations.
    pub iterations: u32,
    /// `StoredKey`, which checks the client's proof.
    pub stored_key: Secret,
    /// `ServerKey`, which signs the broker's response.
    pub server_key: Secret,
}

impl ScramCredential {
    pub(super) fn put(&self, e: &mut Encoder) {
        e.bytes(&self.salt.0);
        e.uvar(u64::from(self.iterations));
        e.bytes(&self.stored_key.0);
        e.bytes(&self.server_key.0);
    }

    pub(super) fn get(d: &mut Decoder<'_>) -> Result<Self, CodecError> {
        Ok(Self {
            salt: Secret(d.bytes()?.to_vec()),
            iterations: d.uvar32()?,
            stored_key: Secret(d.bytes()?.to_vec()),
            server_key: Secret(d.bytes()?.to_vec()),
        })
    }
}

/// A request to set or delete one credential.
#[derive(Clone, Debug)]
pub struct UserAlteration {
    /// The user name.
    pub user: String,
    /// The mechanism.
    pub mechanism: ScramMechanism,
    /// The new credential; `None` deletes it.
    pub credential: Option<ScramCredential>,
}

/// All users, each with at least one credential.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Users(BTreeMap<String, BTreeMap<ScramMechanism, ScramCredential>>);

impl Users {
    /// Returns the user names in order.
    pub fn names(&self) -> impl ExactSizeIterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Returns the credentials of `user`; `None` if there is no such user.
    pub fn credentials(&self, user: &str) -> Option<&BTreeMap<ScramMechanism, ScramCredential>> {
        self.0.get(user)
    }

    /// Returns one credential of `user`, if it is set.
    pub fn credential(&self, user: &str, mechanism: ScramMechanism) -> Option<&ScramCredential> {
        self.0.get(user)?.get(&mechanism)
    }

    /// Checks an alteration and returns the change that makes it.
    ///
    /// # Errors
    /// UNACCEPTABLE_CREDENTIAL, RESOURCE_NOT_FOUND, or POLICY_VIOLATION if there are too many users.
    pub fn alter(&self, alteration: UserAlteration) -> Result<SecurityChange, Refused> {
        let UserAlteration {
            user,
            mechanism,
            credential,
        } = alteration;
        let unacceptable = |why: String| Err(Refused::new(ErrorCode::UnacceptableCredential, why));
        if user.is_empty()
            || reached::USER_NAME_BYTES_MAX.when(user.len() > USER_NAME_BYTES_MAX)
            || user.contains(char::is_control)
        {
            return unacceptable(format!(
                "a user name has 1 to {USER_NAME_BYTES_MAX} bytes and no control characters"
            ));
        }
        match &credential {
            None if self.credential(&user, mechanism).is_none() => {
                let why = format!("the user has no {} credential", mechanism.name());
                return Err(Refused::new(ErrorCode::ResourceNotFound, why));
            }
            None => {}
            Some(new)
                if reached::SCRAM_ITERATIONS_MIN.when(new.iterations < SCRAM_ITERATIONS_MIN)
                    || reached::SCRAM_ITERATIONS_MAX.when(new.iterations > SCRAM_ITERATIONS_MAX) =>
            {
                return unacceptable(format!(
                    "iterations must be from {SCRAM_ITERATIONS_MIN} to {SCRAM_ITERATIONS_MAX}"
                ));
            }
            Some(new)
                if reached::SCRAM_SALT_BYTES_MAX
                    .when(!(1..=SCRAM_SALT_BYTES_MAX).contains(&new.salt.0.len())) =>
            {
                return unacceptable(format!("a salt has 1 to {SCRAM_SALT_BYTES_MAX} bytes"));
            }
            Some(_) if reached::USERS_MAX.when(self.0.len() >= USERS_MAX && !self.0.contains_key(&user)) => {
                let why = format!("the broker has {USERS_MAX} users, which is the limit; delete one first");
                return Err(Refused::new(ErrorCode::PolicyViolation, why));
            }
            Some(_) => {}
        }
        Ok(SecurityChange::SetCredential {
            user,
            mechanism,
            credential,
        })
    }

    pub(super) fn set(&mut self, user: &str, mechanism: ScramMechanism, credential: Option<ScramCredential>) {
        let credentials = self.0.entry(user.to_owned()).or_default();
        match credential {
            Some(credential) => credentials.insert(mechanism, credential),
            None => credentials.remove(&mechanism),
        };
        if credentials.is_empty() {
            self.0.remove(user);
        }
    }

    pub(super) fn changes(&self) -> impl Iterator<Item = SecurityChange> {
        self.0.iter().flat_map(|(user, credentials)| {
            credentials
                .iter()
                .map(|(mechanism, credential)| SecurityChange::SetCredential {
                    user: user.clone(),
                    mechanism: *mechanism,
                    credential: Some(credential.clone()),
                })
        })
    }
}
