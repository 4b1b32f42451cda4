//! Turns what is known of a group into its condition, a sentence and an action. Pure.

use std::collections::{BTreeMap, BTreeSet};

use anabranch_core::group::elastic::Limiter;
use anabranch_core::key_text;

use super::advice::{COMMON_STALL, FAILS_IN_PLACE, LOST_AFTER_SPLIT};
use super::keepers::member_name;
use super::ordering::{hot_key_action, hot_key_name};
use crate::admin::model::{Health, HotKey, LagSample, Stall, Text};
use crate::admin::monitor::drain::Recent;
use crate::admin::outlook::Drain;

/// Stalls in a response.
const STALLS_MAX: usize = 20;

/// Less work than this is no backlog: members commit only every few seconds.
const BACKLOG_MS_MIN: u64 = 10_000;

/// The samples that a trend is taken from: about a minute.
const TREND_SAMPLES: usize = 13;

/// Characters of a decoded key in a sentence.
const KEY_CHARS_MAX: usize = 80;

/// The action for a stall at a gap.
const AT_GAP: &str = "Its commits end at a gap in its slice, as if the application commits only unbroken runs of offsets. \
    Do not skip the record, which would lead to the next gap. Unless the member's log shows an error, run \
    `anabranch group disable`, stop the members, and run `anabranch group reset` with --shift-by 0. The records after the gap then come again.";

/// The action for a stall while the group waits for polls.
const AWAITS_POLL: &str = "A rebalance or a revocation waits for the members' next polls. A long call delays those, and \
    ends by itself. If no call takes this long, check the members' logs, and restart those that no longer poll.";

/// The action for a partition that waits while its member commits in others.
const WAITS: &str = "The member may be working through other partitions first, or may have paused this one. Skip the \
    record only if the member's log shows that it fails.";

/// Whether the group's longest backlog may be split.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum Splitting {
    Allowed,
    Paused,
    Off,
    #[default]
    Prevented,
}

/// The backlog and the rate of a member.
pub(super) struct Pace {
    pub(super) unread: u64,
    pub(super) per_second: f64,
}

impl Splitting {
    /// Returns how long members need for their backlogs. With splits the others relieve a slow one.
    pub(super) fn work_ms(self, paces: &[Pace]) -> u64 {
        let slowest = paces
            .iter()
            .map(|one| one.unread as f64 / one.per_second)
            .fold(0.0, f64::max);
        let unread: u64 = paces.iter().map(|one| one.unread).sum();
        let together = unread as f64 / paces.iter().map(|one| one.per_second).sum::<f64>();
        // A hot key cannot be moved, so a group counts as caught up only by its slowest member.
        let seconds = match self {
            Self::Allowed => together.max(BACKLOG_MS_MIN as f64 / 1e3).min(slowest),
            _ => slowest,
        };
        (seconds * 1e3) as u64
    }
}

/// What is known of a group in the topics that the user may see.
#[derive(Clone, Debug, Default)]
pub(super) struct Facts {
    pub(super) group: String,
    /// By member id.
    pub(super) client_ids: BTreeMap<String, String>,
    /// Members without unread records.
    pub(super) idle: usize,
    /// Members without an open connection.
    pub(super) disconnected: usize,
    /// Whether the planner sees a member behind.
    pub(super) is_behind: bool,
    pub(super) is_split: bool,
    /// Whether `elastic.slices.max` leaves no work for more members.
    pub(super) is_capped: bool,
    /// What the broker holds it back by.
    pub(super) limiter: Option<Limiter>,
    /// Whether it may have members in Kafka, which this broker does not see.
    pub(super) may_be_elsewhere: bool,
    /// The members of a passed group that do not use this shard.
    pub(super) direct_members: u64,
    pub(super) is_rebalancing: bool,
    /// The member that the broker has waited for longest to revoke a partition, if that is longer than usual.
    pub(super) revoking: Option<String>,
    pub(super) splitting: Splitting,
    /// The number of members beyond which it has not become faster.
    pub(super) downstream_limit: Option<u64>,
    pub(super) has_offsets: bool,
    /// An assigned partition with records and without a committed offset.
    pub(super) without_offset: Option<String>,
    /// The records at which the owners of such partitions started. They are no proof of a stall: some groups never commit.
    pub(super) uncommitted_starts: Vec<Stall>,
    /// The unread records that show whether the members keep up: without the unstable ones, and those set apart.
    pub(super) unread: u64,
    /// Those of them in partitions without a committed offset.
    pub(super) before_first_commit: u64,
    /// Uncommitted records after the last stable offsets.
    pub(super) unstable: u64,
    /// The unread records that are loud or limited.
    pub(super) slowed: u64,
    /// The unread records of failing keys that are set aside.
    pub(super) failing: u64,
    pub(super) suspended: u64,
    /// Whether the planner sees no member behind, and a stream has brought all unread records since their commits.
    pub(super) keeps_up: bool,
    /// How long the members need for their unread records; `None` if that is not known.
    pub(super) work_ms: Option<u64>,
    pub(super) stalls: Vec<Stall>,
    pub(super) hot_keys: Vec<HotKey>,
    pub(super) samples: Vec<LagSample>,
    pub(super) recent: Recent,
}

