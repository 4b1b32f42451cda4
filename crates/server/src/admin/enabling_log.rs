//! Logs the groups that an operator may want to enable: those that would gain, and those whose stored split merges.
//! At the start it also names the enabled groups that the broker's `elastic.mode=off` does not reach.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use super::gain;
use super::state::Admin;
use super::visibility::Visibility;
use crate::broker::Broker;

const INTERVAL: Duration = Duration::from_secs(3);

/// The least time between two lines about the gain of one group.
const GAIN_PAUSE_MS: u64 = 3_600_000;

/// Logs for as long as it is polled.
pub(crate) async fn run(admin: Admin, broker: Arc<Broker>) {
    if let Some(groups) = broker.with(|core| core.node().groups_beyond_off()) {
        tracing::warn!(
            "the broker's elastic.mode=off does not stop the splits of these enabled groups, which go by a narrower \
             one: {groups}; to stop them, run `anabranch group disable GROUP` for each"
        );
    }
    let mut log = EnablingLog::default();
    loop {
        let admin = admin.clone();
        let watched = Arc::clone(&broker);
        let reviewed = tokio::task::spawn_blocking(move || {
            log.name_stored_splits(&watched);
            log.name_gains(&admin, &watched);
            log
        });
        log = reviewed.await.unwrap_or_default();
        tokio::time::sleep(INTERVAL).await;
    }
}

#[derive(Default)]
struct EnablingLog {
    /// The groups of the round before. Any other has been loaded, has come from another node, or is new.
    known: BTreeSet<String>,
    /// When the gain of each group was logged, by the monotonic clock.
    gains_logged_ms: BTreeMap<String, u64>,
}

impl EnablingLog {
    fn name_stored_splits(&mut self, broker: &Broker) {
        let mut before = std::mem::take(&mut self.known);
        let mut merging = Vec::new();
        broker.in_paced_portions(|core| {
            let node = core.node();
            let after = self.known.last().cloned().map_or(Unbounded, Excluded);
            for (done, (id, _)) in node.groups().groups().range((after, Unbounded)).enumerate() {
                if broker.ends_portion(done) {
                    return ControlFlow::Continue(());
                }
                let known = before.take(id);
                if known.is_none() && !node.topics_split_by(id).is_empty() && !node.is_enabled(id) {
                    merging.push(id.clone());
                }
                self.known.insert(known.unwrap_or_else(|| id.clone()));
            }
            ControlFlow::Break(())
        });
        for group in merging {
            tracing::warn!(
                group,
                "the group has a stored split and is not enabled, so its slices merge, and its members keep slice \
                 offsets until they have left; to keep it split, run {}",
                enable_command(&group)
            );
        }
    }

    fn name_gains(&mut self, admin: &Admin, broker: &Broker) {
        let gains = gain::of_all(admin, broker, &Visibility::All);
        for (group, gain) in self.take_due(gains, broker.clock.now().mono_ms) {
            tracing::info!(
                group,
                "the group would gain from splitting: {}. If its application needs only the order of each key, run {}",
                gain.text,
                enable_command(&group)
            );
        }
    }

    /// Returns the gains that were not logged in the last hour, and notes them as logged.
    fn take_due<T>(&mut self, mut gains: BTreeMap<String, T>, now_ms: u64) -> BTreeMap<String, T> {
        let logged = &mut self.gains_logged_ms;
        logged.retain(|_, logged_ms| now_ms < *logged_ms + GAIN_PAUSE_MS);
        gains.retain(|group, _| !logged.contains_key(group));
        logged.extend(gains.keys().map(|group| (group.clone(), now_ms)));
        gains
    }
}

/// Returns the command in backticks. A client chooses the id, so one that a shell would interpret is left out.
fn enable_command(group: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let is_safe = group.chars().all(is_plain) && !group.starts_with('-');
    format!(
        "`anabranch group enable {}`",
        if is_safe { group } else { "GROUP" }
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gain_is_logged_once_an_hour_also_if_it_comes_and_goes() {
        let mut log = EnablingLog::default();
        let mut due = |groups: &[&str], now_ms| {
            let gains = groups.iter().map(|group| ((*group).to_owned(), ())).collect();
            Vec::from_iter(log.take_due(gains, now_ms).into_keys()).join(" ")
        };
        assert_eq!(due(&["a"], 5), "a");
        assert_eq!(due(&[], 10), "");
        assert_eq!(due(&["a", "b"], GAIN_PAUSE_MS), "b");
        assert_eq!(due(&["a", "b"], GAIN_PAUSE_MS + 5), "a");
    }

    #[test]
    fn the_command_has_no_id_that_a_shell_would_interpret() {
        assert_eq!(
            enable_command("eu.billing"),
            "`anabranch group enable eu.billing`"
        );
        for group in ["a; b", "--help", "$(id)"] {
            assert_eq!(enable_command(group), "`anabranch group enable GROUP`");
        }
    }
}
