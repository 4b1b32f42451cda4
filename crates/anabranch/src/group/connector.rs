//! Checks the connector that an operator names for the group of a Kafka Connect sink.

use anabranch_core::elastic::programs::{Program, Safety};

use crate::failure::{Failure, Outcome};

/// Parses the name of a Java class. White space around it is dropped, as by Kafka Connect.
pub(super) fn class(text: &str) -> Result<String, String> {
    const EXPECTED: &str =
        "expected the value of connector.class, such as io.confluent.connect.jdbc.JdbcSinkConnector";
    let text = text.trim();
    if let Some(wrong) = text.chars().find(|c| !c.is_alphanumeric() && !"._$".contains(*c)) {
        return Err(format!(
            "a class has no '{}' in its name; {EXPECTED}",
            wrong.escape_default()
        ));
    }
    if text.split('.').any(str::is_empty) {
        return Err(EXPECTED.to_owned());
    }
    Ok(text.to_owned())
}

/// Says what is known of a connector, without a full stop.
pub(super) fn sentence(class: &str) -> String {
    let unknown = || {
        format!(
            "{class} is not the full name of a known connector. It is safe only if it leaves offsets to the worker, \
             stores none as an id, a version or a file name, and its data allows a split (checklist items 1 and 12)"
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

#[cfg(test)]
mod tests {
    #[test]
    fn a_class_is_trimmed_as_by_connect_and_another_wrong_character_is_named() {
        assert_eq!(super::class(" a.Sink \r").unwrap(), "a.Sink");
        assert!(super::class("a.Sink\u{200b}").unwrap_err().contains("u{200b}"));
    }
}
