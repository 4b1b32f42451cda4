//! `anabranch group reset --key`. The broker plans it and carries it out, since Kafka's offsets cannot name a key.

use std::collections::BTreeMap;

use anabranch_core::key_text;
use anabranch_server::admin::model::{KeyResetOrder, ResetTo};

use super::{Args, Step, Target, parse_topic, print_plan};
use crate::client::AdminUrl;
use crate::failure::Outcome;
use crate::group::waiting::unless_rejected;
use crate::output::{self, Format};

pub(super) fn run(url: &AdminUrl, args: &Args, key: &str, target: Target, format: Format) -> Outcome {
    let mut topics = BTreeMap::<String, Option<Vec<i32>>>::new();
    for text in &args.topics {
        let (topic, partitions) = parse_topic(text)?;
        let listed = topics.entry(topic).or_insert_with(|| Some(Vec::new()));
        *listed = listed
            .take()
            .zip(partitions)
            .map(|(listed, more)| [listed, more].concat());
    }
    let order = KeyResetOrder {
        key: key_text::word(&key_text::parse(key)),
        topics: (!topics.is_empty()).then_some(topics),
        to: match target {
            Target::Earliest => ResetTo::Earliest,
            Target::Latest => ResetTo::Latest,
            Target::Offset(offset) => ResetTo::Offset(offset),
            Target::Time(ms) => ResetTo::TimeMs(ms),
            Target::Shift(by) => ResetTo::ShiftBy(by),
        },
        execute: args.execute,
    };
    let response = url.open()?.reset_key(&args.group, &order);
    let reset = if args.execute {
        response.map_err(unless_rejected)?
    } else {
        response?
    };
    let steps = Vec::from_iter(reset.steps.into_iter().map(|planned| Step {
        group: args.group.clone(),
        topic: planned.topic,
        partition: planned.step.partition,
        new_offset: planned.step.new_offset,
        current_offset: planned.step.current,
        skipped_records: planned.step.skipped_records,
        repeated_records: planned.step.repeated_records,
        is_estimate: planned.step.is_estimate,
    }));
    print_plan(&steps, args, target, format)?;
    if args.execute {
        output::note(
            "the key stays suspended until `anabranch group continue` names it",
            format,
        );
    }
    Ok(())
}
