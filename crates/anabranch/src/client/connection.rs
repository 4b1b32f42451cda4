//! Which broker, how long to wait for it, and with which properties.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anabranch_client::{Address, Config, Credentials};
use anabranch_server::settings::BOOTSTRAP_VARIABLE;
use rdkafka::ClientConfig;
use regex::Regex;

use super::properties::{BOOTSTRAP, HIDDEN_TOPICS, Properties, Property};
use super::{ClientFile, tunnel};
use crate::failure::{Failure, Outcome};
use crate::output;

/// Under librdkafka's own name the broker takes it for JavaScript, and gives it small slice ids only.
const LIBRDKAFKA_NAME: &str = "anabranch-librdkafka";

/// The broker if nobody names one.
const BOOTSTRAP_DEFAULT: &str = "127.0.0.1:9092";

/// Patience with the broker if nobody says more.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

/// Where an address was named, from weak to strong.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum NamedBy {
    #[default]
    Nothing,
    Environment,
    File,
    Flag,
}

/// The flags that say which broker to talk to; the same for all client commands.
#[derive(Debug, Clone, Default, clap::Args)]
#[command(next_help_heading = "Connection")]
pub(crate) struct Connection {
    /// The broker to start from; several may be separated by commas [env: ANABRANCH_BOOTSTRAP]
    /// [default: 127.0.0.1:9092].
    #[arg(
        short = 'b',
        long,
        alias = "bootstrap-server",
        alias = "brokers",
        global = true,
        value_name = "HOST:PORT"
    )]
    bootstrap: Option<String>,
    /// How long to wait for the broker [default: 10s].
    #[arg(long, global = true, value_name = "DURATION", value_parser = duration)]
    timeout: Option<Duration>,
    /// Set a client property, by librdkafka's name. Other users can see it: put passwords in a file.
    #[arg(short = 'X', global = true, value_name = "KEY=VALUE", value_parser = property)]
    properties: Vec<(String, String)>,
    #[command(flatten)]
    file: ClientFile,
    /// The properties of the file and of `-X`, once [`Connection::complete`] has read them.
    #[arg(skip)]
    all: Arc<Properties>,
    #[arg(skip)]
    pub(super) named_by: NamedBy,
}

/// The same flags before the command: `anabranch -b HOST:PORT topic list`. They are arguments of their own and not
/// clap's global ones, which would stand in the help of commands that talk to no broker, too.
#[derive(Debug, Clone, Default, clap::Args)]
#[command(next_help_heading = "Connection, for commands that talk to a broker")]
pub(crate) struct Early {
    /// The broker to start from; several may be separated by commas.
    #[arg(
        id = "early-bootstrap",
        short = 'b',
        long = "bootstrap",
        alias = "bootstrap-server",
        alias = "brokers",
        value_name = "HOST:PORT"
    )]
    bootstrap: Option<String>,
    /// How long to wait for the broker.
    #[arg(id = "early-timeout", long = "timeout", value_name = "DURATION", value_parser = duration)]
    timeout: Option<Duration>,
    /// Set a client property.
    #[arg(id = "early-properties", short = 'X', value_name = "KEY=VALUE", value_parser = property)]
    properties: Vec<(String, String)>,
    /// A file with TLS and login properties, for Java or librdkafka.
    #[arg(id = "early-command-config", long = "command-config", value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Use ~/.config/anabranch/profiles/NAME.properties as that file.
    #[arg(id = "early-profile", long = "profile", value_name = "NAME")]
    profile: Option<String>,
}

impl Early {
    /// One of the flags that were given, by its name.
    pub(crate) fn given(&self) -> Option<&'static str> {
        [
            (self.bootstrap.is_some(), "--bootstrap"),
            (self.timeout.is_some(), "--timeout"),
            (!self.properties.is_empty(), "-X"),
            (self.command_config.is_some(), "--command-config"),
            (self.profile.is_some(), "--profile"),
        ]
        .into_iter()
        .find_map(|(given, name)| given.then_some(name))
    }

    /// Whether no flag was given that only the Kafka protocol has a use for.
    pub(crate) fn suits_http(&self) -> bool {
        self.bootstrap.is_none() && self.timeout.is_none() && self.properties.is_empty()
    }
}

