//! Commands act on the broker and the record that they are given.

use tempfile::TempDir;

use crate::support::{Process, Run, finish, program, serve};

/// A broker with the records 0 to 4 in topic `t`, of which group `g` has committed one.
struct Server {
    _process: Process,
    _data: TempDir,
    kafka: String,
    http: String,
}

impl Server {
    fn start() -> Server {
        let data = TempDir::new().unwrap();
        let (process, started) = serve(data.path(), &[]);
        let server = Server {
            _process: process,
            _data: data,
            kafka: started["kafka"][0]["address"].as_str().unwrap().to_owned(),
            http: started["http"].as_str().unwrap().to_owned(),
        };
        for line in ["topic create t -p 1", "produce t", "consume t -g g -n 1"] {
            server.run(line).expect(0);
        }
        server
    }

    /// Runs a command line with both addresses of this broker in the environment.
    fn run(&self, line: &str) -> Run {
        run_with_variables(line, &self.kafka, &self.http)
    }

    fn is_paused(&self) -> bool {
        self.run("group explain g --format json").expect(0).json()["elastic"]["paused"] == true
    }
}

fn run_with_variables(line: &str, kafka: &str, http: &str) -> Run {
    let variables = [("ANABRANCH_BOOTSTRAP", kafka), ("ANABRANCH_ADMIN", http)];
    finish(
        program().envs(variables).args(line.split(' ')),
        b"0\n1\n2\n3\n4\n",
    )
}

#[test]
fn no_command_acts_on_another_broker_than_the_one_that_is_named() {
    let (usual, meant) = (Server::start(), Server::start());
    let (kafka, http) = (&meant.kafka, &meant.http);
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), format!("bootstrap.servers={kafka}")).unwrap();
    for line in [
        format!("group pause g -b {kafka}"),
        format!("-b {kafka} group pause g"),
        format!("group pause g -X bootstrap.servers={kafka}"),
        format!("group pause g --command-config {}", file.path().display()),
        format!("group pause g --admin {http}"),
        format!("group --admin {http} pause g"),
    ] {
        usual.run(&line).expect(0);
        assert_eq!((usual.is_paused(), meant.is_paused()), (false, true), "{line}");
        run_with_variables("group resume g", kafka, "").expect(0);
        assert!(!meant.is_paused());
    }
    for line in [
        format!("group pause g -b {kafka} --admin {}", usual.http),
        format!("group delete g --admin {http}"),
        format!("topic delete t --admin {http}"),
        format!("demo --admin {http}"),
    ] {
        usual.run(&line).expect(2);
    }
    run_with_variables("group pause g", kafka, &usual.http).expect(2);
    run_with_variables("health", kafka, "").expect(0);
    let line = format!("group pause g -b {kafka}");
    drop(meant);
    usual.run(&line).expect(4);
    assert!(!usual.is_paused());
}

#[test]
fn commands_take_slice_offsets_and_say_so() {
    let server = Server::start();
    let run = |line: &str, offset: i64| {
        let done = server.run(&format!("{line} {}", (200 << 46) + offset)).expect(0);
        assert!(
            done.err.contains(&format!("the lower 46 bits, is {offset}")),
            "{}",
            done.err
        );
        done.text()
    };
    assert_eq!(run("consume t -n 1 --from", 2), "2\n");
    run("group reset g --topic t --execute --to-offset", 3);
    run("group reset g --topic t --execute --to-offset", 0);
    server.run("group config g elastic.order=key").expect(0);
    run("group skip g t", 2);
    let ahead = format!(
        "group reset g --topic t --execute --to-offset {}",
        (1_i64 << 46) + 4
    );
    assert!(server.run(&ahead).expect(1).err.contains("other slices"));
    assert_eq!(server.run("consume t -g g -n 4").expect(0).text(), "0\n1\n3\n4\n");
}

#[test]
fn a_reset_says_how_many_records_it_skips_and_repeats() {
    let server = Server::start();
    let counts = |target: &str| {
        let plan = server
            .run(&format!("group reset g --topic t {target} --format json"))
            .expect(0)
            .json();
        let step = &plan["partitions"][0];
        assert_eq!(step["is_estimate"], false);
        ["skipped_records", "repeated_records"].map(|name| step[name].as_u64().unwrap())
    };
    assert_eq!([counts("--to-latest"), counts("--to-earliest")], [[4, 0], [0, 1]]);
    // That splits the partition, so the broker counts.
    server.run("group config g elastic.order=key").expect(0);
    server.run("group skip g t 4").expect(0);
    assert_eq!(
        [counts("--to-offset 3"), counts("--to-datetime=-1h")],
        [[2, 0], [0, 1]]
    );
}

#[test]
fn a_record_is_skipped_in_a_group_that_only_kafka_knows() {
    let (kafka, data) = (Server::start(), TempDir::new().unwrap());
    let (_node, started) = serve(data.path(), &["--upstream", &kafka.kafka]);
    let node = started["kafka"][0]["address"].as_str().unwrap();
    for (offset, code) in [(2, 1), (1, 0), (1, 1)] {
        kafka
            .run(&format!("group skip g t:0 {offset} -b {node}"))
            .expect(code);
    }
    assert_eq!(kafka.run("consume t -g g -n 1").expect(0).text(), "2\n");
}
