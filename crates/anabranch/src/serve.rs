//! `anabranch serve`: starts the broker, says where everything is, and ends it when told to.
//!
//! ```text
//! settings -> logging -> tokio runtime -> Server::start -> the lines at the start
//!                                              |
//!                                    systemd is told as well, if it is there
//!                                              |
//!                 SIGTERM or SIGINT -> Running::shutdown -> exit 0
//!                 a second one      -> exit at once, 128 + signal: as safe as a crash, which is safe
//! ```

use std::io::{self, IsTerminal};

use anabranch_core::elastic::Mode;
use anabranch_server::security::ListenerSecurity;
use anabranch_server::settings::{LogFormat, LogLevel, NamedAddress, Origin, Resolved, Settings};
use anabranch_server::{Config, Durability};
use sd_notify::NotifyState;
use serde::Serialize;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt;

use crate::descriptors;
use crate::failure::{Failure, Outcome, reason};
use crate::log_fields::Escaped;
use crate::output::{self, Format};
use crate::running::{Running, Splitting};
use crate::sourcing::{SettingFlags, Sourcing};

const EXAMPLES: &str = "\
Examples:
  anabranch serve                                            for clients on this machine
  anabranch serve --listen 0.0.0.0:9092 --data /srv/kafka    for clients on the network
  anabranch serve --config /etc/anabranch.toml --set num.partitions=3
  anabranch serve --config config/server.properties          with Kafka's own file
  anabranch serve --upstream 127.0.0.1:9092 --listen 127.0.0.1:9192
                                                             in front of a Kafka on this machine

All settings: `anabranch config list`. Stop with Ctrl-C or SIGTERM; a second one ends it at once.";

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    #[command(flatten)]
    flags: SettingFlags,
    #[command(flatten)]
    sourcing: Sourcing,
    /// Move keys as often as the planner likes, for tests.
    #[arg(long, hide = true)]
    test_without_budgets: bool,
}

/// Threads that serve connections, at least and at most: as many as there are cores. The disk has threads of its own, and
/// decisions are made one at a time.
const WORKERS: (usize, usize) = (2, 16);

/// How long threads may take to end after the server has.
const THREADS_END_TIME: std::time::Duration = std::time::Duration::from_millis(500);

/// Is logged by a build of the profile `dev`.
const UNOPTIMISED: &str = "this build is not optimised, so it is many times slower than a release; \
    for real work or measurements, run `cargo install --locked --path crates/anabranch` in the checkout";

/// What a split can break, for the line of JSON at the start.
const SPLIT_WARNING: &str = "a split of an enabled group gives wrong results in an application that fails the safety \
    checklist; `anabranch group enable GROUP --dry-run` shows it";

pub(crate) fn run(args: &Args, format: Format) -> Outcome {
    let resolved = args.sourcing.resolve(&args.flags)?;
    start_logging(resolved.settings.log_level, resolved.settings.log_format);
    if cfg!(debug_assertions) {
        tracing::warn!("{UNOPTIMISED}");
    }
    for warning in &resolved.warnings {
        tracing::warn!("{warning}");
    }
    for open in resolved.settings.exposures() {
        tracing::warn!("{}; {}", open.problem, open.remedy);
    }
    let cores = std::thread::available_parallelism().map_or(WORKERS.0, usize::from);
    let workers = cores.clamp(WORKERS.0, WORKERS.1);
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(workers)
        .thread_name("anabranch")
        .enable_all()
        .build()
        .map_err(|error| Failure::failed(format!("cannot start threads: {error}")))?;
    let outcome = runtime.block_on(serve(args, &resolved, format));
    // Dropping it would wait for every thread, also for one that a stalled disk never lets go.
    runtime.shutdown_timeout(THREADS_END_TIME);
    outcome
}

