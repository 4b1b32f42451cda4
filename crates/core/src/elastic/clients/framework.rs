//! Frameworks that the broker knows by the client id that they give their library by default.
//!
//! An application that sets a client id of its own is judged by its library alone.

use crate::group::model::client::Version;

/// A framework on top of a client library.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Framework {
    /// NestJS, on kafkajs. Each microservice creates a `Kafka` object of its own for its one consumer, so members never
    /// share the cache of committed offsets, even in one process.
    NestJs,
    /// FastStream. On aiokafka it replaces the client id by which that library is known. Its acknowledgements commit
    /// the consumer's position and do not calculate with offsets.
    FastStream,
    /// Faust, on aiokafka. It works out the offset to commit from runs of consecutive offsets, and keeps tables by
    /// partition.
    Faust,
    /// Watermill, on sarama. Its default protocol version keeps a sarama before 1.46 from reporting its name.
    Watermill,
}

/// The oldest aiokafka that FastStream can be installed with.
pub(super) const AIOKAFKA_OF_FASTSTREAM: Version = Version(0, 8, 0);

impl Framework {
    /// Returns the framework whose default client id this is.
    pub(super) fn of(client_id: &str) -> Option<Self> {
        let has_version_after = |prefix| client_id.strip_prefix(prefix).and_then(Version::parse).is_some();
        match client_id {
            // NestJS appends its `postfixId`, which is "-server" unless the application sets it.
            _ if client_id.starts_with("nestjs-consumer") => Some(Self::NestJs),
            _ if has_version_after("faststream-") => Some(Self::FastStream),
            _ if has_version_after("faust-") => Some(Self::Faust),
            "watermill" => Some(Self::Watermill),
            _ => None,
        }
    }
}
