//! `group drill` and `group enable --connector` on the broker's own log. `compat` has the unsafe
//! applications.

use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{JoinHandle, sleep};
use std::time::Duration;

use anabranch_core::cursor::SliceOffset;
use anabranch_peer::{Member, Told};
use anabranch_testkit::{Wait, lengthening, observe};
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord};
use serde_json::{Value, json};

use crate::support::{Broker, Process, Run, program};

const KEYS: i64 = 50;
const DRILL: &str = "group drill billing --yes --step-time 500ms";

fn run(broker: &Broker, line: &str) -> Run {
    broker.run(&Vec::from_iter(line.split(' ')))
}

/// A broker with `elastic.mode=off`, a producer, and the members of the group "billing".
struct Staging {
    broker: Broker,
    /// The offsets that the members have processed, in that order.
    processed: Arc<Mutex<Vec<SliceOffset>>>,
    /// Pauses the producer. Each step of a drill waits for new records, so a drill cannot end meanwhile.
    is_paused: Arc<AtomicBool>,
    is_over: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Staging {
    /// Starts members that commit each offset for which `commits` holds.
    fn start(members: &[&str], commits: fn(SliceOffset) -> bool) -> Self {
        let mut staging = Self {
            broker: Broker::start_with(&["--set", "elastic.mode=off"]),
            processed: Arc::default(),
            is_paused: Arc::default(),
            is_over: Arc::default(),
            threads: Vec::new(),
        };
        // No member subscribes to the second topic.
        run(&staging.broker, "topic create orders former -p 1").expect(0);
        run(
            &staging.broker,
            "group reset billing --topic orders --topic former --to-earliest --execute",
        )
        .expect(0);
        let address = staging.broker.address.clone();
        let producer: BaseProducer = ClientConfig::new()
            .set("bootstrap.servers", &address)
            .create()
            .unwrap();
        let mut keys = (0..KEYS).cycle().map(|key| key.to_string());
        let is_paused = Arc::clone(&staging.is_paused);
        staging.repeat(move || {
            let count = if is_paused.load(Ordering::Relaxed) { 0 } else { 10 };
            for key in keys.by_ref().take(count) {
                producer
                    .send(BaseRecord::to("orders").key(&key).payload("1"))
                    .unwrap();
            }
            producer.poll(Duration::ZERO);
        });
        for id in members {
            let mut member = Member::connect(&address, "billing", "orders", id).unwrap();
            member.beat().unwrap();
            let processed = Arc::clone(&staging.processed);
            staging.repeat(move || {
                let must_revoke = member.beat().unwrap() == Told::GiveUp;
                let read = member.read(20_000, Duration::ZERO, |offset, _| SliceOffset::from_wire(offset));
                for at in read.unwrap() {
                    processed.lock().unwrap().push(at);
                    if commits(at) {
                        member.done(at.to_wire());
                    }
                }
                member.commit().unwrap();
                if must_revoke && member.is_committed() {
                    member.give_up();
                }
            });
        }
        staging
    }

    fn repeat(&mut self, mut work: impl FnMut() + Send + 'static) {
        let is_over = Arc::clone(&self.is_over);
        self.threads.push(std::thread::spawn(move || {
            while !is_over.load(Ordering::Relaxed) {
                work();
                sleep(Duration::from_millis(100));
            }
        }));
    }

    /// Runs a command while a drill that has begun cannot end.
    fn run_during_drill(&self, line: &str) -> Run {
        self.is_paused.store(true, Ordering::Relaxed);
        let done = run(&self.broker, line);
        self.is_paused.store(false, Ordering::Relaxed);
        done
    }

    fn drill(&self, wait: &str, code: i32) -> Value {
        run(&self.broker, &format!("{DRILL} --wait {wait} --format json"))
            .expect(code)
            .json()
    }

    /// Waits until the group reads log offsets under its own settings. It must have had each record once, in
    /// key order.
    fn assert_as_before(&self) {
        Wait::begin("the group to read log offsets again").until(|| {
            let last = *self.processed.lock().unwrap().last().unwrap();
            observe(move || format!("a member processed {last:?}"));
            last.slice().is_none()
        });
        let settings = run(&self.broker, "group config billing --format json")
            .expect(0)
            .json();
        assert!(
            settings
                .as_array()
                .unwrap()
                .iter()
                .all(|row| row["source"] != "group")
        );
        let mut next = Vec::from_iter(0..KEYS);
        for at in self.processed.lock().unwrap().iter() {
            let due = &mut next[(at.offset() % KEYS) as usize];
            assert_eq!(at.offset(), *due);
            *due += KEYS;
        }
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            assert!(thread.join().is_ok() || std::thread::panicking());
        }
    }
}

