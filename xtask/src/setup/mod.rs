//! Installs the programs that the chosen steps need, or names all that are missing in one error.

mod host;
#[cfg(test)]
mod tests;
pub(crate) mod tools;

use anyhow::{Result, bail};

pub(crate) use host::Host;
use tools::{Source, Tool, Upgrade, version_in};

/// A change to the machine or to the checkout's `.cache/tools`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Action {
    /// Refreshes the package lists. Needs root.
    AptUpdate,
    /// Installs Debian packages. Needs root.
    AptInstall(Vec<&'static str>),
    /// Installs a snap. Needs root.
    Snap(&'static str),
    /// Unpacks a Debian package into the checkout.
    Unpack(&'static str),
    /// Fetches a newer runtime into the checkout.
    Upgrade(Upgrade),
}

impl Action {
    /// Returns the command that needs root, or `None` if the action only writes to the checkout.
    fn root_command(&self) -> Option<String> {
        match self {
            Action::AptUpdate => Some("apt-get update -qq".into()),
            Action::AptInstall(packages) => Some(format!(
                "apt-get install -y -qq --no-install-recommends {}",
                packages.join(" ")
            )),
            Action::Snap(name) => Some(format!("snap install {name}")),
            Action::Unpack(_) | Action::Upgrade(_) => None,
        }
    }
}

/// The kind of operating system, as far as installing goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum System {
    Debian,
    Ubuntu,
    /// Has no `apt-get`.
    Other,
}

/// The machine that the tests are to run on.
pub(crate) trait Machine {
    fn system(&self) -> System;
    /// Runs the tool's probe and returns its output, or `None` if it fails.
    fn probe(&self, tool: &Tool) -> Option<String>;
    /// Returns whether this is root or may use sudo. May ask for a password.
    fn has_root(&mut self) -> bool;
    fn perform(&mut self, action: &Action) -> Result<()>;
    /// Prints a line for the user.
    fn say(&mut self, line: &str);
}

/// A tool that is missing or too old.
struct Lack<'a> {
    tool: &'a Tool,
    /// The version that is there but too old.
    found: Option<tools::Version>,
}

impl Lack<'_> {
    fn line(&self) -> String {
        let Tool {
            name, why, minimum, ..
        } = self.tool;
        let minimum = minimum.map_or_else(String::new, |(major, minor)| format!(" {major}.{minor} or newer"));
        let found = self
            .found
            .map_or_else(String::new, |(major, minor)| format!(" (found {major}.{minor})"));
        format!("  {name}{minimum}{found}: {why}")
    }
}

/// Makes sure that the machine has all the tools, and says what it installs and why before it does.
///
/// # Errors
/// One error names every tool that is still missing, why it was not installed, and the command that installs it.
pub(crate) fn ensure(machine: &mut impl Machine, tools: &[&Tool]) -> Result<()> {
    let missing = lacks(machine, tools);
    if missing.is_empty() {
        return Ok(());
    }
    machine.say(&format!(
        "The tests need programs that this machine lacks:\n{}",
        lines(&missing)
    ));
    let system = machine.system();
    let mut obstacles = Vec::new();

    let as_root = root_actions(&missing, system);
    if !as_root.is_empty() {
        if system == System::Other {
            obstacles.push("There is no apt-get here: use this system's package manager.".to_owned());
        } else {
            machine.say(&format!("Installing as root: {}", root_commands(&as_root, "")));
            if machine.has_root() {
                perform(machine, &as_root, &mut obstacles);
            } else {
                obstacles.push("This user is not root and cannot use sudo.".to_owned());
            }
        }
    }
    // Debian's Go and Node.js are only now known to be too old.
    for lack in lacks(machine, tools) {
        let action = match (lack.tool.source, lack.found) {
            (Source::Unpacked(package), _) if system != System::Other => Action::Unpack(package),
            (Source::AptThen(_, upgrade), Some(_)) => Action::Upgrade(upgrade),
            _ => continue,
        };
        machine.say(&format!("Fetching {} into .cache/tools", lack.tool.name));
        perform(machine, &[action], &mut obstacles);
    }

    let missing = lacks(machine, tools);
    if missing.is_empty() {
        return Ok(());
    }
    bail!(explain(&missing, system, obstacles))
}

fn lacks<'a>(machine: &impl Machine, tools: &[&'a Tool]) -> Vec<Lack<'a>> {
    let lack = |tool: &&'a Tool| {
        let Some(output) = machine.probe(tool) else {
            return Some(Lack { tool, found: None });
        };
        let found = version_in(&output);
        (found < tool.minimum).then_some(Lack { tool, found })
    };
    tools.iter().filter_map(lack).collect()
}

fn lines(missing: &[Lack]) -> String {
    missing.iter().map(Lack::line).collect::<Vec<_>>().join("\n")
}

/// Returns what root must do. A version that is too old is never replaced: the machine's owner chose it.
fn root_actions(missing: &[Lack], system: System) -> Vec<Action> {
    let (mut packages, mut snaps, mut needs_lists) = (Vec::new(), Vec::new(), false);
    for lack in missing.iter().filter(|lack| lack.found.is_none()) {
        match lack.tool.source {
            Source::Apt(names) | Source::AptThen(names, _) => packages.extend(names),
            Source::AptOrSnap(name) if system == System::Ubuntu => snaps.push(Action::Snap(name)),
            Source::AptOrSnap(name) => packages.push(name),
            Source::Unpacked(name) if system == System::Other => packages.push(name),
            Source::Unpacked(_) => needs_lists = true,
        }
    }
    let update = (needs_lists || !packages.is_empty()).then_some(Action::AptUpdate);
    let install = (!packages.is_empty()).then_some(Action::AptInstall(packages));
    update.into_iter().chain(install).chain(snaps).collect()
}

fn root_commands(actions: &[Action], prefix: &str) -> String {
    let commands = actions.iter().filter_map(Action::root_command);
    commands
        .map(|command| format!("{prefix}{command}"))
        .collect::<Vec<_>>()
        .join(" && ")
}

/// Goes on after a failure: `apt-get update` fails if any one source is unreachable, and the rest may still install.
fn perform(machine: &mut impl Machine, actions: &[Action], obstacles: &mut Vec<String>) {
    for action in actions {
        if let Err(error) = machine.perform(action) {
            obstacles.push(format!("{error:#}"));
        }
    }
}

fn explain(missing: &[Lack], system: System, mut advice: Vec<String>) -> String {
    let as_root = root_actions(missing, system);
    if !as_root.is_empty() {
        let on = if system == System::Other {
            "On Debian, run"
        } else {
            "Run"
        };
        advice.push(format!(
            "{on} this, then the tests again:\n  {}",
            root_commands(&as_root, "sudo ")
        ));
    }
    for lack in missing {
        if lack.found.is_some() {
            advice.push(format!(
                "Install a newer {} and put it first on PATH.",
                lack.tool.name
            ));
        } else if system == System::Ubuntu && matches!(lack.tool.source, Source::AptOrSnap(_)) {
            advice.push("Where snaps do not run, as in a container, set CHROMIUM to the path of a Chromium or Chrome.".into());
        }
    }
    format!("programs are missing:\n{}\n{}", lines(missing), advice.join("\n"))
}
