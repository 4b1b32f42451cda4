//! Waits until no partition is split by a group's former order any more.

use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use crate::client::AdminUrl;
use crate::failure::{Exit, Failure, Outcome};
use crate::group::waiting::Wait;
use crate::output::{self, Format};

/// Whether the order that was stored is in force.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct OrderChange {
    /// `None` if the broker could not be asked.
    holds: Option<bool>,
    /// Waiting is in vain, since the group is suspended or has no members.
    #[serde(default, skip_serializing)]
    needs_operator: bool,
    /// No partition was split by another order.
    #[serde(skip)]
    pub(super) was_immediate: bool,
    pub(super) text: String,
}

impl OrderChange {
    /// Asks the broker until the order holds, or `patience` is over.
    pub(super) fn wait(url: &AdminUrl, group: &str, patience: Duration, format: Format) -> Self {
        Self::poll(url, group, patience, format).unwrap_or_else(|failure| Self {
            holds: None,
            needs_operator: false,
            was_immediate: false,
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
        let wait = Wait {
            url,
            limit: patience,
            in_force: "the settings stay in force",
            format,
        };
        let pending = wait.until(api, |api, is_over| {
            let mut state = match api.ask_about_group::<Self>(group, "ordering", &[]) {
                // The broker has no such group, so nothing is split. "not found" is a route that it lacks.
                Err(unknown) if unknown.exit == Exit::NotFound && unknown.message != "not found" => {
                    return Ok(Some(None));
                }
                // The command also works without the HTTP port, and must not wait for one.
                Err(failure) if !has_waited && failure.exit == Exit::Unreachable => {
                    return Err(Failure {
                        is_transient: false,
                        ..failure
                    });
                }
                result => result?,
            };
            if state.holds == Some(true) {
                return Ok(Some(None));
            }
            if state.needs_operator {
                return Ok(Some(Some(state)));
            }
            if is_over {
                state.text = format!("{} Run this command again to wait for that.", state.text);
                return Ok(Some(Some(state)));
            }
            if !std::mem::replace(&mut has_waited, true) {
                output::note(
                    &format!("the settings are stored; waiting. {}", state.text),
                    format,
                );
            }
            Ok(None)
        })?;
        if let Some(state) = pending {
            return Ok(state);
        }
        let text = if has_waited {
            format!(
                "The new order holds from now on, after {} s. Records before that may have been out of this order.",
                began.elapsed().as_secs()
            )
        } else {
            "This order holds now: no partition is split by another order.".to_owned()
        };
        Ok(Self {
            holds: Some(true),
            needs_operator: false,
            was_immediate: !has_waited,
            text,
        })
    }
}
