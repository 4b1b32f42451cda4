//! `group defer`: some members read the new records, while the others drain the backlog.

pub(crate) mod report;
