//! Decides from a sample whether keys may get a brake. Pure.

use std::collections::BTreeSet;

use anabranch_core::key_text;
use axum::http::StatusCode;

use super::sample::KeySample;
use crate::admin::health::plural;
use crate::admin::routes::{Rejection, refused};

/// The most neighbours of one key, and the most sightings, that a response names.
const NAMED_MAX: usize = 5;

/// How a request wants its sample judged.
#[derive(Clone, Copy)]
pub(super) struct SampleRules {
    /// `suspended` or `limited`.
    pub(super) participle: &'static str,
    pub(super) is_forced: bool,
    /// Whether the user may learn keys and fields of the records.
    pub(super) sees_keys: bool,
    /// Whether the data format is what keeps a key from an own slot.
    pub(super) needs_finalize: bool,
}

impl SampleRules {
    /// Returns the notes on a sample. Fails if a brake would hit no key or other keys, or might, unless it is forced.
    pub(super) fn judge(self, sample: &KeySample) -> Result<Vec<String>, Rejection> {
        let verb = if self.is_forced { "will" } else { "would" };
        let until = if self.needs_finalize {
            " until `anabranch cluster finalize`"
        } else {
            ""
        };
        let mut objections = Vec::from_iter(sample.neighbours.iter().map(|(key, neighbours)| {
            let text = format!(
                "key {} has the same slot as {}, which {verb} be {} with it{until}",
                key_text::quoted(key),
                self.neighbours_text(neighbours),
                self.participle
            );
            ("shared-slot", text)
        }));
        if sample.has_failed {
            let text = "not all records could be sampled for the keys and their slots; see the broker's log";
            objections.push(("not-sampled", text.to_owned()));
        }
        objections.extend(self.missing_text(sample).map(|text| ("unseen-key", text)));
        if sample.keyless_records > 0 {
            let text = format!(
                "the sample has {} without a key, and the other keys of a partition {verb} wait at such a record until each {} key has passed it, \
                 unless the group is enabled with --accept missing-keys",
                plural(sample.keyless_records, "record"),
                self.participle
            );
            objections.push(("missing-keys", text));
        }
        let code = objections.first().map(|(code, _)| *code);
        let notes = Vec::from_iter(objections.into_iter().map(|(_, text)| text));
        if let Some(code) = code.filter(|_| !self.is_forced) {
            let text = format!(
                "{}. Nothing was changed; --force, or \"force\": true, goes on",
                notes.join("; ")
            );
            return Err(refused(StatusCode::CONFLICT, code, &text).into());
        }
        Ok(notes)
    }

    /// Names the keys that the sample lacks, and where their values were seen; `None` if it has all.
    fn missing_text(self, sample: &KeySample) -> Option<String> {
        let missing = &sample.missing.keys;
        let names = Vec::from_iter(missing.keys().map(|key| key_text::quoted(key)));
        let subject = match names.as_slice() {
            [] => return None,
            [only] => format!("key {only} is"),
            all => format!("keys {} are", all.join(", ")),
        };
        let sightings = missing
            .iter()
            .filter(|_| self.sees_keys)
            .filter_map(|(key, sighting)| Some(sighting.as_ref()?.text(key)));
        let mut advice = Vec::from_iter(sightings.take(NAMED_MAX)).join("; ");
        if advice.is_empty() {
            advice
                .push_str("give a value of the group's ordering key, as `anabranch group explain` prints it");
        }
        Some(format!(
            "{subject} in none of {}; {advice}",
            plural(sample.records, "sampled record")
        ))
    }

    /// Names some keys, or only counts them for a user who may not read them.
    fn neighbours_text(self, keys: &BTreeSet<Vec<u8>>) -> String {
        if !self.sees_keys {
            return plural(keys.len() as u64, "other key");
        }
        let named = keys.iter().take(NAMED_MAX).map(|key| key_text::quoted(key));
        let more = if keys.len() > NAMED_MAX { " and more" } else { "" };
        format!("{}{more}", Vec::from_iter(named).join(", "))
    }
}
