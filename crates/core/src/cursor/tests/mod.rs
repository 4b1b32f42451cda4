//! Tests of the divided cursor.

mod bench;
mod codec;
mod commits;
mod defer;
mod expiry;
mod explore;
mod moves;
mod own_slots;
mod reads;
mod regressions;
mod slot_rule;
