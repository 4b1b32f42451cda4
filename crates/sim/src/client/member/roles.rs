//! The habits of members in a run that has a [`Focus`].

use super::cast::Scene;
use super::library::{Ahead, KNOWN, Library};
use super::{Application, Habits, ResetPolicy, Style, Whim};
use crate::focus::Focus;
use crate::rng::Rng;

/// Fits the members of a group to the focus of the run. The first has the number `first`.
pub(super) fn assign(rng: &mut Rng, focus: Focus, scene: Scene<'_>, members: &mut [Habits], first: usize) {
    for (at, habits) in members.iter_mut().enumerate() {
        if !fits(focus, habits.library) {
            let libraries: Vec<&Library> = KNOWN.iter().filter(|library| fits(focus, library)).collect();
            let library = rng.pick(&libraries).copied().unwrap_or(&KNOWN[0]);
            let work_us = habits.work_us;
            *habits = Habits::draw(rng, (scene.group, scene.topics), library, first + at);
            habits.work_us = work_us;
        }
        habits.whims.retain(|whim| !whim.steers());
        if focus.is_on_cursor() {
            strain_cursor(rng, focus, habits, at);
        } else {
            run_application(rng, focus, habits);
        }
        if scene.commit_means_done {
            habits.ahead = Ahead::Never;
        }
    }
}

/// Returns whether a library can have the habits of a focus.
fn fits(focus: Focus, library: &Library) -> bool {
    match focus {
        Focus::Pauses | Focus::Outage | Focus::Uncommitted | Focus::OffsetMap => true,
        Focus::Replay => library.seeks,
        Focus::RereadAhead => library.modern && library.ahead == Ahead::Batch && !library.repeats_commits,
        Focus::BatchAhead => library.modern && library.ahead == Ahead::Batch,
        Focus::Deletions => library.modern && library.repeats_commits,
        Focus::LateCommit
        | Focus::Reread
        | Focus::RereadOverRestart
        | Focus::SkipAhead
        | Focus::SlowReads => library.modern && !library.fetches_again,
    }
}

fn run_application(rng: &mut Rng, focus: Focus, habits: &mut Habits) {
    if focus == Focus::Pauses {
        habits.work_us = rng.between(500, 3_000);
        habits.obsess(Whim::Pause, rng.between(1_000, 3_000));
    } else if focus == Focus::Outage {
        habits.work_us = rng.between(500, 3_000);
        habits.obsess(Whim::Outage, rng.between(1_000, 3_000));
    } else if focus == Focus::Uncommitted {
        habits.application = Application::DefersCommits;
        habits.reset_policy = ResetPolicy::Latest;
    } else if focus == Focus::OffsetMap {
        habits.application = Application::CommitsMap;
    } else {
        habits.whims.push(Whim::SeekToTime);
        habits.commits_seeks = habits.library.repeats_commits;
        habits.whim_ms = rng.between(300, 1_200);
    }
}

/// Gives the first member the habit that the focus is about. The other is fast and keeps resubscribing, so that slots
/// leave the first by a release and come back, again and again.
fn strain_cursor(rng: &mut Rng, focus: Focus, habits: &mut Habits, nth: usize) {
    (habits.style, habits.instance) = (Style::Modern, None);
    (habits.manual, habits.linger_ms) = (false, 0);
    habits.whims.clear();
    habits.commit_ms = rng.between(100, 400);
    habits.work_us = rng.between(500, 3_000);
    if focus == Focus::Deletions {
        return;
    }
    if nth > 0 {
        return habits.obsess(Whim::HandBack, rng.between(400, 1_200));
    }
    let slow_us = rng.between(30, 80) * 1_000;
    let whim_ms = rng.between(1_500, 3_500);
    match focus {
        Focus::LateCommit => {
            (habits.work_us, habits.batch_max, habits.buffer_min) = (slow_us, 500, 30);
            habits.obsess(Whim::Resubscribe, whim_ms);
        }
        Focus::Reread | Focus::RereadOverRestart => {
            // No commit tells the broker of the seek.
            (habits.manual, habits.commit_ms) = (true, 10_000);
            (habits.batch_max, habits.retry_us) = (500, Some(slow_us * 2));
            (habits.ahead, habits.commits_seeks) = (Ahead::Never, false);
            habits.obsess(Whim::SeekBack, whim_ms + 1_500);
        }
        Focus::RereadAhead => {
            // One batch has what it reads again and the start of its fresh slice.
            (habits.batch_max, habits.buffer_min) = (500, 300);
            habits.linger_ms = rng.between(200, 400);
            (habits.retry_us, habits.commits_seeks) = (Some(slow_us * 2), false);
            habits.obsess(Whim::SeekBack, whim_ms + 1_500);
        }
        Focus::BatchAhead | Focus::SlowReads => (habits.work_us, habits.batch_max) = (slow_us, 20),
        Focus::SkipAhead => {
            (habits.work_us, habits.buffer_min) = (slow_us, 1);
            habits.obsess(Whim::SkipBacklog, whim_ms / 2);
        }
        Focus::Deletions
        | Focus::Pauses
        | Focus::Outage
        | Focus::Replay
        | Focus::Uncommitted
        | Focus::OffsetMap => {}
    }
}
