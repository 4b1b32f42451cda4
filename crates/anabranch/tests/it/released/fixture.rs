//! Serves a copy of the data directory that the release wrote; `tests/released/make_data.py` says what is in
//! it.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anabranch_peer::Connection;
use anabranch_wire::msg::{
    ConsumerGroupHeartbeatRequest, DescribeConfigsRequest, LeaveGroupRequest, describe_configs,
};
use flate2::read::GzDecoder;
use serde_json::Value;
use tempfile::TempDir;

use crate::support::{Process, Run, finish, observed, program, serve};

/// Returns the elements of a JSON array.
#[track_caller]
pub(super) fn elements(value: &Value) -> &[Value] {
    value
        .as_array()
        .unwrap_or_else(|| panic!("{value} is not an array"))
}

/// Returns the text of a JSON string.
#[track_caller]
pub(super) fn text(value: &Value) -> &str {
    value
        .as_str()
        .unwrap_or_else(|| panic!("{value} is not a string"))
}

/// An unpacked copy of the archive.
pub(super) struct Fixture {
    directory: TempDir,
    /// What was written and committed, and what the release reported after opening the directory.
    pub(super) expected: Value,
}

impl Fixture {
    /// Unpacks the release's directory.
    pub(super) fn unpack() -> Fixture {
        Fixture::of(include_bytes!("../../released/format-1.tar.gz"))
    }

    pub(super) fn of(archive: &[u8]) -> Fixture {
        let directory = TempDir::new().unwrap();
        tar::Archive::new(GzDecoder::new(archive))
            .unpack(directory.path())
            .unwrap();
        let expected = fs::read(directory.path().join("expected.json")).unwrap();
        Fixture {
            directory,
            expected: serde_json::from_slice(&expected).unwrap(),
        }
    }

    /// Returns the path of a file or directory in the copy.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Starts the built broker on the copy.
    ///
    /// The fixture does not age: its topics keep records forever, and the broker's retention clock continues
    /// from its stored value at no more than 24 times real time, so offsets and producer ids outlast a test.
    pub(super) fn serve(&self) -> Server {
        self.serve_with(&[])
    }

    /// The same with further settings, each as `KEY=VALUE`.
    pub(super) fn serve_with(&self, settings: &[&str]) -> Server {
        self.serve_with_flags(settings, &[])
    }

    /// The same with further flags of `serve`.
    pub(super) fn serve_with_flags(&self, settings: &[&str], flags: &[&str]) -> Server {
        let settings = ["wal.segment.bytes=1MiB"].iter().chain(settings);
        let settings = settings.flat_map(|setting| ["--set", *setting]);
        let flags: Vec<&str> = settings.chain(flags.iter().copied()).collect();
        self.start("data", &flags)
    }

    /// Starts a node in upstream mode.
    pub(super) fn serve_in_front_of(&self, kafka: &Server) -> Server {
        self.start("node", &["--upstream", &kafka.kafka])
    }

    pub(super) fn start(&self, directory: &str, flags: &[&str]) -> Server {
        let (process, started) = serve(&self.path(directory), flags);
        Server {
            process,
            kafka: text(&started["kafka"][0]["address"]).to_owned(),
            http: format!("http://{}", text(&started["http"]).trim_start_matches("http://")),
            started,
        }
    }
}

/// A broker that serves the fixture. Dropping it kills it.
pub(super) struct Server {
    process: Process,
    pub(super) kafka: String,
    http: String,
    /// The line that `serve --format json` printed.
    pub(super) started: Value,
}

impl Server {
    /// Returns the CLI, pointed at this broker.
    pub(super) fn program(&self) -> Command {
        let mut command = program();
        command
            .env("ANABRANCH_BOOTSTRAP", &self.kafka)
            .env("ANABRANCH_ADMIN", &self.http);
        command
    }

    /// Runs a command line, whose arguments are separated by spaces.
    pub(super) fn run(&self, line: &str) -> Run {
        finish(self.program().args(line.split(' ')), b"")
    }

    /// Returns the body of a GET response, or `None` if the status is not a success.
    pub(super) fn get(&self, path: &str) -> Option<String> {
        let agent = ureq::Agent::new_with_config(ureq::Agent::config_builder().proxy(None).build());
        match agent.get(format!("{}{path}", self.http)).call() {
            Ok(mut response) => Some(observed(path, response.body_mut().read_to_string().unwrap())),
            Err(ureq::Error::StatusCode(_)) => None,
            Err(error) => panic!("GET {path}: {error}"),
        }
    }

    /// Returns a document of the HTTP API.
    #[track_caller]
    pub(super) fn api(&self, route: &str) -> Value {
        let body = self.get(&format!("/api/v1/{route}"));
        serde_json::from_str(&body.unwrap_or_else(|| panic!("GET /api/v1/{route} failed"))).unwrap()
    }

    pub(super) fn connect(&self) -> Connection {
        Connection::open(&self.kafka, "released").unwrap()
    }

    /// Returns the name and value of every setting of a resource: type 2 is a topic, 4 a broker, 32 a group.
    pub(super) fn settings(&self, resource_type: i8, name: &str) -> Vec<(String, Option<String>)> {
        let request = DescribeConfigsRequest {
            resources: vec![describe_configs::DescribeConfigsResource {
                resource_type,
                resource_name: name.to_owned(),
                configuration_keys: None,
            }],
            ..Default::default()
        };
        let result = self.connect().call(4, &request).unwrap().results.remove(0);
        assert_eq!(
            result.error_code, 0,
            "settings of {name}: {:?}",
            result.error_message
        );
        result
            .configs
            .into_iter()
            .map(|config| (config.name, config.value))
            .collect()
    }

    /// Removes the members that a group had when the release was killed, as the end of their sessions would.
    pub(super) fn remove_members(&self, group: &str) {
        let described = self.api(&format!("groups/{group}"));
        let mut connection = self.connect();
        for member in elements(&described["members"]) {
            let (group_id, member_id) = (group.to_owned(), text(&member["member"]).to_owned());
            let error_code = if described["protocol"] == "classic" {
                let request = LeaveGroupRequest {
                    group_id,
                    member_id,
                    ..Default::default()
                };
                connection.call(2, &request).unwrap().error_code
            } else {
                let request = ConsumerGroupHeartbeatRequest {
                    group_id,
                    member_id,
                    member_epoch: -1,
                    ..Default::default()
                };
                connection.call(1, &request).unwrap().error_code
            };
            assert_eq!(error_code, 0, "{member} cannot leave {group}");
        }
    }

    /// Shuts the broker down gracefully, which writes a snapshot.
    pub(super) fn stop(self) {
        self.process.signal("-TERM");
        let (status, output) = self.process.end();
        assert!(status.success(), "{status}: {output}");
    }
}
