//! The README and the quickstart, done: their commands run as they stand there, against a broker that is started as they say.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anabranch_testkit::{Launcher, Process, clean_command};
use anyhow::{Context, Result, bail, ensure};

use crate::step::{command, root, say};

/// What the page begins with: the main job, and the tests.
const FIRST: [&str; 2] = ["cargo run -- demo", "cargo xtask test"];

/// The page with the commands for a standalone broker.
const QUICKSTART: &str = "docs/standalone/quickstart.md";

/// The broker's address in the page; here it gets a port that is free.
const ADDRESS: &str = "127.0.0.1:9092";

/// Keeps the page's node off the port of Kafka.
const NODE_FLAG: &str = "--listen 127.0.0.1:9192";

/// The recording that the page shows.
const RECORDING: &str = "docs/img/demo.svg";

/// Pages with larger pictures are slow to open.
const PICTURE_BYTES_MAX: u64 = 300 << 10;

/// The demo takes about half a minute.
const DEMO_TIMEOUT: Duration = Duration::from_secs(600);

/// Programs whose lines are run.
const RUN: [&str; 4] = ["anabranch", "printf", "echo", "kcat"];

/// Programs whose lines are not: cargo's are the other steps, and Kafka's own tools are tried by `compat`.
const LEFT: [&str; 2] = ["cargo", "kafka-topics.sh"];

/// What the lines print, if all that they write can be read.
const PRINTED: [&str; 3] = [
    "alice:1 apple",
    "kitchen  fruit  2",
    "Reached end of topic fruit [2]",
];

pub(crate) fn run(binary: &str) -> Result<()> {
    let page = fs::read_to_string(root().join("README.md"))?;
    let lines = shell_lines(&page);
    ensure!(
        lines.get(..2) == Some(&FIRST),
        "the README does not begin with {FIRST:?}"
    );
    let collides = |line: &&&str| line.contains(" --upstream ") && !line.contains(NODE_FLAG);
    if let Some(line) = lines.iter().find(collides) {
        bail!("`{line}` lacks `{NODE_FLAG}`, so it fails beside a Kafka on the same machine");
    }
    runs_the_broker()?;
    say("anabranch demo");
    recorded(binary)?;
    pictures(&page)?;

    let broker = Broker::start(binary)?;
    let mut printed = String::new();
    let quickstart = fs::read_to_string(root().join(QUICKSTART))?;
    for line in lines
        .into_iter()
        .chain(shell_lines(&quickstart))
        .filter(|line| !line.starts_with("anabranch serve"))
    {
        let program = line.split(' ').next().unwrap_or_default();
        if RUN.contains(&program) {
            say(line);
            printed.push_str(&broker.shell(binary, line)?);
        } else if !LEFT.contains(&program) {
            bail!("the README or {QUICKSTART} has a line that nobody tries: {line}");
        }
    }
    goes_on(&broker, binary)?;
    for expected in PRINTED {
        ensure!(
            printed.contains(expected),
            "the lines of {QUICKSTART} do not print {expected:?}, but:\n{printed}"
        );
    }
    Ok(())
}

/// Checks that the page's `cargo run`, which names no package, has the broker as its only choice. `--bin` without a
/// name lists the choices and builds nothing.
fn runs_the_broker() -> Result<()> {
    let output = command("cargo")
        .args(["run", "--locked", "--color=never", "--bin"])
        .output()
        .context("cannot start cargo")?;
    let said = String::from_utf8_lossy(&output.stderr);
    let choices = said
        .split_once("Available binaries:")
        .map(|(_, names)| names.trim());
    ensure!(
        choices == Some("anabranch"),
        "`cargo run` does not run the broker alone:\n{said}"
    );
    Ok(())
}

/// Whoever goes on from the README to the next page has this broker: its topic is another one.
fn goes_on(broker: &Broker, binary: &str) -> Result<()> {
    let page = fs::read_to_string(root().join("docs/standalone/first-split.md"))?;
    let lines = shell_lines(&page);
    let create = lines.iter().find(|line| line.contains(" topic create "));
    let create = create.context("docs/standalone/first-split.md creates no topic")?;
    say(create);
    broker.shell(binary, create).map(drop)
}

