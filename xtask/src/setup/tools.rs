//! The programs that the tests need besides Rust: how each is recognised and how it is installed.

/// A version as (major, minor).
pub(crate) type Version = (u32, u32);

/// How a tool is installed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// Debian packages.
    Apt(&'static [&'static str]),
    /// A Debian package that is unpacked into the checkout, because installing it would start a server.
    Unpacked(&'static str),
    /// A Debian package, which on Ubuntu is a snap of the same name.
    AptOrSnap(&'static str),
    /// Debian packages. If that version is too old, it fetches a newer one into the checkout.
    AptThen(&'static [&'static str], Upgrade),
}

/// A runtime that an older version of itself can fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Upgrade {
    Go,
    Node,
}

/// A program that a step needs.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Tool {
    pub(crate) name: &'static str,
    /// What the tests use it for.
    pub(crate) why: &'static str,
    /// A shell command that succeeds if the tool works. It prints the version first if there is a `minimum`.
    pub(crate) probe: &'static str,
    pub(crate) minimum: Option<Version>,
    pub(crate) source: Source,
}

const fn apt(
    name: &'static str,
    why: &'static str,
    probe: &'static str,
    packages: &'static [&'static str],
) -> Tool {
    Tool {
        name,
        why,
        probe,
        minimum: None,
        source: Source::Apt(packages),
    }
}

pub(crate) const MAKE: Tool = apt("make", "builds librdkafka", "make --version", &["make"]);
pub(crate) const CXX: Tool = apt(
    "C++ compiler",
    "builds librdkafka and libFuzzer",
    "${CXX:-c++} --version",
    &["g++"],
);
pub(crate) const GIT: Tool = apt("git", "lists the files to check", "git --version", &["git"]);
pub(crate) const DPKG: Tool = apt(
    "dpkg-deb",
    "builds the Debian package",
    "dpkg-deb --version",
    &["dpkg"],
);
pub(crate) const KCAT: Tool = apt("kcat", "is a client under test", "kcat -V", &["kcat"]);
pub(crate) const MAVEN: Tool = apt(
    "Maven",
    "fetches the Java clients and Kafka's tools",
    "command -v mvn",
    &["maven"],
);
pub(crate) const SHELLCHECK: Tool = apt(
    "shellcheck",
    "lints shell scripts",
    "shellcheck --version",
    &["shellcheck"],
);
pub(crate) const SYSTEMD: Tool = apt(
    "systemd-analyze",
    "checks the systemd unit",
    "systemd-analyze --version",
    &["systemd"],
);

/// Any Python 3, for scripts that need only its standard library.
pub(crate) const PLAIN_PYTHON: Tool = apt("python3", "records the demo", "python3 --version", &["python3"]);

pub(crate) const PYTHON: Tool = Tool {
    name: "Python",
    why: "runs the client scenarios and the Python clients",
    probe: "python3 --version && python3 -c 'import ensurepip, venv'",
    minimum: Some((3, 14)),
    source: Source::Apt(&["python3", "python3-venv"]),
};

pub(crate) const JDK: Tool = Tool {
    name: "JDK",
    why: "runs the Java clients and Kafka's tools",
    probe: "java --version && command -v javac",
    minimum: Some((25, 0)),
    source: Source::Apt(&["default-jdk-headless"]),
};

pub(crate) const GO: Tool = Tool {
    name: "Go",
    why: "builds the Go clients and the checks of the Helm chart",
    probe: "go version",
    minimum: Some((1, 27)),
    source: Source::AptThen(&["golang-go"], Upgrade::Go),
};

pub(crate) const NODE: Tool = Tool {
    name: "Node.js",
    why: "runs the Node clients and the console's tests",
    probe: "node --version && command -v npm",
    minimum: Some((26, 0)),
    source: Source::AptThen(&["nodejs", "npm"], Upgrade::Node),
};

/// Its probe prints the browser's path and nothing else. Ubuntu's `chromium-browser` without its snap fails it.
pub(crate) const CHROMIUM: Tool = Tool {
    name: "Chromium",
    why: "runs the console in a browser",
    probe: r#"for name in ${CHROMIUM:-chromium chromium-browser /snap/bin/chromium google-chrome}; do
        "$name" --version >/dev/null && command -v "$name" && exit
    done; exit 1"#,
    minimum: None,
    source: Source::AptOrSnap("chromium"),
};

pub(crate) const PROMETHEUS: Tool = Tool {
    name: "Prometheus",
    why: "checks the alert rules and the dashboard",
    probe: "promtool --version && prometheus --version",
    minimum: None,
    source: Source::Unpacked("prometheus"),
};

/// Returns the version that starts at the first digit of the first line that a probe printed.
pub(crate) fn version_in(output: &str) -> Option<Version> {
    let line = output.lines().next()?;
    let mut numbers = line[line.find(|c: char| c.is_ascii_digit())?..]
        .split(|c: char| !c.is_ascii_digit() && c != '.')
        .next()?
        .split('.');
    let major = numbers.next()?.parse().ok()?;
    Some((
        major,
        numbers.next().and_then(|minor| minor.parse().ok()).unwrap_or(0),
    ))
}
