//! Writes what an administrator of Kafka must do as commands of Kafka's own tools.

use anabranch_client::{Address, Config, Credentials};
use anabranch_core::security::Operation;
use anabranch_upstream::journal::{Remedy, setting_list};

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
