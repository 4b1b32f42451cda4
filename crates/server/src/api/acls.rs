//! CreateAcls, DeleteAcls and DescribeAcls. Without an authorizer they are [`super::absent`].

use std::collections::BTreeSet;
use std::sync::Arc;

use anabranch_core::Refused;
use anabranch_core::ids::Lsn;
use anabranch_core::limits::{ACL_FILTERS_MAX, ACLS_MAX, reached};
use anabranch_core::meta::Command;
use anabranch_core::node::Requested;
use anabranch_core::security::{Acl, AclFields, Authorizer, SecurityChange};
use anabranch_wire::ErrorCode;
use anabranch_wire::msg::create_acls::{AclCreation, AclCreationResult};
use anabranch_wire::msg::delete_acls::{DeleteAclsFilter, DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use anabranch_wire::msg::describe_acls::{AclDescription, DescribeAclsResource};
use anabranch_wire::msg::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse, DescribeAclsRequest,
    DescribeAclsResponse,
};
use tokio::time::Instant;

use super::{absent, check_partitions};
use crate::api::dispatch::Call;
use crate::net::connection::{Close, Pending};

/// Returns the rules, and the entry that a response about them waits for.
fn current(call: &Call<'_>) -> (Arc<Authorizer>, Lsn) {
    call.broker
        .update(|update| Arc::clone(update.node().state().security().authorizer()))
}

fn audit(call: &Call<'_>, verb: &str, acls: &BTreeSet<Acl>) {
    for acl in acls {
        tracing::info!(target: "audit", principal = %call.peer.principal, peer = %call.peer.addr, "{verb} an ACL: {acl}");
    }
}

fn error(call: &Call<'_>, refused: Option<&Refused>) -> (i16, Option<String>) {
    refused.map_or((0, None), |refused| {
        (call.code(refused.code()), Some(refused.message().to_owned()))
    })
}

pub(crate) fn create(call: Call<'_>, request: CreateAclsRequest) -> Result<Pending, Close> {
    if call.access.is_none() {
        return absent::create_acls(call, request);
    }
    check_partitions(std::iter::once(request.creations.len()))?;
    let check = |one: AclCreation| {
        let fields = AclFields {
            resource_type: one.resource_type,
            pattern_type: one.resource_pattern_type,
            name: Some(one.resource_name),
            principal: Some(one.principal),
            host: Some(one.host),
            operation: one.operation,
            permission: one.permission_type,
        };
        fields.into_acl()
    };
    let checked: Vec<_> = request.creations.into_iter().map(check).collect();
    let wanted: BTreeSet<Acl> = checked.iter().flatten().cloned().collect();
    call.prepare(|mut call| async move {
        let stored = call.broker.change_settings(Instant::now(), |draft| {
            let authorizer = draft.node().state().security().authorizer();
            let added = BTreeSet::from_iter(wanted.iter().filter(|acl| !authorizer.contains(acl)).cloned());
            // All or none: a permission must not come into force without the denial that was sent with it.
            if reached::ACLS_MAX.when(authorizer.count() + added.len() > ACLS_MAX) {
                let why =
                    format!("the broker would have more than {ACLS_MAX} ACLs; delete some, or use prefixes");
                return Err(Refused::new(ErrorCode::PolicyViolation, why));
            }
            let changes = added.iter().cloned().map(SecurityChange::AddAcl);
            draft.run(Requested::Acls(&wanted), changes.map(Command::Security).collect());
            Ok(added)
        });
        let (added, after) = stored.await.unwrap_or_else(|refused| (Err(refused), Lsn(0)));
        let call = call.call();
        call.broker.enforce_security();
        if let Ok(added) = &added {
            audit(&call, "created", added);
        }
        let result = |checked: &Result<Acl, Refused>| {
            let (error_code, error_message) = error(&call, checked.as_ref().err().or(added.as_ref().err()));
            AclCreationResult {
                error_code,
                error_message,
            }
        };
        let response = CreateAclsResponse {
            results: checked.iter().map(result).collect(),
            ..Default::default()
        };
        call.after(&response, after)
    })
}

