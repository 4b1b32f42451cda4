//! Tests the launcher with shell scripts in place of the broker. The CLI's tests use it with the real one.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::{TcpListener, TcpStream};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anabranch_testkit::{Launcher, Port, Process, Signal, clean_command};

/// Prints its arguments and the ready line, then stays alive as one process.
const SERVES: &str = r#"echo "$0 $*"; echo '{"event":"started"}'; exec sleep 600"#;

fn fake(script: &str) -> Launcher {
    let launcher = Launcher::new("anabranch", "data").expect("ports are free");
    launcher.wrapper(["sh", "-c", script])
}

#[test]
fn every_start_has_the_same_directory_ports_and_settings() {
    let launcher = fake(SERVES).set("a.b", "1").args(["--durability", "relaxed"]);
    let expected = format!(
        "anabranch serve --format json --listen {} --http {} --data data --set a.b=1 --durability relaxed",
        launcher.kafka(),
        launcher.http()
    );
    for _ in 0..2 {
        let mut broker = launcher.start().unwrap();
        assert_eq!(broker.output().unwrap().lines().next(), Some(expected.as_str()));
        broker.kill().unwrap();
    }
}

#[test]
fn a_failed_start_reports_the_exit_status_and_the_output() {
    let launcher = fake("echo 'error: the disk is full' >&2; exit 3");
    let not_listening = launcher.spawn().unwrap().wait_until_listening(launcher.kafka());
    for error in [launcher.start().unwrap_err(), not_listening.unwrap_err()] {
        let error = error.to_string();
        assert!(error.contains("exit status: 3"), "{error}");
        assert!(error.ends_with("error: the disk is full"), "{error}");
    }
}

#[test]
fn a_missing_binary_is_named() {
    let launcher = Launcher::new("/no/such/anabranch", "data").unwrap();
    let error = launcher.start().unwrap_err().to_string();
    assert_eq!(error, "cannot start /no/such/anabranch");
}

#[test]
fn half_a_ready_line_times_out_with_the_output() {
    let launcher = fake(r#"echo recovering; printf '{"event":"started"'; exec sleep 600"#);
    let mut broker = launcher.spawn().unwrap();
    broker.wait_for_line("recovering").unwrap();
    let mut broker = broker.timeout(Duration::from_millis(50));
    let error = broker.wait_for_line("started").unwrap_err().to_string();
    assert!(
        error.contains("within 50ms") && error.contains("recovering"),
        "{error}"
    );
}

#[test]
fn a_log_keeps_all_starts_and_an_old_ready_line_does_not_count() {
    let log = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("launcher-{}.log", std::process::id()));
    drop(fake(SERVES).log(&log).start().unwrap());
    let error = fake("echo second").log(&log).start().unwrap_err().to_string();
    let text = std::fs::read_to_string(&log).unwrap();
    std::fs::remove_file(&log).unwrap();
    assert!(text.ends_with("{\"event\":\"started\"}\nsecond\n"), "{text}");
    assert!(
        error.ends_with(&format!("{} ends with:\nsecond", log.display())),
        "{error}"
    );
}

#[test]
fn stop_sends_sigterm_and_kill_sends_sigkill() {
    let launcher = fake(SERVES);
    let stopped = launcher.start().unwrap().stop().unwrap();
    assert_eq!(stopped.signal(), Some(Signal::TERM.as_raw()));
    let mut broker = launcher.start().unwrap();
    broker.kill().unwrap();
    assert_eq!(
        broker.wait_for_exit().unwrap().signal(),
        Some(Signal::KILL.as_raw())
    );
}

#[test]
fn stop_times_out_on_a_process_that_ignores_sigterm() {
    let broker = fake(&format!("trap '' TERM; {SERVES}")).start().unwrap();
    let error = broker.timeout(Duration::from_millis(50)).stop().unwrap_err();
    assert!(error.to_string().contains("did not exit within 50ms"), "{error}");
}

#[test]
fn a_process_that_exited_by_itself_is_not_killed_stopped_or_signalled() {
    let mut broker = fake("echo panicked; exit 101").spawn().unwrap();
    broker.wait_for_exit().unwrap();
    let errors = [
        broker.kill(),
        broker.stop().map(drop),
        broker.signal(Signal::TERM),
    ];
    for error in errors.map(|result| result.unwrap_err().to_string()) {
        assert!(
            error.contains("already exited") && error.contains("panicked"),
            "{error}"
        );
    }
}

#[test]
fn dropping_a_process_kills_it() {
    let broker = fake(SERVES).start().unwrap();
    let entry = format!("/proc/{}", broker.id());
    assert!(Path::new(&entry).exists());
    drop(broker);
    assert!(!Path::new(&entry).exists());
}

/// Runs itself again as a child, because a test must not change its own environment.
#[test]
fn settings_in_the_environment_are_not_inherited() {
    if std::env::var_os("TESTKIT_CHILD").is_none() {
        let mut again = Command::new(std::env::current_exe().unwrap());
        again.args(["--exact", "settings_in_the_environment_are_not_inherited"]);
        again.envs([
            ("TESTKIT_CHILD", "1"),
            ("ANABRANCH_DATA", "x"),
            ("KAFKA_NODE_ID", "1"),
        ]);
        let mut child = Process::spawn_logged("the test", &mut again, None).unwrap();
        child.wait_for_line("ok. 1 passed").unwrap();
        return;
    }
    let of_broker = fake(&format!("env; {SERVES}")).start().unwrap().output().unwrap();
    let of_command = String::from_utf8(clean_command("env").output().unwrap().stdout).unwrap();
    for variables in [of_broker, of_command] {
        assert!(variables.contains("TESTKIT_CHILD=1"));
        assert!(!variables.contains("ANABRANCH_DATA=") && !variables.contains("KAFKA_NODE_ID="));
    }
}

#[test]
fn a_reserved_port_refuses_connections_until_a_server_listens() {
    let launcher = fake(SERVES);
    let refused = TcpStream::connect(launcher.kafka()).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
    let _server = TcpListener::bind(launcher.kafka()).unwrap();
    let mut broker = launcher.spawn().unwrap();
    broker.wait_until_listening(launcher.kafka()).unwrap();
}

/// Without the reservation, dozens of these binds would get one of the ports.
#[test]
fn reserved_ports_are_not_given_to_other_sockets() {
    let ports: Vec<Port> = (0..200).map(|_| Port::reserve().unwrap()).collect();
    let reserved: BTreeSet<&str> = ports.iter().map(Port::address).collect();
    assert_eq!(reserved.len(), ports.len());
    for _ in 0..2000 {
        let other = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        assert!(!reserved.contains(other.to_string().as_str()), "{other}");
    }
}
