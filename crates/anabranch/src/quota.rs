//! `anabranch quota`: lists, sets and deletes client quotas.

use std::collections::BTreeMap;
use std::net::IpAddr;

use anabranch_client::printable;
use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;
use serde_json::json;

use crate::client::{Admin, Connection, Entity};
use crate::failure::{Failure, Outcome};
use crate::output::{self, Format, Table};

const EXAMPLES: &str = "\
Examples:
  anabranch quota set --user billing consumer_byte_rate=10485760
  anabranch quota set --default-user producer_byte_rate=1048576    each user without a quota of its own
  anabranch quota list
  anabranch quota delete --user billing

Quotas: producer_byte_rate and consumer_byte_rate, in bytes a second; request_percentage,
controller_mutation_rate; connection_creation_rate for --ip. The broker rejects those that it lacks.";

type Quotas = BTreeMap<String, f64>;

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES, disable_help_subcommand = true)]
pub(crate) struct Args {
    #[command(flatten)]
    pub(crate) connection: Connection,
    #[command(subcommand)]
    command: QuotaCommand,
}

#[derive(Debug, Subcommand)]
enum QuotaCommand {
    /// List all quotas, or those that name a user, client id or address.
    #[command(visible_alias = "ls")]
    List(Owner),
    /// Set quotas of a user, a client id, a pair of both, or an address.
    Set {
        #[command(flatten)]
        owner: Owner,
        /// The quotas.
        #[arg(required = true, value_name = "QUOTA=VALUE", value_parser = quota)]
        quotas: Vec<(String, f64)>,
    },
    /// Delete quotas.
    Delete {
        #[command(flatten)]
        owner: Owner,
        /// The quotas [default: all that it has].
        #[arg(value_name = "QUOTA")]
        quotas: Vec<String>,
    },
}

#[derive(Debug, clap::Args)]
struct Owner {
    /// A user.
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    user: Option<String>,
    /// Each user that has no quota of its own.
    #[arg(long, conflicts_with = "user")]
    default_user: bool,
    /// A client id.
    #[arg(long, value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    client_id: Option<String>,
    /// Each client id that has no quota of its own.
    #[arg(long, conflicts_with = "client_id")]
    default_client_id: bool,
    /// A client's IP address.
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = ["user", "default_user", "client_id", "default_client_id"])]
    ip: Option<IpAddr>,
    /// Each address that has no quota of its own.
    #[arg(long, conflicts_with_all = ["ip", "user", "default_user", "client_id", "default_client_id"])]
    default_ip: bool,
}

fn quota(text: &str) -> Result<(String, f64), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected QUOTA=VALUE")?;
    let value = value
        .trim()
        .parse()
        .ok()
        .filter(|value: &f64| value.is_finite() && *value > 0.0);
    Ok((
        name.trim().to_owned(),
        value.ok_or("expected a number above 0, without a unit")?,
    ))
}

impl Owner {
    fn entity(&self) -> Entity {
        let parts = [
            ("user", self.user.clone(), self.default_user),
            ("client-id", self.client_id.clone(), self.default_client_id),
            ("ip", self.ip.map(|ip| ip.to_string()), self.default_ip),
        ];
        let named = parts
            .into_iter()
            .filter(|(_, name, is_default)| name.is_some() || *is_default);
        named.map(|(kind, name, _)| (kind.to_owned(), name)).collect()
    }

    fn required(&self) -> Outcome<Entity> {
        Some(self.entity())
            .filter(|entity| !entity.is_empty())
            .ok_or_else(|| {
                Failure::usage("a quota needs a user, a client id or an address")
                    .hint("name it with --user, --client-id or --ip, or their --default- forms")
            })
    }
}

pub(crate) fn run(args: &Args, format: Format) -> Outcome {
    let connect = || Admin::connect(&args.connection);
    let (entity, quotas, done) = match &args.command {
        QuotaCommand::List(owner) => {
            let (wanted, mut all) = (owner.entity(), connect()?.quotas()?);
            all.retain(|entity, _| wanted.iter().all(|(kind, name)| entity.get(kind) == Some(name)));
            return print(&all, format);
        }
        QuotaCommand::Set { owner, quotas } => {
            let (entity, quotas) = (owner.required()?, Quotas::from_iter(quotas.iter().cloned()));
            let changes = quotas.iter().map(|(name, value)| (name.clone(), Some(*value)));
            connect()?.alter_quotas(&entity, &changes.collect())?;
            (entity, quotas, "set")
        }
        QuotaCommand::Delete { owner, quotas } => {
            let entity = owner.required()?;
            let deleted = delete(&connect()?, &entity, quotas)?;
            (entity, deleted, "deleted")
        }
    };
    if format == Format::Text {
        output::say(&format!(
            "{done} {}",
            output::plural(quotas.len() as u64, "quota")
        ));
    }
    print(&BTreeMap::from([(entity, quotas)]), format)
}

/// Deletes the named quotas, or all of the entity, and returns their values.
fn delete(admin: &Admin, entity: &Entity, names: &[String]) -> Outcome<Quotas> {
    let mut quotas = admin.quotas()?.remove(entity).unwrap_or_default();
    let missing = names.iter().find(|name| !quotas.contains_key(*name));
    if missing.is_some() || quotas.is_empty() {
        let name = missing.map(|name| format!(" {name:?}")).unwrap_or_default();
        return Err(
            Failure::not_found(format!("{} has no quota{name}", shown(entity)))
                .hint("`anabranch quota list` shows all quotas"),
        );
    }
    quotas.retain(|name, _| names.is_empty() || names.contains(name));
    admin.alter_quotas(entity, &quotas.keys().map(|name| (name.clone(), None)).collect())?;
    Ok(quotas)
}

fn shown(entity: &Entity) -> String {
    let parts = entity
        .iter()
        .rev()
        .map(|(kind, name)| format!("{kind}={}", name.as_deref().unwrap_or("<default>")));
    printable(&Vec::from_iter(parts).join(" "))
}

fn print(all: &BTreeMap<Entity, Quotas>, format: Format) -> Outcome {
    if format == Format::Json {
        let rows = all
            .iter()
            .map(|(entity, quotas)| json!({"entity": entity, "quotas": quotas}));
        return output::print_json(&Vec::from_iter(rows));
    }
    let mut table = Table::new(&["ENTITY", "QUOTA", "VALUE"]);
    for (entity, quotas) in all {
        for (name, value) in quotas {
            table.row(vec![shown(entity), printable(name), value.to_string()]);
        }
    }
    table.print()
}
