//! Draws the settings of elastic groups.

use super::{HANDOVER, draw_numbers};
use crate::rng::Rng;

/// In so many of a hundred runs, groups never mix a backlog with quiet partitions. In as many they soon stop.
const KEEPERS_PERCENT: u64 = 15;

/// Settings of groups whose members share partitions; in some runs they do not. All times are short, so that much happens.
pub(super) fn draw_elastic(rng: &mut Rng, must_split: bool) -> Vec<(&'static str, String)> {
    if !must_split && rng.percent(30) {
        return vec![("elastic.mode", "off".to_owned())];
    }
    let mut drawn = vec![("elastic.mode", "slices".to_owned())];
    drawn.extend(draw_numbers(
        rng,
        &[
            ("elastic.interval.ms", 50, 800),
            ("elastic.split.min.remaining", 1, 12),
            ("elastic.steal.min.remaining", 1, 12),
            ("elastic.steal.min.ms", 0, 100),
            ("elastic.split.cooldown.ms", 0, 500),
            ("elastic.fence.timeout.ms", 200, 4_000),
            ("elastic.merge.delay.ms", 100, 4_000),
            ("elastic.balance.cooldown.ms", 0, 1_000),
        ],
    ));
    if rng.percent(40) {
        drawn.push(("elastic.commit.evidence", "latest".to_owned()));
    }
    // The others have the default, `revoke`.
    if rng.percent(45) {
        drawn.push((HANDOVER, "seamless".to_owned()));
    }
    // Most runs have the defaults of these, which are as good as none for groups so small and short.
    let rare = [
        ("elastic.slices.max", 1, 3),
        ("elastic.watchdog.commit.ms", 1_000, 4_000),
        ("elastic.watchdog.fetch.ms", 300, 4_000),
    ];
    for setting in rare {
        if !must_split && rng.percent(15) {
            drawn.extend(draw_numbers(rng, &[setting]));
        }
    }
    drawn
}

/// Draws `elastic.quiet.wait.ms`. With `must_split` no member may be idle beside a backlog, so none may be a keeper.
pub(super) fn draw_quiet_wait(rng: &mut Rng, must_split: bool) -> Option<(&'static str, String)> {
    let wait_ms = match rng.below(100) / KEEPERS_PERCENT {
        _ if must_split => 3_600_000,
        0 => 0,
        1 => rng.between(50, 1_000),
        _ => return None,
    };
    Some(("elastic.quiet.wait.ms", wait_ms.to_string()))
}
