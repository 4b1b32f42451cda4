//! `anabranch acl`: lists, adds and deletes access rules.

use std::collections::BTreeSet;

use anabranch_client::printable;
use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;
use serde::Serialize;

use crate::client::{Admin, ApiError, Connection, Rule, RuleFilter};
use crate::failure::{Failure, Outcome};
use crate::output::{self, Format, Table};

const EXAMPLES: &str = "\
Examples:
  anabranch acl add --user shop --producer --topic orders
  anabranch acl add --user billing --consumer --topic orders --group billing
  anabranch acl add --user team-a --operation all --prefixed --topic a. --group a.
  anabranch acl list --topic orders               also the rules for its prefixes and for *
  anabranch acl delete --user shop --producer --topic orders
  anabranch acl delete --user billing --all       every rule of that user";

/// In a filter, this number matches every value.
const ANY: i8 = 1;

const TOPIC: i8 = 2;
const GROUP: i8 = 3;
const CLUSTER: i8 = 4;
const TRANSACTIONAL_ID: i8 = 5;

/// The pattern type of a filter that selects every rule that applies to a resource.
const MATCH: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;

const READ: i8 = 3;
const WRITE: i8 = 4;
const CREATE: i8 = 5;
const DESCRIBE: i8 = 8;

const DENY: i8 = 2;
const ALLOW: i8 = 3;

/// The names of Kafka's numbers, from 2 on.
const RESOURCE_TYPES: &str = "Topic Group Cluster TransactionalId DelegationToken User";
const PATTERN_TYPES: &str = "Match Literal Prefixed";
const PERMISSIONS: &str = "Deny Allow";
const OPERATIONS: &str = "All Read Write Create Delete Alter Describe ClusterAction DescribeConfigs AlterConfigs \
                          IdempotentWrite CreateTokens DescribeTokens TwoPhaseCommit";

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES, disable_help_subcommand = true)]
pub(crate) struct Args {
    #[command(flatten)]
    pub(crate) connection: Connection,
    #[command(subcommand)]
    command: AclCommand,
}

#[derive(Debug, Subcommand)]
enum AclCommand {
    /// List all rules, or those of the named users and resources.
    #[command(visible_alias = "ls")]
    List(Subject),
    /// Allow or deny operations on resources.
    Add(Rules),
    /// Delete the rules that `add` makes with the same flags.
    Delete {
        #[command(flatten)]
        rules: Rules,
        /// Delete every rule of the named users and resources, whatever it allows or denies.
        #[arg(long, conflicts_with_all = ["operation", "producer", "consumer", "deny", "host"])]
        all: bool,
    },
}

/// Principals and resources.
#[derive(Debug, clap::Args)]
struct Subject {
    /// A user, or * for all; may be given several times, as may each resource.
    #[arg(long, value_name = "NAME", value_parser = user)]
    user: Vec<String>,
    /// A principal in Kafka's form, such as User:CN=billing,O=Example.
    #[arg(long, value_name = "TYPE:NAME", value_parser = principal)]
    principal: Vec<String>,
    /// A topic, or * for all.
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    topic: Vec<String>,
    /// A consumer group, or * for all.
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    group: Vec<String>,
    /// A transactional id, or * for all.
    #[arg(long, value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    transactional_id: Vec<String>,
    /// The cluster.
    #[arg(long)]
    cluster: bool,
    /// The names of the resources are prefixes.
    #[arg(long)]
    prefixed: bool,
}

#[derive(Debug, clap::Args)]
struct Rules {
    #[command(flatten)]
    subject: Subject,
    /// Operations on each resource, with commas: read, write, create, delete, alter, describe, describe-configs,
    /// alter-configs, all, ...
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = operation)]
    operation: Vec<i8>,
    /// What a producer needs: Write, Describe and Create on topics; Write and Describe on transactional ids.
    #[arg(long, requires = "topic")]
    producer: bool,
    /// What a consumer needs: Read and Describe on topics; Read on groups.
    #[arg(long, requires_all = ["topic", "group"])]
    consumer: bool,
    /// Deny the operations. A denial overrides every rule that allows.
    #[arg(long)]
    deny: bool,
    /// Only for clients at this IP address [default: *, all].
    #[arg(long, value_name = "ADDRESS", value_parser = NonEmptyStringValueParser::new())]
    host: Vec<String>,
}

fn user(text: &str) -> Result<String, &'static str> {
    match text {
        "" => Err("expected a name"),
        _ if text.starts_with("User:") => Err("leave out User:, or use --principal"),
        _ => Ok(format!("User:{text}")),
    }
}

