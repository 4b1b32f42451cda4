//! Tests of client-assigned groups, through the coordinator's requests.

mod barrier;
mod static_members;