async fn serve(args: &Args, resolved: &Resolved, format: Format) -> Outcome {
    let settings = &resolved.settings;
    let mut config = Config {
        http_required: *resolved.origin("http") != Origin::Default,
        lifts_budgets: args.test_without_budgets,
        ..settings.config()
    };
    keep_descriptors(&mut config)?;
    // Before the server starts, so that no moment is left in which a signal would end the process unclean.
    let mut signals =
        Signals::new().map_err(|error| Failure::failed(format!("cannot handle signals: {error}")))?;
    let has_tls =
        config.security.listeners.values().any(|one| one.tls.is_some()) || config.security.http_tls.is_some();
    let mut hangup = has_tls.then(catch_hangup).transpose()?;
    let running = tokio::select! {
        running = Running::start(config, &settings.upstream) => running.map_err(Failure::failed)?,
        // Kafka can take long, and a node has nothing to lose.
        _ = signals.next(), if settings.upstream.is_on() => return Ok(()),
    };
    // Only the start shows whether the broker's own connections have TLS files.
    if hangup.is_none() && running.has_tls_files() {
        hangup = Some(catch_hangup()?);
    }
    let started = Started::new(settings, &running);
    match format {
        Format::Text => output::print(&started.text(settings))?,
        Format::Json => output::print(&format!("{}\n", started.json()))?,
    }
    tokio::spawn(check_names(advertised(settings)));
    tell_manager(&[NotifyState::Ready, NotifyState::Status(&started.status())]);
    let signal = tokio::select! {
        signal = signals.next() => signal,
        never = reload_on(hangup, &running) => match never {},
        failure = running.failed() => return Err(Failure::failed(failure)),
    };
    tell_manager(&[NotifyState::Stopping]);
    tracing::info!("{} received: shutting down; once more ends at once", signal.name);
    tokio::select! {
        ended = running.shutdown() => {
            ended.map_err(Failure::failed)?;
            tracing::info!("shut down cleanly");
            Ok(())
        }
        again = signals.next() => std::process::exit(128 + again.number),
    }
}

/// Keeps SIGHUP from ending the process.
fn catch_hangup() -> Result<Signal, Failure> {
    signal(SignalKind::hangup()).map_err(|error| Failure::failed(format!("cannot handle signals: {error}")))
}

/// Reloads the TLS files at every SIGHUP.
async fn reload_on(mut hangup: Option<Signal>, running: &Running) -> std::convert::Infallible {
    while let Some(signal) = &mut hangup
        && signal.recv().await.is_some()
    {
        running.reload_certificates().await;
    }
    std::future::pending().await
}

/// Leaves the broker the files that it needs itself, however many clients come.
fn keep_descriptors(config: &mut Config) -> Outcome {
    let most = descriptors::raise();
    let wanted = &mut config.limits.connections_max;
    let room = usize::try_from(descriptors::connections(most)).unwrap_or(usize::MAX);
    if room == 0 {
        return Err(Failure::failed(format!(
            "this process may open {} files and sockets, too few for a broker: raise the limit (ulimit -n, LimitNOFILE= of a systemd unit)",
            most.unwrap_or(0)
        )));
    }
    if *wanted > room {
        tracing::warn!(
            "at most {room} connections are accepted, not {wanted} as max.connections allows: this process may open {} files and sockets; raise the limit (ulimit -Hn, LimitNOFILE= of a systemd unit)",
            most.unwrap_or(0)
        );
        *wanted = room;
    }
    Ok(())
}

/// The addresses that clients are told, as they were set.
fn advertised(settings: &Settings) -> Vec<String> {
    let told = settings
        .listen
        .iter()
        .filter_map(|listener| settings.advertised(listener));
    told.map(ToString::to_string).collect()
}

/// Warns of names that nobody can go to, by what this machine knows of names: clients connect, are told such a name, and fail.
async fn check_names(addresses: Vec<String>) {
    for address in addresses {
        if tokio::net::lookup_host(&address).await.is_err() {
            tracing::warn!(
                "clients are told {address}, a name that this machine cannot resolve: if they cannot either, they connect once and then fail; `advertise` sets it"
            );
        }
    }
}

