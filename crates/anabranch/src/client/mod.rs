//! How commands reach a broker.
//!
//! ```text
//! Connection (flags), file  ->  Properties  ->  Admin: administrative requests, through anabranch-client
//!                                           ->  config(): librdkafka, for produce and consume; tunnel gives it TLS and SASL
//! AdminUrl (flag)           ->  AdminApi: slices and decisions, from the broker's HTTP listener
//! retried, watch                what librdkafka tries again without a word, and what it says of its connections
//! ```

mod admin;
mod admin_url;
mod connection;
mod fetcher;
mod file;
mod http;
mod message;
mod properties;
mod retried;
pub(crate) mod tunnel;
mod unlock;
mod watch;

pub(crate) use admin::{
    Admin, Alteration, ApiError, ConfigChange, ConfigEntry, ConfigOwner, Entity, GroupDescription,
    GroupMember, NewTopic, Node, OffsetSpec, PartitionDescription, PartitionOffset, Rule, RuleFilter, SHARE,
    STREAMS, TopicDescription, TopicPartition, Transaction,
};
pub(crate) use admin_url::{AdminUrl, Invocation};
pub(crate) use connection::{Connection, Early, is_loopback, property};
pub(crate) use fetcher::Fetcher;
pub(crate) use file::{ClientFile, read_text};
pub(crate) use http::{AdminApi, Wanted};
pub(crate) use message::received;
pub(crate) use properties::ask_secret;
pub(crate) use retried::{DEBUG_FETCH, DEBUG_PRODUCE, FetchRefusal, produce_refusal};
pub(crate) use watch::Watch;

use std::sync::OnceLock;
use std::time::Duration;

use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use tokio::runtime::{Builder, Runtime};

use crate::failure::{Failure, Outcome, reason, uncapitalised};

/// Returns the runtime of the project's client. It is never dropped, which would wait for a name lookup that hangs.
fn runtime() -> Outcome<&'static Runtime> {
    static RUNTIME: OnceLock<std::io::Result<Runtime>> = OnceLock::new();
    let built = RUNTIME.get_or_init(|| Builder::new_multi_thread().worker_threads(1).enable_all().build());
    built
        .as_ref()
        .map_err(|error| Failure::failed(format!("cannot start the Kafka client: {}", reason(error))))
}

/// The failure of a librdkafka client that has lost its broker, with the last error of a connection.
pub(crate) fn no_answer(broker: &str, timeout: Duration, last_error: Option<&str>) -> Failure {
    // What librdkafka knows of its own states is for its developers.
    let reason = last_error.and_then(|reason| reason.split(" (after ").next());
    let reason = reason.map(|reason| format!(": {reason}")).unwrap_or_default();
    Failure::unreachable(format!("no response from {broker} within {} s{reason}", timeout.as_secs_f32()))
        .hint("is the broker running, and reachable at the address of its setting `advertise`? --timeout waits longer")
}

/// What librdkafka says of an error code.
pub(crate) fn text_of(code: RDKafkaErrorCode) -> String {
    let named = code.to_string();
    let text = named
        .split_once(" (")
        .and_then(|(_, rest)| rest.strip_suffix(')'));
    text.map_or_else(|| named.clone(), str::to_owned)
}

/// A text of librdkafka as part of a sentence: without whose error it is, and without a full stop.
pub(crate) fn as_clause(text: &str) -> String {
    let text = text.trim().trim_end_matches('.');
    let bare = text
        .strip_prefix("Broker: ")
        .or_else(|| text.strip_prefix("Local: "));
    bare.map_or_else(|| text.to_owned(), uncapitalised)
}

/// What is wrong with a client's configuration, in a sentence.
pub(crate) fn setup_error(error: &KafkaError) -> String {
    match error {
        // Without the value, which may be a secret; where it matters, the reason has it.
        KafkaError::ClientConfig(_, reason, name, _) => {
            format!("-X {name}: {}", reason.trim().trim_end_matches('.'))
        }
        other => format!("cannot set up the Kafka client: {other}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_clauses() {
        let text = text_of(RDKafkaErrorCode::KafkaStorageError);
        assert_eq!(text, "Broker: Disk error when trying to access log file on disk");
        assert_eq!(
            as_clause(&text),
            "disk error when trying to access log file on disk"
        );
        assert_eq!(as_clause("Topic 'x' is not there. "), "Topic 'x' is not there");
    }
}
