//! A group with a backlog whose members a test drives, on a broker's own log or at a node.

use std::ops::Range;
use std::thread::{scope, sleep};
use std::time::Duration;

use anabranch_core::cursor::SliceOffset;
use anabranch_peer::{Member, Told};
use anabranch_testkit::Wait;
use serde_json::Value;
use tempfile::TempDir;

use crate::support::{Process, Run, observed, run_with, serve};

pub(crate) const BACKLOG: usize = 2_000;

pub(crate) const IDS: [&str; 3] = ["one", "two", "three"];

/// A group `g` of three members with a backlog in `jobs`. The members read only when the test lets them.
pub(crate) struct Incident {
    /// Where the members and the commands connect.
    pub(crate) broker: String,
    /// Where the records are written.
    pub(crate) kafka: String,
    pub(crate) http: String,
    pub(crate) members: Vec<Member>,
    /// The offsets and values that each member has fetched, and not processed.
    fetched: [Vec<(i64, usize)>; 3],
    /// Whether members fetch also while they process nothing. Otherwise the broker takes them to have paused.
    pub(crate) prefetches: bool,
    /// How many more records each member processes.
    pub(crate) allowances: [usize; 3],
    /// The log offset from which all records fail.
    pub(crate) fails_from: Option<i64>,
    /// Whether the record with a value fails.
    pub(crate) fails: fn(usize) -> bool,
    /// Whether a member seeks back to a record that has failed. Otherwise it keeps the record, and fetches on.
    pub(crate) seeks_back: bool,
    /// The values that the members have processed, in that order.
    pub(crate) processed: Vec<usize>,
    _brokers: Vec<Process>,
    _data: TempDir,
}

fn address(started: &Value) -> String {
    started["kafka"][0]["address"].as_str().unwrap().to_owned()
}

pub(crate) fn cli(broker: &str, line: &str, input: &str) -> Run {
    run_with(
        &Vec::from_iter(line.split(' ').chain(["-b", broker])),
        input.as_bytes(),
    )
}

impl Incident {
    pub(crate) fn start(at_node: bool) -> Self {
        let data = TempDir::new().unwrap();
        let (process, mut started) = serve(
            &data.path().join("log"),
            &[
                "--set",
                "elastic.mode=off",
                "--set",
                "log.retention.check.interval.ms=1000",
            ],
        );
        let mut brokers = vec![process];
        let kafka = address(&started);
        if at_node {
            let flags = ["--upstream", &kafka, "--set", "elastic.mode=off"];
            let node = serve(&data.path().join("node"), &flags);
            brokers.insert(0, node.0);
            started = node.1;
        }
        let broker = address(&started);
        cli(&kafka, "topic create jobs -p 1", "").expect(0);
        cli(&kafka, "group reset g --topic jobs --to-earliest --execute", "").expect(0);
        let members = IDS.map(|id| Member::connect(&broker, "g", "jobs", id).unwrap());
        let mut incident = Self {
            broker,
            kafka,
            http: started["http"].as_str().unwrap().to_owned(),
            members: members.into(),
            fetched: Default::default(),
            prefetches: false,
            allowances: [usize::MAX; 3],
            fails_from: None,
            fails: |_| false,
            seeks_back: false,
            processed: Vec::new(),
            _brokers: brokers,
            _data: data,
        };
        incident.produce(0..1);
        incident.work_until("the first record", |_| true, |incident| incident.processed == [0]);
        incident.work_until(
            "three members",
            |_| false,
            |incident| incident.get("groups/g")["members"].as_array().map(Vec::len) == Some(3),
        );
        incident.produce(1..BACKLOG + 1);
        incident
    }

    pub(crate) fn produce(&self, values: Range<usize>) {
        let lines = String::from_iter(values.map(|value| format!("k{}:{value}\n", value % 100)));
        cli(&self.kafka, "produce jobs --input kv", &lines).expect(0);
    }

    /// Runs a command, while the members follow their assignments and read nothing.
    pub(crate) fn run(&mut self, line: &str) -> Run {
        let broker = self.broker.clone();
        scope(|scope| {
            let command = scope.spawn(|| cli(&broker, line, ""));
            self.work_until(line, |_| false, |_| command.is_finished());
            command.join().unwrap()
        })
    }

    /// Lets the members follow their assignments until a condition holds. Only those whose id `works` read records.
    pub(crate) fn work_until(
        &mut self,
        what: &str,
        works: impl Fn(&str) -> bool,
        is_reached: impl Fn(&Self) -> bool,
    ) {
        let wait = Wait::begin(what).within(Duration::from_secs(300));
        while !is_reached(self) {
            wait.check();
            let members = self.members.iter_mut().zip(&mut self.allowances);
            for (((member, allowance), fetched), id) in members.zip(&mut self.fetched).zip(IDS) {
                let must_revoke = member.beat().unwrap() == Told::GiveUp;
                if !member.has_begun() {
                    fetched.clear();
                }
                if works(id) || self.prefetches {
                    let read = member.read(1 << 20, Duration::from_millis(10), |offset, record| {
                        let value = String::from_utf8_lossy(record.value?).parse::<usize>().unwrap();
                        Some((offset, value))
                    });
                    fetched.extend(read.unwrap());
                }
                if works(id) && member.has_begun() {
                    let succeeds = |offset: i64| {
                        let at = SliceOffset::from_wire(offset).map_or(offset, SliceOffset::offset);
                        self.fails_from.is_none_or(|from| at < from)
                    };
                    let good = fetched
                        .iter()
                        .take_while(|(offset, value)| succeeds(*offset) && !(self.fails)(*value));
                    let count = good.take(*allowance).count();
                    *allowance -= count;
                    for (offset, value) in fetched.drain(..count) {
                        member.done(offset);
                        self.processed.push(value);
                    }
                    if let Some((offset, _)) = fetched.first().filter(|_| self.seeks_back) {
                        member.seek(*offset);
                        fetched.clear();
                    }
                }
                member.commit().unwrap();
                if must_revoke && member.is_committed() {
                    member.give_up();
                }
            }
            sleep(Duration::from_millis(50));
        }
    }

    pub(crate) fn request(&self, path: &str, body: Option<&str>) -> (u16, String) {
        let config = ureq::Agent::config_builder()
            .proxy(None)
            .http_status_as_error(false);
        let agent = ureq::Agent::new_with_config(config.build());
        let url = format!("http://{}/{path}", self.http);
        let mut response = match body {
            Some(body) => agent.post(url).content_type("application/json").send(body),
            None => agent.get(url).call(),
        }
        .unwrap();
        let text = response.body_mut().read_to_string().unwrap();
        (response.status().as_u16(), observed(path, text))
    }

    pub(crate) fn get(&self, route: &str) -> Value {
        serde_json::from_str(&self.request(&format!("api/v1/{route}"), None).1).unwrap()
    }

    /// Returns the value of a series of the group; `None` if it is absent.
    pub(crate) fn metric(&self, name: &str) -> Option<f64> {
        let (_, page) = self.request("metrics", None);
        let start = format!("{name}{{consumergroup=\"g\"");
        let line = page.lines().find(|line| line.starts_with(&start))?;
        line.rsplit(' ').next()?.parse().ok()
    }
}

#[track_caller]
pub(crate) fn has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in {text}");
}
