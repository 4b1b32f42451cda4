//! Enables a consumer group that exists, with the checks of `anabranch group enable`.

use std::collections::BTreeSet;
use std::sync::Arc;

use anabranch_advice::enabling::{accept_value, labelled};
use anabranch_advice::survey::Approval;
use anabranch_core::elastic::SignKind;
use anabranch_core::group::Brakes;
use anabranch_core::ordering::{OrderBy, SETTING};
use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};

use super::custody::{configure, is_known};
use super::durably::unavailable;
use super::model::{Enable, GroupSign, Refusal, RefusalDetail};
use super::records::SeesRecords;
use super::routes::{Live, Rejection, bad_request, refused};
use super::signs::{self, Examined, Inquiry};
use super::visibility::Visibility;

pub(super) async fn enable(
    Live(broker): Live,
    SeesRecords(sees_records): SeesRecords,
    Extension(visible): Extension<Visibility>,
    Path(group): Path<String>,
    Json(mut request): Json<Enable>,
) -> Result<Json<Enable>, Rejection> {
    let given = request.order_by.as_deref().map(str::parse::<OrderBy>).transpose();
    let given = given.map_err(|error| bad_request(&format!("`order_by`: {error}")))?;
    let has_ordering_key = given.as_ref().is_some_and(|given| !given.is_empty());
    let newly_accepted = kinds(&request.accept)?;
    let refreshed = broker.backend.refresh_settings().await;
    refreshed.map_err(|why| unavailable("unavailable", &why))?;
    let is_unordered = match request.order.as_str() {
        "key" => false,
        "none" if has_ordering_key => {
            let text = "the order `none` keeps no order, and `order_by` keeps one; give one of them";
            return Err(bad_request(text).into());
        }
        "none" => true,
        "" => !has_ordering_key && broker.with(|core| signs::is_unordered(core.node(), &group)),
        order => return Err(bad_request(&format!("`order` is {order:?}; use key or none")).into()),
    };
    if !is_known(&broker, &group) {
        let text = format!(
            "there is no consumer group {group:?}; `anabranch group enable` also takes one that does not exist yet"
        );
        return Err(refused(StatusCode::NOT_FOUND, "not-found", &text).into());
    }
    let inquiry = Inquiry {
        group: group.clone(),
        is_unordered,
        order_by: given.clone(),
        visible,
        sees_records,
        samples_all: true,
    };
    let found = signs::examine(Arc::clone(&broker), inquiry).await?;
    if let Some(text) = &found.rejection {
        return Err(refused(StatusCode::NOT_FOUND, "not-found", text).into());
    }
    let accepted = &found.accepted | &newly_accepted;
    let is_absent = found.report.trials.values().any(|trial| trial.present == 0);
    if has_ordering_key && is_absent && !request.force && !accepted.contains(&SignKind::MissingKeys) {
        let text = "no sampled record of a topic has its ordering key, so nothing was changed. `anabranch group enable \
                    --dry-run` names the fields that they have; if later records will have it, add \"force\": true";
        return Err(refused(StatusCode::CONFLICT, "ordering-key-absent", text).into());
    }
    if let Some(response) = refusal(&group, &found, &newly_accepted) {
        return Err(response.into());
    }

    request.order = if is_unordered { "none" } else { "key" }.to_owned();
    let mut settings = vec![
        ("elastic.mode", "slices"),
        ("elastic.order", request.order.as_str()),
    ];
    // An ordering key would outrank `none`.
    let order_by = if is_unordered {
        Some("")
    } else {
        request.order_by.as_deref()
    };
    settings.extend(order_by.map(|text| (SETTING, text)));
    let slices_max = request.slices_max.map(|most| most.to_string());
    settings.extend(slices_max.as_deref().map(|most| (Brakes::SLICES_MAX, most)));
    let keepers = request.keepers.map(|count| count.to_string());
    settings.extend(keepers.as_deref().map(|count| ("elastic.keepers", count)));
    let accept = accept_value(&accepted);
    settings.extend((!newly_accepted.is_empty()).then_some((SignKind::SETTING, accept.as_str())));
    let approval = Approval {
        accepted: &newly_accepted,
        has_all_messages: false,
    };
    let ordering_keys = given.as_ref().unwrap_or(found.stored.order_by());
    let recorded = found.report.recorded(&found.stored, ordering_keys, approval);
    settings.extend(recorded.iter().map(|(name, value)| (*name, value.as_str())));
    configure(&broker, &group, &settings).await?;
    request.records_unchecked = found.report.records_unchecked;
    Ok(Json(request))
}

fn kinds(names: &[String]) -> Result<BTreeSet<SignKind>, Rejection> {
    let kind = |name: &String| {
        SignKind::named(name).ok_or_else(|| {
            let known = SignKind::NAMES.join(", ");
            Rejection::from(bad_request(&format!("`accept` has {name:?}; use any of {known}")))
        })
    };
    names.iter().map(kind).collect()
}

/// Returns the response that lists all reasons why a group is not enabled; `None` if there is none.
fn refusal(group: &str, found: &Examined, newly_accepted: &BTreeSet<SignKind>) -> Option<Response> {
    let signs = &found.report.signs;
    let accepted = &found.accepted | newly_accepted;
    let mut reasons = Vec::from_iter(signs.refusing(&accepted).map(labelled));
    let needed = &signs.to_accept(&accepted) | newly_accepted;
    let (code, next) = match &found.connector_problem {
        None if reasons.is_empty() => return None,
        None => {
            let names = Vec::from_iter(needed.iter().map(|kind| kind.name()));
            let next = format!(
                "If the application's code shows that each sign is harmless, repeat the request with \"accept\": {names:?}, \
                 which is --accept {} of `anabranch group enable`",
                accept_value(&needed)
            );
            ("signs", next)
        }
        Some(problem) => ("connector", format!("[connector] {problem}")),
    };
    reasons.push(next);
    let error = RefusalDetail {
        code: code.to_owned(),
        message: format!(
            "cannot enable group {group:?}, and nothing was changed: {}",
            reasons.join(". ")
        ),
        signs: signs
            .refusing(&accepted)
            .map(|sign| GroupSign::new(sign, &accepted))
            .collect(),
    };
    Some((StatusCode::CONFLICT, Json(Refusal { error })).into_response())
}
