//! The state of a group in words, and its lag over time.

use std::collections::BTreeSet;

use anabranch_core::elastic::{Sign, SignKind};
use serde::{Deserialize, Serialize};

use super::{Custody, ShareGroup, Text};

/// The state of a group in the topics that the user may describe.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Health {
    /// Id of the group.
    pub group: String,
    /// `suspending`, `suspended`, `no-members`, `stalled`, `rebalancing`, `partition-waiting`, `no-offsets`, `deferring`,
    /// `set-apart`, `open-transaction`, `caught-up`, `hot-key`, `falling-behind`, `backlog` or `on-kafka`.
    pub condition: String,
    /// The condition as one sentence.
    pub summary: String,
    /// What helps; `None` if nothing needs to be done.
    pub action: Option<String>,
    /// What keeps the broker from delivering the backlog faster: `rate-limit`, `quota`, `kafka-quota`, `read-rate`, `cache` or `cpu`; else absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bottleneck: Option<String>,
    /// Why members of a consumer group got no records, or fewer, at their latest fetches; absent if the broker is not the cause.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub held_back: Vec<crate::admin::outlook::HeldBack>,
    /// The items of the safety checklist that the broker has checked itself; absent if there is none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub checked_items: Vec<crate::admin::outlook::CheckedItem>,
    /// Whether a consumer group is enabled; absent for a share group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// Whether the group is not enabled, and its members keep the slice offsets of an earlier split until they leave.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_slice_offsets: bool,
    /// The signs against a split that the broker sees in the group's members and topics, without reading records.
    #[serde(default)]
    pub signs: Vec<GroupSign>,
    /// The text of the sign `seeks`; absent without that sign.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub objection: Option<String>,
    /// The members that read only partitions without a backlog, and get no slice of one; absent if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keepers: Option<crate::admin::outlook::Keepers>,
    /// Records that are not yet processed, also suspended ones.
    pub unread: u64,
    /// When the lag will be gone; absent without a backlog, and until that is measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drain: Option<crate::admin::outlook::Drain>,
    /// An estimate of the records of split partitions that deletions have cost the group since this process began to serve it.
    #[serde(default)]
    pub lost_records: u64,
    /// The last sentence of `summary`, if a consumer group has used 80 % of a topic's retention; else absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention_warning: Option<String>,
    /// Up to 20 records at which the group does not advance, the longest wait first.
    pub stalls: Vec<Stall>,
    /// The keys whose records keep failing, the longest failure first; absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failing_keys: Vec<super::FailingKey>,
    /// Keys with a tenth or more of a partition's unread records, of the three partitions with the most.
    pub hot_keys: Vec<HotKey>,
    /// Sentences on the order that the group keeps: its ordering keys, records that lack them, signs in topics that
    /// were split or subscribed later, and a pending change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ordering: Vec<String>,
    /// An estimate of the records after the committed offsets that lack their ordering key, in the 16 partitions with
    /// the most lag; absent if none was counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub records_without_ordering_key: Option<u64>,
    /// The members and partitions of a share group; absent for other groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub share_group: Option<ShareGroup>,
    /// Whether Kafka or the node coordinates a consumer group; absent outside upstream mode.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub custody: Option<Custody>,
    /// `custody` in words.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub custody_text: Option<String>,
    /// The brakes of a consumer group; absent if none is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub brakes: Option<super::GroupBrakes>,
    /// The two lags and the keepers of a group that defers its backlog; else absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deferral: Option<super::Deferral>,
    /// The lags and the keepers of a group with loud or failing keys, or with brakes on keys or partitions; else absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub apart: Option<super::Apart>,
}

impl Health {
    /// Returns whether a member reads the new records of a deferral, or the quiet keys.
    pub fn is_keeper(&self, member: &str) -> bool {
        let role = self
            .deferral
            .as_ref()
            .and_then(|deferral| deferral.role_of(member));
        let mut of_keys = self.apart.iter().flat_map(|apart| &apart.keepers);
        role == Some("keeper") || of_keys.any(|keeper| keeper == member)
    }
}

