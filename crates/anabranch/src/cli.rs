//! The command line as a whole; each command's own arguments stand beside its code.

use clap::builder::styling::{AnsiColor, Style, Styles};
use clap::{Parser, Subcommand};

use crate::client::{AdminUrl, ClientFile, Connection, Early, Invocation};
use crate::failure::{Failure, Outcome};
use crate::output::Format;
use crate::{
    bundle, cluster, config, consume, decisions, demo, directory, doctor, group, health, help, init, produce,
    serve, top, topic,
};

const EXAMPLES: &str = "\
Examples:
  anabranch demo                                             watch a backlog being split
  anabranch advise -b 127.0.0.1:9092                         which groups of your Kafka would gain?
  anabranch serve --upstream 127.0.0.1:9092 --listen 127.0.0.1:9192
                                                             a node in front of that Kafka
  anabranch group enable billing -b 127.0.0.1:9192           let the node split this group
  anabranch group explain billing -b 127.0.0.1:9192          its state, and what helps
  anabranch help upstream                                    these steps, and the way back
  anabranch help start                                       a broker without Kafka

Exit codes: 0 done, 1 failed, 2 wrong usage or settings, 3 not found, 4 no broker reached";

const STYLES: Styles = Styles::styled()
    .header(Style::new().bold())
    .usage(Style::new().bold())
    .literal(AnsiColor::Cyan.on_default())
    .placeholder(Style::new());

#[derive(Debug, Parser)]
#[command(
    name = "anabranch",
    version,
    about,
    styles = STYLES,
    after_help = EXAMPLES,
    infer_subcommands = true,
    disable_help_subcommand = true,
    max_term_width = 100
)]
pub(crate) struct Cli {
    /// How results are printed.
    #[arg(
        long,
        global = true,
        value_enum,
        default_value_t,
        value_name = "text|json",
        hide_possible_values = true,
        help_heading = "Output"
    )]
    pub(crate) format: Format,

    #[command(flatten)]
    early: Early,

    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run the broker: in front of a Kafka cluster, or on its own log.
    Serve(serve::Args),
    /// Write certificates, an administrator and settings for a broker with TLS, logins and ACLs.
    Init(init::Args),
    /// Watch one partition's backlog split among members that join and leave, and check every record.
    Demo(demo::Args),
    /// Estimate what splitting would gain for the groups of any Kafka cluster. Only reads.
    Advise(crate::advise::Args),
    /// Create, list, describe, alter and delete topics.
    Topic(topic::Args),
    /// Send lines, key:value pairs, JSON or CSV to a topic.
    Produce(produce::Args),
    /// Print records of a topic.
    Consume(consume::Args),
    /// List, describe, reset and delete consumer groups; inspect and control their splits.
    Group(group::Args),
    /// List, describe and abort transactions.
    Txn(crate::txn::Args),
    /// List users, set their passwords, and delete them.
    User(crate::user::Args),
    /// List, add and delete ACLs.
    Acl(crate::acl::Args),
    /// List, set and delete client quotas.
    Quota(crate::quota::Args),
    /// Show the planner's decisions and refusals, with their reasons.
    Decisions(decisions::Args),
    /// Watch groups, lag, slices and decisions in the terminal.
    Top(top::Args),
    /// Check this machine, the settings and the connection to the broker.
    Doctor(doctor::Args),
    /// Write an archive for a bug report: settings, groups, decisions, metrics; no records, no secrets.
    Bundle(bundle::Args),
    /// Show the cluster's id and nodes; show and change the running broker's settings; drain a node.
    Cluster(cluster::Args),
    /// Report by the exit code whether a broker serves clients.
    Health(health::Args),
    /// Check a stopped broker's data directory, or a backup: every checksum, no gaps.
    Verify(directory::VerifyArgs),
    /// Copy the data directory of a running broker consistently, and verify the copy.
    Backup(directory::BackupArgs),
    /// Let a broker start although files of its data directory are missing.
    AcceptLoss(directory::AcceptArgs),
    /// Show the versions of Anabranch and of its librdkafka.
    Version,
    /// Show the help of a command, or a page about a task: start, lag, elastic, trouble, ...
    Help(help::Args),
    /// Print a script that completes the command line in a shell.
    Completions(help::CompletionArgs),
    /// Print the manual page, or write the pages of all commands.
    Man(help::ManArgs),
    /// Print the reference page of all commands, in Markdown.
    #[command(hide = true)]
    Reference,
    /// Show, explain and check the broker's settings.
    Config(config::Args),
}

impl Cli {
    /// Gives the command what was said before it.
    ///
    /// # Errors
    /// A broker was named for a command that talks to none.
    pub(crate) fn settled(mut self, matches: &clap::ArgMatches) -> Outcome<Cli> {
        let file = self.command.file_for_http();
        let is_over_http = file.is_some();
        let invocation = Invocation {
            has_flag: matches.subcommand().is_some_and(|(_, command)| {
                command.ids().any(|id| id == "admin")
                    && command.value_source("admin") == Some(clap::parser::ValueSource::CommandLine)
            }),
            is_http_only: is_over_http,
            format: self.format,
        };
        if let Command::Demo(args) = &mut self.command {
            args.complete(&self.early, invocation)?;
            return Ok(self);
        }
        let mut for_http = file
            .filter(|_| self.early.suits_http())
            .map(|file| Connection::of(None, Vec::new(), file));
        match (
            self.command.connection().or(for_http.as_mut()),
            self.early.given(),
        ) {
            (Some(connection), _) => {
                connection.complete(&self.early, &Connection::of_environment())?;
                let connection = connection.clone();
                if let Some(admin) = self.command.admin() {
                    admin.complete(&connection, invocation);
                }
            }
            (None, Some(flag)) if is_over_http => {
                return Err(Failure::usage(format!(
                    "{flag} is for commands that speak the Kafka protocol; this one asks the broker's HTTP listener"
                ))
                .hint("--admin URL names that, for example --admin http://127.0.0.1:9099"));
            }
            (None, Some(flag)) => {
                return Err(
                    Failure::usage(format!("{flag} is for commands that talk to a broker"))
                        .hint("`anabranch serve --help` shows the broker's own flags"),
                );
            }
            (None, None) => {}
        }
        Ok(self)
    }
}

