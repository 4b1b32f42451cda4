//! N1, a catch-up through a node, in rounds. `upstream.py` measures both sides, with compat's clients.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result};

use super::Numbers;
use crate::broker::Places;

/// Runs a script and returns its output. A script that fails prints no figures, so its exit code is not needed.
fn output(places: &Places, script: &str, args: &[&str]) -> Result<String> {
    let mut python = Command::new("setpriv");
    python.args(["--pdeathsig", "TERM", "python3", "-B"]);
    python
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join(script))
        .args(args);
    python.arg("--binary").arg(&places.binary);
    python.args(
        places
            .cache
            .iter()
            .flat_map(|cache| [Path::new("--cache"), cache]),
    );
    let output = python
        .stderr(Stdio::inherit())
        .output()
        .context("cannot start python3 by setpriv")?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// N1: a catch-up through a node in upstream mode.
pub(crate) fn node_catch_up(places: &Places, is_quick: bool, numbers: &mut Numbers) -> Result<()> {
    let mut args = vec!["--only", "catch-up"];
    args.extend(is_quick.then_some("--quick"));
    let text = output(places, "upstream.py", &args)?;
    let found = catch_up_figures(&text);
    numbers.extend(
        found.with_context(|| format!("upstream.py: {}", text.lines().last().unwrap_or("no output")))?,
    );
    Ok(())
}

fn catch_up_figures(table: &str) -> Option<Numbers> {
    let figure = |row: &str, nth: usize| {
        let line = table.lines().find(|line| line.contains(row))?;
        line.split(' ').flat_map(str::parse::<f64>).nth(nth)
    };
    Some(Numbers::from([
        ("n1.mb_s".into(), figure("catch-up: rate", 0)?),
        ("n1.direct_mb_s".into(), figure("catch-up: rate", 1)?),
        ("n1.to_direct".into(), figure("catch-up: rate", 2)?),
        ("n1.cpu_s_per_gb".into(), figure("catch-up: CPU", 1)?),
    ]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missed_target_has_figures_and_a_failure_has_none() {
        let table = "| unsplit catch-up: rate | 518 against 571 MB/s | 0.91 | at least 0.85 | met |\n\
                     | unsplit catch-up: CPU-seconds per GB | 1.3 s | 1.32 | at most 1 | MISSED |";
        assert_eq!(
            Vec::from_iter(catch_up_figures(table).unwrap().into_values()),
            [1.32, 571.0, 518.0, 0.91]
        );
        assert_eq!(
            catch_up_figures("| catch-up | at 5: error 3 | | | FAILED |"),
            None
        );
    }
}