/// Something that was observed, and refuses `group enable` until the operator accepts its kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct GroupSign {
    /// The name that accepts it: `client`, `co-partitioned`, `compacted`, `key-schemas`, `marked`, `missing-keys`,
    /// `ordering-key`, `seeks`, `topic-off` or `unique-keys`. The signs `client` and `compacted` also stop the splits of an
    /// enabled group.
    pub kind: String,
    /// What was observed, without the last full stop.
    pub text: String,
    /// Whether its kind is accepted.
    pub accepted: bool,
}

impl GroupSign {
    /// Describes a sign of a group that has accepted these kinds.
    pub fn new(sign: &Sign, accepted: &BTreeSet<SignKind>) -> Self {
        Self {
            kind: sign.kind.name().to_owned(),
            text: sign.text.clone(),
            accepted: accepted.contains(&sign.kind),
        }
    }

    /// Returns the sign; `None` for a kind that only a later release knows.
    pub fn sign(&self) -> Option<Sign> {
        Some(Sign {
            kind: SignKind::named(&self.kind)?,
            text: self.text.clone(),
        })
    }
}

/// The first uncommitted record of a partition or slice that does not advance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Stall {
    /// Name of the topic.
    pub topic: String,
    /// Number of the partition.
    pub partition: i32,
    /// Log offset of the record. A member that commits in batches may be failing at a later one.
    pub offset: i64,
    /// For how long it has been the first while the group had members, in milliseconds.
    pub waited_ms: u64,
    /// Id of the member that owns it; `None` if there is none, or the broker does not know it.
    pub member: Option<String>,
    /// Whether that member still commits in other partitions.
    pub commits_elsewhere: bool,
    /// Whether the member seems to wait for offsets of other slices before this record. Skipping it would not help then.
    #[serde(default)]
    pub at_gap: bool,
    /// Whether the member has not polled since an earlier record was skipped. It has not come to this one, which cannot be skipped.
    #[serde(default)]
    pub needs_restart: bool,
    /// Whether the broker has seen a member fail at this very record; absent if not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_failing: bool,
    /// Whether this user may read the record over HTTP.
    pub may_read: bool,
    /// The value of the record's ordering key, or else its key; absent if it has none, or this user may not read it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<Text>,
    /// Whether the group lets an operator suspend that key, so that the other keys pass; absent if not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_suspend_key: bool,
}

/// A key with many of a partition's unread records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct HotKey {
    /// Name of the topic.
    pub topic: String,
    /// Number of the partition.
    pub partition: i32,
    /// The key's slot.
    pub slot: u16,
    /// The key; `None` unless this user may read the topic over HTTP.
    pub key: Option<Text>,
    /// The ordering key of which `key` is a value; absent if that is the record's key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order_by: Option<String>,
    /// Whether these are the records that lack the ordering key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_missing: bool,
    /// Log offset of a record with the key.
    pub offset: i64,
    /// An estimate of the key's unread records.
    pub unread: u64,
    /// The unread records of the partition.
    pub partition_unread: u64,
    /// All of this as a clause.
    pub text: String,
}

/// The lag of a group in the last hour, as far as this process has served it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct LagHistory {
    /// Id of the group.
    pub group: String,
    /// The samples, oldest first. None are kept of a group for which the broker's history has no room.
    pub samples: Vec<LagSample>,
}

/// The lag of a group at one time, and what has changed since the sample before.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct LagSample {
    /// When, milliseconds since 1970.
    pub time_ms: i64,
    /// Records after the committed offsets.
    pub lag: u64,
    /// Age of the oldest batch with an uncommitted record, in milliseconds; `None` if it is not known.
    pub lag_ms: Option<u64>,
    /// Members that have joined.
    pub joined: u32,
    /// Members that have left.
    pub left: u32,
    /// Slice holders that splits have added; negative after merges.
    pub splits: i64,
}
