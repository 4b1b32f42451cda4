//! What `advise` and `group enable` say about the ready-made programs that a group's client ids suggest.

use std::collections::BTreeSet;

use anabranch_core::elastic::programs::{LIBRDKAFKA_CLIENT_ID, Program, is_connect_task};

use crate::client::GroupDescription;

/// Returns whether a member has the client id of a Kafka Connect task.
pub(crate) fn is_connect_sink(group: &GroupDescription) -> bool {
    group
        .members
        .iter()
        .any(|member| is_connect_task(&member.client_id))
}

/// Returns a sentence, without a full stop, for each program that a member's client id names.
pub(crate) fn named(group: &GroupDescription) -> Vec<String> {
    let client_ids = group.members.iter().map(|member| member.client_id.as_str());
    let found = client_ids
        .filter(|id| *id != LIBRDKAFKA_CLIENT_ID)
        .flat_map(Program::with_client_id);
    Vec::from_iter(BTreeSet::from_iter(found.map(Program::sentence)))
}

/// Returns the sentences of [`named`], and one for the programs that cannot be told from other users of librdkafka.
pub(crate) fn sentences(group: &GroupDescription) -> Vec<String> {
    let mut sentences = named(group);
    if group
        .members
        .iter()
        .any(|member| member.client_id == LIBRDKAFKA_CLIENT_ID)
    {
        sentences.push(
            "If this is a ready-made program or a framework on librdkafka, look it up in docs/reference/programs.md".to_owned(),
        );
    }
    sentences
}
