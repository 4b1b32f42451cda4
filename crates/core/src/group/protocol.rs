//! Subscriptions and assignments inside classic group messages, in the coordinator's terms.
//!
//! The codec is [`anabranch_wire::msg::consumer_protocol`].

use anabranch_wire::msg::consumer_protocol::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, TopicPartition,
};
use anabranch_wire::prim::{DecodeError, DecodeErrorKind};
use bytes::Bytes;
use thiserror::Error;

/// Why subscription bytes were not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ProtocolError {
    /// The bytes end inside a field, or a length points beyond them.
    #[error("the subscription ends at byte {0}, inside a field")]
    Short(usize),
    /// A length, count or version is negative.
    #[error("the subscription has a negative length or version at byte {0}")]
    Negative(usize),
    /// A string is not UTF-8.
    #[error("the subscription has a string that is not UTF-8 at byte {0}")]
    Utf8(usize),
}

/// What a classic consumer subscribes to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subscription {
    /// Version of the bytes.
    pub version: i16,
    /// Topic names.
    pub topics: Vec<String>,
    /// What the assignor of the client adds for its leader.
    pub user_data: Option<Bytes>,
    /// Partitions the member still owns, by topic name (version 1 and newer; cooperative members only).
    pub owned: Vec<(String, Vec<i32>)>,
    /// Generation in which it got them (version 2), -1 if unknown.
    pub generation_id: i32,
    /// Rack (version 3).
    pub rack_id: Option<String>,
}

impl Subscription {
    /// Reads the metadata of a member. Fields that are missing at the end get their defaults, and bytes after the
    /// newest known version's fields are ignored.
    ///
    /// # Errors
    /// [`ProtocolError`] if the bytes are no subscription.
    pub fn parse(bytes: &Bytes) -> Result<Self, ProtocolError> {
        let (version, read) =
            ConsumerProtocolSubscription::parse_lenient(bytes).map_err(|error| ProtocolError::of(&error))?;
        let owned = read.owned_partitions.into_iter();
        Ok(Self {
            version,
            topics: read.topics,
            user_data: read.user_data,
            owned: owned.map(|owned| (owned.topic, owned.partitions)).collect(),
            generation_id: read.generation_id,
            rack_id: read.rack_id,
        })
    }
}

impl ProtocolError {
    /// Converts an error of the codec. That reports the position after a bad length; this type reports its start.
    fn of(error: &DecodeError) -> Self {
        /// Where the first topic name can begin: after the version and the number of topics.
        const FIRST_TOPIC: usize = 6;
        let is_string = match error.field {
            "ConsumerProtocolSubscription.topics" => error.position > FIRST_TOPIC,
            field => matches!(
                field,
                "ConsumerProtocolSubscription.rack_id" | "TopicPartition.topic"
            ),
        };
        let length_at = error.position.saturating_sub(if is_string { 2 } else { 4 });
        match error.kind {
            DecodeErrorKind::Version(_) => Self::Negative(0),
            DecodeErrorKind::NegativeLength(_) | DecodeErrorKind::Null => Self::Negative(length_at),
            DecodeErrorKind::Count { .. } => Self::Short(error.position.saturating_sub(4)),
            DecodeErrorKind::Utf8 => Self::Utf8(error.position),
            _ => Self::Short(error.position),
        }
    }
}

/// Removes a topic from the metadata of a member, and keeps all other bytes. Returns `None` unless that is a subscription
/// with the topic.
pub fn without_topic(metadata: &Bytes, topic: &str) -> Option<Bytes> {
    let topics = Subscription::parse(metadata).ok()?.topics;
    let kept = Vec::from_iter(topics.iter().filter(|name| *name != topic));
    if kept.len() == topics.len() {
        return None;
    }
    // The version, then the number of topics, then each name with its length.
    let mut bytes = metadata.get(..2)?.to_vec();
    bytes.extend(i32::try_from(kept.len()).ok()?.to_be_bytes());
    for name in kept {
        bytes.extend(i16::try_from(name.len()).ok()?.to_be_bytes());
        bytes.extend(name.as_bytes());
    }
    let names_len: usize = topics.iter().map(|name| 2 + name.len()).sum();
    bytes.extend(metadata.get(6 + names_len..)?);
    Some(bytes.into())
}