struct Diagnosis {
    condition: &'static str,
    /// The sentence after the group's name.
    predicate: String,
    action: Option<&'static str>,
}

fn found(condition: &'static str, predicate: String, action: impl Into<Option<&'static str>>) -> Diagnosis {
    Diagnosis {
        condition,
        predicate,
        action: action.into(),
    }
}

impl Facts {
    pub(super) fn into_health(mut self) -> Health {
        self.hot_keys.sort_by_key(|hot| std::cmp::Reverse(hot.unread));
        for hot in &mut self.hot_keys {
            let key = hot_key_name(hot).unwrap_or_else(|| format!("one key in slot {}", hot.slot));
            let percent = hot.unread.saturating_mul(100) / hot.partition_unread.max(1);
            let all = plural(hot.partition_unread, "unread record");
            hot.text = format!(
                "{key} has about {percent} % of the {all} of {}-{}",
                hot.topic, hot.partition
            );
        }
        let diagnosis = self.standstill().unwrap_or_else(|| self.progress());
        if diagnosis.condition == "no-offsets" {
            self.stalls.append(&mut self.uncommitted_starts);
        }
        // Tools would offer to skip these records, which are only where each slice has come to.
        if self.has_died_after_split() {
            self.stalls.clear();
        }
        self.stalls.dedup_by(|one, other| {
            (&one.topic, one.partition, one.offset) == (&other.topic, other.partition, other.offset)
        });
        self.stalls.truncate(STALLS_MAX);
        let elsewhere = match self.direct_members {
            0 => String::new(),
            count => format!(
                "; it also has {} directly on Kafka, not shown here",
                plural(count, "member")
            ),
        };
        let revocation = self.revoking.as_ref().map_or_else(String::new, |member| {
            format!("; a revocation waits for a poll of member {}", self.name(member))
        });
        Health {
            drain: self.drain(),
            condition: diagnosis.condition.to_owned(),
            summary: format!(
                "Group {} {}{revocation}{elsewhere}.",
                self.group, diagnosis.predicate
            ),
            action: diagnosis.action.map(str::to_owned),
            unread: self.readable() + self.failing + self.suspended,
            group: self.group,
            stalls: self.stalls,
            hot_keys: self.hot_keys,
            ..Health::default()
        }
    }

    /// Returns the unread records that are neither suspended nor set aside.
    fn readable(&self) -> u64 {
        self.unread + self.unstable + self.slowed
    }

    fn drain(&self) -> Option<Drain> {
        let is_stopped =
            self.client_ids.is_empty() || self.stalls.iter().any(|stall| !stall.commits_elsewhere);
        self.recent
            .forecast(is_stopped)
            .filter(|_| self.unread + self.slowed > 0)
    }

