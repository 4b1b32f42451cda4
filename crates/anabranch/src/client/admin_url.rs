//! Where the broker's HTTP listener is, and which login it may be given.
//!
//! A command may be given two addresses, the broker's and its listener's. If they are of different brokers, the one that was
//! named more strongly ([`NamedBy`]) counts, and two of equal strength are an error.

use anabranch_client::{Address, Credentials};
use anabranch_server::DEFAULT_HTTP;
use anabranch_server::settings::{ADMIN_LOGIN_VARIABLE, ADMIN_VARIABLE};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use ureq::http::HeaderValue;

use super::admin::Instance;
use super::connection::NamedBy;
use super::http::Origin;
use super::properties::ADMIN_URL;
use super::{Admin, AdminApi, Connection, is_loopback};
use crate::failure::{Exit, Failure, Outcome};
use crate::output::{self, Format};

/// The value of [`ADMIN_LOGIN_VARIABLE`] that sends the login of the properties to a named listener, even over plain HTTP.
const OF_PROPERTIES: &str = "properties";

/// The flag that says where the broker's HTTP listener is.
#[derive(Debug, Clone, Default, clap::Args)]
#[command(next_help_heading = "Connection")]
pub(crate) struct AdminUrl {
    /// The broker's HTTP listener; that of the broker, if one is named [default: http://127.0.0.1:9099].
    #[arg(
        long,
        global = true,
        env = ADMIN_VARIABLE,
        hide_env_values = true,
        value_name = "URL"
    )]
    admin: Option<String>,
    #[arg(skip)]
    connection: Connection,
    #[arg(skip)]
    invocation: Invocation,
    /// The listener that is used if nothing is named, where that is not [`DEFAULT_HTTP`].
    #[arg(skip)]
    usual: Option<String>,
}

/// What the command line as a whole says about the listener.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Invocation {
    /// Whether `--admin` was typed, and not taken from the environment.
    pub(crate) has_flag: bool,
    /// Whether the command only reads, and only over HTTP.
    pub(crate) is_http_only: bool,
    pub(crate) format: Format,
}

impl AdminUrl {
    /// Takes over the command's broker and properties.
    pub(crate) fn complete(&mut self, connection: &Connection, invocation: Invocation) {
        (self.connection, self.invocation) = (connection.clone(), invocation);
    }

    /// Replaces the default addresses of the broker and its listener.
    pub(crate) fn or_at(&self, broker: Option<String>, listener: Option<String>) -> Self {
        Self {
            connection: self.connection.or_at(broker),
            usual: listener,
            ..self.clone()
        }
    }

    /// Whether somebody named the listener, so that not reaching it is worth a word.
    pub(crate) fn is_given(&self) -> bool {
        self.named().is_some()
    }

    /// Returns the flags that take a suggested command to the same broker, each after a space.
    pub(crate) fn broker_flags(&self) -> String {
        self.connection.flags()
    }

    /// Returns `--admin` for a suggested command, after a space, if it was typed.
    pub(crate) fn listener_flag(&self) -> String {
        match self.named() {
            Some((url, NamedBy::Flag)) => format!(" --admin {}", output::argument(url)),
            _ => String::new(),
        }
    }

    /// Returns the listener that was named; an empty environment variable names nothing.
    fn named(&self) -> Option<(&str, NamedBy)> {
        match self.admin.as_deref().filter(|url| !url.is_empty()) {
            Some(url) if self.invocation.has_flag => Some((url, NamedBy::Flag)),
            Some(url) => Some((url, NamedBy::Environment)),
            None => {
                let property = self.connection.properties().last(&[ADMIN_URL])?;
                Some((
                    &property.value,
                    property.line.as_ref().map_or(NamedBy::Flag, |_| NamedBy::File),
                ))
            }
        }
    }

    /// A client for the listener, with the login of its own variable, else with that of the properties if it can be sent safely.
    pub(crate) fn open(&self) -> Outcome<AdminApi> {
        let origin = self.origin(|instance| instance.owner_url.as_deref())?;
        let is_chosen = self.is_named(&origin) || is_loopback(&host_of(&origin));
        let login = match std::env::var(ADMIN_LOGIN_VARIABLE) {
            Ok(login) if login == OF_PROPERTIES && self.is_named(&origin) => self.login()?,
            Ok(login)
                if !login.is_empty() && login != OF_PROPERTIES && (is_chosen || self.may_log_in(&origin)) =>
            {
                Some(basic(&login))
            }
            _ if self.may_log_in(&origin) => self.login()?,
            _ => None,
        };
        self.client(&origin, login.map(sensitive).transpose()?)
    }

