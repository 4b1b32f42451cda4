//! Where the broker's HTTP listener is, and which login it may be given.

use std::sync::Arc;

use anabranch_client::{Address, Credentials};
use anabranch_server::DEFAULT_HTTP;
use anabranch_server::settings::{ADMIN_LOGIN_VARIABLE, ADMIN_VARIABLE};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use ureq::http::HeaderValue;

use super::http::Origin;
use super::properties::{ADMIN_URL, BOOTSTRAP, Properties};
use super::{AdminApi, Connection, is_loopback};
use crate::failure::{Failure, Outcome};

/// The flag that says where the broker's HTTP listener is.
#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "Connection")]
pub(crate) struct AdminUrl {
    /// The broker's HTTP listener [default: http://127.0.0.1:9099].
    #[arg(
        long,
        global = true,
        env = ADMIN_VARIABLE,
        hide_env_values = true,
        value_name = "URL"
    )]
    admin: Option<String>,
    #[arg(skip)]
    properties: Arc<Properties>,
    /// Whether the broker that the properties are for is on another machine.
    #[arg(skip)]
    is_remote: bool,
}

impl AdminUrl {
    /// Takes over the properties of the command's connection.
    pub(crate) fn complete(&mut self, connection: &Connection) {
        self.properties = Arc::clone(connection.properties());
        self.is_remote = !connection.is_local();
    }

    /// Returns this listener, or the one at `address` if none was named.
    pub(crate) fn or_at(&self, address: Option<String>) -> Self {
        Self {
            admin: self
                .admin
                .clone()
                .filter(|_| self.is_given())
                .or(address.filter(|_| !self.is_given() && !self.is_remote)),
            ..self.clone()
        }
    }

    /// Whether somebody named the listener, so that not reaching it is worth a word.
    pub(crate) fn is_given(&self) -> bool {
        self.named().is_some()
    }

    /// What somebody named; an empty environment variable names nothing.
    fn named(&self) -> Option<&str> {
        let flag = self.admin.as_deref().filter(|url| !url.is_empty());
        flag.or_else(|| Some(&self.properties.last(&[ADMIN_URL])?.value))
    }

    /// A client for the listener, with the login of its own variable, else with that of the properties if it can be sent safely.
    pub(crate) fn open(&self) -> Outcome<AdminApi> {
        let origin = self.origin()?;
        let login = match std::env::var(ADMIN_LOGIN_VARIABLE) {
            Ok(login) if !login.is_empty() => Some(basic(&login)),
            _ if self.may_log_in(&origin) => self.login()?,
            _ => None,
        };
        self.client(&origin, login.map(sensitive).transpose()?)
    }

    /// A client for the routes that need no login.
    pub(crate) fn open_without_login(&self) -> Outcome<AdminApi> {
        self.client(&self.origin()?, None)
    }

    fn origin(&self) -> Outcome<Origin> {
        let is_from_file = self
            .properties
            .last(&BOOTSTRAP)
            .is_some_and(|servers| servers.line.is_some());
        if self.is_remote && is_from_file && !self.is_given() {
            return Err(Failure::unreachable(
                "the file names a broker on another machine, but not its HTTP listener",
            )
            .hint(format!(
                "add {ADMIN_URL}=https://HOST:PORT to it, or use --admin URL"
            )));
        }
        Origin::parse(self.named().unwrap_or(DEFAULT_HTTP))
    }

    /// A password crosses no network in the clear, and that of a distant broker is not given to whatever has the usual port here.
    fn may_log_in(&self, origin: &Origin) -> bool {
        let is_here = origin
            .authority
            .parse()
            .is_ok_and(|address: Address| is_loopback(&address.host));
        origin.is_https || (is_here && (self.is_given() || !self.is_remote))
    }

    fn login(&self) -> Outcome<Option<String>> {
        let credentials = self.properties.settings_with_password()?.credentials();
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
        let tls = origin
            .is_https
            .then(|| self.properties.settings()?.tls().map_err(Failure::usage));
        Ok(AdminApi::new(&origin.authority, tls.transpose()?, login))
    }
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
        for (admin, is_remote, expected) in [
            (None, false, true),
            (None, true, false),
            (Some("http://localhost:1"), true, true),
            (Some("[::1]:1"), true, true),
            (Some("https://broker.example:1"), true, true),
            (Some("http://broker.example:1"), false, false),
        ] {
            let url = AdminUrl {
                admin: admin.map(str::to_owned),
                properties: Arc::default(),
                is_remote,
            };
            assert_eq!(
                url.may_log_in(&url.origin().unwrap()),
                expected,
                "{admin:?} {is_remote}"
            );
        }
    }
}