const NAMES_FIT: &str = "topic names are at most 249 bytes, or came as a short string";

/// Encodes a subscription of version 0 without user data, which is what tools are shown for a member.
pub fn encode_subscription<'a>(topics: impl ExactSizeIterator<Item = &'a str>) -> Bytes {
    let subscription = ConsumerProtocolSubscription {
        topics: topics.map(str::to_owned).collect(),
        ..ConsumerProtocolSubscription::default()
    };
    subscription.to_bytes(0).expect(NAMES_FIT)
}

/// Encodes an assignment of version 0 without user data. An empty one is well formed, too: some clients cannot read
/// an assignment of zero bytes.
pub fn encode_assignment(topics: &[(String, Vec<i32>)]) -> Bytes {
    let assigned = topics.iter().cloned();
    let assignment = ConsumerProtocolAssignment {
        assigned_partitions: assigned
            .map(|(topic, partitions)| TopicPartition { topic, partitions })
            .collect(),
        user_data: None,
    };
    assignment.to_bytes(0).expect(NAMES_FIT)
}

/// Reads the partitions in a leader's assignment, by topic name. Zero bytes are an empty assignment.
pub fn decode_assignment(bytes: &Bytes) -> Option<Vec<(String, Vec<i32>)>> {
    if bytes.is_empty() {
        return Some(Vec::new());
    }
    let (_, assignment) = ConsumerProtocolAssignment::parse(bytes.clone()).ok()?;
    let assigned = assignment.assigned_partitions.into_iter();
    Some(assigned.map(|one| (one.topic, one.partitions)).collect())
}

#[cfg(test)]
mod tests {
    use bytes::{BufMut, BytesMut};
    use proptest::prelude::*;

    use super::*;

    fn put_string(out: &mut BytesMut, value: &str) {
        out.put_i16(value.len() as i16);
        out.put_slice(value.as_bytes());
    }

    /// The bytes of a subscription as the Java client of the given version writes them.
    fn subscription_bytes(version: i16) -> Bytes {
        let mut out = BytesMut::new();
        out.put_i16(version);
        out.put_i32(2);
        put_string(&mut out, "a");
        put_string(&mut out, "bc");
        out.put_i32(3);
        out.put_slice(b"xyz");
        if version >= 1 {
            out.put_i32(1);
            put_string(&mut out, "a");
            out.put_i32(2);
            out.put_i32(0);
            out.put_i32(5);
        }
        if version >= 2 {
            out.put_i32(7);
        }
        if version >= 3 {
            put_string(&mut out, "rack");
        }
        out.freeze()
    }

    #[test]
    fn all_versions_are_read() {
        for version in 0..=3 {
            let read = Subscription::parse(&subscription_bytes(version)).unwrap();
            assert_eq!(read.version, version);
            assert_eq!(read.topics, ["a", "bc"]);
            assert_eq!(read.user_data.as_deref(), Some(&b"xyz"[..]));
            assert_eq!(!read.owned.is_empty(), version >= 1);
            assert_eq!(read.generation_id, if version >= 2 { 7 } else { -1 });
            assert_eq!(
                read.rack_id.as_deref(),
                if version >= 3 { Some("rack") } else { None }
            );
        }
    }

    #[test]
    fn a_topic_is_removed_and_nothing_else() {
        for version in 0..=3 {
            let whole = subscription_bytes(version);
            let expected = Subscription {
                topics: vec!["a".to_owned()],
                ..Subscription::parse(&whole).unwrap()
            };
            assert_eq!(
                Subscription::parse(&without_topic(&whole, "bc").unwrap()),
                Ok(expected)
            );
            assert_eq!(without_topic(&whole, "b"), None);
        }
    }

