//! Set-up against machines that exist only as tables.

use std::collections::BTreeMap;

use super::tools::{CHROMIUM, GO, JDK, KCAT, NODE, PROMETHEUS, PYTHON};
use super::*;

const ALL: [&Tool; 7] = [&KCAT, &PYTHON, &JDK, &GO, &NODE, &CHROMIUM, &PROMETHEUS];

struct Fake {
    system: System,
    has_root: bool,
    /// What the probe of each installed tool prints.
    installed: BTreeMap<&'static str, &'static str>,
    /// What the probe of a tool prints once its Debian package is installed, if that is too old.
    old_packages: BTreeMap<&'static str, &'static str>,
    failing: Option<Action>,
    performed: Vec<Action>,
    said_before_any_change: String,
}

impl Fake {
    fn bare(system: System) -> Fake {
        Fake {
            system,
            has_root: true,
            installed: BTreeMap::new(),
            old_packages: BTreeMap::new(),
            failing: None,
            performed: Vec::new(),
            said_before_any_change: String::new(),
        }
    }

    fn error(&mut self) -> String {
        ensure(self, &ALL).unwrap_err().to_string()
    }
}

impl Machine for Fake {
    fn system(&self) -> System {
        self.system
    }

    fn probe(&self, tool: &Tool) -> Option<String> {
        self.installed.get(tool.name).map(|output| (*output).to_owned())
    }

    fn has_root(&mut self) -> bool {
        self.has_root
    }

    fn perform(&mut self, action: &Action) -> Result<()> {
        assert!(self.has_root || action.root_command().is_none());
        self.performed.push(action.clone());
        anyhow::ensure!(self.failing.as_ref() != Some(action), "{action:?} failed");
        for tool in ALL {
            let packaged = self.old_packages.get(tool.name).copied().unwrap_or("99.0");
            let version = match (action, tool.source) {
                (Action::AptInstall(all), Source::Apt(own) | Source::AptThen(own, _))
                    if all.contains(&own[0]) =>
                {
                    packaged
                }
                (Action::AptInstall(all), Source::AptOrSnap(own)) if all.contains(&own) => packaged,
                (Action::Snap(_), Source::AptOrSnap(_)) | (Action::Unpack(_), Source::Unpacked(_)) => "99.0",
                (Action::Upgrade(fetched), Source::AptThen(_, own)) if *fetched == own => "99.0",
                _ => continue,
            };
            self.installed.insert(tool.name, version);
        }
        Ok(())
    }

    fn say(&mut self, line: &str) {
        if self.performed.is_empty() {
            self.said_before_any_change.push_str(line);
        }
    }
}

#[test]
fn a_machine_that_has_everything_is_left_alone() {
    let mut machine = Fake::bare(System::Debian);
    machine.installed = ALL.iter().map(|tool| (tool.name, "99.0")).collect();
    ensure(&mut machine, &ALL).unwrap();
    assert_eq!(
        (machine.performed, machine.said_before_any_change),
        (vec![], String::new())
    );
}

#[test]
fn a_bare_debian_gets_everything_after_being_told_what_and_why() {
    let mut machine = Fake::bare(System::Debian);
    machine.old_packages = [("Go", "go version go1.19.8 linux/amd64"), ("Node.js", "v18.19.0")].into();
    ensure(&mut machine, &ALL).unwrap();
    let packages = [
        "kcat",
        "python3",
        "python3-venv",
        "default-jdk-headless",
        "golang-go",
        "nodejs",
        "npm",
        "chromium",
    ];
    // Prometheus is not among the packages: its service would start.
    let expected = [
        Action::AptUpdate,
        Action::AptInstall(packages.into()),
        Action::Upgrade(Upgrade::Go),
        Action::Upgrade(Upgrade::Node),
        Action::Unpack("prometheus"),
    ];
    assert_eq!(machine.performed, expected);
    for tool in ALL {
        assert!(machine.said_before_any_change.contains(tool.name));
        assert!(machine.said_before_any_change.contains(tool.why));
    }
}

#[test]
fn only_what_the_chosen_steps_need_is_installed() {
    let mut machine = Fake::bare(System::Debian);
    ensure(&mut machine, &[&KCAT]).unwrap();
    assert_eq!(
        machine.performed,
        [Action::AptUpdate, Action::AptInstall(vec!["kcat"])]
    );
}

#[test]
fn without_root_one_error_names_everything_and_the_command() {
    let mut machine = Fake::bare(System::Debian);
    (machine.has_root, machine.failing) = (false, Some(Action::Unpack("prometheus")));
    let error = machine.error();
    for tool in ALL {
        assert!(error.contains(tool.name), "{error}");
    }
    assert!(error.contains("cannot use sudo"), "{error}");
    let command = "sudo apt-get update -qq && sudo apt-get install -y -qq --no-install-recommends kcat python3 python3-venv default-jdk-headless golang-go nodejs npm chromium";
    assert!(error.ends_with(command), "{error}");
}

#[test]
fn without_apt_nothing_is_tried_and_all_packages_are_named() {
    let mut machine = Fake::bare(System::Other);
    let error = machine.error();
    assert_eq!(machine.performed, []);
    assert!(
        error.contains("no apt-get") && error.ends_with("chromium prometheus"),
        "{error}"
    );
}

#[test]
fn ubuntu_gets_chromium_as_a_snap_or_advice_for_containers() {
    let mut machine = Fake::bare(System::Ubuntu);
    ensure(&mut machine, &[&CHROMIUM]).unwrap();
    assert_eq!(machine.performed, [Action::Snap("chromium")]);

    let mut container = Fake::bare(System::Ubuntu);
    container.failing = Some(Action::Snap("chromium"));
    let error = container.error();
    assert!(
        error.contains("sudo snap install chromium") && error.contains("set CHROMIUM"),
        "{error}"
    );
    assert!(!error.contains("kcat"), "{error}");
}

#[test]
fn a_package_that_is_too_old_is_reported_with_both_versions() {
    let mut machine = Fake::bare(System::Ubuntu);
    machine.old_packages = [("Python", "Python 3.10.12"), ("JDK", "openjdk 11.0.2 2019-01-15")].into();
    let error = machine.error();
    assert!(error.contains("Python 3.14 or newer (found 3.10)"), "{error}");
    assert!(error.contains("JDK 25.0 or newer (found 11.0)"), "{error}");
    assert!(
        !error.contains("apt-get"),
        "installing again would not help: {error}"
    );
}

#[test]
fn an_unreachable_package_source_does_not_stop_the_installation() {
    let mut machine = Fake::bare(System::Debian);
    machine.failing = Some(Action::AptUpdate);
    ensure(&mut machine, &ALL).unwrap();
    assert_eq!(machine.installed.len(), ALL.len());
}

#[test]
fn versions_are_read_from_the_first_line() {
    assert_eq!(version_in("go version go1.26rc1 linux/amd64"), Some((1, 26)));
    assert_eq!(version_in("openjdk 21 2023-09-19"), Some((21, 0)));
    assert_eq!(version_in("v20.20.2\n/usr/bin/npm"), Some((20, 20)));
    assert_eq!(version_in("none\n1.2"), None);
}

#[test]
fn the_minimum_of_go_is_what_the_modules_ask_for() {
    for module in ["compat/clients/go", "deploy/check", "docs/guide/go"] {
        let text = std::fs::read_to_string(crate::step::root().join(module).join("go.mod")).unwrap();
        let line = text.lines().find(|line| line.starts_with("go ")).unwrap();
        assert!(version_in(line) <= GO.minimum, "{module} has `{line}`");
    }
}
