//! The `anabranch` program: the broker, and commands to talk to any Kafka broker.
//!
//! ```text
//! cli  ->  serve      settings -> anabranch_server, signals, the lines at the start
//!      ->  config     the table of settings, explained
//!      ->  demo       a broker, a backlog, members that come and go, and a check of every record
//!      ->  topic, group, txn, user, acl, quota, cluster  ->  client::Admin  ->  any Kafka broker
//!      ->  advise     what splitting would gain for the groups of any Kafka cluster
//!      ->  produce, consume       ->  librdkafka  ->  any Kafka broker
//!      ->  doctor, bundle         what is wrong here, and what to send to somebody who is to help
//!      ->  verify, backup, accept-loss  ->  the files of a data directory
//!      ->  help                   pages, completions of shells, manual
//!      ->  group, decisions, top  ->  client::AdminApi  ->  the HTTP listener of an Anabranch broker
//!
//! every command -> Outcome<()>: what it prints went to standard output, a Failure goes to standard error
//! ```
//!
//! The client commands use nothing of the server: they are an ordinary client of an ordinary broker.

mod acl;
mod advise;
mod ambiguous;
mod bundle;
mod checklist;
mod cli;
mod client;
mod cluster;
mod config;
mod consume;
mod data_contents;
mod decisions;
mod demo;
mod descriptors;
mod directory;
mod doctor;
mod evidence;
mod failure;
mod group;
mod health;
mod help;
mod init;
mod interrupt;
mod log_fields;
mod names;
mod number;
mod output;
mod produce;
mod programs;
mod quota;
mod record;
mod reference;
mod running;
mod serve;
mod sourcing;
mod stored_config;
mod table;
mod text;
mod time;
mod top;
mod topic;
mod txn;
mod usage;
mod user;
mod version;

use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches};

use crate::cli::{Cli, Command};
use crate::failure::Outcome;

/// Any thread can fill a cache. With glibc's allocator, what one has freed is of no use to those of other arenas.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let parsed = help::command_groups::parser(std::env::args_os()).try_get_matches();
    let (cli, matches) = match parsed.and_then(|matches| Ok((Cli::from_arg_matches(&matches)?, matches))) {
        Ok(parsed) => parsed,
        Err(error) => return usage::refuse(&error),
    };
    let format = cli.format;
    for note in ambiguous::notes(&Cli::command(), &matches) {
        output::note(&note, format);
    }
    match cli.settled(&matches).and_then(|cli| run(&cli)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) if failure.quiet => ExitCode::SUCCESS,
        Err(failure) => {
            output::report(&failure, format);
            ExitCode::from(failure.exit as u8)
        }
    }
}

fn run(cli: &Cli) -> Outcome {
    match &cli.command {
        Command::Serve(args) => serve::run(args, cli.format),
        Command::Advise(args) => advise::run(args, cli.format),
        Command::Init(args) => init::run(args, cli.format),
        Command::Config(args) => config::run(args, cli.format),
        Command::Topic(args) => topic::run(args, cli.format),
        Command::Produce(args) => produce::run(args, cli.format),
        Command::Consume(args) => consume::run(args, cli.format),
        Command::Group(args) => group::run(args, cli.format),
        Command::Txn(args) => txn::run(args, cli.format),
        Command::User(args) => user::run(args, cli.format),
        Command::Acl(args) => acl::run(args, cli.format),
        Command::Quota(args) => quota::run(args, cli.format),
        Command::Demo(args) => demo::run(args, cli.format),
        Command::Decisions(args) => decisions::run(args, cli.format),
        Command::Top(args) => top::run(args, cli.format),
        Command::Cluster(args) => cluster::run(args, cli.format),
        Command::Doctor(args) => doctor::run(args, cli.format),
        Command::Bundle(args) => bundle::run(args, cli.format),
        Command::Verify(args) => directory::verify(args, cli.format),
        Command::Backup(args) => directory::backup(args, cli.format),
        Command::AcceptLoss(args) => directory::accept_loss(args, cli.format),
        Command::Help(args) => help::run(args),
        Command::Completions(args) => help::completions(args),
        Command::Man(args) => help::manual(args),
        Command::Health(args) => health::run(args, cli.format),
        Command::Version => version::run(cli.format),
        Command::Reference => output::print(&reference::page()),
    }
}