fn principal(text: &str) -> Result<String, &'static str> {
    let parts = text
        .split_once(':')
        .filter(|(kind, name)| !kind.is_empty() && !name.is_empty());
    parts
        .map(|_| text.to_owned())
        .ok_or("expected TYPE:NAME, such as User:billing")
}

fn operation(text: &str) -> Result<i8, String> {
    let wanted = text.trim().replace(['-', '_'], "");
    let found = OPERATIONS
        .split(' ')
        .zip(2..)
        .find(|(name, _)| name.eq_ignore_ascii_case(&wanted));
    found
        .map(|(_, number)| number)
        .ok_or_else(|| format!("expected one of {OPERATIONS}"))
}

fn name_of(names: &'static str, number: i8) -> &'static str {
    let found = names.split(' ').zip(2..).find(|(_, one)| *one == number);
    found.map_or("Unknown", |(name, _)| name)
}

impl Subject {
    fn principals(&self) -> Vec<&String> {
        self.user.iter().chain(&self.principal).collect()
    }

    /// Returns the type, the name and the pattern type of each resource.
    fn resources(&self) -> Vec<(i8, &str, i8)> {
        let pattern_type = if self.prefixed { PREFIXED } else { LITERAL };
        let named = [
            (TOPIC, &self.topic),
            (GROUP, &self.group),
            (TRANSACTIONAL_ID, &self.transactional_id),
        ];
        let named = named
            .into_iter()
            .flat_map(|(kind, names)| names.iter().map(move |name| (kind, name.as_str(), pattern_type)));
        named
            .chain(self.cluster.then_some((CLUSTER, "kafka-cluster", LITERAL)))
            .collect()
    }

    /// Returns filters for the rules of these principals and resources. `literal` is the pattern type for a whole name.
    fn filters(&self, literal: i8) -> Vec<RuleFilter> {
        fn or_any<T>(named: Vec<T>) -> Vec<Option<T>> {
            if named.is_empty() {
                vec![None]
            } else {
                named.into_iter().map(Some).collect()
            }
        }
        let mut filters = Vec::new();
        for principal in or_any(self.principals()) {
            filters.extend(or_any(self.resources()).into_iter().map(|resource| RuleFilter {
                resource_type_filter: resource.map_or(ANY, |(kind, ..)| kind),
                resource_name_filter: resource.map(|(_, name, _)| name.to_owned()),
                pattern_type_filter: match resource {
                    Some((.., LITERAL)) => literal,
                    _ if self.prefixed => PREFIXED,
                    _ => ANY,
                },
                principal_filter: principal.cloned(),
                host_filter: None,
                operation: ANY,
                permission_type: ANY,
            }));
        }
        filters
    }
}

impl Rules {
    fn operations(&self, resource_type: i8) -> BTreeSet<i8> {
        let (producing, consuming): (&[i8], &[i8]) = match resource_type {
            TOPIC => (&[WRITE, DESCRIBE, CREATE], &[READ, DESCRIBE]),
            TRANSACTIONAL_ID => (&[WRITE, DESCRIBE], &[]),
            GROUP => (&[], &[READ]),
            _ => (&[], &[]),
        };
        let roles = producing
            .iter()
            .filter(|_| self.producer)
            .chain(consuming.iter().filter(|_| self.consumer));
        roles.chain(&self.operation).copied().collect()
    }

    fn expand(&self) -> Outcome<Vec<Rule>> {
        let (principals, resources) = (self.subject.principals(), self.subject.resources());
        if principals.is_empty() || resources.is_empty() {
            return Err(Failure::usage("a rule needs a user and a resource")
                .hint("name them with --user, and --topic, --group, --transactional-id or --cluster"));
        }
        let every_host = ["*".to_owned()];
        let hosts = if self.host.is_empty() {
            &every_host[..]
        } else {
            &self.host
        };
        let mut rules = BTreeSet::new();
        for (resource_type, name, pattern_type) in resources {
            let (kind, operations) = (
                name_of(RESOURCE_TYPES, resource_type),
                self.operations(resource_type),
            );
            if operations.is_empty() {
                return Err(
                    Failure::usage(format!("no operation is named for the {kind} {name:?}"))
                        .hint("use --operation, --producer or --consumer"),
                );
            }
            for (principal, host) in principals
                .iter()
                .flat_map(|one| hosts.iter().map(move |host| (*one, host)))
            {
                rules.extend(operations.iter().map(|operation| Rule {
                    principal: principal.clone(),
                    resource_type,
                    name: name.to_owned(),
                    pattern_type,
                    operation: *operation,
                    permission: if self.deny { DENY } else { ALLOW },
                    host: host.clone(),
                }));
            }
        }
        Ok(rules.into_iter().collect())
    }

    /// Rejects a `*` that would be taken as a character, so that the rule would match less than it seems to.
    fn check_wildcards(&self) -> Outcome {
        let is_misplaced = |(kind, name, pattern_type): &(i8, &str, i8)| match *name {
            "*" => *pattern_type == PREFIXED,
            _ => *kind == TOPIC && name.contains('*'),
        };
        match self.subject.resources().into_iter().find(is_misplaced) {
            None => Ok(()),
            Some((_, name, _)) => Err(Failure::usage(format!(
                "in {name:?} the * would be a character, not a wildcard"
            ))
            .hint("write * alone for all names, or --prefixed and the prefix without *")),
        }
    }
}

fn exactly(rule: Rule) -> RuleFilter {
    RuleFilter {
        resource_type_filter: rule.resource_type,
        resource_name_filter: Some(rule.name),
        pattern_type_filter: rule.pattern_type,
        principal_filter: Some(rule.principal),
        host_filter: Some(rule.host),
        operation: rule.operation,
        permission_type: rule.permission,
    }
}

pub(crate) fn run(args: &Args, format: Format) -> Outcome {
    let connect = || Admin::connect(&args.connection);
    match &args.command {
        AclCommand::List(subject) => {
            let (admin, mut rules) = (connect()?, BTreeSet::new());
            for filter in subject.filters(MATCH) {
                rules.extend(admin.rules(filter)?);
            }
            print(&rules, format)
        }
        AclCommand::Add(rules) => {
            rules.check_wildcards()?;
            let rules = rules.expand()?;
            report(connect()?.create_rules(&rules)?, ("add", "added"), format)
        }
        AclCommand::Delete { rules, all } => {
            let subject = &rules.subject;
            let filters = match all {
                true if subject.principals().is_empty() && subject.resources().is_empty() => {
                    return Err(Failure::usage("--all needs a user or a resource"));
                }
                true => subject.filters(LITERAL),
                false => rules.expand()?.into_iter().map(exactly).collect(),
            };
            let results = connect()?.delete_rules(filters)?;
            if results.is_empty() {
                return Err(
                    Failure::not_found("there is no such rule").hint("`anabranch acl list` shows all rules")
                );
            }
            report(results, ("delete", "deleted"), format)
        }
    }
}

/// Prints the rules that were changed, and fails if any was not.
fn report(results: Vec<Result<Rule, ApiError>>, (verb, done): (&str, &str), format: Format) -> Outcome {
    let (mut rules, mut failures) = (BTreeSet::new(), Vec::new());
    for result in results {
        match result {
            Ok(rule) => drop(rules.insert(rule)),
            Err(error) => failures.push(error.failure(&format!("{verb} a rule"))),
        }
    }
    if !rules.is_empty() {
        if format == Format::Text {
            output::say(&format!("{done} {}", output::plural(rules.len() as u64, "rule")));
        }
        print(&rules, format)?;
    }
    failures.dedup();
    crate::topic::merge(failures)
}

#[derive(Serialize)]
struct Row<'a> {
    principal: &'a str,
    permission: &'static str,
    operation: &'static str,
    resource_type: &'static str,
    name: &'a str,
    pattern_type: &'static str,
    host: &'a str,
}

fn print(rules: &BTreeSet<Rule>, format: Format) -> Outcome {
    let rows = rules.iter().map(|rule| Row {
        principal: &rule.principal,
        permission: name_of(PERMISSIONS, rule.permission),
        operation: name_of(OPERATIONS, rule.operation),
        resource_type: name_of(RESOURCE_TYPES, rule.resource_type),
        name: &rule.name,
        pattern_type: name_of(PATTERN_TYPES, rule.pattern_type),
        host: &rule.host,
    });
    if format == Format::Json {
        return output::print_json(&Vec::from_iter(rows));
    }
    let mut table = Table::new(&[
        "PRINCIPAL",
        "PERMISSION",
        "OPERATION",
        "RESOURCE",
        "NAME",
        "PATTERN",
        "HOST",
    ]);
    for row in rows {
        let cells = [
            row.principal,
            row.permission,
            row.operation,
            row.resource_type,
            row.name,
            row.pattern_type,
            row.host,
        ];
        table.row(cells.map(printable).to_vec());
    }
    table.print()
}