/// Tells the service manager that started this process (`Type=notify`, see sd_notify(3)); nothing where there is none. The
/// broker serves as well untold, so a failure is only worth a warning.
fn tell_manager(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!("cannot tell the service manager: {}", reason(&error));
    }
}

fn start_logging(level: LogLevel, format: LogFormat) {
    let level = match level {
        LogLevel::Error => LevelFilter::ERROR,
        LogLevel::Warn => LevelFilter::WARN,
        LogLevel::Info => LevelFilter::INFO,
        LogLevel::Debug => LevelFilter::DEBUG,
        LogLevel::Trace => LevelFilter::TRACE,
    };
    // The audit log is written at every level, and its lines name their target in text too.
    let layer = |is_audit: bool| {
        let layer = tracing_subscriber::fmt::layer()
            .with_ansi(io::stderr().is_terminal())
            .with_writer(io::stderr);
        let layer = match format {
            LogFormat::Text => layer.with_target(is_audit).fmt_fields(Escaped).boxed(),
            LogFormat::Json => layer.json().boxed(),
        };
        layer.with_filter(match is_audit {
            true => Targets::new().with_target("audit", LevelFilter::INFO),
            false => Targets::new()
                .with_default(level)
                .with_target("audit", LevelFilter::OFF),
        })
    };
    // Without the records of the `log` crate: at trace level an HTTP client dumps what it sends.
    let subscriber = tracing_subscriber::registry().with(vec![layer(false), layer(true)]);
    let _ = tracing::subscriber::set_global_default(subscriber);
}

/// The signals that end the process.
struct Signals {
    terminate: Signal,
    interrupt: Signal,
}

/// A signal that came.
struct Came {
    name: &'static str,
    number: i32,
}

