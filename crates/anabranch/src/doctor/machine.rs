//! The machine: how many files and sockets a process may open, and whether the clock can be believed.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use super::finding::Finding;
use crate::descriptors;

/// The program is not older than this: 2026-01-01.
const BORN: Duration = Duration::from_secs(1_767_225_600);

/// How long clocks are watched beside each other.
const WATCH: Duration = Duration::from_millis(200);

/// A wall clock that goes so far astray meanwhile is being set.
const DRIFT_MAX: Duration = Duration::from_millis(50);

/// `connections_max` is what the settings let the broker have.
pub(super) fn examine(connections_max: u64) -> Vec<Finding> {
    vec![judge_files(descriptors::most(), connections_max), watch_clock()]
}

/// What a process that this shell starts may have at most: the broker raises its limit as far as it may. A service has limits
/// of its own. `None` is none.
fn judge_files(most: Option<u64>, connections_max: u64) -> Finding {
    const CHECK: &str = "files";
    let Some(most) = most else {
        return Finding::good(CHECK, "no limit of open files and sockets");
    };
    let connections = descriptors::connections(Some(most));
    let seen = format!("a process may open {most} files and sockets here");
    let enough = connections_max.saturating_add(descriptors::BESIDE_CONNECTIONS);
    let raise = format!(
        "LimitNOFILE={enough} of a systemd unit, --ulimit nofile={enough} of a container, limits.conf of a login"
    );
    if connections == 0 {
        Finding::error(CHECK, format!("{seen}: too few for a broker"), raise)
    } else if connections < connections_max {
        Finding::warning(
            CHECK,
            format!(
                "{seen}: enough for about {connections} connections, and the setting max.connections allows {connections_max}"
            ),
            raise,
        )
    } else {
        Finding::good(
            CHECK,
            format!("{seen}: enough for about {connections} connections"),
        )
    }
}

fn watch_clock() -> Finding {
    let (wall, steady) = (SystemTime::now(), Instant::now());
    std::thread::sleep(WATCH);
    let went = SystemTime::now().duration_since(wall).ok();
    let since_1970 = wall.duration_since(UNIX_EPOCH).unwrap_or_default();
    judge_clock(since_1970, went, steady.elapsed())
}

/// The wall clock, how far it went, `None` if backwards, and how far it should have gone.
fn judge_clock(since_1970: Duration, went: Option<Duration>, should: Duration) -> Finding {
    const CHECK: &str = "clock";
    let remedy = "switch on time synchronisation: timedatectl set-ntp true, or chrony";
    if since_1970 < BORN {
        return Finding::error(
            CHECK,
            "the clock is set to a time before this program was made: retention by time would keep everything",
            remedy,
        );
    }
    match went {
        Some(went) if went.abs_diff(should) <= DRIFT_MAX => Finding::good(CHECK, "it does not jump"),
        _ => Finding::warning(
            CHECK,
            "the clock is being set while we look: timestamps jump; retention follows it slowly, and deletes nothing at once",
            remedy,
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::super::finding::Level;
    use super::*;

    #[test]
    fn limits_of_files_are_judged_by_the_connections_they_leave() {
        for (most, level) in [
            (None, Level::Good),
            (Some(200), Level::Error),
            (Some(4_096), Level::Warning),
            (Some(20_255), Level::Warning),
            (Some(20_256), Level::Good),
        ] {
            assert_eq!(judge_files(most, 20_000).level, level, "{most:?}");
        }
        // What is enough is what the settings allow.
        assert_eq!(judge_files(Some(4_096), 3_000).level, Level::Good);
        let stuck = judge_files(Some(4_096), 20_000);
        assert!(stuck.message.contains("about 3840 connections"));
        let remedy = stuck.remedy.unwrap();
        assert!(remedy.contains("LimitNOFILE=20256"), "{remedy}");
    }

    #[test]
    fn a_clock_that_jumps_or_was_never_set_is_seen() {
        let (today, step) = (BORN + Duration::from_secs(9), Duration::from_millis(200));
        assert_eq!(judge_clock(today, Some(step), step).level, Level::Good);
        assert_eq!(judge_clock(today, None, step).level, Level::Warning);
        assert_eq!(judge_clock(today, Some(step * 3), step).level, Level::Warning);
        assert_eq!(
            judge_clock(Duration::from_secs(5), Some(step), step).level,
            Level::Error
        );
    }
}
