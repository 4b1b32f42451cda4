//! Runs the built program, and brokers for it to talk to.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

use anabranch_testkit::{Launcher, READY, Signal, Wait, clean_command, observe};
use serde_json::Value;
use tempfile::TempDir;

const BINARY: &str = env!("CARGO_BIN_EXE_anabranch");

const RUN_TIMEOUT: Duration = Duration::from_secs(600);

/// A run of the program that has ended.
pub(crate) struct Run {
    pub(crate) code: i32,
    pub(crate) out: Vec<u8>,
    pub(crate) err: String,
}

impl Run {
    /// Standard output as text.
    pub(crate) fn text(&self) -> String {
        String::from_utf8(self.out.clone()).expect("the output is UTF-8")
    }

    /// Standard output as JSON.
    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.out).unwrap_or_else(|error| panic!("{error}: {}", self.text()))
    }

    /// The run itself, if it ended with this exit code.
    #[track_caller]
    pub(crate) fn expect(self, code: i32) -> Run {
        assert_eq!(
            self.code,
            code,
            "stdout:\n{}\nstderr:\n{}",
            String::from_utf8_lossy(&self.out),
            self.err
        );
        self
    }
}

/// The program, without the environment of whoever runs the tests.
pub(crate) fn program() -> Command {
    clean_command(BINARY)
}

/// Returns a launcher of the built broker, for tests that restart it on the same ports.
pub(crate) fn launcher(data: &Path) -> Launcher {
    Launcher::new(BINARY, data).expect("ports are free")
}

/// A process that a test works with; it ends with the test, however that ends.
pub(crate) struct Process(anabranch_testkit::Process);

impl Process {
    #[track_caller]
    pub(crate) fn start(command: &mut Command) -> Process {
        Process(anabranch_testkit::Process::spawn(command).expect("the program starts"))
    }

    /// Returns the lines of its piped standard output. The wait for each has a deadline.
    pub(crate) fn lines(&mut self) -> impl Iterator<Item = io::Result<String>> + use<> {
        let stdout = BufReader::new(self.0.stdout.take().expect("stdout is piped"));
        let (sender, receiver) = mpsc::sync_channel(0);
        std::thread::spawn(move || stdout.lines().all(|line| sender.send(line).is_ok()));
        std::iter::from_fn(move || {
            let wait = Wait::begin("the program's next line of output");
            let line = match receiver.recv_timeout(wait.remaining()) {
                Ok(line) => line,
                Err(RecvTimeoutError::Disconnected) => return None,
                Err(RecvTimeoutError::Timeout) => wait.fail(),
            };
            let seen = format!("{line:?}");
            observe(move || seen.clone());
            Some(line)
        })
    }

    /// Returns what a broker from [`serve`] has written so far.
    pub(crate) fn log(&self) -> String {
        self.0.output().unwrap_or_default()
    }

    /// Sends a signal, named as for `kill`.
    #[track_caller]
    pub(crate) fn signal(&self, name: &str) {
        let signal = match name {
            "-INT" => Signal::INT,
            "-TERM" => Signal::TERM,
            "-KILL" => Signal::KILL,
            _ => panic!("add the signal {name} here"),
        };
        self.0.signal(signal).expect("the signal is sent");
    }

    /// Waits until it has ended by itself. Also returns the rest of its standard error if that is piped, or the whole
    /// output of a broker from [`serve`].
    #[track_caller]
    pub(crate) fn end(mut self) -> (ExitStatus, String) {
        let err = self.0.stderr.take().map(collect);
        let status = self.0.wait_for_exit().expect("the program ends");
        let err = err.map(|reader| reader.join().expect("stderr is read"));
        let err = String::from_utf8(err.unwrap_or_default()).expect("stderr is UTF-8");
        (status, self.0.output().unwrap_or(err))
    }
}

impl Deref for Process {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.0
    }
}

impl DerefMut for Process {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.0
    }
}

/// Runs the program with these arguments and this standard input.
#[track_caller]
pub(crate) fn run_with(args: &[&str], input: &[u8]) -> Run {
    finish(program().args(args), input)
}

