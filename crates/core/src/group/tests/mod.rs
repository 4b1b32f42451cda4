//! Tests of the group coordinator, and the fixtures that other tests of groups share.

mod codec;
mod commit;
pub(crate) mod consumer_fixture;
mod describe;
pub(crate) mod fixture;
mod hooks;
mod offsets;
mod requests;
mod session_grace;
mod topics_fixture;
mod walk;
