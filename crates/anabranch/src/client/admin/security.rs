//! Users, ACLs and quotas.

use std::collections::BTreeMap;

use anabranch_client::{Route, Scram, Secret};
use anabranch_wire::msg::alter_client_quotas::{EntityData, EntryData, OpData};
use anabranch_wire::msg::alter_user_scram_credentials::{ScramCredentialDeletion, ScramCredentialUpsertion};
use anabranch_wire::msg::create_acls::AclCreation;
use anabranch_wire::msg::delete_acls::DeleteAclsFilter;
use anabranch_wire::msg::{
    AlterClientQuotasRequest, AlterUserScramCredentialsRequest, CreateAclsRequest, DeleteAclsRequest,
    DescribeAclsRequest, DescribeClientQuotasRequest, DescribeUserScramCredentialsRequest,
};

use super::{Admin, ApiError, if_all_moved};
use crate::failure::{Failure, Outcome};

/// An ACL, with Kafka's numbers.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rule {
    pub(crate) principal: String,
    pub(crate) resource_type: i8,
    pub(crate) name: String,
    pub(crate) pattern_type: i8,
    pub(crate) operation: i8,
    pub(crate) permission: i8,
    pub(crate) host: String,
}

/// Selects ACLs: `None` and the number 1 match every value.
pub(crate) type RuleFilter = DeleteAclsFilter;

/// Who a quota is for: a name for each kind, such as `user`. `None` is the default for that kind.
pub(crate) type Entity = BTreeMap<String, Option<String>>;

/// A user's mechanisms, by Kafka's number, with their iterations.
type Mechanisms = BTreeMap<i8, i32>;

impl Admin {
    /// Returns the users that have SCRAM credentials.
    pub(crate) fn users(&self) -> Outcome<BTreeMap<String, Mechanisms>> {
        let failed = |error: ApiError| error.failure("list users");
        let request = DescribeUserScramCredentialsRequest { users: None };
        let response = self.call(Route::Any, 0..=0, &request, |_| 0)?.map_err(failed)?;
        ApiError::check(response.error_code, response.error_message.as_deref()).map_err(failed)?;
        let users = response.results.into_iter().map(|one| {
            ApiError::check(one.error_code, one.error_message.as_deref()).map_err(failed)?;
            let mechanisms = one
                .credential_infos
                .iter()
                .map(|info| (info.mechanism, info.iterations));
            Ok((one.user, mechanisms.collect()))
        });
        users.collect()
    }

    /// Sets a credential. Only the salted password is sent. Kafka takes one change of a user in a request.
    pub(crate) fn set_credential(
        &self,
        user: &str,
        scram: Scram,
        password: &Secret,
        iterations: u16,
    ) -> Outcome {
        let (salt, salted) = scram
            .new_credential(&password.0, iterations.into())
            .map_err(Failure::failed)?;
        let request = AlterUserScramCredentialsRequest {
            deletions: Vec::new(),
            upsertions: vec![ScramCredentialUpsertion {
                name: user.to_owned(),
                mechanism: scram as i8,
                iterations: iterations.into(),
                salt: salt.into(),
                salted_password: salted.into(),
            }],
        };
        let set = self.alter_user(&request)?;
        set.map_err(|error| error.failure(&format!("set the {} password of user {user:?}", scram.name())))
    }

    pub(crate) fn delete_credential(&self, user: &str, scram: Scram) -> Outcome<Result<(), ApiError>> {
        self.alter_user(&AlterUserScramCredentialsRequest {
            deletions: vec![ScramCredentialDeletion {
                name: user.to_owned(),
                mechanism: scram as i8,
            }],
            upsertions: Vec::new(),
        })
    }

    fn alter_user(&self, request: &AlterUserScramCredentialsRequest) -> Outcome<Result<(), ApiError>> {
        let response = self.call(Route::Controller, 0..=0, request, |got| {
            if_all_moved(got.results.iter().map(|one| one.error_code))
        })?;
        let result = response.and_then(|mut got| got.results.pop().ok_or_else(ApiError::missing));
        Ok(result.and_then(|one| ApiError::check(one.error_code, one.error_message.as_deref())))
    }

    pub(crate) fn rules(&self, filter: RuleFilter) -> Outcome<Vec<Rule>> {
        let failed = |error: ApiError| error.failure("list ACLs");
        let request = DescribeAclsRequest {
            resource_type_filter: filter.resource_type_filter,
            resource_name_filter: filter.resource_name_filter,
            pattern_type_filter: filter.pattern_type_filter,
            principal_filter: filter.principal_filter,
            host_filter: filter.host_filter,
            operation: filter.operation,
            permission_type: filter.permission_type,
        };
        let response = self.call(Route::Any, 1..=3, &request, |_| 0)?.map_err(failed)?;
        ApiError::check(response.error_code, response.error_message.as_deref()).map_err(failed)?;
        let rules = response.resources.iter().flat_map(|resource| {
            resource.acls.iter().map(|one| Rule {
                principal: one.principal.clone(),
                resource_type: resource.resource_type,
                name: resource.resource_name.clone(),
                pattern_type: resource.pattern_type,
                operation: one.operation,
                permission: one.permission_type,
                host: one.host.clone(),
            })
        });
        Ok(rules.collect())
    }