    /// Opens the listener for a command that can do without it. Returns `None` if the broker has none within reach.
    pub(crate) fn open_if_found(&self) -> Outcome<Option<AdminApi>> {
        if !self.is_given() && !self.connection.is_local() {
            return Ok(None);
        }
        match self.open() {
            Err(failure) if failure.exit == Exit::Unreachable => {
                if self.is_given() {
                    self.note(&failure.message);
                }
                Ok(None)
            }
            opened => opened.map(Some),
        }
    }

    /// A client for the routes that need no login, which a standby serves too.
    pub(crate) fn open_without_login(&self) -> Outcome<AdminApi> {
        self.client(&self.origin(|instance| instance.url.as_deref())?, None)
    }

    /// Connects to the broker by the Kafka protocol. Fails if a flag names the listener of another broker, or, unless the
    /// command `only_reads`, if the flag is its only address and cannot be checked.
    pub(crate) fn connect_broker(&self, only_reads: bool) -> Outcome<Admin> {
        let admin = Admin::connect(&self.connection)?;
        let Some((url, NamedBy::Flag)) = self.named() else {
            return Ok(admin);
        };
        let may_trust_broker = only_reads || self.connection.named_by == NamedBy::Flag;
        match (admin.instance()?, self.id_at(&Origin::parse(url)?)) {
            (Some(broker), Ok(Some(id))) if broker.id != id => Err(self.mismatch(url)),
            _ if may_trust_broker => Ok(admin),
            (_, Err(failure)) => Err(failure),
            (Some(_), Ok(None)) | (None, Ok(Some(_))) => Err(self.mismatch(url)),
            _ => Ok(admin),
        }
    }

    /// Connects to the broker by the Kafka protocol, if it is the one behind `api` for certain.
    pub(crate) fn broker_of(&self, api: &AdminApi) -> Option<Admin> {
        let id = api.instance_id().ok()??;
        let admin = Admin::open(&self.connection).ok()?.ok()?;
        (admin.instance().ok()??.id == id).then_some(admin)
    }

    /// Returns the listener that the command's addresses mean. `pick` chooses among those that the broker reports.
    fn origin(&self, pick: fn(&Instance) -> Option<&str>) -> Outcome<Origin> {
        let (url, url_by) = self.named().unwrap_or((self.usual(), NamedBy::Nothing));
        let (listener, broker_by) = (Origin::parse(url)?, self.connection.named_by);
        // One file describes one broker.
        let is_pair = url_by == broker_by && (url_by == NamedBy::File || self.invocation.is_http_only);
        if broker_by == NamedBy::Nothing || url_by > broker_by || is_pair {
            return Ok(listener);
        }
        if broker_by == NamedBy::File && !self.connection.is_local() && !self.is_given() {
            return Err(Failure::unreachable(
                "the file names a broker on another machine, but not its HTTP listener",
            )
            .hint(format!(
                "add {ADMIN_URL}=https://HOST:PORT to it, or use --admin URL"
            )));
        }
        let asked = Admin::open(&self.connection).and_then(|admin| admin?.instance());
        if url_by == broker_by {
            return match asked {
                Ok(Some(broker)) if matches!(self.id_at(&listener), Ok(Some(id)) if id != broker.id) => {
                    Err(self.mismatch(url))
                }
                _ => Ok(listener),
            };
        }
        let name = self.connection.broker();
        let is_near = self.is_given() || self.connection.is_local();
        match asked {
            Ok(Some(broker)) => return self.find(&broker.id, pick(&broker)),
            Err(_) if self.connection.is_default() && !self.is_given() => return Ok(listener),
            Ok(None) => {
                return Err(not_found(&format!(
                    "the broker at {name} does not report an HTTP listener"
                )));
            }
            // A health check has no login for the Kafka protocol.
            Err(failure) if is_near && self.invocation.is_http_only && failure.exit != Exit::Unreachable => {}
            Err(failure) => {
                return Err(Failure {
                    exit: Exit::Unreachable,
                    ..failure
                });
            }
        }
        self.note(&format!(
            "using {url}, which cannot be checked to be the HTTP listener of {name}"
        ));
        Ok(listener)
    }

    /// Finds the listener of the broker with this id. Ports may be mapped, so the URL that it reports is one place to look.
    fn find(&self, id: &str, reported: Option<&str>) -> Outcome<Origin> {
        let name = self.connection.broker();
        let reported =
            reported.ok_or_else(|| not_found(&format!("the broker at {name} has no HTTP listener")))?;
        let (named, origin) = (self.named().map(|(url, _)| url), Origin::parse(reported)?);
        let scheme = if origin.is_https { "https" } else { "http" };
        let port = origin
            .authority
            .parse()
            .map_or(0, |address: Address| address.port);
        let hosts = self.connection.servers()?.into_iter();
        let beside: Vec<String> = hosts
            .map(|server| format!("{scheme}://{}", Address { port, ..server }))
            .collect();
        let places = named
            .into_iter()
            .chain([reported])
            .chain(beside.iter().map(String::as_str));
        let (mut tried, mut why) = (Vec::new(), format!("another server responds at {reported}"));
        for url in places.chain([self.usual()]) {
            if tried.contains(&url) {
                continue;
            }
            tried.push(url);
            let origin = Origin::parse(url)?;
            match self.id_at(&origin) {
                Ok(Some(found)) if found == id => {
                    if let Some(named) = named.filter(|named| *named != url) {
                        self.note(&format!(
                            "using {url}, the HTTP listener of {name}, and not {named}"
                        ));
                    }
                    return Ok(origin);
                }
                Err(failure) if url == reported => why = failure.message,
                _ => {}
            }
        }
        Err(not_found(&format!(
            "the HTTP listener of {name} was not found: {why}"
        )))
    }