/// Runs the program without input.
#[track_caller]
pub(crate) fn run(args: &[&str]) -> Run {
    run_with(args, b"")
}

/// Runs a prepared command to its end. One that does not end fails the test, with what it has said.
#[track_caller]
pub(crate) fn finish(command: &mut Command, input: &[u8]) -> Run {
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = Process::start(command).0.timeout(RUN_TIMEOUT);
    let mut stdin = child.stdin.take().expect("stdin is piped");
    let input = input.to_vec();
    // A program that does not read its input closes the pipe; that is its right.
    let writer = std::thread::spawn(move || {
        let _ = stdin.write_all(&input);
    });
    let out = collect(child.stdout.take().expect("stdout is piped"));
    let err = collect(child.stderr.take().expect("stderr is piped"));
    let status = child.wait_for_exit();
    drop(child);
    writer.join().expect("the writer ends");
    let err = String::from_utf8_lossy(&err.join().expect("stderr is read")).into_owned();
    let status = status.unwrap_or_else(|error| panic!("{error}: {command:?}\n{err}"));
    let out = out.join().expect("stdout is read");
    let arguments = Vec::from_iter(command.get_args());
    let seen = format!(
        "{arguments:?} ended with {status}:\n{err}{}",
        String::from_utf8_lossy(&out)
    );
    observe(move || seen.clone());
    Run {
        code: status.code().expect("the program exits by itself"),
        out,
        err,
    }
}

/// Remembers the body of an HTTP response for the message of a timeout, and returns it.
pub(crate) fn observed(path: &str, body: String) -> String {
    let seen = format!("GET {path}: {body}");
    observe(move || seen.clone());
    body
}

fn collect(mut pipe: impl Read + Send + 'static) -> JoinHandle<Vec<u8>> {
    std::thread::spawn(move || {
        let mut bytes = Vec::new();
        pipe.read_to_end(&mut bytes).expect("the pipe is read");
        bytes
    })
}

/// A broker: the program's own, or the one that `ANABRANCH_TEST_BROKER` names, to see whether an expectation holds for
/// Kafka as well.
pub(crate) struct Broker {
    pub(crate) address: String,
    _child: Option<Process>,
    _data: Option<TempDir>,
}

impl Broker {
    /// Starts a broker in a fresh folder.
    pub(crate) fn start() -> Broker {
        if let Ok(address) = std::env::var("ANABRANCH_TEST_BROKER") {
            return Broker {
                address,
                _child: None,
                _data: None,
            };
        }
        Self::start_with(&[])
    }

    /// Starts a broker with further arguments of `serve`.
    pub(crate) fn start_with(more: &[&str]) -> Broker {
        let data = TempDir::new().expect("a temporary folder");
        let (child, started) = serve(data.path(), more);
        let address = started["kafka"][0]["address"]
            .as_str()
            .expect("an address")
            .to_owned();
        Broker {
            address,
            _child: Some(child),
            _data: Some(data),
        }
    }

    /// Runs a client command against this broker.
    #[track_caller]
    pub(crate) fn run(&self, args: &[&str]) -> Run {
        self.run_with(args, b"")
    }

    /// Runs a client command against this broker with this standard input.
    #[track_caller]
    pub(crate) fn run_with(&self, args: &[&str], input: &[u8]) -> Run {
        finish(program().args(args).args(["--bootstrap", &self.address]), input)
    }

    /// A name that no other test, and no earlier run against the same broker, has used.
    pub(crate) fn name(&self, stem: &str) -> String {
        let since_1970 = std::time::SystemTime::now()
            .duration_since(std::time::UNIX_EPOCH)
            .expect("a time after 1970");
        format!("{stem}-{}-{}", std::process::id(), since_1970.as_nanos())
    }
}

/// Starts `anabranch serve` on free ports; returns it with what it says once it is ready.
#[track_caller]
pub(crate) fn serve(data: &Path, more: &[&str]) -> (Process, Value) {
    let launcher = launcher(data).args(more);
    let mut broker = launcher.start().expect("the broker starts");
    let line = broker.wait_for_line(READY).expect("it has printed this line");
    let started = serde_json::from_str(&line).expect("the line at the start is JSON");
    (Process(broker), started)
}
