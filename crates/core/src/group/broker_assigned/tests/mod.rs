//! Tests of broker-assigned groups, through the coordinator's requests.

mod assignor;
mod classic;
mod heartbeat;
mod holds;
mod lifecycle;
mod lost_responses;
mod sessions;
mod static_members;