    #[test]
    fn a_newer_version_is_read_as_the_newest_known() {
        let mut bytes = BytesMut::from(&subscription_bytes(3)[..]);
        bytes[1] = 9;
        bytes.put_slice(b"more");
        let read = Subscription::parse(&bytes.freeze()).unwrap();
        assert_eq!(read.rack_id.as_deref(), Some("rack"));
    }

    #[test]
    fn every_cut_inside_a_field_is_an_error() {
        let whole = subscription_bytes(3);
        let ends: Vec<usize> = (0..=2).map(|version| subscription_bytes(version).len()).collect();
        for len in 0..whole.len() {
            let read = Subscription::parse(&whole.slice(..len));
            assert_eq!(read.is_ok(), ends.contains(&len), "cut at {len}");
        }
    }

    /// What segmentio's kafka-go sends: it says version 1 and leaves the owned partitions out.
    #[test]
    fn fields_missing_at_the_end_are_those_of_an_older_version() {
        for said in 1..=3 {
            let mut bytes = BytesMut::from(&subscription_bytes(0)[..]);
            bytes[1] = said;
            let read = Subscription::parse(&bytes.freeze()).unwrap();
            assert_eq!(read.topics, ["a", "bc"]);
            assert!(read.owned.is_empty());
            assert_eq!((read.generation_id, read.rack_id), (-1, None));
        }
    }

    #[test]
    fn hostile_counts_cost_nothing() {
        let mut out = BytesMut::new();
        out.put_i16(1);
        out.put_i32(i32::MAX);
        assert_eq!(
            Subscription::parse(&out.clone().freeze()),
            Err(ProtocolError::Short(2))
        );
        let mut negative = BytesMut::new();
        negative.put_i16(0);
        negative.put_i32(-5);
        assert_eq!(
            Subscription::parse(&negative.freeze()),
            Err(ProtocolError::Negative(2))
        );
        let mut version = BytesMut::new();
        version.put_i16(-1);
        assert_eq!(
            Subscription::parse(&version.freeze()),
            Err(ProtocolError::Negative(0))
        );
    }

    #[test]
    fn a_negative_length_is_reported_where_it_begins() {
        // Of the topics, the first topic, the user data, the owned topics, the first one, its partitions, the rack.
        for (at, width) in [(2, 4), (6, 2), (13, 4), (20, 4), (24, 2), (27, 4), (43, 2)] {
            let mut bytes = BytesMut::from(&subscription_bytes(3)[..]);
            bytes[at..at + width].fill(0xf0);
            assert_eq!(
                Subscription::parse(&bytes.freeze()),
                Err(ProtocolError::Negative(at))
            );
        }
    }

    #[test]
    fn assignments_have_the_bytes_of_version_0() {
        assert_eq!(
            &encode_assignment(&[])[..],
            [0, 0, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff]
        );
        let one = encode_assignment(&[("t".to_owned(), vec![0, 258])]);
        assert_eq!(
            &one[..],
            [
                0, 0, // version
                0, 0, 0, 1, // topics
                0, 1, b't', 0, 0, 0, 2, // name, partitions
                0, 0, 0, 0, 0, 0, 1, 2, // 0 and 258
                0xff, 0xff, 0xff, 0xff // no user data
            ]
        );
    }

    #[test]
    fn shown_subscriptions_can_be_read_back() {
        let read = Subscription::parse(&encode_subscription(["x", "y"].into_iter())).unwrap();
        assert_eq!(read.topics, ["x", "y"]);
        assert_eq!(read.user_data, None);
    }

    proptest! {
        #[test]
        fn garbage_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = Subscription::parse(&Bytes::from(bytes));
        }
    }
}
