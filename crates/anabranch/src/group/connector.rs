//! Checks the connector that an operator names for the group of a Kafka Connect sink.

use anabranch_core::elastic::programs::{Program, Safety};

use crate::failure::{Failure, Outcome};

/// Parses the name of a Java class.
pub(super) fn class(text: &str) -> Result<String, &'static str> {
    let is_identifier =
        |part: &str| !part.is_empty() && part.chars().all(|c| c.is_alphanumeric() || "_$".contains(c));
    if text.split('.').all(is_identifier) {
        return Ok(text.to_owned());
    }
    Err("expected the value of connector.class, such as io.confluent.connect.jdbc.JdbcSinkConnector")
}

/// Says what is known of a connector, without a full stop.
pub(super) fn sentence(class: &str) -> String {
    let unknown = || {
        format!(
            "{class} is not the full name of a known connector. It is safe only if it leaves offsets to the worker, and \
             stores none as an id, a version or a file name"
        )
    };
    Program::of_connector(class).map_or_else(unknown, Program::sentence)
}

/// Fails for a connector that is never safe.
pub(super) fn check_possible(class: &str) -> Outcome {
    match Program::of_connector(class) {
        Some(program) if program.safety == Safety::Never => {
            Err(Failure::failed(program.sentence())
                .hint("leave this connector on Kafka, or its group unsplit"))
        }
        _ => Ok(()),
    }
}

/// Returns whether a connector is not known to be safe with its default settings.
pub(super) fn needs_vouching(class: &str) -> bool {
    Program::of_connector(class).is_none_or(|program| program.safety != Safety::Safe)
}