/// Runs the demo as the page's recording was made; the recording of this run says that nothing was lost.
fn recorded(binary: &str) -> Result<()> {
    let out = root().join("target").join("demo.svg");
    let mut record = Command::new(root().join("docs/img/record"));
    record.arg("--out").arg(&out).args([binary, "demo"]);
    let mut demo = Process::spawn_logged("`anabranch demo`", &mut record, None)
        .context("cannot start docs/img/record; is Python installed?")?
        .timeout(DEMO_TIMEOUT);
    let status = demo.wait_for_exit()?;
    ensure!(
        status.success(),
        "recording `anabranch demo` ended with {status}:\n{}",
        demo.output()?
    );
    for file in [out, root().join(RECORDING)] {
        let picture = fs::read_to_string(&file)?;
        for part in ["$ anabranch demo", "0 lost, 0 delivered again", "key order"] {
            ensure!(picture.contains(part), "no {part:?} in {}", file.display());
        }
    }
    Ok(())
}

/// Every picture of the page is there, and small.
fn pictures(page: &str) -> Result<()> {
    let quoted = page.split(['"', '(', ')']);
    let named: BTreeSet<&str> = quoted.filter(|word| word.starts_with("docs/img/")).collect();
    ensure!(named.contains(RECORDING), "the README does not show {RECORDING}");
    for picture in named {
        let size = fs::metadata(root().join(picture))
            .with_context(|| format!("the README shows {picture}"))?
            .len();
        ensure!(size <= PICTURE_BYTES_MAX, "{picture} has {size} bytes");
    }
    Ok(())
}

/// The lines of all shell blocks, without comments.
fn shell_lines(page: &str) -> Vec<&str> {
    let blocks = page.split("\n```sh\n").skip(1);
    let inside = blocks.filter_map(|rest| rest.split("\n```").next());
    inside
        .flat_map(str::lines)
        .map(|line| line.split(" #").next().unwrap_or(line).trim_end())
        .filter(|line| !line.is_empty())
        .collect()
}

/// A broker on free ports and an empty folder.
struct Broker {
    _process: Process,
    launcher: Launcher,
}

impl Broker {
    fn start(binary: &str) -> Result<Self> {
        let data = root().join("target").join("readme");
        if data.exists() {
            fs::remove_dir_all(&data)?;
        }
        let launcher = Launcher::new(binary, data)?;
        Ok(Self {
            _process: launcher.start()?,
            launcher,
        })
    }

    /// Runs a line of the page; what it printed.
    fn shell(&self, binary: &str, line: &str) -> Result<String> {
        let folder = Path::new(binary)
            .parent()
            .context("the binary lies in a folder")?;
        let path = std::env::var("PATH").unwrap_or_default();
        let mut bash = clean_command("bash");
        bash.args([
            "-euo",
            "pipefail",
            "-c",
            &line.replace(ADDRESS, self.launcher.kafka()),
        ])
        .current_dir(root().join("target"))
        .env("PATH", format!("{}:{path}", folder.display()))
        .env("ANABRANCH_BOOTSTRAP", self.launcher.kafka())
        .env("ANABRANCH_ADMIN", self.launcher.http_url());
        let mut shell = Process::spawn_logged(&format!("`{line}`"), &mut bash, None)?;
        let status = shell.wait_for_exit()?;
        let printed = shell.output()?;
        ensure!(status.success(), "`{line}` ended with {status}:\n{printed}");
        Ok(printed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_of_shell_blocks_are_found_without_comments() {
        let page = "\n```sh\none -a          # what it does\n\ntwo | three\n```\ntext\n```toml\nfour\n```\n```sh\nfive\n```\n";
        assert_eq!(shell_lines(page), ["one -a", "two | three", "five"]);
    }
}
