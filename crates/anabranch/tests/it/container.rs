//! The image's scripts, driven by the steps of each Testcontainers module for Kafka.
//!
//! No container engine is needed: the files that the Dockerfile copies are put under a temporary root, with their
//! absolute paths moved there, and the listeners are on loopback. The image's user and permissions are not tested.

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anabranch_testkit::{Port, Process, Signal};
use regex::Regex;
use rustix::process::{Pid, kill_process_group};
use tempfile::TempDir;

use crate::running::{executable, of_repository};
use crate::support::{run, run_with};

/// The variables that every module sets, besides listeners.
const COMMON: &[(&str, &str)] = &[
    ("KAFKA_INTER_BROKER_LISTENER_NAME", "BROKER"),
    ("KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR", "1"),
    ("KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS", "1"),
    ("KAFKA_TRANSACTION_STATE_LOG_MIN_ISR", "1"),
    ("KAFKA_LOG_FLUSH_INTERVAL_MESSAGES", "9223372036854775807"),
    ("KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS", "0"),
    ("KAFKA_BROKER_ID", "1"),
];

/// The variables that the modules add in KRaft mode.
const KRAFT: &[(&str, &str)] = &[
    ("CLUSTER_ID", "4L6g3nShT-eMCtK--X86sw"),
    ("KAFKA_NODE_ID", "1"),
    ("KAFKA_PROCESS_ROLES", "broker,controller"),
    ("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
    ("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@localhost:9094"),
    ("KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR", "1"),
];

// Lines of the modules' start scripts.
const ADVERTISE: &str = "export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://$MAPPED,BROKER://localhost:9092";
const SKIP_CHECKS: &str = "echo '' > /etc/confluent/docker/ensure";
const DROP_ZOOKEEPER: &str = "sed -i '/KAFKA_ZOOKEEPER_CONNECT/d' /etc/confluent/docker/configure";
const FORMAT: &str = "echo 'kafka-storage format --ignore-formatted -t \"$(kafka-storage random-uuid)\" \
                      -c /etc/kafka/kafka.properties' >> /etc/confluent/docker/configure";
const ZOOKEEPER: &str =
    "echo clientPort=2181 > zookeeper.properties\nzookeeper-server-start zookeeper.properties &";
const CONFIGURE: &str = "/etc/confluent/docker/configure";
const LAUNCH: &str = "/etc/confluent/docker/launch";
const RUN: &str = "/etc/confluent/docker/run";

// Log lines that the modules wait for.
const RUNNING: &str = "Transitioning from RECOVERY to RUNNING";
const SERVER_STARTED: &str = "[KafkaServer id=1] started";

/// A container that has not been started.
struct Container {
    root: TempDir,
    env: Vec<(String, String)>,
    /// The port for clients, which stands for the mapped one too.
    kafka: Port,
    http: Port,
}

impl Container {
    /// Follows the `COPY` and `ENV` instructions of the Dockerfile.
    fn new() -> Container {
        let mut container = Container {
            root: TempDir::new().unwrap(),
            env: Vec::new(),
            kafka: Port::reserve().unwrap(),
            http: Port::reserve().unwrap(),
        };
        for line in fs::read_to_string(of_repository("deploy/docker/Dockerfile"))
            .unwrap()
            .lines()
        {
            let words: Vec<&str> = line.split(' ').filter(|word| !word.starts_with("--")).collect();
            match words.as_slice() {
                ["COPY", from, to] if from.starts_with("deploy/") => {
                    container.copy(&of_repository(from), &container.path(to));
                }
                ["ENV", variable] => {
                    let (name, value) = variable.split_once('=').unwrap();
                    container = container.with(&[(name, value)]);
                }
                _ => {}
            }
        }
        // The image's user cannot write to the working directory.
        fs::create_dir(container.path("/zookeeper.properties")).unwrap();
        container
    }

    /// Returns a container with the variables of a module in KRaft mode, or in ZooKeeper mode.
    fn of_module(is_kraft: bool) -> Container {
        let container = Container::new().with(COMMON);
        let mut listeners = format!("PLAINTEXT://{},BROKER://127.0.0.1:0", container.kafka.address());
        let mut map = "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT".to_owned();
        if is_kraft {
            listeners.push_str(",CONTROLLER://127.0.0.1:9094");
            map.push_str(",CONTROLLER:PLAINTEXT");
        }
        let zookeeper = [("KAFKA_ZOOKEEPER_CONNECT", "localhost:2181")];
        container.with(if is_kraft { KRAFT } else { &zookeeper }).with(&[
            ("KAFKA_LISTENERS", &listeners),
            ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", &map),
        ])
    }

    fn with(mut self, env: &[(&str, &str)]) -> Container {
        for (name, value) in env {
            self.env.push(((*name).to_owned(), self.rooted(value)));
        }
        self
    }

    fn path(&self, path: &str) -> PathBuf {
        self.root.path().join(path.trim_start_matches('/'))
    }

    /// Moves the absolute paths in `text` under the root.
    fn rooted(&self, text: &str) -> String {
        let paths = Regex::new(r"(^|\s)(/(etc|mnt|opt|bitnami|var|tmp)\b)").unwrap();
        let replacement = format!("${{1}}{}${{2}}", self.root.path().display());
        paths.replace_all(text, replacement).into_owned()
    }

    fn copy(&self, from: &Path, to: &Path) {
        if from.is_dir() {
            for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
                self.copy(&entry.path(), &to.join(entry.file_name()));
            }
        } else {
            self.write(to, &fs::read_to_string(from).unwrap());
        }
    }

    fn write(&self, path: &Path, text: &str) {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        executable(path, &self.rooted(text));
    }

    /// Starts a shell that waits for the start script, copies the script in, and has `shell` run it.
    fn start(&self, shell: &str, script: &[&str]) -> Started {
        let program = Path::new(env!("CARGO_BIN_EXE_anabranch")).parent().unwrap();
        let search = std::env::var("PATH").unwrap_or_default();
        let search = format!(
            "{}:{}:{search}",
            self.path("/usr/local/bin").display(),
            program.display()
        );
        let mut command = Command::new("sh");
        command
            .arg("-c")
            .arg(format!(
                "while [ ! -f start.sh ]; do sleep 0.05; done; {shell} ./start.sh"
            ))
            .current_dir(self.root.path())
            .process_group(0)
            .env_clear()
            .envs(self.env.iter().cloned())
            .env("PATH", search)
            .env("MAPPED", self.kafka.address())
            .env("ANABRANCH_HTTP", self.http.address())
            .env("ANABRANCH_ADMIN", self.http.address());
        let started = Started(Process::spawn_logged("the container", &mut command, None).unwrap());
        self.write(
            &self.path("copied"),
            &format!("#!/bin/bash\n{}", script.join("\n")),
        );
        fs::rename(self.path("copied"), self.path("start.sh")).unwrap();
        started
    }

    /// Runs a module's steps, waits for its log line, and uses the broker.
    #[track_caller]
    fn assert_serves(&self, shell: &str, script: &[&str], awaited: &str) {
        let mut started = self.start(shell, script);
        started.0.wait_for_line(awaited).unwrap();
        // The image's health check.
        run(&["health", "--admin", self.http.address()]).expect(0);
        let kafka = self.kafka.address();
        run(&["topic", "create", "orders", "-b", kafka]).expect(0);
        run_with(&["produce", "orders", "-b", kafka], b"one\n").expect(0);
        started
            .0
            .wait_for_line(&format!("clients are told {kafka}"))
            .unwrap();
        let output = started.0.output().unwrap();
        assert!(
            !output.contains("not found") && !output.contains("is ignored"),
            "{output}"
        );
    }

    #[track_caller]
    fn assert_fails(&self, script: &[&str], message: &str) {
        let mut started = self.start("bash", script);
        let status = started.0.wait_for_exit().unwrap();
        let output = started.0.output().unwrap();
        assert!(
            !status.success() && output.contains(message) && !output.contains(RUNNING),
            "{output}"
        );
    }
}

