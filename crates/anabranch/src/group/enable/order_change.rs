//! Waits until no partition is split by a group's former order any more.

use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use crate::client::AdminUrl;
use crate::failure::{Exit, Outcome};
use crate::output::{self, Format};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Whether the order that was stored is in force.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct OrderChange {
    /// `None` if the broker could not be asked.
    holds: Option<bool>,
    pub(super) text: String,
}

impl OrderChange {
    /// Asks the broker until the order holds, or `patience` is over.
    pub(super) fn wait(url: &AdminUrl, group: &str, patience: Duration, format: Format) -> Self {
        Self::poll(url, group, patience, format).unwrap_or_else(|failure| Self {
            holds: None,
            text: format!(
                "A partition that is split by another order keeps that until its slices have merged. The broker could \
                 not be asked whether there is one: {}.",
                failure.message
            ),
        })
    }

    fn poll(url: &AdminUrl, group: &str, patience: Duration, format: Format) -> Outcome<Self> {
        let api = url.open()?;
        let began = Instant::now();
        let mut has_waited = false;
        loop {
            let is_last = began.elapsed() >= patience;
            match api.ask_about_group::<Self>(group, "ordering", &[]) {
                Ok(state) if state.holds == Some(true) => break,
                Ok(mut state) if is_last => {
                    state.text = format!("{} Run this command again to wait for that.", state.text);
                    return Ok(state);
                }
                Ok(state) if !has_waited => output::note(
                    &format!("the settings are stored; waiting. {}", state.text),
                    format,
                ),
                Ok(_) => {}
                // The broker has no such group, so nothing is split. "not found" is a route that it lacks.
                Err(unknown) if unknown.exit == Exit::NotFound && unknown.message != "not found" => break,
                // The group may be moving to another node.
                Err(_) if has_waited && !is_last => {}
                Err(failure) => return Err(failure),
            }
            has_waited = true;
            std::thread::sleep(POLL_INTERVAL);
        }
        let text = if has_waited {
            format!(
                "The new order holds from now on, after {} s. Records before that may have been out of this order.",
                began.elapsed().as_secs()
            )
        } else {
            "This order holds now: no partition is split by another.".to_owned()
        };
        Ok(Self {
            holds: Some(true),
            text,
        })
    }
}
