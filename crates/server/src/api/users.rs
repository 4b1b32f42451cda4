//! AlterUserScramCredentials and DescribeUserScramCredentials (KIP-554).

use std::collections::BTreeMap;

use anabranch_core::Refused;
use anabranch_core::ids::Lsn;
use anabranch_core::limits::USER_NAME_BYTES_MAX;
use anabranch_core::meta::Command;
use anabranch_core::node::Requested;
use anabranch_core::security::{ScramMechanism, UserAlteration, Users};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::alter_user_scram_credentials::{
    AlterUserScramCredentialsResult, ScramCredentialUpsertion,
};
use anabranch_wire::msg::describe_user_scram_credentials::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use anabranch_wire::msg::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse,
};
use tokio::time::Instant;

use super::check_names;
use crate::api::dispatch::Call;
use crate::net::connection::{Close, Pending};
use crate::security::{first_users, scram};

pub(crate) fn alter(call: Call<'_>, request: AlterUserScramCredentialsRequest) -> Result<Pending, Close> {
    check_names(request.deletions.len() + request.upsertions.len())?;
    if !request.upsertions.is_empty() {
        first_users::make_private(&call.broker.data_dir);
    }
    let deletions = request.deletions.into_iter().map(|one| {
        let alteration = mechanism(one.mechanism).map(|mechanism| UserAlteration {
            user: one.name.clone(),
            mechanism,
            credential: None,
        });
        (one.name, alteration)
    });
    // Kafka stores it too, and test suites rely on that.
    let is_odd = |one: &&ScramCredentialUpsertion| {
        mechanism(one.mechanism)
            .is_ok_and(|mechanism| one.salted_password.len() != scram::hash_len(mechanism))
    };
    if let Some(odd) = request.upsertions.iter().find(is_odd) {
        let user: String = odd.name.chars().take(USER_NAME_BYTES_MAX).collect();
        tracing::warn!(
            ?user,
            "a salted password is not as long as its mechanism's hash, so no password will match it"
        );
    }
    let upsertions = request
        .upsertions
        .iter()
        .map(|one| (one.name.clone(), upsertion(one)));
    let mut by_user = BTreeMap::new();
    for (user, alteration) in deletions.chain(upsertions) {
        let twice = "a user cannot be altered twice in one request; send one request for each mechanism";
        by_user
            .entry(user)
            .and_modify(|first| *first = Err(Refused::new(ErrorCode::DuplicateResource, twice)))
            .or_insert(alteration);
    }
    call.prepare(|mut call| async move {
    let stored = call.broker.change_settings(Instant::now(), |draft| {
        let mut apply = |alteration: UserAlteration| {
            let mechanism = alteration.mechanism;
            let is_deletion = alteration.credential.is_none();
            let change = draft.node().state().security().users().alter(alteration)?;
            draft.run(Requested::Changed, vec![Command::Security(change)]);
            Ok::<_, Refused>((mechanism, if is_deletion { "deleted" } else { "set" }))
        };
        Vec::from_iter(by_user.values().map(|alteration| alteration.clone().and_then(&mut apply)))
    });
    let (outcomes, after) = stored.await.unwrap_or_else(|refused| (vec![Err(refused); by_user.len()], Lsn(0)));
    let call = call.call();
    call.broker.enforce_security();
    let result = |(user, outcome): (String, Result<(ScramMechanism, &str), Refused>)| {
        if let Ok((mechanism, verb)) = outcome {
            let (principal, peer) = (&call.peer.principal, call.peer.addr);
            tracing::info!(target: "audit", %principal, %peer, ?user, "{verb} a {} credential", mechanism.name());
        }
        let refused = outcome.err();
        AlterUserScramCredentialsResult {
            user,
            error_code: call.code(refused.as_ref().map_or(ErrorCode::None, Refused::code)),
            error_message: refused.map(|refused| refused.message().to_owned()),
        }
    };
    let response = AlterUserScramCredentialsResponse {
        results: by_user.into_keys().zip(outcomes).map(result).collect(),
        ..Default::default()
    };
    call.after(&response, after)
    })
}

fn mechanism(code: i8) -> Result<ScramMechanism, Refused> {
    let unknown = || {
        Refused::new(
            ErrorCode::UnsupportedSaslMechanism,
            format!("unknown SCRAM mechanism {code}"),
        )
    };
    ScramMechanism::from_code(code).ok_or_else(unknown)
}

/// Derives the keys that are stored. The salted password, which is enough to log in, is not.
fn upsertion(one: &ScramCredentialUpsertion) -> Result<UserAlteration, Refused> {
    let mechanism = mechanism(one.mechanism)?;
    let length = scram::hash_len(mechanism);
    if one.salted_password.is_empty() {
        let why = format!("a salted password of {} has {length} bytes", mechanism.name());
        return Err(Refused::new(ErrorCode::UnacceptableCredential, why));
    }
    let iterations = u32::try_from(one.iterations).unwrap_or(0);
    Ok(UserAlteration {
        user: one.name.clone(),
        mechanism,
        credential: Some(scram::credential(
            mechanism,
            &one.salted_password,
            &one.salt,
            iterations,
        )),
    })
}

pub(crate) fn describe(
    call: Call<'_>,
    request: DescribeUserScramCredentialsRequest,
) -> Result<Pending, Close> {
    let named = request.users.unwrap_or_default();
    check_names(named.len())?;
    let mut counts = BTreeMap::<String, usize>::new();
    for user in named {
        *counts.entry(user.name).or_default() += 1;
    }
    let (results, after) = call.broker.update(|update| {
        let users = update.node().state().security().users();
        if counts.is_empty() {
            counts.extend(users.names().map(|name| (name.to_owned(), 1)));
        }
        counts
            .into_iter()
            .map(|(user, count)| described(&call, users, user, count))
            .collect()
    });
    let response = DescribeUserScramCredentialsResponse {
        results,
        ..Default::default()
    };
    call.after(&response, after)
}

fn described(
    call: &Call<'_>,
    users: &Users,
    user: String,
    count: usize,
) -> DescribeUserScramCredentialsResult {
    let mut result = DescribeUserScramCredentialsResult::default();
    let mut fail =
        |code, why: &str| (result.error_code, result.error_message) = (call.code(code), Some(why.to_owned()));
    match users.credentials(&user) {
        _ if count > 1 => fail(ErrorCode::DuplicateResource, "the request names this user twice"),
        None => fail(ErrorCode::ResourceNotFound, "there is no such user"),
        Some(credentials) => {
            let infos = credentials.iter().map(|(mechanism, credential)| CredentialInfo {
                mechanism: mechanism.code(),
                iterations: i32::try_from(credential.iterations).unwrap_or(i32::MAX),
            });
            result.credential_infos = infos.collect();
        }
    }
    DescribeUserScramCredentialsResult { user, ..result }
}
