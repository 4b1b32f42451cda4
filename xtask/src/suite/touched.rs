//! Names the steps of the extended run that a change calls for.

use std::fs;

use anyhow::{Context, Result, ensure};

use super::definition::Step;
use crate::checkout::Checkout;

/// Pages change no test's result.
const WITHOUT_PAGES: &str = ":!*.md";

/// Returns the text for the end of the short run. It covers the changes since a commit, by default the latest release.
///
/// Fails if `since` is no commit. A clone may lack the release, and then the text says so.
pub(super) fn advice(checkout: &Checkout, table: &[Step], since: Option<&str>) -> Result<String> {
    let commit = match since {
        Some(commit) => commit.to_owned(),
        None => latest_release(checkout)?,
    };
    let object = format!("{commit}^{{commit}}");
    if checkout
        .git(&["rev-parse", "--verify", "--end-of-options", &object], &[])
        .is_err()
    {
        ensure!(
            since.is_none(),
            "--since: `{commit}` is no commit of this repository"
        );
        return Ok(format!(
            "This clone lacks the latest release, {commit}. Add `--since COMMIT` to see which extended steps your changes call for."
        ));
    }
    let mut names = Vec::new();
    for step in table.iter().filter(|step| !step.covers.is_empty()) {
        let paths = [step.covers, &[WITHOUT_PAGES]].concat();
        let changed = checkout.git(&["diff", "--name-only", &object], &paths)?;
        let added = checkout.git(&["ls-files", "--others", "--exclude-standard"], &paths)?;
        if !(changed.is_empty() && added.is_empty()) {
            names.push(step.name);
        }
    }
    Ok(if names.is_empty() {
        format!("The changes since {commit} call for no step of the extended run.")
    } else {
        format!(
            "The changes since {commit} call for these steps of the extended run; `--since COMMIT` takes another commit:\n  \
             cargo xtask test --only {}",
            names.join(",")
        )
    })
}

/// Returns the commit that the changelog gives for its latest release.
fn latest_release(checkout: &Checkout) -> Result<String> {
    let changelog =
        fs::read_to_string(checkout.root().join("CHANGELOG.md")).context("cannot read CHANGELOG.md")?;
    let commit = changelog
        .lines()
        .find_map(|line| line.strip_prefix("Commit `")?.split_once('`'))
        .context("no release in CHANGELOG.md begins with its commit, as in: Commit `008baa37`.")?;
    Ok(commit.0.to_owned())
}

#[cfg(test)]
mod tests {
    use super::super::definition::Suite;
    use super::super::steps::STEPS;
    use super::*;

    fn write(checkout: &Checkout, path: &str, text: &str) {
        let file = checkout.root().join(path);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, text).unwrap();
    }

    fn commit(checkout: &Checkout) -> String {
        checkout.git(&["add", "--all"], &[]).unwrap();
        let author = ["-c", "user.name=test", "-c", "user.email=test@example.com"];
        let args = [&author[..], &["commit", "--no-gpg-sign", "--message", "test"]].concat();
        checkout.git(&args, &[]).unwrap();
        checkout.head().unwrap()
    }

    #[test]
    fn committed_edited_and_new_files_call_for_their_steps_and_pages_for_none() {
        let root = std::env::temp_dir().join(format!("xtask-touched-{}", std::process::id()));
        let checkout = Checkout::at(&root);
        write(&checkout, "deploy/systemd/unit", "old");
        checkout.git(&["init"], &[]).unwrap();
        let release = commit(&checkout);
        let said = |since| advice(&checkout, STEPS, since).unwrap();

        write(&checkout, "CHANGELOG.md", "## 1.0.0\n\nCommit `1234567`.\n");
        assert!(said(None).contains("lacks the latest release, 1234567"));
        write(
            &checkout,
            "CHANGELOG.md",
            &format!("## 1.0.0\n\nCommit `{release}`.\n"),
        );
        write(&checkout, "console/README.md", "a page");
        assert!(said(None).contains("no step"));

        write(&checkout, "console/page/app.js", "committed");
        let later = commit(&checkout);
        write(&checkout, "deploy/systemd/unit", "edited");
        write(&checkout, "deploy/prometheus/rules", "new");
        assert!(said(None).ends_with(" --only alerts,systemd,console"));
        assert!(said(Some(&later)).ends_with(" --only alerts,systemd"));
        assert!(advice(&checkout, STEPS, Some("--cached")).is_err());
        fs::remove_dir_all(root).unwrap();
    }

    #[test]
    fn some_change_calls_for_each_test_of_the_extended_run_and_every_crate_calls_for_one() {
        for step in STEPS {
            let is_needed = STEPS.iter().any(|other| other.needs.contains(&step.name));
            let is_extended_test = step.suite == Suite::Extended && !is_needed;
            assert_eq!(!step.covers.is_empty(), is_extended_test, "{}", step.name);
        }
        let checkout = Checkout::own();
        let covers = Vec::from_iter(STEPS.iter().flat_map(|step| step.covers.iter().copied()));
        let covered = checkout.git(&["ls-files"], &covers).unwrap();
        for manifest in checkout
            .git(&["ls-files"], &["crates/*/Cargo.toml"])
            .unwrap()
            .lines()
        {
            assert!(covered.lines().any(|file| file == manifest), "{manifest}");
        }
    }
}
