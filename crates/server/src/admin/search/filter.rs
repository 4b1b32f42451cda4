//! Decides whether a record matches a search.

use anabranch_wire::batch::Record;
use regex::bytes::{Regex, RegexBuilder};

use super::escapes::unescaped;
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

    pub(super) fn matches(&self, record: &Record<'_>) -> bool {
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
        is(&self.exact_key, record.key)
            && contains(&self.key, record.key)
            && contains(&self.value, record.value)
            && ((self.header_name.is_none() && self.header_value.is_none()) || has_header())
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