impl Signals {
    fn new() -> io::Result<Signals> {
        Ok(Signals {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    async fn next(&mut self) -> Came {
        tokio::select! {
            _ = self.terminate.recv() => Came { name: "SIGTERM", number: SignalKind::terminate().as_raw_value() },
            _ = self.interrupt.recv() => Came { name: "SIGINT", number: SignalKind::interrupt().as_raw_value() },
        }
    }
}

/// What a broker that has started says about itself.
#[derive(Debug, Serialize)]
struct Started {
    event: &'static str,
    version: &'static str,
    kafka: Vec<Listening>,
    http: Option<String>,
    data: String,
    durability: &'static str,
    pid: u32,
    /// The broker's `elastic.mode`.
    elastic_mode: &'static str,
    /// Whether the broker's `elastic.order` enables the groups that have none of their own.
    enables_all_groups: bool,
    /// What a split can break; absent if the mode is `off`.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<&'static str>,
    /// In upstream mode, the shards that this node owns.
    #[serde(skip_serializing_if = "Option::is_none")]
    owned_shards: Option<Vec<u16>>,
}

#[derive(Debug, Serialize)]
struct Listening {
    address: String,
    /// `None`: each client is told the address that it dialled.
    advertised: Option<String>,
    /// Kafka's name for the security protocol.
    protocol: &'static str,
}

impl Started {
    fn new(settings: &Settings, running: &Running) -> Started {
        let listening =
            |(index, (address, listener)): (usize, (&std::net::SocketAddr, &NamedAddress))| Listening {
                protocol: settings
                    .server
                    .security
                    .listeners
                    .get(&index)
                    .map_or("PLAINTEXT", ListenerSecurity::protocol),
                address: address.to_string(),
                advertised: settings.advertised(listener).map(ToString::to_string),
            };
        let Splitting {
            mode,
            enables_all_groups,
        } = running.splitting();
        Started {
            event: "started",
            version: env!("CARGO_PKG_VERSION"),
            kafka: running
                .addresses()
                .iter()
                .zip(&settings.listen)
                .enumerate()
                .map(listening)
                .collect(),
            http: running.http_address().map(|address| address.to_string()),
            // Whoever reads this later need not know where the process was started.
            data: std::path::absolute(&settings.server.data_dir)
                .unwrap_or_else(|_| settings.server.data_dir.clone())
                .display()
                .to_string(),
            durability: match settings.server.durability {
                Durability::Durable => "durable",
                Durability::Relaxed => "relaxed",
            },
            pid: std::process::id(),
            owned_shards: running.owned_shards(),
            elastic_mode: match mode {
                Mode::Slices => "slices",
                Mode::Queues => "queues",
                Mode::Off => "off",
            },
            enables_all_groups,
            warning: (mode != Mode::Off).then_some(SPLIT_WARNING),
        }
    }

    /// One line for `systemctl status`.
    fn status(&self) -> String {
        let addresses = self.kafka.iter().map(|one| one.address.as_str());
        format!(
            "serving Kafka clients at {}",
            addresses.collect::<Vec<_>>().join(", ")
        )
    }

    fn json(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Returns the lines about splitting.
    fn splitting(&self) -> String {
        let lines: &[&str] = if !self.enables_all_groups {
            &[
                "no group is split until you enable it: anabranch group enable GROUP",
                "To see which lagging groups would gain: anabranch group list",
            ]
        } else if self.warning.is_none() {
            &["off, except for topics and groups with an elastic.mode of their own"]
        } else {
            &[
                "elastic.order enables every group. A split gives wrong results in an application that fails",
                "the safety checklist. To see the list: anabranch group enable GROUP --dry-run",
                "To exempt a group: anabranch group disable GROUP",
            ]
        };
        format!("  splitting   {}\n", lines.join("\n              "))
    }

    /// Returns the lines about where records and state are kept.
    fn storage(&self, settings: &Settings) -> String {
        let Some(owned) = &self.owned_shards else {
            let meaning = match settings.server.durability {
                Durability::Durable => "acknowledged messages are on disk and survive a power cut",
                Durability::Relaxed => {
                    "acknowledged messages survive a crash of the process, not a power cut"
                }
            };
            return format!(
                "  data        {}\n  durability  {}: {meaning}\n",
                self.data, self.durability
            );
        };
        let upstream = &settings.upstream;
        let servers: Vec<String> = upstream.bootstrap.iter().map(ToString::to_string).collect();
        let role = match (upstream.shards, owned.len()) {
            (1, 0) => "standby".to_owned(),
            (1, _) if settings.upstream.spreads => {
                "owner; the nodes of a deployment share its topics and groups".to_owned()
            }
            (1, _) => "owner".to_owned(),
            (shards, count) => {
                format!("owner of {count} of {shards} shards; shard N is each port above plus N")
            }
        };
        format!(
            "  upstream    {}   has the records, and the state in {}\n  role        {role}\n  data        {}   only a cache\n",
            servers.join(","),
            upstream.state_topic(),
            self.data
        )
    }

    fn text(&self, settings: &Settings) -> String {
        let mut text = format!("anabranch {} is ready (pid {})\n", self.version, self.pid);
        for listening in &self.kafka {
            let told = match &listening.advertised {
                Some(address) => format!("clients are told {address}"),
                None => "clients are told the address that they dialled".to_owned(),
            };
            let protocol = match listening.protocol {
                "PLAINTEXT" => String::new(),
                secured => format!("{secured}; "),
            };
            text.push_str(&format!(
                "  kafka       {}   {protocol}{told}\n",
                listening.address
            ));
        }
        if let Some(address) = &self.http {
            text.push_str(&format!(
                "  http        {address}   the console; /api/v1 /metrics /healthz /readyz\n"
            ));
        }
        text.push_str(&self.storage(settings));
        text.push_str(&self.splitting());
        text.push_str("  stop        Ctrl-C or SIGTERM; a second one ends it at once\n");
        text
    }
}