#[test]
fn a_safe_application_passes_and_sees_keys_overtake_each_other() {
    let staging = Staging::start(&["one", "two"], |_| true);
    let report = staging.drill("60s", 0);
    assert_eq!(report["items_not_exercised"], json!([9, 11, 13]), "{report}");
    staging.assert_as_before();
    let processed = staging.processed.lock().unwrap();
    assert!(
        processed
            .windows(2)
            .any(|pair| pair[1].offset() + KEYS < pair[0].offset())
    );
}

#[test]
fn a_drill_that_is_interrupted_or_killed_leaves_the_group_as_it_was() {
    let staging = Staging::start(&["one", "two"], |_| true);
    for (signal, code) in [("-INT", Some(1)), ("-KILL", None)] {
        let mut command = program();
        command
            .args(DRILL.split(' '))
            .args(["-b", &staging.broker.address]);
        let mut drill = Process::start(command.stdout(Stdio::piped()).stderr(Stdio::piped()));
        let mut lines = drill.lines();
        assert!(
            lines
                .next()
                .unwrap()
                .unwrap()
                .contains("split 1 partition among 2")
        );
        assert!(
            staging
                .run_during_drill(DRILL)
                .expect(1)
                .err
                .contains("another drill")
        );
        drill.signal(signal);
        assert_eq!(drill.end().0.code(), code);
        staging.assert_as_before();
    }
}

#[test]
fn a_change_of_the_groups_settings_ends_its_drill() {
    let staging = Staging::start(&["one", "two"], |_| true);
    let mut command = program();
    command
        .args(DRILL.split(' '))
        .args(["-b", &staging.broker.address]);
    let mut drill = Process::start(command.stdout(Stdio::piped()).stderr(Stdio::piped()));
    let mut lines = drill.lines();
    lines.next();
    staging
        .run_during_drill("group config billing elastic.mode=off")
        .expect(0);
    let (status, said) = drill.end();
    assert!(
        !status.success() && said.contains("settings were changed"),
        "{said}"
    );
    run(&staging.broker, "group config billing --unset elastic.mode").expect(0);
    staging.assert_as_before();
}

#[test]
fn members_that_stop_committing_fail_the_drill() {
    // `--wait` also bounds the split, which must come first.
    let mut reports = lengthening(Duration::from_secs(8)).map(|wait| {
        let staging = Staging::start(&["one", "two"], |at| at.slice().is_none());
        let report = staging.drill(&format!("{}s", wait.as_secs()), 1);
        let text = report.to_string();
        observe(move || text.clone());
        report
    });
    let report = reports
        .find(|report| {
            report["steps"][0]["text"]
                .as_str()
                .unwrap()
                .contains(" to commit in ")
        })
        .unwrap();
    assert_eq!(report["findings"][0]["kind"], "stall", "{report}");
    assert_eq!(report["steps"][1]["result"], "not_run");
}

#[test]
fn a_drill_that_cannot_happen_fails_with_the_reason() {
    let staging = Staging::start(&["one"], |_| true);
    for (arguments, code, words) in [
        ("billing", 2, "--yes confirms"),
        ("billing -y --wait 500ms", 1, "two members; the group has 1"),
        ("absent -y --wait 500ms", 3, "no group \"absent\""),
        ("billing -y --step-time 0s", 2, "from 500ms"),
        ("billing -y --connector S3Sink", 1, "never safe"),
    ] {
        let failed = run(&staging.broker, &format!("group drill {arguments}")).expect(code);
        assert!(failed.err.contains(words), "{arguments}: {}", failed.err);
    }
}

#[test]
fn a_connector_is_stored_only_if_it_is_safe_or_vouched_for() {
    let broker = Broker::start_with(&[]);
    for (arguments, code, words, is_stored) in [
        (
            "io.confluent.connect.s3.S3SinkConnector --vouch",
            1,
            "offsets name its files",
            false,
        ),
        ("ElasticsearchSink", 1, "external.version.header", false),
        ("org.example.Own", 1, " --vouch\n", false),
        ("org.example.Own --dry-run", 0, " --vouch\n", false),
        ("./sink.json --vouch", 2, "connector.class", false),
        ("org.example.Own --vouch", 0, "leaves offsets to the worker", true),
        (
            "io.confluent.connect.jdbc.JdbcSinkConnector",
            0,
            "pk.mode=kafka",
            true,
        ),
    ] {
        let done = run(&broker, &format!("group enable sink --connector {arguments}")).expect(code);
        let said = done.text() + &done.err;
        assert!(said.contains(words), "{arguments}: {said}");
        let settings = run(&broker, "group config sink").expect(0).text();
        assert_eq!(
            settings.contains(arguments.split(' ').next().unwrap()),
            is_stored,
            "{settings}"
        );
    }
}
