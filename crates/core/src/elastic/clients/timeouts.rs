//! What a leave or a missed deadline shows of a member's application.
//!
//! When a batch outlasts `max.poll.interval.ms`, a client may leave, stop its heartbeats or do nothing, and that changes from one
//! version to the next. So any departure may be a timeout, unless the member is known to have just polled. A timeout that is taken
//! for something else lets two members work on one key. The opposite mistake makes keys wait.

use super::Family;
use crate::group::hooks::SilentClient;
use crate::group::model::client::Version;
use crate::group::state::Member;

/// From this version on, librdkafka leaves a group of the consumer protocol only in a call of its application.
const LEAVES_IN_CALL_SINCE: Version = Version(2, 15, 0);

impl Member {
    /// Returns its rebalance timeout in milliseconds, which is `max.poll.interval.ms` in the clients that have that setting.
    pub(in crate::elastic) fn poll_interval_ms(&self) -> u64 {
        u64::try_from(self.rebalance_timeout_ms).unwrap_or(0)
    }

    /// Returns whether its client is known to allow a batch no more time than its rebalance timeout. A rebalance then removes
    /// it no sooner than it would leave by itself.
    pub fn limits_batches_to_timeout(&self) -> bool {
        matches!(
            self.habits().family,
            Family::JavaClassic
                | Family::JavaConsumer
                | Family::Librdkafka
                | Family::KafkaPython2
                | Family::KafkaPython3
        )
    }

    /// Returns how its client behaves if it stops its heartbeats at a change of its assignment; `None` if it is known to
    /// keep them up during a batch.
    pub(in crate::elastic) fn silent_client(&self) -> Option<SilentClient> {
        if self.habits().family == Family::FranzGo {
            return (!self.is_classic()).then_some(SilentClient::ClosesIdleConnections);
        }
        (!self.limits_batches_to_timeout()).then_some(SilentClient::StaysConnected)
    }

    /// Returns whether each Fetch shows that its application polls. Other clients fetch in the background.
    pub(in crate::elastic) fn fetches_in_polls(&self) -> bool {
        matches!(self.habits().family, Family::JavaClassic | Family::JavaConsumer)
    }

    /// Returns whether its leave shows that its application polls.
    pub(in crate::elastic) fn leaves_in_polls(&self) -> bool {
        let client = self.recognised();
        !self.is_classic()
            && client.family == Family::Librdkafka
            && client.version >= Some(LEAVES_IN_CALL_SINCE)
    }
}
