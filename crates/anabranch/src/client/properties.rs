//! The properties of a file and of `-X`, and who honours each: the project's client, librdkafka, or nobody.

use std::io::IsTerminal;
use std::path::PathBuf;
use std::sync::OnceLock;

use anabranch_client::{Effect, Secret, Settings};
use anabranch_registry::{Registry, Settings as RegistrySettings, URL_PROPERTY};
use anabranch_server::settings::{PASSWORD_VARIABLE, nearest};
use rdkafka::ClientConfig;
use rdkafka::error::KafkaError;
use rdkafka::types::RDKafkaConfRes;

use crate::failure::{Failure, Outcome, reason};
use crate::output;

pub(super) const BOOTSTRAP: [&str; 2] = ["bootstrap.servers", "metadata.broker.list"];

/// Names the broker's HTTP listener in a file.
pub(super) const ADMIN_URL: &str = "anabranch.admin.url";

/// librdkafka's list of patterns for topics that are to be treated as absent.
pub(super) const HIDDEN_TOPICS: &str = "topic.blacklist";

/// A property and where it was given.
#[derive(Clone)]
pub(super) struct Property {
    pub(super) name: String,
    pub(super) value: String,
    /// `FILE:LINE`; `None` for `-X`.
    pub(super) line: Option<String>,
    /// Where a relative path in the value starts.
    pub(super) directory: PathBuf,
}

impl Property {
    pub(super) fn wrong(&self, reason: &str) -> Failure {
        Failure::usage(match &self.line {
            Some(line) => format!("{line}: {}: {reason}", self.name),
            None => format!("-X {}: {reason}", self.name),
        })
    }

    /// Returns whether librdkafka knows the name, and the value is one that only Java's client has.
    fn has_java_value(&self) -> bool {
        match self.name.as_str() {
            "partition.assignment.strategy" => self.value.contains('.'),
            "auto.offset.reset" => self.value == "none" || self.value.starts_with("by_duration:"),
            // librdkafka has it only for share consumers.
            "max.poll.records" => true,
            _ => false,
        }
    }

    /// Has librdkafka check the name and the value. A file may be an application's, so it may have any other name.
    fn check(&self) -> Outcome<Effect> {
        let is_in_file = self.line.is_some();
        if is_in_file && self.has_java_value() {
            return Ok(Effect::Needless);
        }
        match ClientConfig::new()
            .set(&self.name, &self.value)
            .create_native_config()
        {
            Ok(_) => Ok(Effect::Unknown),
            Err(KafkaError::ClientConfig(RDKafkaConfRes::RD_KAFKA_CONF_UNKNOWN, ..))
                if is_in_file && !is_about_security(&self.name) =>
            {
                Ok(Effect::Needless)
            }
            // Without the value, which may be a secret; where it matters, the reason has it.
            Err(KafkaError::ClientConfig(_, reason, ..)) => {
                Err(self.wrong(reason.trim().trim_end_matches('.')))
            }
            Err(_) => Err(self.wrong("it has a zero byte")),
        }
    }
}

/// Returns whether an unknown name looks like a property of TLS or SASL. Ignoring it could weaken the connection.
fn is_about_security(name: &str) -> bool {
    let name = name.to_lowercase().replace(['_', '-'], ".");
    let (head, rest) = name.split_once('.').unwrap_or_default();
    let is_known = |head: &str| {
        Settings::default().set(&format!("{head}.{rest}"), "", "".as_ref()) != Ok(Effect::Unknown)
    };
    ["sasl.", "ssl.", "enable.sasl.", "enable.ssl.", "https.ca."]
        .iter()
        .any(|prefix| name.starts_with(prefix))
        || nearest(&name, ["security.protocol"].into_iter()).is_some()
        || nearest(head, ["sasl", "ssl"].into_iter()).is_some_and(is_known)
}

