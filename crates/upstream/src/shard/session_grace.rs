//! How much longer the first sessions of members last after an owner has gone without a handover.
//!
//! Clients leave a frozen owner only at their own timeouts, and must not be removed meanwhile. But the keys of a member
//! that has died with the owner wait as long. So the grace has a limit, and there is none if the owner's process has ended.

use std::io::ErrorKind;
use std::time::Duration;

use anabranch_core::group::Effects;
use tokio::net::TcpStream;

use super::{Host, Shard};
use crate::journal::Contents;
use crate::kafka::Runtime;
use crate::nodes::Node;

/// Added to the members' first sessions if the former owner may be frozen. It ends early for a member whose client joins
/// again as a new member.
const GRACE_MS: u64 = 45_000;

/// Clients need up to so long to leave a frozen owner. The grace makes no session longer than this.
const RECONNECT_MS_MAX: u64 = 70_000;

/// How long a takeover waits for the former owner's host to refuse connections.
const CONNECT_TIME: Duration = Duration::from_millis(250);

/// Returns the grace in milliseconds for the members in a journal. `former` is the node that was last seen to own it.
pub(super) async fn after(runtime: &Runtime, journal: &Contents, former: Option<&Node>) -> u64 {
    if !journal.is_leased {
        return 0;
    }
    if let Some(former) = former.filter(|node| journal.claimant.is_none_or(|id| id == node.id))
        && runtime.within(CONNECT_TIME, has_ended(former)).await == Some(true)
    {
        tracing::info!(
            "node {} refuses connections, so its members get no longer sessions",
            former.id
        );
        return 0;
    }
    GRACE_MS
}

/// Returns whether all listeners of a node refuse connections. Its host has then closed those of its clients too.
async fn has_ended(node: &Node) -> bool {
    for (host, port) in &node.listeners {
        let connected = TcpStream::connect((host.as_str(), *port)).await;
        if !connected.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused) {
            return false;
        }
    }
    !node.listeners.is_empty()
}

/// Limits the first sessions of a group that was just recovered with this grace.
pub(super) fn limit(shard: &Shard<impl Host>, group: &str, grace_ms: u64) {
    shard.host.with(|core| {
        core.group(|groups, _, now| {
            groups.limit_session_grace(group, grace_ms, now.mono_ms.saturating_add(RECONNECT_MS_MAX));
            Effects::default()
        })
    });
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpSocket;

    use super::*;

    #[tokio::test]
    async fn only_an_owner_that_refuses_connections_leaves_no_grace() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let node = Node {
            id: 1,
            listeners: vec![("127.0.0.1".to_owned(), socket.local_addr().unwrap().port())],
            http: None,
            shards: 1,
        };
        let grace = async |claimant, former| {
            let mut journal = Contents::default();
            journal.is_leased = true;
            journal.claimant = Some(claimant);
            after(&Runtime::default(), &journal, former).await
        };
        assert_eq!(grace(1, Some(&node)).await, 0);
        assert_eq!(grace(2, Some(&node)).await, GRACE_MS);
        assert_eq!(grace(1, None).await, GRACE_MS);
        let _frozen = socket.listen(8).unwrap();
        assert_eq!(grace(1, Some(&node)).await, GRACE_MS);
    }
}
