//! Collects the waits that have used more than a fifth of their deadline, from all processes of a run.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anabranch_testkit::SLOW_WAITS_VARIABLE;
use anyhow::{Context, Result};

/// The file to which the steps of one run report.
pub(super) struct SlowWaits {
    path: PathBuf,
}

impl SlowWaits {
    /// Creates the file in `directory`, without the lines of an earlier run.
    pub(super) fn create(directory: &Path) -> Result<SlowWaits> {
        let path = directory.join("slow-waits.txt");
        fs::create_dir_all(directory)
            .and_then(|()| fs::write(&path, ""))
            .with_context(|| format!("cannot create {}", path.display()))?;
        Ok(SlowWaits { path })
    }

    /// Makes a command and its descendants report here.
    pub(super) fn collect_from(&self, command: &mut Command) {
        command.env(SLOW_WAITS_VARIABLE, &self.path);
    }

    /// Returns the text for the end of the run.
    pub(super) fn summary(&self) -> String {
        match fs::read_to_string(&self.path) {
            Ok(lines) if lines.is_empty() => "No wait used more than a fifth of its deadline.".to_owned(),
            Ok(lines) => format!(
                "These waits used more than a fifth of their deadline. If the machine was quiet, shorten the wait \
                 or raise the deadline:\n  {}",
                lines.trim_end().replace('\n', "\n  ")
            ),
            Err(error) => format!("Cannot read the slow waits in {}: {error}", self.path.display()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;
    use std::{env, process, thread};

    use anabranch_testkit::Wait;

    use super::*;

    /// Runs itself again as a child, in the place of a step.
    #[test]
    fn a_planted_slow_wait_is_in_the_summary_of_its_run_only() {
        if env::var_os("XTASK_PLANTED_WAIT").is_some() {
            let _wait = Wait::begin("a planted sleep").within(Duration::from_millis(100));
            thread::sleep(Duration::from_millis(21));
            return;
        }
        let directory = env::temp_dir().join(format!("xtask-slow-waits-{}", process::id()));
        let waits = SlowWaits::create(&directory).unwrap();
        let mut step = Command::new(env::current_exe().unwrap());
        step.arg("a_planted_slow_wait").env("XTASK_PLANTED_WAIT", "1");
        waits.collect_from(&mut step);
        assert!(step.output().unwrap().status.success());
        let summary = waits.summary();
        assert!(summary.ends_with("for a planted sleep"), "{summary}");
        let next = SlowWaits::create(&directory).unwrap().summary();
        assert!(next.starts_with("No wait"), "{next}");
        fs::remove_dir_all(directory).unwrap();
    }
}