fn duration(text: &str) -> Result<Duration, String> {
    match crate::time::parse_duration_ms(text)? {
        0 => Err("it must be above 0".to_owned()),
        ms => Ok(Duration::from_millis(ms)),
    }
}

/// Reads `KEY=VALUE`.
pub(crate) fn property(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

impl Connection {
    /// Returns the flags that name the broker and the file, each after a space. `-X` may hold a secret, and is left out.
    pub(super) fn flags(&self) -> String {
        let file = self
            .file
            .command_config
            .as_ref()
            .map(|path| path.to_string_lossy());
        let flags = [
            ("-b", (self.named_by == NamedBy::Flag).then(|| self.broker())),
            ("--command-config", file.as_deref()),
            ("--profile", self.file.profile.as_deref()),
        ];
        flags
            .into_iter()
            .filter_map(|(flag, value)| Some(format!(" {flag} {}", output::argument(value?))))
            .collect()
    }

    /// Fills in what was not said behind the command, from the flags before it and then from `environment`. Reads the file.
    pub(crate) fn complete(&mut self, early: &Early, environment: &Connection) -> Outcome {
        let early_file = ClientFile {
            command_config: early.command_config.clone(),
            profile: early.profile.clone(),
        };
        let files = [&self.file, &early_file, &environment.file];
        let named = files.into_iter().find(|file| file.is_named());
        let mut all = named.map_or(Ok(Vec::new()), ClientFile::read)?;
        self.file = named.cloned().unwrap_or_default();
        // The last value of a property counts.
        all.extend(
            early
                .properties
                .iter()
                .chain(&self.properties)
                .map(|(name, value)| Property {
                    name: name.clone(),
                    value: value.clone(),
                    line: None,
                    directory: PathBuf::new(),
                }),
        );
        self.all = Arc::new(Properties::new(all));
        self.timeout = self.timeout.or(early.timeout);
        let flag = self.bootstrap.take().or_else(|| early.bootstrap.clone());
        // A file's login is not sent to the broker of the environment.
        (self.bootstrap, self.named_by) = match (self.all.last(&BOOTSTRAP), flag) {
            (Some(listed), flag) if listed.line.is_none() => {
                let servers = bootstrap_of(listed)?;
                if let Some(flag) = flag.filter(|flag| *flag != servers) {
                    output::say(&format!("note: -X {} replaces --bootstrap {flag}", listed.name));
                }
                (Some(servers), NamedBy::Flag)
            }
            (_, Some(flag)) => (Some(flag), NamedBy::Flag),
            (Some(listed), None) => (Some(bootstrap_of(listed)?), NamedBy::File),
            (None, None) if environment.is_named() => (environment.bootstrap.clone(), NamedBy::Environment),
            (None, None) => (None, NamedBy::Nothing),
        };
        Ok(())
    }

    /// What the environment says about the broker and the file.
    pub(crate) fn of_environment() -> Connection {
        let bootstrap = std::env::var_os(BOOTSTRAP_VARIABLE).filter(|value| !value.is_empty());
        let bootstrap = bootstrap.map(|value| value.to_string_lossy().into_owned());
        Connection::of(bootstrap, Vec::new(), ClientFile::of_environment())
    }

    /// Flags that a command defines by itself.
    pub(crate) fn of(
        bootstrap: Option<String>,
        properties: Vec<(String, String)>,
        file: ClientFile,
    ) -> Connection {
        Connection {
            bootstrap,
            properties,
            file,
            ..Connection::default()
        }
    }

    /// The same with another broker.
    pub(crate) fn at(&self, bootstrap: String) -> Connection {
        Connection {
            bootstrap: Some(bootstrap),
            ..self.clone()
        }
    }

    /// Whether client properties were given.
    pub(crate) fn has_properties(&self) -> bool {
        !self.all.is_empty()
    }

    /// The value of the last property with one of these names.
    pub(crate) fn last_value(&self, names: &[&str]) -> Option<&str> {
        Some(&self.all.last(names)?.value)
    }

    /// Returns the schema registry at `url`, else the one that the properties name, if any.
    pub(crate) fn registry(&self, url: Option<&str>) -> Outcome<Option<anabranch_registry::Registry>> {
        self.all.registry(url)
    }

    pub(super) fn properties(&self) -> &Arc<Properties> {
        &self.all
    }

    /// Whether somebody named the broker.
    pub(crate) fn is_named(&self) -> bool {
        self.bootstrap.is_some()
    }

    /// Returns this connection, to `address` unless a broker was named.
    pub(crate) fn or_at(&self, address: Option<String>) -> Self {
        Self {
            bootstrap: self.bootstrap.clone().or(address),
            ..self.clone()
        }
    }

    /// How long to wait for an answer of the broker.
    pub(crate) fn timeout(&self) -> Duration {
        self.timeout.unwrap_or(TIMEOUT_DEFAULT)
    }

    /// The broker as the user named it, for messages.
    pub(crate) fn broker(&self) -> &str {
        self.bootstrap.as_deref().unwrap_or(BOOTSTRAP_DEFAULT)
    }

    /// Whether the broker is named by an address of this machine.
    pub(crate) fn is_local(&self) -> bool {
        self.servers()
            .is_ok_and(|servers| servers.iter().all(|server| is_loopback(&server.host)))
    }

    /// Returns whether this is the broker that commands use if none is named.
    pub(super) fn is_default(&self) -> bool {
        self.servers().is_ok_and(|servers| {
            servers
                .iter()
                .all(|server| server.to_string().replace("localhost", "127.0.0.1") == BOOTSTRAP_DEFAULT)
        })
    }

    pub(super) fn servers(&self) -> Outcome<Vec<Address>> {
        let servers: Result<_, String> = self.broker().split(',').map(str::parse).collect();
        servers.map_err(|why| {
            Failure::usage(format!("--bootstrap {}: {why}", self.broker()))
                .hint("write HOST:PORT, for example 127.0.0.1:9092")
        })
    }

    /// The configuration of the project's own client.
    pub(super) fn own_config(&self) -> Outcome<Config> {
        let config = self
            .all
            .settings_with_password()?
            .config()
            .map_err(Failure::usage)?;
        let timeout = self.timeout();
        Ok(Config { timeout, ..config })
    }

    /// The SASL mechanism of the login, if there is one.
    pub(crate) fn mechanism(&self) -> Outcome<Option<&'static str>> {
        Ok(self
            .own_config()?
            .credentials
            .as_ref()
            .map(Credentials::mechanism))
    }

    pub(super) fn hidden_topics(&self) -> Outcome<Vec<Regex>> {
        let list = self.all.last(&[HIDDEN_TOPICS]).map_or("", |list| &list.value);
        list.split(',')
            .filter(|pattern| !pattern.is_empty())
            .map(crate::topic::pattern)
            .collect()
    }

    /// The configuration of a librdkafka client. Pass the new client to [`tunnel::attach`].
    pub(crate) fn config(&self) -> Outcome<ClientConfig> {
        let servers: Vec<String> = self.servers()?.iter().map(Address::to_string).collect();
        self.all.note_unused(true)?;
        let mut config = ClientConfig::new();
        config
            .set("client.id", "anabranch")
            .set("client.software.name", LIBRDKAFKA_NAME)
            .set("allow.auto.create.topics", "false")
            .set("log_level", "0");
        for property in self.all.for_librdkafka()? {
            config.set(&property.name, &property.value);
        }
        let mut own = self.own_config()?;
        if own.tls.is_none() && own.credentials.is_none() {
            config.set("bootstrap.servers", servers.join(","));
            return Ok(config);
        }
        // The broker is to take the tunnel's connections for librdkafka's.
        if self.all.last(&["client.software.name"]).is_none() {
            LIBRDKAFKA_NAME.clone_into(&mut own.software_name);
        }
        if self.all.last(&["client.software.version"]).is_none() {
            own.software_version = rdkafka::util::get_rdkafka_version().1;
        }
        tunnel::prepare(own, &servers.join(","))?;
        Ok(config)
    }

    /// Sets a property that a flag or the command's promise needs, over a file's value. Only `-X` is stronger.
    pub(crate) fn insist(&self, config: &mut ClientConfig, name: &str, value: &str) {
        match self.all.last(&[name]) {
            Some(given) if given.line.is_none() => return,
            Some(given) if given.value != value => {
                output::say(&format!(
                    "note: this command uses {name}={value}, not the file's value"
                ));
            }
            _ => {}
        }
        config.set(name, value);
    }

    /// Whether somebody wants the broker to create a topic that is asked for.
    pub(crate) fn may_create_topics(&self) -> bool {
        self.all
            .last(&["allow.auto.create.topics"])
            .is_some_and(|given| given.value != "false")
    }
}

