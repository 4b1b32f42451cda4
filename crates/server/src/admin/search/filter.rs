//! Decides whether a record matches a search.

use anabranch_registry::Part;
use anabranch_wire::batch::Record;
use regex::bytes::{Regex, RegexBuilder};

use super::escapes::unescaped;
use crate::admin::decoder::{Decoder, bytes_of};
use crate::admin::model::SearchRequest;

/// The longest text to search for, in bytes.
const TEXT_BYTES_MAX: usize = 1_024;

/// The conditions of a search; a record must meet all.
pub(super) struct Filter {
    key: Option<Regex>,
    exact_key: Option<String>,
    value: Option<Regex>,
    header_name: Option<String>,
    header_value: Option<Regex>,
}

impl Filter {
    /// Compiles the filters of a request. The error names the one that cannot be used.
    pub(super) fn of(request: &SearchRequest) -> Result<Self, String> {
        if request.exact_key && request.key.is_none() {
            return Err("exact_key needs a key".to_owned());
        }
        Ok(Self {
            key: containing("key", request.key.as_deref().filter(|_| !request.exact_key))?,
            exact_key: request.key.clone().filter(|_| request.exact_key),
            value: containing("value", request.value.as_deref())?,
            header_name: request.header_name.clone(),
            header_value: containing("header_value", request.header_value.as_deref())?,
        })
    }

    /// Checks a record's bytes, and its decoded key and value. Notes the first `decode_error` that may hide a match.
    pub(super) fn matches(
        &self,
        record: &Record<'_>,
        decoder: &Decoder,
        decode_error: &mut Option<String>,
    ) -> bool {
        let contains = |wanted: &Option<Regex>, bytes: Option<&[u8]>| {
            wanted
                .as_ref()
                .is_none_or(|wanted| bytes.is_some_and(|bytes| is_in(wanted, bytes)))
        };
        let is = |wanted: &Option<String>, bytes| {
            wanted
                .as_ref()
                .is_none_or(|wanted| Some(wanted.as_bytes()) == bytes)
        };
        let has_header = || {
            let mut headers = record.headers.into_iter().flatten();
            headers.any(|one| is(&self.header_name, Some(one.key)) && contains(&self.header_value, one.value))
        };
        let mut json = |part| match decoder.decode(record, part)? {
            Ok(decoded) => Some(decoded.json),
            Err(reason) => {
                decode_error.get_or_insert(reason);
                None
            }
        };
        // A key that is a string is given without its quotes.
        let is_key = |json: String| {
            self.exact_key.as_ref() == Some(&json)
                || serde_json::from_str::<String>(&json).ok() == self.exact_key
        };
        ((self.header_name.is_none() && self.header_value.is_none()) || has_header())
            && (is(&self.exact_key, record.key) || json(Part::Key).is_some_and(is_key))
            && [(&self.key, Part::Key), (&self.value, Part::Value)]
                .into_iter()
                .all(|(wanted, part)| {
                    contains(wanted, bytes_of(record, part))
                        || contains(wanted, json(part).as_ref().map(String::as_bytes))
                })
    }
}

fn is_in(wanted: &Regex, bytes: &[u8]) -> bool {
    wanted.is_match(bytes) || unescaped(bytes).is_some_and(|plain| wanted.is_match(&plain))
}

/// Returns a matcher for a literal text in any case, as it is or with its JSON escapes resolved.
fn containing(field: &str, text: Option<&str>) -> Result<Option<Regex>, String> {
    let Some(text) = text else { return Ok(None) };
    if text.len() > TEXT_BYTES_MAX {
        return Err(format!(
            "{field} has {} bytes; search for at most {TEXT_BYTES_MAX}",
            text.len()
        ));
    }
    let mut pattern = regex::escape(text);
    if let Some(plain) = unescaped(text.as_bytes()) {
        pattern = format!("{pattern}|{}", regex::escape(&String::from_utf8_lossy(&plain)));
    }
    let built = RegexBuilder::new(&pattern).case_insensitive(true).build();
    built
        .map(Some)
        .map_err(|error| format!("cannot search for this {field}: {error}"))
}