/// The shell of a container. Its process group ends with it, as a container's processes do.
struct Started(Process);

impl Drop for Started {
    fn drop(&mut self) {
        if matches!(self.0.try_wait(), Ok(None)) {
            let _ = kill_process_group(Pid::from_child(&self.0), Signal::KILL);
        }
    }
}

#[test]
fn javas_modules_start_it() {
    Container::of_module(true).assert_serves("", &[ADVERTISE, "/etc/kafka/docker/run"], RUNNING);
    Container::of_module(true).assert_serves("", &[ADVERTISE, RUN], RUNNING);
    // The deprecated class.
    Container::of_module(false).assert_serves("", &[ADVERTISE, SKIP_CHECKS, ZOOKEEPER, RUN], SERVER_STARTED);
}

#[test]
fn gos_module_starts_it() {
    let source = "source /etc/confluent/docker/bash-config";
    let script = [
        source,
        ADVERTISE,
        DROP_ZOOKEEPER,
        FORMAT,
        SKIP_CHECKS,
        CONFIGURE,
        LAUNCH,
    ];
    let container =
        Container::of_module(true).with(&[("KAFKA_REST_BOOTSTRAP_SERVERS", "PLAINTEXT://127.0.0.1:9093")]);
    container.assert_serves("bash", &script, RUNNING);
}

