//! What a client sends when a batch outlasts `max.poll.interval.ms`, and so what a leave or a missed deadline shows.
//!
//! | client | at the timeout | a leave that the application asks for differs by |
//! |---|---|---|
//! | Java, classic | LeaveGroup | its reason; before version 5 of that request, a recent Fetch |
//! | Java, KIP-848 | epoch -1, or -2 if it is static | a recent Fetch |
//! | librdkafka, kafka-python and aiokafka, classic | LeaveGroup | nothing, but a consumer that closes also disconnects |
//! | librdkafka, KIP-848 | heartbeats stop, and it leaves at its next poll | no leave comes in a batch |
//! | a static classic member | heartbeats stop | |
//! | kafkajs | nothing; its session ends if the handler sends no heartbeat | no leave comes in a batch |
//! | the Go clients | nothing; they can miss a rebalance | no leave comes in a batch |
//!
//! A timeout that is taken for something else lets two members work on one key. The opposite mistake makes keys wait.

use super::Family;
use crate::group::hooks::RemovalCause;
use crate::group::state::Member;

/// A part of the reason with which Java leaves at the timeout.
const JAVA_REASON: &str = "poll timeout has expired";

/// What a leave or a missed deadline shows of the member's application.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::elastic) enum Absence {
    /// It has not polled in time, and its process lives.
    InBatch,
    /// It may be in a batch, or be gone for another reason.
    Unclear,
    /// It leaves between two batches, and the earlier one may have been too long.
    AfterBatch,
    /// No batch is the cause.
    Unrelated,
}

/// The milliseconds since a member's latest requests; `None` if it has sent none.
#[derive(Clone, Copy, Debug)]
pub(in crate::elastic) struct Silence {
    pub(in crate::elastic) fetch_ms: Option<u64>,
    /// Only a commit of a further record counts.
    pub(in crate::elastic) commit_ms: Option<u64>,
}

impl Member {
    /// Returns its `max.poll.interval.ms`, which clients send as their rebalance timeout.
    pub(in crate::elastic) fn poll_interval_ms(&self) -> u64 {
        u64::try_from(self.rebalance_timeout_ms).unwrap_or(0)
    }
}

impl Absence {
    pub(in crate::elastic) fn of(member: &Member, cause: RemovalCause<'_>, silence: Silence) -> Self {
        match cause {
            RemovalCause::RebalanceTimeout => Self::InBatch,
            RemovalCause::SessionTimeout => Self::of_silent(member, silence),
            RemovalCause::Leave { reason } => Self::of_leaver(member, reason, silence),
        }
    }

    /// A machine that has lost its power closes no connection, so a session counts only if a batch can have ended it.
    fn of_silent(member: &Member, silence: Silence) -> Self {
        let is_static = member.instance_id.is_some();
        let stops_at_timeout = match member.habits().family {
            Family::KafkaJs | Family::Aiokafka | Family::Unknown => return Self::Unclear,
            Family::FranzGo | Family::Sarama | Family::KafkaGo | Family::Platformatic => false,
            Family::Librdkafka => is_static || !member.is_classic(),
            Family::JavaClassic | Family::JavaConsumer | Family::KafkaPython2 | Family::KafkaPython3 => {
                is_static
            }
        };
        if stops_at_timeout && silence.commit_ms.is_none_or(|ms| ms >= member.poll_interval_ms()) {
            Self::Unclear
        } else {
            Self::Unrelated
        }
    }

    fn of_leaver(member: &Member, reason: Option<&str>, silence: Silence) -> Self {
        let has_polled = silence
            .fetch_ms
            .is_some_and(|ms| ms < member.poll_interval_ms() / 2);
        match (member.habits().family, reason) {
            (Family::JavaClassic, Some(reason)) if reason.contains(JAVA_REASON) => Self::InBatch,
            (Family::JavaClassic, Some(_)) => Self::Unrelated,
            (Family::JavaClassic | Family::JavaConsumer, _) if has_polled => Self::Unrelated,
            (Family::JavaClassic | Family::JavaConsumer, _) => Self::Unclear,
            (
                Family::FranzGo | Family::Sarama | Family::KafkaGo | Family::KafkaJs | Family::Platformatic,
                _,
            ) => Self::Unrelated,
            _ if member.is_classic() => Self::Unclear,
            _ => Self::AfterBatch,
        }
    }
}
