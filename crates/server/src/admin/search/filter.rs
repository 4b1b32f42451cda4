//! Decides whether a record matches a search.

use anabranch_core::key_text;
use anabranch_registry::Part;
use regex::bytes::{Regex, RegexBuilder};

use super::escapes::unescaped;
use crate::admin::model::SearchRequest;

/// The longest text to search for, in bytes.
const TEXT_BYTES_MAX: usize = 1_024;

/// The conditions of a search, in the HTTP API and in `consume`; a record must meet all.
#[derive(Debug)]
pub struct Filter {
    key: Option<Regex>,
    exact_key: Option<String>,
    value: Option<Regex>,
    header_name: Option<String>,
    header_value: Option<Regex>,
}

impl Filter {
    /// Compiles the filters of a request.
    ///
    /// # Errors
    ///
    /// Names the filter that cannot be used.
    pub fn of(request: &SearchRequest) -> Result<Self, String> {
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

    /// Checks a record's bytes, and its decoded key and value. `json` decodes a part, or returns `None` if it cannot.
    pub fn matches<'a>(
        &self,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        mut headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
        mut json: impl FnMut(Part) -> Option<String>,
    ) -> bool {
        let contains = |wanted: &Option<Regex>, bytes: Option<&[u8]>| {
            wanted
                .as_ref()
                .is_none_or(|wanted| bytes.is_some_and(|bytes| is_in(wanted, bytes)))
        };
        let is = |wanted: &Option<String>, bytes: Option<&[u8]>| {
            wanted
                .as_ref()
                .is_none_or(|wanted| Some(wanted.as_bytes()) == bytes)
        };
        let is_header = |(name, value): (&[u8], Option<&[u8]>)| {
            is(&self.header_name, Some(name)) && contains(&self.header_value, value)
        };
        // A key that is a string is given without its quotes.
        let is_key = |json: String| {
            self.exact_key.as_ref() == Some(&json)
                || serde_json::from_str::<String>(&json).ok() == self.exact_key
        };
        let has_key = self
            .exact_key
            .as_ref()
            .is_none_or(|wanted| key.is_some_and(|key| key_text::selects(wanted, key)));
        ((self.header_name.is_none() && self.header_value.is_none()) || headers.any(is_header))
            && (has_key || json(Part::Key).is_some_and(is_key))
            && [(&self.key, key, Part::Key), (&self.value, value, Part::Value)]
                .into_iter()
                .all(|(wanted, bytes, part)| {
                    contains(wanted, bytes) || contains(wanted, json(part).as_ref().map(String::as_bytes))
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
