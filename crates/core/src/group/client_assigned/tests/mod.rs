//! Tests of client-assigned groups, through the coordinator's requests.

mod barrier;
mod consumers;
mod static_members;
