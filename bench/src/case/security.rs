//! What security costs: X1 produces and consumes over TLS, X2 produces under 10,000 ACLs.

use std::fs;
use std::time::Duration;

use anabranch_testkit::Port;
use anyhow::{Result, ensure};

use super::throughput::{prepare_page_cache, with_topic};
use super::{Numbers, Scale, median_ratio};
use crate::broker::Contender::{Durable, KafkaStock};
use crate::broker::{Broker, Contender, Extras, Places};
use crate::drive::admin::Admin;
use crate::drive::consume;
use crate::drive::produce::{self, Load};
use crate::drive::tls::Tls;
use crate::health::{self, Watch};
use crate::table::{Against, Row, row};

const TOPIC: &str = "team-0042.orders";
const CLOSED_TOPIC: &str = "team-0043.orders";
const TEAMS: usize = 2_500;
/// Pairs of slices in which the brokers of X2 are compared. They are many, since the target is smaller than the noise of one.
const PAIRS: u32 = 21;
const READ_MAX: Duration = Duration::from_secs(600);

pub(crate) const ROWS: &[Row] = &[
    row(
        "X1",
        "produce over TLS, MB/s",
        "x1_produce.mb_s",
        Durable,
        Against::AtLeast(KafkaStock, 1.5),
    ),
    row(
        "X1",
        "consume over TLS, MB/s",
        "x1_consume.mb_s",
        Durable,
        Against::AtLeast(KafkaStock, 1.5),
    ),
    row(
        "X2",
        "10,000 ACLs to none, P1's load",
        "x2_bulk.to_none",
        Durable,
        Against::AbsoluteAtLeast(0.97),
    ),
    row(
        "X2",
        "10,000 ACLs to none, P5's load",
        "x2_lone.to_none",
        Durable,
        Against::AbsoluteAtLeast(0.97),
    ),
];

/// X1: P1's load over TLS, and then one reader of all that it has written.
pub(crate) fn tls(contender: Contender, places: &Places, scale: Scale, numbers: &mut Numbers) -> Result<()> {
    let ((tls, store), port) = (Tls::generate()?, Port::reserve()?);
    let file = places.work.join("broker.pem");
    fs::write(&file, store)?;
    let file = file.to_string_lossy();
    let extras = Extras {
        tls_address: Some(port.address()),
        settings: &[("ssl.keystore.type", "PEM"), ("ssl.keystore.location", &file)],
        ..Extras::default()
    };
    let broker = Broker::fresh_with(contender, places, extras)?;
    let measure = |topic: &str, seconds: u64, numbers: &mut Numbers| {
        let load = Load {
            tls: Some(tls.clone()),
            ..Load::bulk(Duration::from_secs(1), Duration::from_secs(seconds))
        };
        with_topic(&broker, topic, 1, |admin| {
            let mut note = |name: &str, bytes: u64, seconds: f64, cpu_before: f64| {
                let (gb, cpu) = (bytes as f64 / 1e9, broker.cpu_seconds() - cpu_before);
                numbers.insert(format!("x1_{name}.mb_s"), gb * 1e3 / seconds);
                numbers.insert(format!("x1_{name}.cpu_s_per_gb"), cpu / gb);
            };
            prepare_page_cache(&broker);
            let (mut before, watch) = (0.0, Watch::begin(&broker));
            let written = produce::run(port.address(), topic, &load, || before = broker.cpu_seconds())?;
            note("produce", written.bytes, written.seconds, before);
            let (end, before) = (admin.end_offset(topic, 0)?, broker.cpu_seconds());
            let read = consume::catch_up(port.address(), Some(&tls), topic, &[end], READ_MAX)?;
            note("consume", read.bytes, read.seconds, before);
            let vitals = watch.end();
            if contender.is_kafka() {
                vitals.note("x1_consume", numbers);
            }
            Ok(vitals)
        })
    };
    measure("warm-up", scale.warm_up_seconds.max(1), &mut Numbers::new())?;
    health::measure(&broker, scale, "x1_produce", numbers, |topic, numbers| {
        measure(topic, scale.load_seconds, numbers)
    })
}

/// Returns the four rules of a team. The driver is anonymous, and has one rule: the prefix of [`TOPIC`].
fn rules_of(team: usize) -> [(String, bool, String); 4] {
    let prefix = format!("team-{team:04}.");
    let owner = match TOPIC.starts_with(&prefix) {
        true => "User:ANONYMOUS".to_owned(),
        false => format!("User:team-{team}"),
    };
    [
        (format!("{prefix}orders"), false, format!("User:billing-{team}")),
        (format!("{prefix}events"), false, format!("User:billing-{team}")),
        // Some patterns have very many principals.
        ("team-".to_owned(), true, format!("User:operator-{team}")),
        (prefix, true, owner),
    ]
}

/// X2: the same loads on a broker with ACLs and on one without, in turns.
pub(crate) fn acls(places: &Places, scale: Scale, numbers: &mut Numbers) -> Result<()> {
    let extras = Extras {
        settings: &[
            ("authorizer.class.name", "StandardAuthorizer"),
            // So that the driver may create rules. Its topic has some, so this does not open it.
            ("allow.everyone.if.no.acl.found", "true"),
        ],
        ..Extras::default()
    };
    let with = Broker::fresh_with(Durable, places, extras)?;
    let beside = Places {
        work: places.work.join("beside"),
        ..places.clone()
    };
    let without = Broker::fresh(Durable, &beside, None)?;
    let mut admin = Admin::connect(&with.address)?;
    admin.create_topic(CLOSED_TOPIC, 1, &[])?;
    let rules: Vec<_> = (0..TEAMS).flat_map(rules_of).collect();
    rules
        .chunks(1_000)
        .try_for_each(|some| admin.allow_topics(some))?;
    ensure!(
        admin.end_offset(CLOSED_TOPIC, 0).is_err(),
        "the ACLs have no effect"
    );
    for broker in [&with, &without] {
        Admin::connect(&broker.address)?.create_topic(TOPIC, 1, &[])?;
    }

    let slice = Duration::from_secs(scale.load_seconds) / 8;
    let bulk = Load::bulk(slice / 4, slice);
    for (name, load) in [("lone", bulk.clone().lone()), ("bulk", bulk)] {
        let rate =
            |broker: &Broker, _| Ok(produce::run(&broker.address, TOPIC, &load, || ())?.records_per_second());
        numbers.insert(
            format!("x2_{name}.to_none"),
            median_ratio(PAIRS, (&with, &without), rate)?,
        );
    }
    drop(without);
    Ok(fs::remove_dir_all(&beside.work)?)
}
