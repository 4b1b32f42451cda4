//! `anabranch cluster`: which cluster this is, its nodes, and the settings that its broker stores.

mod drain;
mod finalize;

use anabranch_core::node::is_internal;
use anabranch_server::admin::model::DataFormat;
use clap::Subcommand;
use serde::Serialize;

use crate::client::{Admin, AdminUrl, ConfigOwner, Connection, Node};
use crate::failure::{Failure, Outcome};
use crate::output::{self, Format, Table};
use crate::stored_config;

const EXAMPLES: &str = "\
Examples:
  anabranch cluster
  anabranch cluster -b broker.example:9092 --format json
  anabranch cluster config                          the settings of the running broker
  anabranch cluster config elastic.slices.max=8     at most 8 members share a partition
  anabranch cluster config --unset elastic.slices.max
  anabranch cluster drain 2                         move all work off node 2 (upstream mode)
  anabranch cluster undrain 2
  anabranch cluster finalize                        end an upgrade; it cannot be rolled back afterwards";

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES, disable_help_subcommand = true)]
pub(crate) struct Args {
    #[command(flatten)]
    pub(crate) connection: Connection,
    #[command(flatten)]
    pub(crate) admin: AdminUrl,
    #[command(subcommand)]
    command: Option<ClusterCommand>,
}

#[derive(Debug, Subcommand)]
enum ClusterCommand {
    /// Show or change settings of the running broker. A stored value survives restarts and overrides the broker's file and flags.
    Config(stored_config::Changes),
    /// Move all topics and groups off a node in upstream mode. It gets none, also after a restart, until it is undrained.
    Drain(drain::Args),
    /// Let a node get work again: one that is drained, or that the deployment takes for unfit, unreached or crashing.
    Undrain(drain::Args),
    /// End an upgrade: raise the data format to the newest, which new features may need. Older releases cannot run afterwards.
    Finalize,
}

#[derive(Debug, Serialize)]
struct Cluster {
    cluster_id: String,
    controller: Option<i32>,
    nodes: Vec<Node>,
    topics: usize,
    /// The release of Kafka whose protocol the broker says it speaks; brokers from Kafka 4.0 on no longer say.
    protocol: Option<String>,
    /// `None` for Kafka.
    data_format: Option<DataFormat>,
}

pub(crate) fn run(args: &Args, format: Format) -> Outcome {
    match &args.command {
        Some(ClusterCommand::Drain(which)) => return drain::run(&args.admin, which, true, format),
        Some(ClusterCommand::Undrain(which)) => return drain::run(&args.admin, which, false, format),
        Some(ClusterCommand::Finalize) => return finalize::run(&args.admin, format),
        _ => {}
    }
    let admin = Admin::connect(&args.connection)?;
    let (cluster_id, mut nodes, controller) = admin.describe_cluster()?;
    nodes.sort_by_key(|node| node.id);
    let id = controller.or(nodes.first().map(|node| node.id));
    if let Some(ClusterCommand::Config(changes)) = &args.command {
        let id = id.ok_or_else(|| Failure::failed("the cluster reports no broker"))?;
        if nodes.len() > 1 {
            output::say(&format!(
                "the cluster has several brokers; this concerns only broker {id}"
            ));
        }
        return stored_config::run(&admin, ConfigOwner::Broker(id), changes, format);
    }
    let protocol = match id {
        Some(id) => admin.broker_config(id, "inter.broker.protocol.version")?,
        None => None,
    };
    let cluster = Cluster {
        data_format: admin.instance()?.map(|instance| instance.data_format),
        protocol,
        cluster_id,
        controller,
        nodes,
        topics: admin
            .topic_names()?
            .iter()
            .filter(|name| !is_internal(name))
            .count(),
    };
    match format {
        Format::Json => output::print_json(&cluster),
        Format::Text => output::print(&text(&cluster)),
    }
}

fn text(cluster: &Cluster) -> String {
    let mut table = Table::new(&["NODE", "ADDRESS", ""]);
    for node in &cluster.nodes {
        let role = if cluster.controller == Some(node.id) {
            "controller"
        } else {
            ""
        };
        table.row(vec![
            node.id.to_string(),
            format!("{}:{}", node.host, node.port),
            role.to_owned(),
        ]);
    }
    let mut text = format!("Cluster   {}\n", cluster.cluster_id);
    if let Some(protocol) = &cluster.protocol {
        text.push_str(&format!("Protocol  Kafka {protocol}\n"));
    }
    if let Some(format) = cluster.data_format {
        let described = anabranch_core::data_format::describe(format.current, format.supported);
        text.push_str(&format!("Format    {described}\n"));
    }
    text.push_str(&format!("Topics    {}\n\n{}", cluster.topics, table.render()));
    text
}
