//! The broker on its own log.

pub(crate) mod compaction;
pub(crate) mod disk_space;
#[expect(clippy::needless_pass_by_value, reason = "all handlers have one signature")]
pub(crate) mod log_dirs;
#[expect(clippy::needless_pass_by_value, reason = "all handlers have one signature")]
pub(crate) mod produce;
pub(crate) mod restore;
pub(crate) mod retention;
pub(crate) mod server;
pub(crate) mod timed_disk;
pub(crate) mod undated;
