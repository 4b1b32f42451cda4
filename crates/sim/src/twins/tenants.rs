//! Twins that differ only in `elastic.keepers`, of an application without a loud key.

use anabranch_core::cursor::Fault;

use super::application::{Application, Protocol, Stream};
use super::cases::{burst, group, steady};
use super::input;
use super::run::{Twin, run};
use super::settings::Setting;
use crate::broker::tenants::KEEPERS;
use crate::oracle::tenants::SAME_WITHOUT_LOUD_KEY;
use crate::oracle::{Verdict, Violation};
use crate::rng::Rng;

/// Draws a group in which some partitions or all get a backlog of thousands of keys.
fn application(seed: u64) -> Application {
    let mut rng = Rng::new(seed);
    let members = rng.between(2, 5);
    let partitions = rng.between(1, 4);
    let backlog = Stream {
        partitions: rng.between(1, partitions) as i32,
        ..burst(10.0, rng.between(600, 1_500) as usize, 0.1)
    };
    let streams = vec![steady(partitions as i32, 60.0, 3.0, 0.1), backlog];
    let protocols = [
        Protocol::Eager("range"),
        Protocol::Cooperative,
        Protocol::Consumer("uniform"),
    ];
    Application {
        merge_delay_s: Some(5.0),
        protocol: protocols[rng.index(protocols.len())],
        ..group(seed, members as usize, partitions as i32, streams)
    }
}

/// Checks that the members of both twins see the same at the same times.
pub(crate) fn check_same_without_loud_key(seed: u64, fault: Option<Fault>) -> Verdict {
    let without = Application {
        fault,
        ..application(seed)
    };
    let mut with = without.clone();
    with.settings.push(Setting::new(KEEPERS, "1"));
    let records = input::records(&without);
    let histories = [&without, &with].map(|application| run(application, &records, Twin::Elastic, false));
    let detail = match histories {
        [Ok((without, _)), Ok((with, _))] if without == with => return Ok(()),
        [Ok((without, _)), Ok((with, _))] => {
            format!(
                "revocations {:?} instead of {:?}",
                with.revocations, without.revocations
            )
        }
        [Err(error), _] | [_, Err(error)] => format!("{error:#}"),
    };
    Err(Violation::new(
        SAME_WITHOUT_LOUD_KEY,
        format!("{without}: {detail}"),
    ))
}
