//! The project's own client, as a member that loses its place.

use crate::common::*;
use anabranch_peer::{Member, Told};
use anabranch_testkit::Wait;
use std::time::{Duration, Instant};

/// Offsets of what it reads next; heartbeats until there is something.
fn read(member: &mut Member) -> Vec<i64> {
    let records = Wait::begin("records for the member");
    loop {
        records.check();
        if member.due() <= Instant::now() {
            assert_ne!(member.beat().unwrap(), Told::Expelled);
        }
        let wait = Duration::from_millis(50);
        let came = member.read(1 << 20, wait, |offset, _| Some(offset)).unwrap();
        if !came.is_empty() {
            return came;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_expelled_joins_anew_and_begins_behind_its_commit() {
    let server = TestServer::start().await;
    let mut client = server.client().await;
    client.create_topic("t", 1, &[]).await;
    let values: Vec<String> = (0..10).map(|n| format!("v{n}")).collect();
    let values: Vec<&str> = values.iter().map(String::as_str).collect();
    assert_eq!(client.produce("t", 0, batch(&values)).await.error_code, 0);
    let address = server.address().to_string();
    let members = tokio::task::spawn_blocking(move || {
        let mut member = Member::connect(&address, "g", "t", "m").unwrap();
        assert_eq!(read(&mut member), (0..10).collect::<Vec<_>>());
        member.done(3);
        assert_eq!(member.commit().unwrap(), Some(4));
        member.done(5);
        // Somebody else says in its name that it leaves.
        let namesake = Member::connect(&address, "g", "t", "m").unwrap();
        namesake.leave().unwrap();
        assert_eq!(member.beat().unwrap(), Told::Expelled);
        assert!(member.is_committed(), "what it had done is not its own any more");
        assert_eq!(read(&mut member), (4..10).collect::<Vec<_>>());
        member.leave().unwrap();
    });
    members.await.unwrap();
}