pub(crate) fn delete(call: Call<'_>, request: DeleteAclsRequest) -> Result<Pending, Close> {
    if call.access.is_none() {
        return absent::delete_acls(call, request);
    }
    call.prepare(|mut call| async move {
        let arrived_at = Instant::now();
        let refreshed = call.broker.backend.refresh_settings().await;
        refreshed.map_err(Close::Upstream)?;
        let (mut response, removed) = search(&call.call(), request);
        let has_valid_filter = response
            .filter_results
            .iter()
            .any(|result| result.error_code == 0);
        let stored = call.broker.change_settings(arrived_at, |draft| {
            if has_valid_filter {
                let changes = removed.iter().cloned().map(SecurityChange::RemoveAcl);
                draft.run(Requested::AclFilter, changes.map(Command::Security).collect());
            }
        });
        let stored = stored.await;
        let call = call.call();
        call.broker.enforce_security();
        if let Err(refused) = &stored {
            for result in response
                .filter_results
                .iter_mut()
                .filter(|result| result.error_code == 0)
            {
                (result.error_code, result.error_message) = error(&call, Some(refused));
                result.matching_acls.clear();
            }
        } else {
            audit(&call, "deleted", &removed);
        }
        call.after(&response, stored.map_or(Lsn(0), |((), after)| after))
    })
}

/// Returns the response to a deletion, and the rules that it removes.
fn search(call: &Call<'_>, request: DeleteAclsRequest) -> (DeleteAclsResponse, BTreeSet<Acl>) {
    // Searched without the lock. A rule that is created meanwhile counts as created afterwards.
    let (authorizer, _) = current(call);
    let (mut removed, mut listed) = (BTreeSet::new(), 0);
    let count = request.filters.len();
    let result = |one: DeleteAclsFilter| {
        let filter = AclFields {
            resource_type: one.resource_type_filter,
            pattern_type: one.pattern_type_filter,
            name: one.resource_name_filter,
            principal: one.principal_filter,
            host: one.host_filter,
            operation: one.operation,
            permission: one.permission_type,
        };
        let too_much = || {
            let why =
                format!("a request has at most {ACL_FILTERS_MAX} filters, with {ACLS_MAX} matches in all");
            Refused::new(ErrorCode::InvalidRequest, why)
        };
        let found = filter.check_filter().and_then(|()| {
            if reached::ACL_FILTERS_MAX.when(count > ACL_FILTERS_MAX) {
                return Err(too_much());
            }
            let found: Vec<&Acl> = authorizer.acls().filter(|acl| filter.selects(acl)).collect();
            listed += found.len();
            if listed > ACLS_MAX {
                Err(too_much())
            } else {
                Ok(found)
            }
        });
        let (error_code, error_message) = error(call, found.as_ref().err());
        let found = found.unwrap_or_default();
        removed.extend(found.iter().copied().cloned());
        DeleteAclsFilterResult {
            error_code,
            error_message,
            matching_acls: found.into_iter().map(matching).collect(),
        }
    };
    let response = DeleteAclsResponse {
        filter_results: request.filters.into_iter().map(result).collect(),
        ..Default::default()
    };
    (response, removed)
}

fn matching(acl: &Acl) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl {
        resource_type: acl.resource_type as i8,
        resource_name: acl.name.clone(),
        pattern_type: acl.pattern_type as i8,
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation as i8,
        permission_type: acl.permission as i8,
        ..Default::default()
    }
}

pub(crate) fn describe(call: Call<'_>, request: DescribeAclsRequest) -> Result<Pending, Close> {
    if call.access.is_none() {
        return absent::describe_acls(call, request);
    }
    let filter = AclFields {
        resource_type: request.resource_type_filter,
        pattern_type: request.pattern_type_filter,
        name: request.resource_name_filter,
        principal: request.principal_filter,
        host: request.host_filter,
        operation: request.operation,
        permission: request.permission_type,
    };
    let (authorizer, after) = current(&call);
    let found: Vec<&Acl> = authorizer.acls().filter(|acl| filter.selects(acl)).collect();
    let same_resource = |a: &&Acl, b: &&Acl| {
        (a.resource_type, a.pattern_type, &a.name) == (b.resource_type, b.pattern_type, &b.name)
    };
    let description = |acl: &&Acl| AclDescription {
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation as i8,
        permission_type: acl.permission as i8,
    };
    let resource = |acls: &[&Acl]| DescribeAclsResource {
        resource_type: acls[0].resource_type as i8,
        resource_name: acls[0].name.clone(),
        pattern_type: acls[0].pattern_type as i8,
        acls: acls.iter().map(description).collect(),
    };
    let (error_code, error_message) = error(&call, filter.check_filter().err().as_ref());
    let response = DescribeAclsResponse {
        error_code,
        error_message,
        resources: found.chunk_by(same_resource).map(resource).collect(),
        ..Default::default()
    };
    call.after(&response, after)
}
