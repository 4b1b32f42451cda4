//! Honest answers to what is not there: access rules, quotas.
//!
//! Tools ask for these while they look around; a clear code lets them hide the feature, where a closed connection
//! would blank the whole page.

use anabranch_wire::ErrorCode;
use anabranch_wire::msg::alter_client_quotas::{EntityData, EntryResult};
use anabranch_wire::msg::create_acls::AclCreationResult;
use anabranch_wire::msg::delete_acls::DeleteAclsFilterResult;
use anabranch_wire::msg::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, CreateAclsRequest, CreateAclsResponse,
    DeleteAclsRequest, DeleteAclsResponse, DescribeAclsRequest, DescribeAclsResponse,
    DescribeClientQuotasRequest, DescribeClientQuotasResponse,
};

use crate::connection::{Close, Pending};
use crate::dispatch::Call;

const NO_ACLS: &str = "ACLs are off, so every client may do everything; authorizer.class.name turns them on";
const NO_QUOTAS: &str = "this broker has no client quotas";

pub(crate) fn describe_acls(call: Call<'_>, _request: DescribeAclsRequest) -> Result<Pending, Close> {
    call.now(&DescribeAclsResponse {
        error_code: call.code(ErrorCode::SecurityDisabled),
        error_message: Some(NO_ACLS.to_owned()),
        ..Default::default()
    })
}

pub(crate) fn create_acls(call: Call<'_>, request: CreateAclsRequest) -> Result<Pending, Close> {
    let error_code = call.code(ErrorCode::SecurityDisabled);
    let refuse = |_| AclCreationResult {
        error_code,
        error_message: Some(NO_ACLS.to_owned()),
    };
    let results = request.creations.iter().map(refuse).collect();
    call.now(&CreateAclsResponse {
        results,
        ..Default::default()
    })
}

pub(crate) fn delete_acls(call: Call<'_>, request: DeleteAclsRequest) -> Result<Pending, Close> {
    let error_code = call.code(ErrorCode::SecurityDisabled);
    let refuse = |_| DeleteAclsFilterResult {
        error_code,
        error_message: Some(NO_ACLS.to_owned()),
        ..Default::default()
    };
    let filter_results = request.filters.iter().map(refuse).collect();
    call.now(&DeleteAclsResponse {
        filter_results,
        ..Default::default()
    })
}

pub(crate) fn describe_client_quotas(
    call: Call<'_>,
    _request: DescribeClientQuotasRequest,
) -> Result<Pending, Close> {
    call.now(&DescribeClientQuotasResponse {
        entries: Some(Vec::new()),
        ..Default::default()
    })
}

pub(crate) fn alter_client_quotas(
    call: Call<'_>,
    request: AlterClientQuotasRequest,
) -> Result<Pending, Close> {
    let error_code = call.code(ErrorCode::UnsupportedVersion);
    let entries = request.entries.into_iter().map(|entry| EntryResult {
        error_code,
        error_message: Some(NO_QUOTAS.to_owned()),
        entity: entry
            .entity
            .into_iter()
            .map(|entity| EntityData {
                entity_type: entity.entity_type,
                entity_name: entity.entity_name,
            })
            .collect(),
    });
    call.now(&AlterClientQuotasResponse {
        entries: entries.collect(),
        ..Default::default()
    })
}