    fn usual(&self) -> &str {
        self.usual.as_deref().unwrap_or(DEFAULT_HTTP)
    }

    fn id_at(&self, origin: &Origin) -> Outcome<Option<String>> {
        self.client(origin, None)?
            .with_patience(self.connection.timeout())
            .instance_id()
    }

    fn mismatch(&self, url: &str) -> Failure {
        Failure::usage(format!(
            "{url} is not the HTTP listener of the broker at {}",
            self.connection.broker()
        ))
        .hint(format!(
            "name the broker with --bootstrap, and leave out --admin and {ADMIN_VARIABLE}"
        ))
    }

    fn note(&self, text: &str) {
        output::note(&format!("note: {text}"), self.invocation.format);
    }

    /// Returns whether the user has named this listener, or the settings of a broker on this machine have.
    fn is_named(&self, origin: &Origin) -> bool {
        let own = self
            .usual
            .as_deref()
            .filter(|_| self.connection.is_local() || self.connection.named_by == NamedBy::Nothing);
        let named = self.named().map(|(url, _)| url).or(own);
        named.is_some_and(|url| Origin::parse(url).is_ok_and(|named| named == *origin))
    }

    /// A password crosses no network in the clear, and goes only to a host that the user has named. That of a distant broker
    /// is not given to whatever has the usual port here.
    fn may_log_in(&self, origin: &Origin) -> bool {
        let host = host_of(origin);
        if is_loopback(&host) {
            return self.is_named(origin) || self.connection.is_local();
        }
        let is_broker = self
            .connection
            .servers()
            .is_ok_and(|all| all.iter().any(|server| server.host == host));
        origin.is_https && (self.is_named(origin) || is_broker)
    }

    fn login(&self) -> Outcome<Option<String>> {
        let credentials = self
            .connection
            .properties()
            .settings_with_password()?
            .credentials();
        Ok(match credentials.map_err(Failure::usage)? {
            None => None,
            Some(Credentials::Token { token, .. }) => {
                Some(format!("Bearer {}", token.read().map_err(Failure::usage)?.0))
            }
            Some(Credentials::Password { user, password, .. }) => {
                Some(basic(&format!("{user}:{}", password.0)))
            }
        })
    }

    fn client(&self, origin: &Origin, login: Option<HeaderValue>) -> Outcome<AdminApi> {
        let tls = origin.is_https.then(|| {
            self.connection
                .properties()
                .settings()?
                .tls()
                .map_err(Failure::usage)
        });
        Ok(AdminApi::new(&origin.authority, tls.transpose()?, login))
    }
}

fn host_of(origin: &Origin) -> String {
    origin
        .authority
        .parse()
        .map(|address: Address| address.host)
        .unwrap_or_default()
}

fn not_found(message: &str) -> Failure {
    Failure::unreachable(message)
        .hint("--admin URL names the listener; the broker's setting `http` says where it listens")
}

fn basic(login: &str) -> String {
    format!("Basic {}", BASE64.encode(login))
}

fn sensitive(login: String) -> Outcome<HeaderValue> {
    let mut header =
        HeaderValue::try_from(login).map_err(|_| Failure::usage("the login does not fit an HTTP header"))?;
    header.set_sensitive(true);
    Ok(header)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_goes_only_where_it_is_safe() {
        for (origin, is_named, broker, expected) in [
            (DEFAULT_HTTP, false, "localhost:1", true),
            (DEFAULT_HTTP, false, "broker.example:1", false),
            ("http://localhost:1", true, "broker.example:1", true),
            ("[::1]:1", true, "broker.example:1", true),
            ("https://other.example:1", true, "broker.example:1", true),
            ("https://other.example:1", false, "broker.example:1", false),
            ("https://broker.example:2", false, "broker.example:1", true),
            ("http://broker.example:1", true, "localhost:1", false),
        ] {
            let url = AdminUrl {
                admin: is_named.then(|| origin.to_owned()),
                connection: Connection::default().at(broker.to_owned()),
                ..AdminUrl::default()
            };
            assert_eq!(
                url.may_log_in(&Origin::parse(origin).unwrap()),
                expected,
                "{origin} {broker}"
            );
        }
    }
}
