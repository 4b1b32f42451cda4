//! `anabranch cluster drain` and `undrain`.

use std::time::{Duration, Instant};

use anabranch_server::admin::model::{Cluster, ClusterNode};
use serde_json::json;

use crate::client::AdminUrl;
use crate::failure::{Failure, Outcome};
use crate::output::{self, Format};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The node's id, or its Kafka address as HOST:PORT.
    node: String,
    /// How long to wait until the node has followed. It goes on afterwards.
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = crate::time::parse_duration_ms)]
    wait: u64,
}

fn id_of(cluster: &Cluster, node: &str) -> Outcome<i32> {
    let named = cluster.nodes.iter().find(|one| one.kafka == node);
    named.map(|one| one.id).or(node.parse().ok()).ok_or_else(|| {
        let all = Vec::from_iter(
            cluster
                .nodes
                .iter()
                .map(|one| format!("{} at {}", one.id, one.kafka)),
        );
        Failure::not_found(format!("no node has the address {node:?}"))
            .hint(format!("the nodes are {}", all.join(", ")))
    })
}

/// Returns what a node has yet to do.
fn remaining(cluster: &Cluster, node: &ClusterNode, is_drained: bool) -> Option<String> {
    if !is_drained {
        return node
            .reason
            .as_ref()
            .map(|why| format!("still takes no work: {why}"));
    }
    let own = || {
        cluster
            .shards
            .iter()
            .filter(|one| node.shards.contains(&one.shard))
    };
    let topics: usize = own().filter_map(|one| one.topics).sum();
    let groups: usize = own().filter_map(|one| one.groups).sum();
    let (is_empty, count) = (topics + groups == 0, |count: usize, one| {
        output::plural(count as u64, one)
    });
    (!is_empty || node.hindrance.is_none()).then(|| {
        format!(
            "still has {} and {}",
            count(topics, "topic"),
            count(groups, "group")
        )
    })
}

pub(super) fn run(url: &AdminUrl, args: &Args, is_drained: bool, format: Format) -> Outcome {
    let api = url.open()?;
    let id = id_of(&api.cluster()?, &args.node)?;
    let (mut cluster, began) = (api.set_drained(id, is_drained)?, Instant::now());
    while let Some(node) = cluster.nodes.iter().find(|one| one.id == id)
        && let Some(left) = remaining(&cluster, node, is_drained)
    {
        if began.elapsed() >= Duration::from_millis(args.wait) {
            return Err(Failure::failed(format!("node {id} {left}"))
                .hint("the change is stored; the same command waits for it again"));
        }
        std::thread::sleep(POLL_INTERVAL);
        cluster = api.cluster()?;
    }
    match (format, is_drained) {
        (Format::Json, _) => output::print_json(&json!({ "node": id, "drained": is_drained })),
        (Format::Text, true) => output::print(&format!(
            "Node {id} is drained. It gets no work until `anabranch cluster undrain {id}`.\n"
        )),
        (Format::Text, false) => output::print(&format!("Node {id} takes work again.\n")),
    }
}
