//! The APIs of share groups (KIP-932).

mod fetching;
pub(crate) mod members;
pub(crate) mod offsets;
pub(crate) mod records;

use anabranch_core::Refused;

use crate::broker::Broker;

/// Returns the error code and message of a response.
pub(crate) fn error_of(broker: &Broker, refused: Option<Refused>) -> (i16, Option<String>) {
    refused.map_or((0, None), |refused| {
        (broker.code(refused.code()), Some(refused.message().to_owned()))
    })
}

fn wire_ms(ms: u64) -> i32 {
    i32::try_from(ms).unwrap_or(i32::MAX)
}