/// Reads `bootstrap.servers`, which may have a protocol before each address.
fn bootstrap_of(property: &Property) -> Outcome<String> {
    let servers = property
        .value
        .split([',', ' '])
        .filter(|server| !server.is_empty());
    let servers: Vec<&str> = servers
        .map(|server| server.split_once("://").map_or(server, |(_, rest)| rest))
        .collect();
    let servers = servers.join(",");
    match servers
        .split(',')
        .find_map(|server| server.parse::<Address>().err())
    {
        Some(reason) => Err(property.wrong(&reason)),
        None => Ok(servers),
    }
}

/// Whether a host is this machine and nobody else's; an IPv6 address may stand in brackets.
pub(crate) fn is_loopback(host: &str) -> bool {
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    bare == "localhost" || bare.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connection(bootstrap: Option<&str>, properties: &[(&str, &str)]) -> Connection {
        let properties = properties
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        Connection::of(
            bootstrap.map(str::to_owned),
            properties.collect(),
            ClientFile::default(),
        )
    }

    fn completed(mut connection: Connection, early: &Early, environment: Option<&str>) -> Connection {
        connection
            .complete(early, &self::connection(environment, &[]))
            .unwrap();
        connection
    }

    #[test]
    fn flags_behind_the_command_are_stronger_than_those_before_it() {
        let early = Early {
            bootstrap: Some("early:1".to_owned()),
            timeout: Some(Duration::from_secs(7)),
            properties: connection(None, &[("a", "early"), ("b", "early")]).properties,
            ..Early::default()
        };
        let environment = Some("environment:1");
        let late = Connection {
            timeout: Some(Duration::from_secs(1)),
            ..connection(Some("late:1"), &[("a", "late")])
        };
        let late = completed(late, &early, environment);
        assert_eq!(
            (late.broker(), late.timeout()),
            ("late:1", Duration::from_secs(1))
        );
        assert_eq!(
            ["a", "b"].map(|name| &*late.all.last(&[name]).unwrap().value),
            ["late", "early"]
        );
        let silent = completed(Connection::default(), &early, environment);
        assert_eq!(
            (silent.broker(), silent.timeout()),
            ("early:1", Duration::from_secs(7))
        );
        let silent = completed(Connection::default(), &Early::default(), environment);
        assert_eq!(silent.broker(), "environment:1");
        let silent = completed(Connection::default(), &Early::default(), None);
        assert_eq!(
            (silent.broker(), silent.timeout()),
            (BOOTSTRAP_DEFAULT, TIMEOUT_DEFAULT)
        );
        assert_eq!(
            (early.given(), Early::default().given()),
            (Some("--bootstrap"), None)
        );
    }

    #[test]
    fn a_files_broker_is_weaker_than_the_flag_and_stronger_than_the_environment() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "bootstrap.servers=SSL://file:1, file:2,").unwrap();
        let early = Early {
            command_config: Some(file.path().to_owned()),
            ..Early::default()
        };
        let broker = |flag, properties| {
            completed(connection(flag, properties), &early, Some("environment:1")).bootstrap
        };
        assert_eq!(broker(None, &[]).unwrap(), "file:1,file:2");
        assert_eq!(broker(Some("flag:1"), &[]).unwrap(), "flag:1");
        assert_eq!(
            broker(Some("flag:1"), &[("bootstrap.servers", "x:1")]).unwrap(),
            "x:1"
        );
    }

    #[test]
    fn hosts_of_this_machine_are_known() {
        for host in ["localhost", "127.0.0.1", "127.9.8.7", "::1", "[::1]"] {
            assert!(is_loopback(host), "{host}");
        }
        for host in ["10.0.0.1", "127.example.org", "0.0.0.0", "[::]"] {
            assert!(!is_loopback(host), "{host}");
        }
    }
}