impl Command {
    /// The file flags of a command that asks nothing but a broker's HTTP listener; `None` for the others.
    fn file_for_http(&self) -> Option<ClientFile> {
        match self {
            Command::Decisions(args) => Some(args.file.clone()),
            Command::Top(args) => Some(args.file.clone()),
            Command::Health(args) => Some(args.file.clone()),
            _ => None,
        }
    }

    /// Which HTTP listener the command asks, if any.
    fn admin(&mut self) -> Option<&mut AdminUrl> {
        match self {
            Command::Topic(args) => Some(&mut args.admin),
            Command::Group(args) => Some(&mut args.admin),
            Command::Cluster(args) => Some(&mut args.admin),
            Command::Decisions(args) => Some(&mut args.admin),
            Command::Top(args) => Some(&mut args.admin),
            Command::Health(args) => Some(&mut args.admin),
            Command::Doctor(args) => Some(&mut args.subject.admin),
            Command::Bundle(args) => Some(&mut args.subject.admin),
            _ => None,
        }
    }

    /// Which broker the command talks to; `None` for those that talk to none.
    fn connection(&mut self) -> Option<&mut Connection> {
        match self {
            Command::Topic(args) => Some(&mut args.connection),
            Command::Advise(args) => Some(&mut args.connection),
            Command::Produce(args) => Some(&mut args.connection),
            Command::Consume(args) => Some(&mut args.connection),
            Command::Group(args) => Some(&mut args.connection),
            Command::Txn(args) => Some(&mut args.connection),
            Command::User(args) => Some(&mut args.connection),
            Command::Acl(args) => Some(&mut args.connection),
            Command::Quota(args) => Some(&mut args.connection),
            Command::Cluster(args) => Some(&mut args.connection),
            Command::Doctor(args) => Some(&mut args.subject.connection),
            Command::Bundle(args) => Some(&mut args.subject.connection),
            // The demo's broker is its own unless one is named; decisions come over HTTP.
            Command::Demo(_) | Command::Decisions(_) | Command::Top(_) | Command::Health(_) => None,
            Command::Serve(_)
            | Command::Init(_)
            | Command::Config(_)
            | Command::Version
            | Command::Reference => None,
            Command::Verify(_) | Command::Backup(_) | Command::AcceptLoss(_) => None,
            Command::Help(_) | Command::Completions(_) | Command::Man(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_server::settings::OTHER_VARIABLES;
    use clap::CommandFactory;

    /// clap checks the definitions themselves: no flag twice, no impossible requirement.
    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    /// What a flag may be taken from must not be refused as an unknown setting when a broker is started.
    #[test]
    fn every_variable_of_a_flag_is_known_to_the_settings() {
        fn check(command: &clap::Command, seen: &mut usize) {
            for variable in command.get_arguments().filter_map(clap::Arg::get_env) {
                let variable = variable.to_str().unwrap();
                assert!(OTHER_VARIABLES.contains(&variable), "{variable}");
                *seen += 1;
            }
            command.get_subcommands().for_each(|child| check(child, seen));
        }
        let mut seen = 0;
        check(&Cli::command(), &mut seen);
        assert!(seen > 0);
    }

    /// "invalid digit found in string" helps nobody.
    #[test]
    fn every_flag_that_takes_a_number_says_which() {
        fn check(command: &clap::Command, path: &[String], seen: &mut usize) {
            let path = [path, &[command.get_name().to_owned()]].concat();
            for flag in command.get_arguments().filter_map(clap::Arg::get_long) {
                let line = path.iter().cloned().chain([format!("--{flag}=12x")]);
                let Err(error) = Cli::command().try_get_matches_from(line) else {
                    continue;
                };
                if error.kind() == clap::error::ErrorKind::ValueValidation {
                    let text = error.to_string();
                    assert!(text.contains(": ") && !text.contains("invalid digit"), "{text}");
                    *seen += 1;
                }
            }
            command
                .get_subcommands()
                .for_each(|child| check(child, &path, seen));
        }
        let mut seen = 0;
        check(&Cli::command(), &[], &mut seen);
        assert!(seen > 20, "{seen}");
    }

    /// Every command that a person types has an explanation and fits on a screen's width.
    #[test]
    fn every_command_is_explained() {
        fn check(command: &mut clap::Command) {
            assert!(command.get_about().is_some(), "{}", command.get_name());
            let help = command.render_help().to_string();
            for line in help.lines() {
                assert!(line.chars().count() <= 110, "{}: {line}", command.get_name());
            }
            for child in command.get_subcommands_mut() {
                check(child);
            }
        }
        check(&mut Cli::command().term_width(100));
    }
}
