//! The responses of the ACL APIs while ACLs are off.
//!
//! Tools ask for these while they look around; a clear code lets them hide the feature, where a closed connection
//! would blank the whole page.

use anabranch_wire::ErrorCode;
use anabranch_wire::msg::create_acls::AclCreationResult;
use anabranch_wire::msg::delete_acls::DeleteAclsFilterResult;
use anabranch_wire::msg::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse, DescribeAclsRequest,
    DescribeAclsResponse,
};

use crate::api::dispatch::Call;
use crate::net::connection::{Close, Pending};

const NO_ACLS: &str = "ACLs are off, so every client may do everything; authorizer.class.name turns them on";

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