/// The properties of a command: those of its file, then those of `-X`.
#[derive(Default)]
pub(crate) struct Properties {
    all: Vec<Property>,
    sorted: OnceLock<Outcome<Sorted>>,
    password: OnceLock<Outcome<Option<Secret>>>,
    noted: OnceLock<()>,
    /// The properties that a schema registry has taken.
    of_registry: OnceLock<Vec<String>>,
}

impl std::fmt::Debug for Properties {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list()
            .entries(self.all.iter().map(|one| &one.name))
            .finish()
    }
}

struct Sorted {
    settings: Settings,
    /// The effect of each property. `Unknown` is left to librdkafka.
    effects: Vec<Effect>,
}

impl Properties {
    pub(super) fn new(all: Vec<Property>) -> Properties {
        Properties {
            all,
            ..Properties::default()
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Returns the last property with one of these names.
    pub(super) fn last(&self, names: &[&str]) -> Option<&Property> {
        self.all
            .iter()
            .rev()
            .find(|one| names.contains(&one.name.as_str()))
    }

    fn sorted(&self) -> Outcome<&Sorted> {
        let sort = || {
            let (mut settings, mut effects) = (Settings::default(), Vec::new());
            for one in &self.all {
                let effect = settings.set(&one.name, &one.value, &one.directory);
                effects.push(match effect.map_err(|reason| one.wrong(&reason))? {
                    Effect::Unknown if one.name == ADMIN_URL || BOOTSTRAP.contains(&one.name.as_str()) => {
                        Effect::Protocol
                    }
                    Effect::Unknown if one.name.starts_with("config.providers") => {
                        return Err(one.wrong(&format!(
                            "providers are not supported; {PASSWORD_VARIABLE} may hold the password"
                        )));
                    }
                    Effect::Unknown if RegistrySettings::is_property(&one.name) => Effect::Needless,
                    Effect::Unknown => one.check()?,
                    effect => effect,
                });
            }
            Ok(Sorted { settings, effects })
        };
        self.sorted.get_or_init(sort).as_ref().map_err(Failure::clone)
    }

    /// Returns the settings of the project's client, without asking for a password.
    pub(super) fn settings(&self) -> Outcome<&Settings> {
        Ok(&self.sorted()?.settings)
    }

    /// Returns the settings, with a missing password from the environment or the terminal.
    pub(super) fn settings_with_password(&self) -> Outcome<Settings> {
        let mut settings = self.settings()?.clone();
        if settings.lacks_password() {
            let password = self
                .password
                .get_or_init(|| match std::env::var(PASSWORD_VARIABLE) {
                    Ok(password) if !password.is_empty() => Ok(Some(Secret(password))),
                    _ => ask_secret("password: "),
                });
            settings.set_password(password.clone()?.ok_or_else(|| {
                Failure::usage("the login has a user name and no password").hint(format!(
                    "put sasl.password into the file, set {PASSWORD_VARIABLE}, or run the command at a terminal"
                ))
            })?);
        }
        Ok(settings)
    }

    /// Returns the properties that librdkafka gets: all that it knows, except those of TLS and SASL.
    pub(super) fn for_librdkafka(&self) -> Outcome<impl Iterator<Item = &Property>> {
        let both = self.all.iter().zip(&self.sorted()?.effects);
        Ok(both
            .filter(|(_, effect)| matches!(effect, Effect::Connection | Effect::Unknown))
            .map(|(one, _)| one))
    }

    /// Returns the schema registry at `url`, else the one that the properties name, if any.
    pub(super) fn registry(&self, url: Option<&str>) -> Outcome<Option<Registry>> {
        if url.is_none() && self.last(&[URL_PROPERTY]).is_none() {
            return Ok(None);
        }
        let (mut settings, mut taken) = (RegistrySettings::default(), Vec::new());
        for one in self
            .all
            .iter()
            .filter(|one| url.is_none() || one.name != URL_PROPERTY)
        {
            if settings
                .set(&one.name, &one.value, &one.directory)
                .map_err(|reason| one.wrong(&reason))?
            {
                taken.push(one.name.clone());
            }
        }
        if let Some(url) = url {
            settings
                .set(URL_PROPERTY, url, "".as_ref())
                .map_err(|reason| Failure::usage(format!("--schema-registry: {reason}")))?;
        }
        self.of_registry.get_or_init(|| taken);
        settings.open().map(Some).map_err(Failure::usage)
    }

    /// Names the properties that do nothing, once. `has_librdkafka`: whether the command produces or consumes.
    pub(super) fn note_unused(&self, has_librdkafka: bool) -> Outcome {
        let sorted = self.sorted()?;
        let has_https = self
            .last(&[ADMIN_URL])
            .is_some_and(|url| url.value.starts_with("https:"));
        let is_used = |one: &Property, effect| match effect {
            _ if self
                .of_registry
                .get()
                .is_some_and(|taken| taken.contains(&one.name)) =>
            {
                true
            }
            Effect::Unknown => has_librdkafka || one.name == HIDDEN_TOPICS,
            Effect::Tls | Effect::StorePassword if has_https => true,
            effect => sorted.settings.uses(effect),
        };
        let unused: Vec<_> = self
            .all
            .iter()
            .zip(&sorted.effects)
            .filter(|(one, effect)| !is_used(one, **effect))
            .collect();
        if !unused.is_empty() && self.noted.set(()).is_ok() {
            let names: Vec<&str> = unused.iter().map(|(one, _)| one.name.as_str()).collect();
            let is_security = unused
                .iter()
                .any(|(_, effect)| matches!(effect, Effect::Tls | Effect::Sasl));
            let check = if is_security {
                "; check security.protocol"
            } else {
                ""
            };
            output::say(&format!(
                "note: without effect on this command: {}{check}",
                names.join(", ")
            ));
        }
        Ok(())
    }
}

/// Reads a line from the terminal without showing it; `None` if there is no terminal or the line is empty.
pub(crate) fn ask_secret(prompt: &str) -> Outcome<Option<Secret>> {
    if !std::io::stdin().is_terminal() || !std::io::stderr().is_terminal() {
        return Ok(None);
    }
    let terminal = console::Term::stderr();
    let line = terminal
        .write_str(prompt)
        .and_then(|()| terminal.read_secure_line());
    let line =
        line.map_err(|error| Failure::failed(format!("cannot read the password: {}", reason(&error))))?;
    Ok((!line.is_empty()).then_some(Secret(line)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn effect(line: &str) -> Outcome<Effect> {
        let (name, value) = line.split_once('=').unwrap();
        let properties = Properties::new(vec![Property {
            name: name.to_owned(),
            value: value.to_owned(),
            line: Some("file:1".to_owned()),
            directory: PathBuf::new(),
        }]);
        properties.sorted().map(|sorted| sorted.effects[0])
    }

    #[test]
    fn the_properties_of_an_application_have_no_effect() {
        for line in [
            "specific.avro.reader=true",
            "spring.json.trusted.packages=*",
            "max.poll.records=50",
            "key.deserializer=a.B",
            "security.providers=a.B",
            "partition.assignment.strategy=org.apache.kafka.clients.consumer.RangeAssignor",
            "auto.offset.reset=none",
            "app.password=x",
            "sql.password=x",
        ] {
            assert_eq!(effect(line).ok(), Some(Effect::Needless), "{line}");
        }
    }

    #[test]
    fn a_misspelt_security_property_or_a_wrong_value_is_an_error() {
        for line in [
            "sasl.passwort=x",
            "sals.password=x",
            "SASL_PASSWORD=x",
            "sll.ca.location=x",
            "ssl.truststore.locaton=x",
            "securty.protocol=SSL",
            "security.protocoll=SSL",
            "linger.ms=soon",
        ] {
            let message = effect(line).unwrap_err().message;
            let name = line.split('=').next().unwrap();
            assert!(message.starts_with(&format!("file:1: {name}: ")), "{message}");
        }
    }
}
