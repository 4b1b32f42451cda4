//! Who may learn and name the keys of a group. A key is a tenant's name, and comes from the records of all its topics.

use std::collections::BTreeSet;

use anabranch_core::node::Node;
use axum::extract::FromRequestParts;
use axum::http::StatusCode;
use axum::http::request::Parts;

use crate::admin::durably::unavailable;
use crate::admin::records::SeesRecords;
use crate::admin::routes::{Rejection, refused};
use crate::admin::state::Admin;
use crate::admin::visibility::Visibility;
use crate::broker::backend::KafkaOffsets;

/// What the sender of a request may see of a group's keys.
#[derive(Clone)]
pub(in crate::admin) struct KeyViewer {
    pub(in crate::admin) visible: Visibility,
    /// See [`SeesRecords`].
    pub(in crate::admin) sees_records: bool,
}

impl FromRequestParts<Admin> for KeyViewer {
    type Rejection = Rejection;

    async fn from_request_parts(parts: &mut Parts, admin: &Admin) -> Result<Self, Rejection> {
        let SeesRecords(sees_records) = SeesRecords::from_request_parts(parts, admin).await?;
        let visible = parts.extensions.get::<Visibility>().cloned();
        Ok(Self {
            visible: visible
                .ok_or_else(|| unavailable("unavailable", "the user's permissions are not known"))?,
            sees_records,
        })
    }
}

impl KeyViewer {
    /// Fails unless the user may read all topics of a group: the response to a request for a key tells whether they have it.
    pub(super) fn require_read(&self, group: &str, topics: &BTreeSet<String>) -> Result<(), Rejection> {
        let Some(closed) = topics.iter().find(|topic| !self.visible.records(topic)) else {
            return Ok(());
        };
        let which = if self.visible.topic(closed) {
            format!("the Topic {closed:?}")
        } else {
            "one of them".to_owned()
        };
        let text = format!(
            "a request for a key needs Read on all topics of group {group:?}, and you may not Read {which}"
        );
        Err(refused(StatusCode::FORBIDDEN, "forbidden", &text).into())
    }

    /// Returns whether the user may read all topics of a group. If none is known, only a user without any restriction may.
    pub(super) fn sees_keys(&self, topics: &BTreeSet<String>) -> bool {
        let is_known = !topics.is_empty() || matches!(self.visible, Visibility::All);
        self.sees_records && is_known && topics.iter().all(|topic| self.visible.records(topic))
    }
}

/// Returns the topics that a group reads, or has an offset in.
pub(super) fn topics_of(node: &Node, group: &str, in_kafka: &KafkaOffsets) -> BTreeSet<String> {
    let mut topics = node.topics_read_by(group);
    topics.extend(node.share_topics(group).into_iter().map(str::to_owned));
    let committed = in_kafka.keys().filter_map(|(id, _)| node.topic_by_id(*id));
    topics.extend(committed.map(|topic| topic.name.clone()));
    topics
}