#[test]
fn pythons_module_starts_it() {
    let rest = [
        ADVERTISE,
        ". /etc/confluent/docker/bash-config",
        CONFIGURE,
        LAUNCH,
    ];
    let script = [&[ZOOKEEPER], &rest[..]].concat();
    Container::of_module(false).assert_serves("sh", &script, SERVER_STARTED);
    let script = [&[DROP_ZOOKEEPER, FORMAT], &rest[..]].concat();
    Container::of_module(true).assert_serves("sh", &script, "Kafka Server started");
}

/// The module waits for the image's health check, which `assert_serves` runs.
#[test]
fn nodes_module_starts_it() {
    let container = |is_kraft| {
        Container::of_module(is_kraft).with(&[
            ("KAFKA_CONFLUENT_SUPPORT_METRICS_ENABLE", "false"),
            ("KAFKA_ADVERTISED_LISTENERS", "BROKER://localhost:9092"),
        ])
    };
    container(false).assert_serves("", &[ADVERTISE, SKIP_CHECKS, ZOOKEEPER, RUN], "is ready");
    container(true).assert_serves("", &[ADVERTISE, RUN], "is ready");
    // With an image tag before 7.4.0.
    container(true).assert_serves(
        "",
        &[ADVERTISE, SKIP_CHECKS, DROP_ZOOKEEPER, FORMAT, RUN],
        "is ready",
    );
}

#[test]
fn a_container_that_asks_for_security_ends() {
    let add_user =
        "echo 'kafka-storage format --add-scram SCRAM-SHA-512=x' >> /etc/confluent/docker/configure";
    Container::of_module(true).assert_fails(&[add_user, RUN], "asks for SASL");

    let container = Container::of_module(true);
    container.write(
        &container.path("/mnt/shared/config/server.properties"),
        "authorizer.class.name=Acls",
    );
    container.assert_fails(&[RUN], "asks for ACLs");
}

#[test]
fn the_data_goes_to_the_users_volume() {
    let container = Container::of_module(true);
    container.assert_serves("", &[ADVERTISE, RUN], RUNNING);
    assert!(container.path("/var/lib/anabranch/META").exists());

    let container = Container::of_module(true).with(&[("KAFKA_LOG_DIRS", "/mnt/volume")]);
    container.assert_serves("", &[ADVERTISE, RUN], RUNNING);
    assert!(container.path("/mnt/volume/META").exists());

    let container = Container::of_module(true);
    container.write(
        &container.path("/usr/local/bin/mountpoint"),
        "#!/bin/sh\n[ \"$2\" = /bitnami ]\n",
    );
    container.assert_serves("", &[ADVERTISE, RUN], RUNNING);
    assert!(container.path("/bitnami/kafka/data/META").exists());
}

#[test]
fn a_signal_reaches_the_broker_through_the_scripts() {
    let container = Container::of_module(true);
    let mut running = container.start("exec", &[&format!("exec {RUN}")]);
    running.0.wait_for_line(RUNNING).unwrap();
    assert!(running.0.stop().unwrap().success());
    assert!(running.0.output().unwrap().contains("shut down cleanly"));
}
