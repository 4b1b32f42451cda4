//! Prepares a data directory at the start: the first users, the decoy key, whether ACLs are on, and who may read the directory.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anabranch_core::Refused;
use anabranch_core::meta::Command;
use anabranch_core::security::{ScramMechanism, Secret, SecurityChange, UserAlteration, Users};
use anabranch_engine::Update;
use anabranch_engine::journal::Appender;

use super::{SecurityConfig, scram};
use crate::support::clock::fresh_id;

/// Returns the changes that give `user` this password for every mechanism.
pub(crate) fn set_password(users: &Users, user: &str, password: &str) -> Result<Vec<Command>, Refused> {
    let alter = |mechanism| {
        let alteration = UserAlteration {
            user: user.to_owned(),
            mechanism,
            credential: Some(scram::new_credential(mechanism, password, fresh_id())),
        };
        users.alter(alteration).map(Command::Security)
    };
    ScramMechanism::ALL.into_iter().map(alter).collect()
}

/// Journals what the configuration needs and the directory lacks. Changes nothing if it fails.
pub(crate) fn prepare(update: &mut Update<'_, impl Appender>, config: &SecurityConfig) -> Result<(), String> {
    let has_sasl = config.listeners.values().any(|listener| listener.sasl.is_some());
    let security = update.node().state().security();
    let enforced = security.authorizer().settings();
    if enforced.is_some() && config.authorizer.is_none() && !config.may_disable_acls {
        let why = "this data directory has ACLs on, and the configuration lacks authorizer.class.name; set it, or start \
                   once with --set acls.disable=true to let every client do everything";
        return Err(why.to_owned());
    }
    let mut commands = Vec::new();
    match &config.initial_users_file {
        _ if security.users().names().len() > 0 => {}
        Some(path) => {
            let name = format!("{} (sasl.initial.users.file)", path.display());
            let text = crate::support::text::read_text(path)
                .map_err(|error| format!("cannot read {name}: {error}"))?;
            commands = initial_users(&text).map_err(|why| format!("{name}: {why}"))?;
            tracing::info!(
                users = commands.len() / ScramMechanism::ALL.len(),
                "created the users of {name}"
            );
        }
        None if has_sasl => {
            tracing::warn!("no user exists, so no client can log in by SASL; set sasl.initial.users.file");
        }
        None => {}
    }
    if has_sasl && security.decoy_key().is_none() {
        let key = Secret([fresh_id(), fresh_id()].concat());
        commands.push(Command::Security(SecurityChange::SetDecoyKey(key)));
    }
    if enforced != config.authorizer.as_ref() {
        match &config.authorizer {
            Some(settings) => {
                let super_users = Vec::from_iter(settings.super_users.iter().map(String::as_str)).join(";");
                let allow_everyone_if_no_acl_found = settings.allow_without_acl;
                tracing::info!(target: "audit", super_users, allow_everyone_if_no_acl_found, "ACLs are on");
            }
            None => tracing::info!(target: "audit", "ACLs are off"),
        }
        commands.push(Command::Security(SecurityChange::SetAuthorizer(
            config.authorizer.clone(),
        )));
    }
    update.run(commands);
    Ok(())
}

/// Parses lines of `NAME=PASSWORD`. No error quotes a line.
fn initial_users(text: &str) -> Result<Vec<Command>, String> {
    let mut commands = Vec::new();
    let mut names = std::collections::BTreeSet::new();
    for (number, line) in (1..).zip(text.lines()) {
        if line.trim().is_empty() || line.starts_with('#') {
            continue;
        }
        let is_clean = |text: &str| !text.is_empty() && text.trim() == text;
        let (user, password) = line
            .split_once('=')
            .filter(|(user, password)| is_clean(user) && is_clean(password))
            .ok_or(format!(
                "line {number} is not NAME=PASSWORD, without spaces around either"
            ))?;
        if !names.insert(user) {
            return Err(format!("line {number} repeats a user"));
        }
        let set = set_password(&Users::default(), user, password);
        commands.extend(set.map_err(|refused| format!("line {number}: {}", refused.message()))?);
    }
    match commands.is_empty() {
        true => Err("it has no user; write a line NAME=PASSWORD".to_owned()),
        false => Ok(commands),
    }
}

/// Takes all rights on the data directory from others than its owner and group, since it holds password verifiers.
pub(crate) fn make_private(directory: &Path) {
    let Ok(mode) = std::fs::metadata(directory).map(|found| found.permissions().mode()) else {
        return;
    };
    if mode & 0o007 != 0
        && let Err(error) = std::fs::set_permissions(directory, PermissionsExt::from_mode(mode & 0o7770))
    {
        let directory = directory.display();
        tracing::warn!(
            "every local user can read the password verifiers in {directory}; chmod o= failed: {error}"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_file_is_rejected_without_quoting_it() {
        assert_eq!(initial_users("# first\r\n\r\nann=a=b\r\n").unwrap().len(), 2);
        for (text, why) in [
            ("hunter2", "line 1 is not"),
            ("\nann = hunter2", "line 2 is not"),
            ("ann=", "line 1 is not"),
            ("ann=hunter2\nann=x", "line 2 repeats"),
            ("# ann=hunter2", "no user"),
        ] {
            let error = initial_users(text).unwrap_err();
            assert!(error.contains(why) && !error.contains("hunter2"), "{error}");
        }
    }
}