    /// Creates ACLs, and returns the result of each.
    pub(crate) fn create_rules(&self, rules: &[Rule]) -> Outcome<Vec<Result<Rule, ApiError>>> {
        let creation = |rule: &Rule| AclCreation {
            resource_type: rule.resource_type,
            resource_name: rule.name.clone(),
            resource_pattern_type: rule.pattern_type,
            principal: rule.principal.clone(),
            host: rule.host.clone(),
            operation: rule.operation,
            permission_type: rule.permission,
        };
        let creations = rules.iter().map(creation).collect();
        let response = self.whole(self.call(
            Route::Controller,
            1..=3,
            &CreateAclsRequest { creations },
            |got| if_all_moved(got.results.iter().map(|one| one.error_code)),
        ))?;
        let mut results = response.results.iter();
        let result = |rule: &Rule| {
            let one = results.next().ok_or_else(ApiError::missing)?;
            ApiError::check(one.error_code, one.error_message.as_deref()).map(|()| rule.clone())
        };
        Ok(rules.iter().map(result).collect())
    }

    /// Deletes the ACLs that match a filter. Returns them, and the errors.
    pub(crate) fn delete_rules(&self, filters: Vec<RuleFilter>) -> Outcome<Vec<Result<Rule, ApiError>>> {
        let count = filters.len();
        let response = self.whole(self.call(
            Route::Controller,
            1..=3,
            &DeleteAclsRequest { filters },
            |got| if_all_moved(got.filter_results.iter().map(|one| one.error_code)),
        ))?;
        let mut results = Vec::new();
        if response.filter_results.len() < count {
            results.push(Err(ApiError::missing()));
        }
        for filter in response.filter_results {
            results.extend(
                ApiError::check(filter.error_code, filter.error_message.as_deref())
                    .err()
                    .map(Err),
            );
            results.extend(filter.matching_acls.into_iter().map(|one| {
                ApiError::check(one.error_code, one.error_message.as_deref()).map(|()| Rule {
                    principal: one.principal,
                    resource_type: one.resource_type,
                    name: one.resource_name,
                    pattern_type: one.pattern_type,
                    operation: one.operation,
                    permission: one.permission_type,
                    host: one.host,
                })
            }));
        }
        Ok(results)
    }

    /// Returns all quotas.
    pub(crate) fn quotas(&self) -> Outcome<BTreeMap<Entity, BTreeMap<String, f64>>> {
        let failed = |error: ApiError| error.failure("list quotas");
        let request = DescribeClientQuotasRequest::default();
        let response = self.call(Route::Any, 0..=1, &request, |_| 0)?.map_err(failed)?;
        ApiError::check(response.error_code, response.error_message.as_deref()).map_err(failed)?;
        let entries = response.entries.into_iter().flatten().map(|entry| {
            let entity = entry
                .entity
                .into_iter()
                .map(|part| (part.entity_type, part.entity_name));
            let values = entry.values.into_iter().map(|one| (one.key, one.value));
            (entity.collect(), values.collect())
        });
        Ok(entries.collect())
    }

    /// Sets quotas of an entity; `None` removes one.
    pub(crate) fn alter_quotas(&self, entity: &Entity, changes: &BTreeMap<String, Option<f64>>) -> Outcome {
        let part = |(kind, name): (&String, &Option<String>)| EntityData {
            entity_type: kind.clone(),
            entity_name: name.clone(),
        };
        let op = |(key, value): (&String, &Option<f64>)| OpData {
            key: key.clone(),
            value: value.unwrap_or_default(),
            remove: value.is_none(),
        };
        let request = AlterClientQuotasRequest {
            entries: vec![EntryData {
                entity: entity.iter().map(part).collect(),
                ops: changes.iter().map(op).collect(),
            }],
            validate_only: false,
        };
        let response = self.call(Route::Controller, 0..=1, &request, |got| {
            if_all_moved(got.entries.iter().map(|one| one.error_code))
        })?;
        let result = response.and_then(|mut got| got.entries.pop().ok_or_else(ApiError::missing));
        let altered = result.and_then(|one| ApiError::check(one.error_code, one.error_message.as_deref()));
        altered.map_err(|error| error.failure("change the quotas"))
    }
}
