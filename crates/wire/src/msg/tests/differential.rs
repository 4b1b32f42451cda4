//! The public codec crate `kafka-protocol` as second opinion: what we write, it reads to the last byte and writes the
//! same, and so the reverse.

use std::fmt::Debug;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages as theirs;
use kafka_protocol::protocol::{Decodable, Encodable, Message as TheirMessage};

use super::{decode, encode};
use crate::msg::consumer_protocol::{ConsumerProtocolAssignment, ConsumerProtocolSubscription, VERSION_MAX};
use crate::prim::{Message, Random, Rng};

fn theirs_and_back<T: Decodable + Encodable>(bytes: Bytes, version: i16) -> Result<Bytes, String> {
    let mut rest = bytes;
    let message = T::decode(&mut rest, version).map_err(|error| format!("decode: {error}"))?;
    if !rest.is_empty() {
        return Err(format!("{} bytes were left", rest.len()));
    }
    let mut again = BytesMut::new();
    message
        .encode(&mut again, version)
        .map_err(|error| format!("encode: {error}"))?;
    Ok(again.freeze())
}

/// Compares the versions that both know; tells how many those were.
fn compare<Ours, Theirs>(rng: &mut Rng) -> usize
where
    Ours: Message + Random + Debug + PartialEq,
    Theirs: TheirMessage + Decodable + Encodable,
{
    let known = Theirs::VERSIONS.min..=Theirs::VERSIONS.max;
    let both = Ours::VERSIONS.filter(|version| known.contains(version));
    let mut versions = 0;
    for version in both {
        versions += 1;
        for _ in 0..20 {
            let ours = Ours::random(rng, version);
            let bytes = encode(&ours, version);
            let again = theirs_and_back::<Theirs>(bytes.clone(), version)
                .unwrap_or_else(|error| panic!("{} v{version}: {error}: {ours:?}", Ours::NAME));
            assert_eq!(again, bytes, "{} v{version}: {ours:?}", Ours::NAME);
            assert_eq!(decode(again, version), Ok(ours));
        }
    }
    versions
}

macro_rules! compare_all {
    ($($module:ident: $request:ident => $response:ident;)*) => {
        fn compare_all(rng: &mut Rng) -> usize {
            let mut versions = 0;
            $(
                versions += compare::<crate::msg::$request, theirs::$request>(rng);
                versions += compare::<crate::msg::$response, theirs::$response>(rng);
            )*
            versions
        }
    };
}

with_messages!(compare_all);

#[test]
fn both_codecs_agree_on_every_message_and_version() {
    let versions = compare_all(&mut Rng::new(11));
    // All of ours but the request InitProducerId 6, which Kafka 4.4 calls unstable.
    assert_eq!(versions, 510 - 1);
}

#[test]
fn both_codecs_agree_on_the_consumer_protocol() {
    let mut rng = Rng::new(12);
    for round in 0..100 {
        let version = round % (VERSION_MAX + 1);
        let bytes = ConsumerProtocolSubscription::random(&mut rng, version).to_bytes(version);
        let body = bytes.expect("representable").slice(2..);
        assert_eq!(
            theirs_and_back::<theirs::ConsumerProtocolSubscription>(body.clone(), version),
            Ok(body)
        );
        let bytes = ConsumerProtocolAssignment::random(&mut rng, version).to_bytes(version);
        let body = bytes.expect("representable").slice(2..);
        assert_eq!(
            theirs_and_back::<theirs::ConsumerProtocolAssignment>(body.clone(), version),
            Ok(body)
        );
    }
}