    /// Diagnoses a group that does not advance, or not everywhere.
    fn standstill(&self) -> Option<Diagnosis> {
        let unread = plural(self.readable() + self.failing + self.suspended, "unread record");
        if self.client_ids.is_empty() {
            let (here, action) = if self.may_be_elsewhere {
                (
                    " at this node",
                    "Start its consumers, unless they use Kafka directly or another shard. If a record makes them exit, `anabranch group skip` takes the offset that they log. `anabranch advise` estimates the gain for a group on Kafka.",
                )
            } else {
                (
                    "",
                    "Start its consumers. If a record makes them exit, `anabranch group skip` takes the offset that they log.",
                )
            };
            let backlog = if self.has_offsets {
                format!(", and {unread}")
            } else {
                String::new()
            };
            return Some(found(
                "no-members",
                format!("has no members{here}{backlog}"),
                (self.readable() > 0).then_some(if self.was_split() {
                    LOST_AFTER_SPLIT
                } else {
                    action
                }),
            ));
        }
        let Some(stall) = self.stalls.first() else {
            let action = "It waits for the next poll of each member, which a long call delays.";
            return self
                .is_rebalancing
                .then(|| found("rebalancing", format!("is rebalancing, with {unread}"), action));
        };
        let place = format!("offset {} of {}-{}", stall.offset, stall.topic, stall.partition);
        let (time, owner) = (
            duration(stall.waited_ms),
            stall.member.as_ref().map(|id| self.name(id)),
        );
        if stall.commits_elsewhere {
            return Some(found(
                "partition-waiting",
                format!(
                    "has {unread} and has not passed {place} for {time}, while member {} commits other records",
                    owner?
                ),
                if stall.at_gap { AT_GAP } else { WAITS },
            ));
        }
        let stalled = self.stalls.iter().filter(|one| !one.commits_elsewhere);
        let places = BTreeSet::from_iter(stalled.map(|one| (&one.topic, one.partition, one.offset)));
        let others = match places.len() as u64 - 1 {
            0 => String::new(),
            more => format!(" and at {}", plural(more, "other record")),
        };
        let owner = owner.map(|name| format!(" (member {name})")).unwrap_or_default();
        let action = if self.has_died_after_split() {
            LOST_AFTER_SPLIT
        } else if self.is_rebalancing
            || (self.revoking.is_some() && self.revoking == stall.member && !stall.at_gap)
        {
            AWAITS_POLL
        } else if stall.at_gap {
            AT_GAP
        } else if others.is_empty() && stall.is_failing {
            FAILS_IN_PLACE
        } else if others.is_empty() {
            "This is the first uncommitted record, and it may be a good one. The member's log shows whether it fails there, fails at a later one, or has only stopped committing."
        } else {
            COMMON_STALL
        };
        Some(found(
            "stalled",
            format!("has been stalled for {time} at {place}{owner}{others}, with {unread}"),
            action,
        ))
    }

    fn progress(&self) -> Diagnosis {
        let unread = plural(self.unread, "unread record");
        // The members' rates still include a stall, or the time before a reset.
        let work = self
            .work_ms
            .filter(|ms| *ms < BACKLOG_MS_MIN || !self.recent.is_settling())
            .map(|ms| format!(", about {} of work at its members' rates", duration(ms)))
            .unwrap_or_default();
        let is_short = self.unread == self.before_first_commit
            || self.keeps_up
            || self.work_ms.is_some_and(|ms| ms < BACKLOG_MS_MIN);
        if is_short
            && let Some(start) = self.uncommitted_starts.first()
            && let Some(member) = &start.member
        {
            return found(
                "no-offsets",
                format!(
                    "has committed nothing in {}-{}, where member {} started at offset {} about {} ago",
                    start.topic,
                    start.partition,
                    self.name(member),
                    start.offset,
                    duration(start.waited_ms)
                ),
                "If that lasts, the member may be failing at this record or soon after it: check its log. It is normal for an application that stores its offsets elsewhere.",
            );
        }
        if is_short && (self.without_offset.is_some() || !self.has_offsets) {
            let place = self
                .without_offset
                .as_deref()
                .unwrap_or("any topic that you can see");
            return found(
                "no-offsets",
                format!("has committed no offset in {place}, so its lag there is not known"),
                "That is normal until a member has processed a record there. Otherwise check the members' logs.",
            );
        }
        if self.unread == 0 && self.unstable > 0 {
            return found(
                "open-transaction",
                format!(
                    "has processed all but {} in or after an open transaction",
                    plural(self.unstable, "record")
                ),
                "If that lasts, `anabranch txn list` shows the producer.",
            );
        }
        if self.unread == 0 {
            return found(
                "caught-up",
                "is caught up: it has no unread records".to_owned(),
                None,
            );
        }
        if self.keeps_up {
            return found(
                "caught-up",
                format!("keeps up: it has {unread}, no more than arrive between two commits"),
                None,
            );
        }
        if is_short {
            return found(
                "caught-up",
                format!("is nearly caught up: it has {unread}{work}"),
                None,
            );
        }
        if self.has_only_a_few() {
            return found(
                "backlog",
                format!("has {unread}, and no member is known to be behind"),
                None,
            );
        }
        let drain = self.drain().map(|drain| drain.empty_in_ms);
        let outlook = match drain {
            Some(Some(ms)) => format!(", and will have caught up in about {}", duration(ms)),
            Some(None) => ", and is not catching up".to_owned(),
            None => String::new(),
        };
        // A key limits the group if it has clearly more than one member's part.
        let parts = self.client_ids.len().max(2) as f64;
        if let Some(hot) = self
            .hot_keys
            .first()
            .filter(|hot| hot.unread as f64 * parts > 1.2 * self.unread as f64)
        {
            return found(
                "hot-key",
                format!(
                    "is limited by a hot key: {}{}",
                    hot.text,
                    outlook.replacen(", and", "; the group", 1)
                ),
                hot_key_action(hot),
            );
        }
        match self.growth().filter(|_| drain.flatten().is_none()) {
            Some((records, ms)) => found(
                "falling-behind",
                format!(
                    "is falling behind: it has {unread}, and its lag grew by {} in the last {}",
                    grouped(records),
                    duration(ms)
                ),
                self.speed_up(),
            ),
            None => found(
                "backlog",
                format!(
                    "has a backlog of {unread}{}",
                    if drain.is_some() { outlook } else { work }
                ),
                self.speed_up(),
            ),
        }
    }

