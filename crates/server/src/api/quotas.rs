//! AlterClientQuotas and DescribeClientQuotas (KIP-546), and the quota on creating and deleting partitions (KIP-599).

use std::collections::BTreeMap;
use std::sync::Arc;

use anabranch_core::Refused;
use anabranch_core::ids::Lsn;
use anabranch_core::meta::{Command, Topic};
use anabranch_core::node::{Node, Requested, SettingsDraft};
use anabranch_core::security::{QuotaEntity, QuotaFilter, QuotaKind, QuotaRate, SecurityChange};
use anabranch_wire::ErrorCode;
use anabranch_wire::api::ApiKey;
use anabranch_wire::msg::alter_client_quotas::{self as alter, EntryResult};
use anabranch_wire::msg::describe_client_quotas::{EntityData, EntryData, ValueData};
use anabranch_wire::msg::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, DescribeClientQuotasRequest,
    DescribeClientQuotasResponse,
};
use tokio::time::Instant;

use super::check_names;
use crate::api::dispatch::Call;
use crate::broker::Update;
use crate::net::connection::{Close, Pending};

/// Drafts the changes of a request. Returns those of each entity.
fn draft_quotas(
    draft: &mut SettingsDraft<'_>,
    request: &AlterClientQuotasRequest,
) -> Vec<Result<Vec<SecurityChange>, Refused>> {
    let entity = |entry: &alter::EntryData| {
        let parts = entry.entity.iter();
        QuotaEntity::from_parts(parts.map(|part| (part.entity_type.as_str(), part.entity_name.as_deref())))
    };
    let entities: Vec<_> = request.entries.iter().map(entity).collect();
    let mut counts = BTreeMap::<&QuotaEntity, usize>::new();
    for entity in entities.iter().flatten() {
        *counts.entry(entity).or_default() += 1;
    }
    let apply = |(entry, entity): (&alter::EntryData, &Result<QuotaEntity, Refused>)| {
        let entity = entity.as_ref().map_err(Refused::clone)?;
        if counts.get(entity) > Some(&1) {
            return Err(Refused::new(
                ErrorCode::InvalidRequest,
                "the request names this entity twice",
            ));
        }
        let values = entry
            .ops
            .iter()
            .map(|op| (op.key.as_str(), (!op.remove).then_some(op.value)));
        let changes = draft.node().state().security().quotas().alter(entity, values)?;
        if request.validate_only {
            return Ok(Vec::new());
        }
        let commands = changes.iter().cloned().map(Command::Security).collect();
        draft.run(Requested::Quotas(entity), commands);
        Ok(changes)
    };
    request.entries.iter().zip(&entities).map(apply).collect()
}

pub(crate) fn alter(call: Call<'_>, request: AlterClientQuotasRequest) -> Result<Pending, Close> {
    check_names(request.entries.len())?;
    call.prepare(|mut call| async move {
    let stored = call.broker.change_settings(Instant::now(), |draft| draft_quotas(draft, &request));
    let (outcomes, after) = stored.await.unwrap_or_else(|refused| (vec![Err(refused); request.entries.len()], Lsn(0)));
    let call = call.call();
    call.broker.enforce_security();
    for change in outcomes.iter().flatten().flatten() {
        if let SecurityChange::SetQuota { entity, kind, rate } = change {
            let value = rate.map_or_else(|| "none".to_owned(), |rate| rate.value().to_string());
            let (principal, peer) = (&call.peer.principal, call.peer.addr);
            tracing::info!(target: "audit", %principal, %peer, "set {} of {entity} to {value}", kind.name());
        }
    }
    let result = |(entry, outcome): (alter::EntryData, Result<_, Refused>)| {
        let refused = outcome.err();
        EntryResult {
            error_code: call.code(refused.as_ref().map_or(ErrorCode::None, Refused::code)),
            error_message: refused.map(|refused| refused.message().to_owned()),
            entity: entry.entity,
        }
    };
    let response = AlterClientQuotasResponse {
        entries: request.entries.into_iter().zip(outcomes).map(result).collect(),
        ..Default::default()
    };
    call.after(&response, after)
    })
}

pub(crate) fn describe(call: Call<'_>, request: DescribeClientQuotasRequest) -> Result<Pending, Close> {
    let components = request.components.iter();
    let components = components.map(|one| (one.entity_type.as_str(), one.match_type, one.r#match.as_deref()));
    let filter = match QuotaFilter::new(components, request.strict) {
        Ok(filter) => filter,
        Err(refused) => {
            return call.now(&DescribeClientQuotasResponse {
                error_code: call.code(refused.code()),
                error_message: Some(refused.message().to_owned()),
                entries: None,
                ..Default::default()
            });
        }
    };
    let (quotas, after) = call
        .broker
        .update(|update| Arc::clone(update.node().state().security().quotas()));
    let entry = |(entity, rates): (&QuotaEntity, &BTreeMap<QuotaKind, QuotaRate>)| EntryData {
        entity: Vec::from_iter(entity.parts().map(|(entity_type, name)| EntityData {
            entity_type: entity_type.to_owned(),
            entity_name: name.map(str::to_owned),
        })),
        values: Vec::from_iter(rates.iter().map(|(kind, rate)| ValueData {
            key: kind.name().to_owned(),
            value: rate.value(),
        })),
    };
    let selected = quotas.all().iter().filter(|(entity, _)| filter.selects(entity));
    let response = DescribeClientQuotasResponse {
        entries: Some(selected.map(entry).collect()),
        ..Default::default()
    };
    call.after(&response, after)
}

/// Counts the partitions that commands create or delete.
pub(crate) fn partitions_changed(node: &Node, commands: &[Command]) -> usize {
    let partitions = |command: &Command| match command {
        Command::CreateTopic { logs, .. } | Command::CreatePartitions { logs, .. } => logs.len(),
        Command::DeleteTopic { id, .. } => {
            let count = node.topic_by_id(*id).map_or(0, Topic::partitions);
            usize::try_from(count).unwrap_or(0)
        }
        _ => 0,
    };
    commands.iter().map(partitions).sum()
}

/// Runs commands that create or delete partitions, and charges those to the client's `controller_mutation_rate`.
///
/// # Errors
/// THROTTLING_QUOTA_EXCEEDED for a client in debt. One whose version lacks that error is delayed afterwards instead.
pub(super) fn run_mutation(
    call: &Call<'_>,
    update: &mut Update<'_>,
    commands: Vec<Command>,
) -> Result<(), Refused> {
    if let Some(meter) = &call.meter {
        let count = partitions_changed(update.node(), &commands);
        let (api, version) = (call.header.api_key, call.version());
        if let (ApiKey::CreateTopics, ..6) | (ApiKey::CreatePartitions, ..3) | (ApiKey::DeleteTopics, ..5) =
            (api, version)
        {
            call.delay_by(meter.delay(QuotaKind::Mutations, count));
        } else {
            let delay = meter.delay(QuotaKind::Mutations, 0);
            if !delay.is_zero() {
                // A connection that asks for metadata also carries the records of other topics.
                if api != ApiKey::Metadata {
                    call.delay_by(delay);
                }
                let why =
                    "the client has exceeded its controller_mutation_rate; retry after the throttle time";
                return Err(Refused::new(ErrorCode::ThrottlingQuotaExceeded, why));
            }
            meter.charge(QuotaKind::Mutations, count);
        }
    }
    update.run(commands);
    Ok(())
}
