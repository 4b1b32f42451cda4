//! Writes what an administrator of Kafka must do as commands of Kafka's own tools.

use anabranch_client::{Address, Config, Credentials};
use anabranch_core::security::Operation;
use anabranch_upstream::journal::{Remedy, setting_list};
use anabranch_wire::msg::MetadataResponse;
use anabranch_wire::msg::metadata::MetadataResponseBroker;
use serde_json::json;

/// The commands so far.
pub(super) struct Commands {
    bootstrap: String,
    principal: String,
    pub(super) lines: Vec<String>,
}

impl Commands {
    pub(super) fn new(bootstrap: &Address, account: &Config) -> Self {
        let user = match &account.credentials {
            Some(Credentials::Password { user, .. }) => user,
            // Kafka derives the name from a token or a certificate by rules of its own.
            _ if super::config::has_identity(account) => "SERVICE_ACCOUNT",
            _ => "ANONYMOUS",
        };
        Self {
            bootstrap: quoted(&bootstrap.to_string()),
            principal: quoted(&format!("User:{user}")),
            lines: Vec::new(),
        }
    }

    fn push(&mut self, tool: &str, arguments: &str) {
        let bootstrap = &self.bootstrap;
        self.lines.push(format!(
            "{tool} --bootstrap-server {bootstrap} --command-config admin.properties {arguments}"
        ));
    }

    /// Allows the service account operations on a `topic` or a `group`.
    pub(super) fn allow(&mut self, operations: &[Operation], kind: &str, name: &str) {
        let operations = String::from_iter(operations.iter().map(|one| format!(" --operation {one:?}")));
        let arguments = format!(
            "--add --allow-principal {}{operations} --{kind} {}",
            self.principal,
            quoted(name)
        );
        self.push("kafka-acls.sh", &arguments);
    }

    /// Gives each partition of the described topic three replicas, or one on every broker.
    pub(super) fn add_replicas(&mut self, topic: &str, described: &MetadataResponse) {
        let partitions = described.topics.iter().flat_map(|topic| &topic.partitions);
        let plan = Vec::from_iter(partitions.enumerate().map(|(turn, partition)| {
            let replicas = with_more_replicas(&partition.replica_nodes, &described.brokers, turn);
            json!({"topic": topic, "partition": partition.partition_index, "replicas": replicas})
        }));
        let plan = json!({"version": 1, "partitions": plan}).to_string();
        let file = quoted(&format!("{topic}.json"));
        self.lines.push(format!("echo {} > {file}", quoted(&plan)));
        let arguments = format!("--execute --additional --reassignment-json-file {file}");
        self.push("kafka-reassign-partitions.sh", &arguments);
        if described.brokers.len() > 2 {
            // No node starts on three replicas without it.
            let configs = [("min.insync.replicas".to_owned(), "2".to_owned())];
            self.apply(&Remedy::Configure(configs.into()), topic);
        }
    }

    pub(super) fn apply(&mut self, remedy: &Remedy, topic: &str) {
        let topic = quoted(topic);
        match remedy {
            Remedy::Create(new, _) => {
                let configs = String::from_iter(
                    new.configs
                        .iter()
                        .map(|(key, value)| format!(" --config {key}={value}")),
                );
                let size = format!(
                    "--partitions {} --replication-factor {}",
                    new.partitions, new.replicas
                );
                self.push(
                    "kafka-topics.sh",
                    &format!("--create --topic {topic} {size}{configs}"),
                );
            }
            Remedy::AddPartitions { needed, .. } => {
                self.push(
                    "kafka-topics.sh",
                    &format!("--alter --topic {topic} --partitions {needed}"),
                );
            }
            Remedy::Configure(configs) => {
                let configs = setting_list(configs);
                self.push(
                    "kafka-configs.sh",
                    &format!("--alter --topic {topic} --add-config {configs}"),
                );
            }
        }
    }
}

/// Adds brokers to `replicas` until it has three, those of another rack first. `turn` spreads the partitions over them.
fn with_more_replicas(replicas: &[i32], brokers: &[MetadataResponseBroker], turn: usize) -> Vec<i32> {
    let mut replicas = replicas.to_vec();
    while replicas.len() < 3 {
        let has_replica = |broker: &&MetadataResponseBroker| replicas.contains(&broker.node_id);
        let racks = Vec::from_iter(brokers.iter().filter(has_replica).map(|broker| &broker.rack));
        let candidates = brokers.iter().cycle().skip(turn).take(brokers.len());
        let free = candidates.filter(|broker| !has_replica(broker));
        let Some(next) = free.min_by_key(|broker| racks.contains(&&broker.rack)) else {
            break;
        };
        replicas.push(next.node_id);
    }
    replicas
}

/// Quotes a word for a POSIX shell if it needs that.
fn quoted(word: &str) -> String {
    if word
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || "._-:".contains(c))
    {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn further_replicas_go_to_other_racks() {
        let broker = |(node_id, rack): (i32, &str)| MetadataResponseBroker {
            node_id,
            rack: Some(rack.to_owned()),
            ..Default::default()
        };
        let brokers = [(1, "a"), (2, "a"), (3, "b"), (4, "b"), (5, "c")].map(broker);
        assert_eq!(with_more_replicas(&[2], &brokers, 0), [2, 3, 5]);
        assert_eq!(with_more_replicas(&[2], &brokers, 3), [2, 4, 5]);
        assert_eq!(with_more_replicas(&[2], &brokers[..2], 0), [2, 1]);
    }
}