    /// Returns by how many records the lag has grown in how many milliseconds, if it grew in both halves of that time.
    fn growth(&self) -> Option<(u64, u64)> {
        let recent = &self.samples[self.samples.len().saturating_sub(TREND_SAMPLES)..];
        let (first, middle, last) = (recent.first()?, recent.get(recent.len() / 2)?, recent.last()?);
        (first.lag < middle.lag && middle.lag < last.lag)
            .then(|| (last.lag - first.lag, last.time_ms.abs_diff(first.time_ms)))
    }

    fn name(&self, member: &str) -> String {
        member_name(member, &self.client_ids)
    }
}

/// Returns a sentence on a drain time, after a space; nothing without one. It says if `suspended` records or
/// those of `failing` keys are left out.
pub(super) fn outlook(drain: Option<Drain>, suspended: u64, failing: u64) -> String {
    let subject = match (suspended, failing) {
        (0, 0) => "It",
        (_, 0) => "Apart from the suspended records, it",
        (0, _) => "Apart from the failing keys, it",
        _ => "Apart from the suspended records and the failing keys, it",
    };
    match drain.map(|drain| drain.empty_in_ms) {
        Some(Some(ms)) => format!(" {subject} will have caught up in about {}.", duration(ms)),
        Some(None) => format!(" {subject} is not catching up."),
        None => String::new(),
    }
}

/// Names a key as commands take it, and adds what its schema makes of it.
pub(in crate::admin) fn key_words(key: &Text) -> String {
    let name = key_text::quoted(&key.shown_bytes());
    let Some(decoded) = &key.decoded else {
        return format!("key {name}");
    };
    let start = String::from_iter(decoded.json.chars().take(KEY_CHARS_MAX));
    let more = if start.len() < decoded.json.len() {
        "…"
    } else {
        ""
    };
    format!("key {name} ({start}{more})")
}

pub(super) fn grouped(number: u64) -> String {
    match number {
        ..1_000 => number.to_string(),
        _ => format!("{},{:03}", grouped(number / 1_000), number % 1_000),
    }
}

pub(in crate::admin) fn plural(count: u64, noun: &str) -> String {
    format!("{} {noun}{}", grouped(count), if count == 1 { "" } else { "s" })
}

pub(super) fn duration(ms: u64) -> String {
    match ms / 1_000 {
        seconds @ ..120 => format!("{} s", seconds.max(1)),
        seconds @ ..7_200 => format!("{} min", (seconds + 30) / 60),
        seconds => format!("{} h", grouped((seconds + 1_800) / 3_600)),
    }
}

#[cfg(test)]
mod tests;
