//! Words what splitting would gain, with times that agree with the group's drain time.

use std::collections::BTreeMap;

use anabranch_core::elastic::{self, DrainTimes};
use anabranch_core::limits::ADMIN_ROWS_MAX;

use super::model::Gain;
use super::monitor::drain::Recent;
use super::state::Admin;
use super::visibility::Visibility;
use crate::broker::Broker;

/// Describes the gains of the groups that enabling would split. A gain is a sum over topics, so all must be visible.
pub(super) fn of_all(admin: &Admin, broker: &Broker, visible: &Visibility) -> BTreeMap<String, Gain> {
    let gains = broker.with(|core| {
        let node = core.node();
        let is_visible = |group: &str| {
            visible.group(group)
                && node
                    .topics_read_by(group)
                    .iter()
                    .all(|topic| visible.topic(topic))
        };
        let all = node.groups().gains();
        let shown = all.filter(|(group, gain)| gain.obstacle.is_none() && is_visible(group));
        Vec::from_iter(
            shown
                .take(ADMIN_ROWS_MAX)
                .map(|(group, gain)| (group.to_owned(), gain.clone())),
        )
    });
    let described = gains.into_iter().map(|(group, gain)| {
        let samples = broker.with(|core| admin.monitor().recent(core.node(), &group, &Visibility::All));
        (group, describe(gain, &samples))
    });
    described.collect()
}

/// Describes a gain. Its fields ignore new records, and its sentence allows for them by the lag's `samples`.
pub(super) fn describe(gain: elastic::Gain, samples: &Recent) -> Gain {
    let Some(gross) = gain.times else {
        return gain.into();
    };
    let with_times = |times| {
        elastic::Gain {
            times,
            ..gain.clone()
        }
        .sentence()
    };
    let ratio = gross.unsplit_ms as f64 / gross.split_ms.max(1) as f64;
    let faster = || {
        format!(
            "{}; they could work up to {ratio:.1} times as fast",
            with_times(None)
        )
    };
    let text = match samples.forecast(false).map(|drain| drain.empty_in_ms) {
        _ if gain.obstacle.is_some() => with_times(None),
        Some(Some(net_ms)) => with_times(Some(net_times(gross, net_ms))),
        Some(None) => format!("{}, and the group is not catching up now", faster()),
        None if samples.has_grown() => faster(),
        None => with_times(Some(gross)),
    };
    Gain { text, ..gain.into() }
}

/// Returns the times with new records. A split adds the same rate to the measured one as to that of the owners.
fn net_times(gross: DrainTimes, net_ms: u64) -> DrainTimes {
    let rate = |ms: u64| 1.0 / ms.max(1) as f64;
    let split = rate(net_ms) + rate(gross.split_ms) - rate(gross.unsplit_ms);
    DrainTimes {
        unsplit_ms: net_ms,
        split_ms: ((1.0 / split) as u64).min(net_ms),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sentence_allows_for_arrivals_and_the_fields_do_not() {
        let text = |step: i64| {
            let lag = |number: i64| (3_600 + step * (number - 3)).unsigned_abs();
            let gain = elastic::Gain {
                idle_members: 2,
                records: 3_600,
                times: Some(DrainTimes {
                    unsplit_ms: 180_000,
                    split_ms: 60_000,
                }),
                obstacle: None,
            };
            let described = describe(gain, &Recent::of_waiting([0, 1, 2, 3].map(lag)));
            assert_eq!(described.unsplit_ms, Some(180_000));
            described.text.replace("2 idle members beside 3,600 records", "")
        };
        assert_eq!(text(-100), ": 60 s instead of 3 min");
        assert_eq!(text(-25), ": 80 s instead of 12 min");
        assert_eq!(
            text(50),
            "; they could work up to 3.0 times as fast, and the group is not catching up now"
        );
    }
}
