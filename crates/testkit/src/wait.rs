//! Waits with a deadline, which report themselves if they use more than a fifth of it.
//!
//! Such a wait passes on this machine and fails on a slower one, and repeating the test does not reveal it.

use std::cell::RefCell;
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::panic::Location;
use std::time::{Duration, Instant};
use std::{env, thread};

/// The usual deadline. It costs nothing while a test passes, and tests may share the machine with compilers.
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// The deadline of what takes a moment, and would also happen after 30 s or more through a timer of the product.
/// With [`TIMEOUT`] the test could not tell the two apart.
pub const SHORT_TIMEOUT: Duration = Duration::from_secs(20);

/// Names the file to which each slow wait appends a line. Without it, the line goes to standard error.
pub const SLOW_WAITS_VARIABLE: &str = "TESTKIT_SLOW_WAITS";

/// A deadline must be at least so many times as long as its wait.
const MARGIN: u32 = 5;

/// The pause of [`Wait::until`] between two checks.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The most characters of an observation that a timeout quotes.
const QUOTED_CHARS_MAX: usize = 30_000;

type Observation = Box<dyn Fn() -> String>;

thread_local! {
    static LAST_OBSERVATION: RefCell<Option<Observation>> = const { RefCell::new(None) };
}

/// Remembers the latest state that this thread has seen, such as a response. Only a timeout calls `describe`.
pub fn observe(describe: impl Fn() -> String + 'static) {
    LAST_OBSERVATION.set(Some(Box::new(describe)));
}

/// A wait that is under way. It ends, and is measured, when this value is dropped.
#[derive(Debug)]
#[must_use = "the wait ends when this value is dropped"]
pub struct Wait {
    what: String,
    caller: &'static Location<'static>,
    began: Instant,
    timeout: Duration,
}

impl Wait {
    /// Begins a wait of at most [`TIMEOUT`]. `what` completes "waited for ...".
    #[track_caller]
    pub fn begin(what: impl Into<String>) -> Wait {
        Wait {
            what: what.into(),
            caller: Location::caller(),
            began: Instant::now(),
            timeout: TIMEOUT,
        }
    }

    /// Sets another deadline, counted from the beginning of the wait.
    pub fn within(mut self, timeout: Duration) -> Wait {
        self.timeout = timeout;
        self
    }

    /// Returns the time until the deadline, which is zero once that has passed.
    pub fn remaining(&self) -> Duration {
        self.timeout.saturating_sub(self.began.elapsed())
    }

