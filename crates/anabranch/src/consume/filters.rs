//! Which records are printed. The filters are those of the console's search, so that both find the same records.

use anabranch_registry::Part;
use anabranch_server::admin::Filter;
use anabranch_server::admin::model::SearchRequest;

use crate::failure::{Failure, Outcome};
use crate::record::Received;

// A member of a group would commit the records that it has left out.
#[derive(Debug, clap::Args)]
pub(super) struct Filters {
    /// Only records with exactly this key: as text, as 0x and its bytes in hexadecimal, or as its schema decodes it.
    #[arg(long, value_name = "TEXT", conflicts_with_all = ["group", "key_contains"])]
    key: Option<String>,
    /// Only records whose key contains this, in any case, also if JSON escapes it.
    #[arg(long, value_name = "TEXT", conflicts_with = "group")]
    key_contains: Option<String>,
    /// Only records whose value contains this, in any case, also if JSON escapes it.
    #[arg(long, value_name = "TEXT", conflicts_with = "group")]
    value_contains: Option<String>,
    /// Only records with this header, whose value contains TEXT; =TEXT searches all headers.
    #[arg(long, value_name = "NAME[=TEXT]", conflicts_with = "group")]
    header: Option<String>,
}

impl Filters {
    pub(super) fn compile(&self) -> Outcome<Filter> {
        let header = self.header.as_deref().unwrap_or_default();
        let (name, text) = header.split_once('=').unwrap_or((header, ""));
        let given = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        let request = SearchRequest {
            key: self.key.clone().or_else(|| self.key_contains.clone()),
            exact_key: self.key.is_some(),
            value: self.value_contains.clone(),
            header_name: given(name),
            header_value: given(text),
            ..SearchRequest::default()
        };
        Filter::of(&request).map_err(Failure::usage)
    }
}

pub(super) fn passes(filter: &Filter, record: &Received<'_>) -> bool {
    let headers = record
        .headers
        .iter()
        .map(|(name, value)| (name.as_bytes(), *value));
    filter.matches(record.key, record.value, headers, |part| {
        let decoded = match part {
            Part::Key => &record.decoded_key,
            Part::Value => &record.decoded_value,
        };
        Some(decoded.as_ref()?.as_ref().ok()?.json.clone())
    })
}
