//! Members of the classic protocol, and their requests.

use std::fmt::Debug;
use std::time::Duration;

use anabranch_core::group::protocol::encode_assignment;
use anabranch_testkit::Wait;
use anabranch_wire::ErrorCode;
use anabranch_wire::batch::BatchBuilder;
use anabranch_wire::msg::*;
use anabranch_wire::prim::Request;
use bytes::Bytes;

use super::{Client, Endpoint};
use crate::common::request;

/// The response of a group's coordinator.
pub trait GroupResponse: Debug {
    fn error_code(&self) -> i16;
}

macro_rules! with_one_error_code {
    ($($response:ty),*) => {
        $(impl GroupResponse for $response {
            fn error_code(&self) -> i16 {
                self.error_code
            }
        })*
    };
}

with_one_error_code!(
    JoinGroupResponse,
    SyncGroupResponse,
    HeartbeatResponse,
    LeaveGroupResponse,
    StreamsGroupHeartbeatResponse
);

impl GroupResponse for OffsetCommitResponse {
    fn error_code(&self) -> i16 {
        self.topics[0].partitions[0].error_code
    }
}

impl Client {
    /// Sends a request to a group's coordinator. As clients do, it repeats the request while the coordinator is loading or
    /// not available, which a node responds when its timeouts expire on a busy machine.
    pub async fn call_coordinator<R: Request<Response: GroupResponse>>(
        &mut self,
        version: i16,
        request: &R,
    ) -> R::Response {
        let retriable = [
            ErrorCode::CoordinatorLoadInProgress,
            ErrorCode::CoordinatorNotAvailable,
        ]
        .map(ErrorCode::code);
        let wait = Wait::begin(format!("the coordinator to take {}", R::NAME));
        loop {
            let response = self.call(version, request).await;
            if !retriable.contains(&response.error_code()) {
                return response;
            }
            wait.check();
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

/// ConsumerProtocolSubscription version 0 for one topic.
pub fn subscription(topic: &str) -> Bytes {
    subscription_to(&[topic])
}

fn subscription_to(topics: &[&str]) -> Bytes {
    let mut bytes = vec![0, 0];
    bytes.extend((topics.len() as i32).to_be_bytes());
    for topic in topics {
        bytes.extend((topic.len() as i16).to_be_bytes());
        bytes.extend(topic.as_bytes());
    }
    bytes.extend([0xff; 4]);
    bytes.into()
}

pub fn join(group: &str, member: &str, protocol: &str, metadata: Bytes) -> JoinGroupRequest {
    JoinGroupRequest {
        group_id: group.to_owned(),
        session_timeout_ms: 60_000,
        rebalance_timeout_ms: 60_000,
        member_id: member.to_owned(),
        protocol_type: "consumer".to_owned(),
        protocols: vec![join_group::JoinGroupRequestProtocol {
            name: protocol.to_owned(),
            metadata,
        }],
        ..Default::default()
    }
}

/// Sends SyncGroup. A leader assigns partition 0 of "t" to itself, and nothing to the others.
pub async fn sync(client: &mut Client, group: &str, joined: &JoinGroupResponse) -> SyncGroupResponse {
    sync_with(client, group, joined, &["t"]).await
}

async fn sync_with(
    client: &mut Client,
    group: &str,
    joined: &JoinGroupResponse,
    topics: &[&str],
) -> SyncGroupResponse {
    let partitions = Vec::from_iter(topics.iter().map(|topic| ((*topic).to_owned(), vec![0])));
    let own = (joined.leader == joined.member_id).then(|| sync_group::SyncGroupRequestAssignment {
        member_id: joined.member_id.clone(),
        assignment: encode_assignment(&partitions),
    });
    let request = SyncGroupRequest {
        assignments: own.into_iter().collect(),
        group_id: group.to_owned(),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        ..Default::default()
    };
    client.call_coordinator(3, &request).await
}

/// A client library: its id, the name and version that it introduces itself with, and its JoinGroup.
#[derive(Clone, Copy)]
pub struct Library {
    pub client_id: &'static str,
    pub software: Option<(&'static str, &'static str)>,
    pub join_version: i16,
}

pub const LIBRDKAFKA: Library = Library {
    client_id: "rdkafka",
    software: Some(("librdkafka", "2.16.0")),
    join_version: 5,
};

pub const SARAMA: Library = Library {
    client_id: "sarama",
    software: Some(("sarama", "v1.60.1")),
    join_version: 5,
};

pub const KAFKA_GO: Library = Library {
    client_id: "app@host (github.com/segmentio/kafka-go)",
    software: None,
    join_version: 2,
};

impl Library {
    /// A new connection of one of its clients.
    pub async fn connect(self, server: &impl Endpoint) -> Client {
        let mut client = Client::connect(server.endpoint()).await;
        client.client_id = self.client_id.to_owned();
        if let Some((name, version)) = self.software {
            let request = request::api_versions(name, version);
            assert_eq!(client.call(3, &request).await.error_code, 0);
        }
        client
    }
}

/// Enables group "g" by its setting.
pub async fn enable(server: &impl Endpoint) {
    let request = request::set_config(32, "g", "elastic.order", "key");
    let response = Client::connect(server.endpoint()).await.call(1, &request).await;
    assert_eq!(response.responses[0].error_code, 0, "{response:?}");
}

/// An eager member of group "g", and the connection of its group requests.
pub struct Member {
    pub client: Client,
    library: Library,
    assignor: &'static str,
    topics: &'static [&'static str],
    pub joined: JoinGroupResponse,
}

impl Member {
    pub async fn enter(server: &impl Endpoint, library: Library) -> Self {
        Self::enter_with(server, library, "range", &["t"]).await
    }

    /// Enters with another assignor, or with other topics than "t". Its subscription names no owned partitions.
    pub async fn enter_with(
        server: &impl Endpoint,
        library: Library,
        assignor: &'static str,
        topics: &'static [&'static str],
    ) -> Self {
        let mut member = Self {
            client: library.connect(server).await,
            library,
            assignor,
            topics,
            joined: JoinGroupResponse::default(),
        };
        member.join().await;
        member
    }

    /// Lets a second member enter, which takes this one's part in the rebalance.
    pub async fn admit(&mut self, server: &impl Endpoint) -> Self {
        let library = self.library;
        let assignor = self.assignor;
        let topics = self.topics;
        let has_entered = std::cell::Cell::new(false);
        let entering = async {
            let member = Self::enter_with(server, library, assignor, topics).await;
            has_entered.set(true);
            member
        };
        let following = async {
            while !has_entered.get() {
                self.follow().await;
                self.position().await;
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        super::soon(async { tokio::join!(entering, following).0 }).await
    }

    pub async fn join(&mut self) {
        for _ in 0..2 {
            let request = join(
                "g",
                &self.joined.member_id,
                self.assignor,
                subscription_to(self.topics),
            );
            self.joined = self
                .client
                .call_coordinator(self.library.join_version, &request)
                .await;
            if self.joined.error_code == 0 {
                break;
            }
        }
        assert_eq!(self.joined.error_code, 0);
        // After REBALANCE_IN_PROGRESS the next heartbeat says so again.
        let synced = sync_with(&mut self.client, "g", &self.joined, self.topics).await;
        assert!(matches!(synced.error_code, 0 | 27), "{synced:?}");
    }

    /// Heartbeats, and does as it is told.
    pub async fn follow(&mut self) {
        let request = request::heartbeat(&self.joined);
        match self.client.call_coordinator(3, &request).await.error_code {
            0 => {}
            27 => self.join().await,
            other => panic!("heartbeat: {other}"),
        }
    }

    /// Where it is to begin; `None` if it is to ask again.
    pub async fn position(&mut self) -> Option<i64> {
        let request = request::offset();
        let answer = self.client.call(5, &request).await;
        let one = &answer.topics[0].partitions[0];
        (one.error_code == 0).then_some(one.committed_offset)
    }

    pub async fn commit(&mut self, committed_offset: i64) {
        self.commit_in("t", committed_offset).await;
    }

    pub async fn commit_in(&mut self, topic: &str, committed_offset: i64) {
        let mut request = OffsetCommitRequest {
            generation_id_or_member_epoch: self.joined.generation_id,
            member_id: self.joined.member_id.clone(),
            ..request::commit("g", 0, committed_offset)
        };
        topic.clone_into(&mut request.topics[0].name);
        let answer = self.client.call_coordinator(7, &request).await;
        assert_eq!(answer.topics[0].partitions[0].error_code, 0);
    }
}

/// Record n has the key, the value and the timestamp n.
pub fn numbered(numbers: std::ops::Range<i64>) -> Bytes {
    let mut builder = BatchBuilder::new();
    for n in numbers {
        let text = n.to_string();
        builder.append(n, Some(text.as_bytes()), Some(text.as_bytes()), &[]);
    }
    builder.finish().unwrap()
}
