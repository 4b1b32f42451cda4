//! AlterUserScramCredentials: setting and deleting the credentials of SCRAM users.

use bytes::Bytes;

use crate::prim::Message;

/// The credentials to delete and to set (KIP-554).
#[derive(Clone, Debug, PartialEq, Message)]
#[kafka(key = 51, versions(0..=0), flexible(0..))]
pub struct AlterUserScramCredentialsRequest {
    pub deletions: Vec<ScramCredentialDeletion>,
    pub upsertions: Vec<ScramCredentialUpsertion>,
}

/// Element of [`AlterUserScramCredentialsRequest::deletions`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct ScramCredentialDeletion {
    pub name: String,
    pub mechanism: i8,
}

/// Element of [`AlterUserScramCredentialsRequest::upsertions`]. The salted password is enough to log in: never log it.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct ScramCredentialUpsertion {
    pub name: String,
    pub mechanism: i8,
    pub iterations: i32,
    pub salt: Bytes,
    pub salted_password: Bytes,
}

/// One result for each user.
#[derive(Clone, Debug, PartialEq, Message)]
#[kafka(key = 51, versions(0..=0), flexible(0..))]
pub struct AlterUserScramCredentialsResponse {
    pub throttle_time_ms: i32,
    pub results: Vec<AlterUserScramCredentialsResult>,
}

/// Element of [`AlterUserScramCredentialsResponse::results`].
#[derive(Clone, Debug, PartialEq, Message)]
pub struct AlterUserScramCredentialsResult {
    pub user: String,
    pub error_code: i16,
    #[kafka(nullable, default = null)]
    pub error_message: Option<String>,
}
