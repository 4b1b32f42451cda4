//! The two compatibility guarantees of `docs/reference/compatibility.md`: the release's data directory opens whole, and
//! its interface is still there. What the release wrote and listed is in `tests/released`.

mod backup;
mod compaction;
mod finalize;
mod fixture;
mod format_10;
mod format_11;
mod format_2;
mod format_3;
mod format_6;
mod format_7;
mod format_8;
mod format_9;
mod interface;
mod no_order;
mod not_enabled;
mod share_groups;
mod state_topic;
mod stored_data;