    /// Calls `is_reached` until it returns true.
    ///
    /// # Panics
    /// Panics as [`Wait::fail`] does if the deadline passes first.
    #[track_caller]
    pub fn until(self, mut is_reached: impl FnMut() -> bool) {
        while !is_reached() {
            self.check();
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Checks the deadline, for a caller with a loop of its own.
    ///
    /// # Panics
    /// Panics as [`Wait::fail`] does if the deadline has passed.
    #[track_caller]
    pub fn check(&self) {
        if self.remaining().is_zero() {
            self.fail();
        }
    }

    /// Fails the test.
    ///
    /// # Panics
    /// Always panics, with what was awaited, where, and the last state that this thread gave to [`observe`].
    #[track_caller]
    pub fn fail(&self) -> ! {
        panic!(
            "timed out after {:?} at {}, waiting for {}\nlast seen: {}",
            self.timeout,
            self.caller,
            self.what,
            last_observation()
        );
    }

    /// Ends the wait without a report, because the caller returns an error of its own.
    pub(crate) fn abandon(self) {
        drop(self.within(Duration::MAX));
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        let waited = self.began.elapsed();
        if waited <= self.timeout / MARGIN || thread::panicking() {
            return;
        }
        report_of_test(&format!(
            "waited {waited:.1?} of {:?} at {} for {}",
            self.timeout,
            self.caller,
            self.what.replace('\n', " ")
        ));
    }
}

/// Yields the times for a timer of the product that a test must both beat and see expire: `shortest`, and then 5
/// and 25 times that. The test leaves its loop after the first attempt in which it has beaten the timer.
///
/// So a quiet machine waits only for `shortest`. Each further attempt is reported like a slow wait.
///
/// # Panics
/// The iterator panics if it is asked for a fourth time, with the last state that was given to [`observe`].
#[track_caller]
pub fn lengthening(shortest: Duration) -> impl Iterator<Item = Duration> {
    let caller = Location::caller();
    let mut time = shortest;
    let longer = std::iter::repeat_with(move || {
        assert!(
            time < shortest * MARGIN * MARGIN,
            "the attempt at {caller} has failed even with a timer of {time:?}\nlast seen: {}",
            last_observation()
        );
        report_of_test(&format!("needed a longer timer than {time:?} at {caller}"));
        time *= MARGIN;
        time
    });
    std::iter::once(shortest).chain(longer)
}

fn last_observation() -> String {
    let seen = LAST_OBSERVATION.with_borrow(|last| last.as_ref().map(|describe| describe()));
    format!("{:.QUOTED_CHARS_MAX$}", seen.as_deref().unwrap_or("nothing"))
}

/// Reports a line that begins with the name of this thread, which the test harness names after its test.
fn report_of_test(text: &str) {
    let line = format!("{} {text}\n", thread::current().name().unwrap_or("a thread"));
    report(&line).unwrap_or_else(|error| panic!("cannot report a slow wait ({error}): {line}"));
}

/// Writes the line in one call, so that the lines of several processes do not mix.
fn report(line: &str) -> io::Result<()> {
    match env::var_os(SLOW_WAITS_VARIABLE) {
        Some(path) => {
            let mut file = OpenOptions::new().append(true).create(true).open(path)?;
            file.write_all(line.as_bytes())
        }
        // The test harness would hide the output of `eprint!` in a test that passes.
        None => io::stderr().write_all(line.as_bytes()),
    }
}

#[cfg(test)]
mod tests {
    use std::process::{self, Command};
    use std::{fs, panic};

    use super::*;
    use crate::Process;

    fn begun_earlier(what: &str, seconds: u64) -> Wait {
        let mut wait = Wait::begin(what).within(Duration::from_secs(10_000));
        wait.began -= Duration::from_secs(seconds);
        wait
    }

    /// Runs itself again as a child, so that the planted wait stays out of this run's own report.
    #[test]
    fn only_a_planted_slow_wait_is_reported() {
        const NAME: &str = "wait::tests::only_a_planted_slow_wait_is_reported";
        if env::var_os("TESTKIT_CHILD").is_some() {
            begun_earlier("a quick step", 1_800).until(|| true);
            begun_earlier("a planted\nstep", 2_001).until(|| true);
            begun_earlier("a step that failed", 10_000).abandon();
            return;
        }
        let path = env::temp_dir().join(format!("testkit-slow-waits-{}", process::id()));
        fs::write(&path, "an earlier line\n").unwrap();
        let mut again = Command::new(env::current_exe().unwrap());
        again.args(["--exact", NAME, "--test-threads=2"]);
        again.env("TESTKIT_CHILD", "1").env(SLOW_WAITS_VARIABLE, &path);
        let mut child = Process::spawn_logged("the test", &mut again, None).unwrap();
        child.wait_for_line("ok. 1 passed").unwrap();
        let report = fs::read_to_string(&path).unwrap();
        fs::remove_file(&path).unwrap();
        assert_eq!(report.lines().count(), 2, "{report}");
        assert!(
            report.starts_with(&format!("an earlier line\n{NAME} waited 2")),
            "{report}"
        );
        assert!(
            report.contains(&format!(" of 10000s at {}:", file!())),
            "{report}"
        );
        assert!(report.ends_with(" for a planted step\n"), "{report}");
    }

    /// Runs itself again as a child, for the same reason.
    #[test]
    fn each_longer_timer_is_reported_and_the_third_is_the_last() {
        if env::var_os("TESTKIT_CHILD").is_some() {
            observe(|| "no split".to_owned());
            let mut times = lengthening(Duration::from_secs(2)).map(|time| time.as_secs());
            assert_eq!(Vec::from_iter(times.by_ref().take(3)), [2, 10, 50]);
            times.next();
            return;
        }
        let mut again = Command::new(env::current_exe().unwrap());
        again.arg("each_longer_timer_is_reported");
        again.env("TESTKIT_CHILD", "1").env_remove(SLOW_WAITS_VARIABLE);
        let mut child = Process::spawn_logged("the test", &mut again, None).unwrap();
        assert!(!child.wait_for_exit().unwrap().success());
        let output = child.output().unwrap();
        assert_eq!(output.matches("needed a longer timer").count(), 2, "{output}");
        assert!(output.contains("a timer of 50s\nlast seen: no split"), "{output}");
    }

    #[test]
    fn a_timeout_says_what_was_awaited_and_what_was_last_seen() {
        observe(|| "no members".to_owned());
        observe(|| "one member".to_owned());
        let failure = panic::catch_unwind(|| begun_earlier("two members", 10_000).until(|| false));
        let message = failure.unwrap_err().downcast::<String>().unwrap();
        assert!(
            message.ends_with("waiting for two members\nlast seen: one member"),
            "{message}"
        );
    }
}
