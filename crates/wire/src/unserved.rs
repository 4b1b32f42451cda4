//! Error responses for APIs that Kafka serves to clients and this broker does not.
//!
//! These APIs are not advertised, so a client that reads ApiVersions leaves them out. One that goes by a configured
//! release sends them anyway. It gets an error and keeps its connection, on which other requests may be in flight.
//!
//! An error response has almost no content, so each API is one row with the layout of that response. APIs between
//! brokers have no row: they close the connection.

use std::ops::RangeInclusive;

use bytes::Bytes;

use crate::ErrorCode;
use crate::chunks::Chunks;
use crate::frame::PREFIX_LEN;
use crate::prim::{EncodeError, Field, Nullable, Reader, Writer};
use Part::{Code, Empty, Reason, Since, Text, Zeros};

/// The response to a request of an API that is not served.
#[derive(Debug)]
pub struct Rejection {
    /// Kafka's name of the API.
    pub api: &'static str,
    /// The error in the response.
    pub error: ErrorCode,
    /// Why the API is not served.
    pub reason: &'static str,
    /// The whole frame, with its length prefix.
    pub frame: Chunks,
}

/// One field of a response, or several of fixed size.
#[derive(Clone, Copy)]
enum Part {
    /// Numbers, ids and flags of so many bytes together.
    Zeros(usize),
    /// The error code.
    Code,
    /// The error message.
    Reason,
    /// An empty string.
    Text,
    /// An empty array, or no bytes.
    Empty,
    /// A field that exists from this version on.
    Since(i16, &'static Part),
}

/// The error code and message of a missing feature.
type Missing = (ErrorCode, &'static str);

/// Key, name, versions, first flexible version, error, and the fields of the response.
struct Row(
    i16,
    &'static str,
    RangeInclusive<i16>,
    i16,
    Missing,
    &'static [Part],
);

// The first code is that of a plaintext listener of Kafka.
const TOKENS: Missing = (
    ErrorCode::DelegationTokenRequestNotAllowed,
    "this broker has no delegation tokens",
);
const FEATURES: Missing = (
    ErrorCode::UnsupportedVersion,
    "the features of this broker cannot be changed",
);
const NODES: Missing = (ErrorCode::UnsupportedVersion, "this broker is a single node");
const TELEMETRY: Missing = (
    ErrorCode::UnsupportedVersion,
    "this broker collects no client metrics",
);

const THROTTLE: Part = Zeros(4);

#[rustfmt::skip] // a table
const ROWS: &[Row] = &[
    Row(38, "CreateDelegationToken", 1..=3, 2, TOKENS,
        &[Code, Text, Text, Since(3, &Text), Since(3, &Text), Zeros(24), Text, Empty, THROTTLE]),
    Row(39, "RenewDelegationToken", 1..=2, 2, TOKENS, &[Code, Zeros(8), THROTTLE]),
    Row(40, "ExpireDelegationToken", 1..=2, 2, TOKENS, &[Code, Zeros(8), THROTTLE]),
    Row(41, "DescribeDelegationToken", 1..=3, 2, TOKENS, &[Code, Empty, THROTTLE]),
    Row(57, "UpdateFeatures", 0..=1, 0, FEATURES, &[THROTTLE, Code, Reason, Empty]),
    Row(57, "UpdateFeatures", 2..=2, 0, FEATURES, &[THROTTLE, Code, Reason]),
    Row(64, "UnregisterBroker", 0..=0, 0, NODES, &[THROTTLE, Code, Reason]),
    Row(71, "GetTelemetrySubscriptions", 0..=0, 0, TELEMETRY, &[THROTTLE, Code, Zeros(20), Empty, Zeros(9), Empty]),
    Row(72, "PushTelemetry", 0..=0, 0, TELEMETRY, &[THROTTLE, Code]),
    Row(80, "AddRaftVoter", 0..=1, 0, NODES, &[THROTTLE, Code, Reason]),
    Row(81, "RemoveRaftVoter", 0..=0, 0, NODES, &[THROTTLE, Code, Reason]),
];

/// Builds the response to a request frame (without its length prefix) of an API that is not served. Returns `None`
/// if Kafka would not respond either: the API or the version is unknown, or the request is malformed.
pub fn reject(frame: Bytes) -> Option<Rejection> {
    let mut request = Reader::new(frame);
    let key = i16::read(&mut request, 0).ok()?;
    let version = i16::read(&mut request, 0).ok()?;
    let correlation_id = i32::read(&mut request, 0).ok()?;
    let row = ROWS.iter().find(|row| row.0 == key && row.2.contains(&version))?;
    let Row(_, api, _, flexible, (error, reason), parts) = *row;
    String::read_or_null(&mut request, 0).ok()?;
    request.set_flexible(version >= flexible);
    request.skip_tags().ok()?;
    let mut w = Writer::new();
    w.put(&[0; PREFIX_LEN]);
    w.put(&correlation_id.to_be_bytes());
    w.set_flexible(version >= flexible);
    w.no_tags();
    let response = Response {
        version,
        error,
        reason,
    };
    parts
        .iter()
        .try_for_each(|part| response.write(&mut w, *part))
        .ok()?;
    w.no_tags();
    let length = i32::try_from(w.length() - PREFIX_LEN).ok()?;
    w.patch(0, length.to_be_bytes());
    Some(Rejection {
        api,
        error,
        reason,
        frame: w.finish(),
    })
}

/// The values for the fields of a row.
struct Response {
    version: i16,
    error: ErrorCode,
    reason: &'static str,
}

impl Response {
    fn write(&self, w: &mut Writer, part: Part) -> Result<(), EncodeError> {
        let (version, error_code) = (self.version, self.error.code());
        match part {
            Zeros(bytes) => (0..bytes).try_for_each(|_| 0_i8.write(w, version)),
            Code => error_code.write(w, version),
            Reason => self.reason.to_owned().write(w, version),
            Text => String::new().write(w, version),
            Empty => Vec::<i8>::new().write(w, version),
            Since(first, part) if version >= first => self.write(w, *part),
            Since(..) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::ApiKey;

    /// Requests that Kafka's codec wrote, each with a response that it read to the last byte.
    const GOLDEN: &str = include_str!("../tests/golden/unserved.txt");

    fn golden() -> impl Iterator<Item = [Bytes; 2]> {
        let bytes = |hex: &str| {
            let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).expect("two hex digits");
            (0..hex.len()).step_by(2).map(byte).collect()
        };
        let lines = GOLDEN.lines().filter(|line| !line.starts_with('#'));
        lines.map(move |line| [2, 3].map(|at| bytes(line.split(' ').nth(at).expect("four words"))))
    }

    #[test]
    fn every_version_of_every_row_gets_a_response_that_kafka_reads() {
        for [request, response] in golden() {
            let rejection = reject(request).expect("a row");
            assert_eq!(
                rejection.frame.to_bytes().slice(PREFIX_LEN..),
                response,
                "{}",
                rejection.api
            );
        }
        assert_eq!(golden().count(), ROWS.iter().map(|row| row.2.len()).sum());
    }

    #[test]
    fn no_row_is_for_a_served_api() {
        for row in ROWS {
            assert!(
                ApiKey::from_i16(row.0).is_none_or(|key| key.api().served.is_none()),
                "{}",
                row.1
            );
        }
    }

    #[test]
    fn unknown_versions_and_damaged_requests_do_no_harm() {
        assert!(reject(Bytes::from_static(&[0, 72, 0, 2, 0, 0, 0, 1, 0, 0])).is_none());
        for [request, _] in golden() {
            assert!(reject(request.slice(..9)).is_none());
            for at in 0..request.len() {
                let mut damaged = request.to_vec();
                damaged[at] = 0xff;
                reject(damaged.into());
                reject(request.slice(..at));
            }
        }
    }
}
