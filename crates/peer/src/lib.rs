//! A small blocking client, and members of a consumer group and a share group, for tools: the demo and the measurements.
//!
//! It shares the codec with the broker and nothing with any client library. A [`Connection`] has one request at a time; a
//! [`Member`] has one connection, and does nothing by itself: whoever has it says when it sends a heartbeat, reads and
//! commits. So a tool can do each of these the moment it can be done, or as leisurely as an ordinary program.

mod connection;
mod member;
mod share_member;

pub use connection::{Connection, PeerError};
pub use member::{Member, Told};
pub use share_member::{Acknowledgement, Acquired, ShareMember};
