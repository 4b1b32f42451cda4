//! The requests for which a node first takes the group from Kafka: a skip, a split, and a deferral.

use std::time::{Duration, Instant};

use anabranch_server::admin::model::{Decisions, Order};
use serde::Serialize;
use serde::de::DeserializeOwned;
use ureq::http::header::RETRY_AFTER;

use super::{AdminApi, escape};
use crate::failure::{Failure, Outcome};
use crate::output::{self, Format};

/// A node responds within this time, also if it has yet to take the group, or to move a topic.
const TAKEOVER_TIME: Duration = Duration::from_secs(40);

const RETRY_PAUSE: Duration = Duration::from_millis(500);

impl AdminApi {
    /// Has slots of a partition moved, in one attempt: `verb` is `split` or `merge`.
    pub(crate) fn order(&self, group: &str, verb: &str, order: &Order) -> Outcome<Decisions> {
        self.post(&format!("groups/{}/{verb}", escape(group)), order)
    }

    /// Sends `verb` for a group, and repeats that for the time `wait` while the node is taking the group.
    pub(crate) fn change_partition<T: DeserializeOwned>(
        &self,
        group: &str,
        verb: &str,
        body: &impl Serialize,
        wait: Duration,
        format: Format,
    ) -> Outcome<T> {
        let path = format!("groups/{}/{verb}", escape(group));
        self.post_when_taken(&path, body, wait, format, &format!("the {verb} was not made"))
    }

    /// Repeats a request while the node is taking its group. After the time `wait` it fails, with `undone` in its hint.
    pub(super) fn post_when_taken<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
        wait: Duration,
        format: Format,
        undone: &str,
    ) -> Outcome<T> {
        let api = self.clone().with_patience(self.patience.max(TAKEOVER_TIME));
        let began = Instant::now();
        let mut noted = String::new();
        loop {
            let response = api.send(path, body)?;
            let is_pending = response.headers().contains_key(RETRY_AFTER);
            let pending: Failure = match api.answer(path, Ok(response)) {
                Err(failure) if is_pending => failure,
                result => return result,
            };
            if began.elapsed() >= wait {
                return Err(pending.hint(format!(
                    "{undone}; restart members that no longer poll, and run this again"
                )));
            }
            if noted != pending.message {
                noted = pending.message;
                output::note(&format!("{noted}; still waiting"), format);
            }
            std::thread::sleep(RETRY_PAUSE);
        }
    }
}
