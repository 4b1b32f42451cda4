//! Puts the sources on top of each other and checks the result.

use std::collections::BTreeMap;

use anabranch_core::config::{ConfigKey, Effect, GroupPattern};

use super::data_dir::DataDir;
use super::item::Item;
use super::kafka_value::{self, Fitted};
use super::listeners::{self, Listeners};
use super::security::Security;
use super::source::{Dialect, Entry, Origin, Reading, SettingError, SettingErrors, Sources};
use super::table::{self, ITEMS};
use super::unserved::Unserved;
use super::{LogFormat, LogLevel, Settings, environment, file, kafka, no_effect, suggest};
use crate::config::Config;
use crate::security::{SaslConfig, TlsConfig};

/// Settings with the origin of each.
#[derive(Debug, Clone)]
pub struct Resolved {
    /// The values.
    pub settings: Settings,
    /// What deserves a line in the log, but is no error.
    pub warnings: Vec<String>,
    origins: BTreeMap<String, Origin>,
}

impl Resolved {
    /// Where the value of the setting `name` came from.
    pub fn origin(&self, name: &str) -> &Origin {
        self.origins.get(name).unwrap_or(&Origin::Default)
    }

    /// Names of the settings that somebody set, in alphabetical order, with the origin of each.
    pub fn set_by_someone(&self) -> impl Iterator<Item = (&str, &Origin)> {
        self.origins.iter().map(|(name, origin)| (name.as_str(), origin))
    }
}

/// Reads all sources; later ones win: defaults, file, environment, flags.
///
/// # Errors
/// All that is wrong, in the order of the sources; a wrong value is an error even if a stronger source replaces it.
pub fn resolve(sources: &Sources) -> Result<Resolved, SettingErrors> {
    let mut building = Building::new(sources);
    if let Some((path, text)) = &sources.file {
        building.layer(file::read(path, text));
    }
    building.layer(environment::read(&sources.env));
    let flag = |(name, texts, flag): &(String, Vec<String>, String)| Entry {
        name: name.clone(),
        texts: texts.clone(),
        origin: Origin::Flag(flag.clone()),
        dialect: Dialect::Own,
    };
    building.layer(Reading {
        entries: sources.flags.iter().map(flag).collect(),
        ..Reading::default()
    });
    building.finish()
}

/// Names that Kafka reads only if the same setting is not given under its other name.
const FALLBACK_NAMES: [&str; 2] = ["log.dir", "broker.id"];

struct Building<'a> {
    host_name: &'a str,
    settings: Settings,
    origins: BTreeMap<String, Origin>,
    report: Reading,
    security: Security,
    listeners: Listeners,
    data_dir: DataDir<'a>,
    unserved: Unserved,
}

impl<'a> Building<'a> {
    fn new(sources: &'a Sources) -> Building<'a> {
        let variable = |name| environment::value(&sources.env, name);
        let settings = Settings {
            server: Config::default(),
            listen: Vec::new(),
            advertise: Vec::new(),
            log_level: LogLevel::Info,
            log_format: LogFormat::Text,
            tls: TlsConfig::default(),
            sasl: SaslConfig::default(),
            authorizer: Default::default(),
            http_tls: false,
            upstream: Default::default(),
        };
        let mut building = Building {
            host_name: &sources.host_name,
            settings,
            origins: BTreeMap::new(),
            report: Reading::default(),
            security: Security::default(),
            listeners: Listeners::new(),
            unserved: Unserved::default(),
            data_dir: DataDir::new(sources, variable(environment::IMAGE_DATA)),
        };
        for item in ITEMS.iter().filter(|item| item.name != "data") {
            let of_image = variable(environment::IMAGE_LISTEN).filter(|_| item.name == "listen");
            let default = of_image.unwrap_or(item.default).to_owned();
            if let Err(message) = building.assign(item, &[default], &Origin::Default) {
                building.error(&Origin::Default, format!("{}: {message}", item.name));
            }
        }
        // A default is not the operator's choice.
        building.settings.upstream.has_node_id = false;
        building.settings.upstream.spreads = true;
        if let Some(volume) = variable(environment::IMAGE_VOLUME) {
            let origin = Origin::Env(environment::IMAGE_VOLUME.to_owned());
            building
                .data_dir
                .note(&Entry::new("log.dirs", volume, origin, Dialect::Kafka));
        }
        building
    }

    /// Applies one source.
    fn layer(&mut self, mut reading: Reading) {
        self.report.warnings.append(&mut reading.warnings);
        self.report.errors.append(&mut reading.errors);
        self.security.next_source();
        let is_fallback =
            |entry: &Entry| entry.dialect != Dialect::Own && FALLBACK_NAMES.contains(&&*entry.name);
        reading
            .entries
            .sort_by_key(|entry| (entry.dialect, !is_fallback(entry)));
        let mut seen: BTreeMap<&str, &Entry> = BTreeMap::new();
        for entry in &reading.entries {
            let Entry { name, origin, .. } = entry;
            let canonical = table::find(name).map_or(name.as_str(), |item| item.name);
            match seen.insert(canonical, entry) {
                Some(first) if entry.dialect == Dialect::Own && !matches!(origin, Origin::Env(_)) => {
                    let message = format!("{name} was already given ({}); give it once", first.origin);
                    self.error(origin, message);
                    continue;
                }
                // `DataDir` reports what became of a directory.
                Some(first) if canonical != "data" => self.report.warnings.extend(first.replaced_by(entry)),
                _ => {}
            }
            if !self.security.read(entry) {
                self.entry(entry);
            }
        }
    }

    fn entry(&mut self, entry: &Entry) {
        let Entry { name, origin, .. } = entry;
        if let Some(item) = table::find(name) {
            self.item(item, entry);
        } else if let Some(key) = kafka::key(name) {
            self.broker_key(key, entry);
        } else if let Some(why) = no_effect::reason(name) {
            self.listeners.note(name, entry, true);
            self.unserved.note(entry);
            self.warn(format!("{origin}: {name} has no effect here: {why}"));
        } else {
            self.unknown(entry);
        }
    }

    fn broker_key(&mut self, key: &ConfigKey, entry: &Entry) {
        let origin = &entry.origin;
        let mut value = kafka_value::without_unit(key, entry.text());
        if let Err(refused) = key.check(&value) {
            let fitted = kafka_value::fit_key(key, &value);
            match self.fit(entry, fitted, refused.message().to_owned()) {
                Some(fitted) => value = fitted,
                None => return,
            }
        }
        if key.effect == Effect::AcceptedOnly {
            let why = key.doc.trim_start_matches("Accepted without effect: ");
            self.warn(format!("{origin}: {} has no effect here: {why}", key.name));
        }
        self.report
            .warnings
            .extend(GroupPattern::warning_for(key.name, &value));
        self.settings.server.broker.insert(key.name.to_owned(), value);
        self.origins.insert(key.name.to_owned(), origin.clone());
    }

    fn item(&mut self, item: &Item, entry: &Entry) {
        let origin = &entry.origin;
        let texts = match item.name {
            "advertise" => listeners::with_host_name(&entry.texts, self.host_name),
            _ => entry.texts.clone(),
        };
        let Err(message) = self.assign(item, &texts, origin) else {
            self.listeners.note(item.name, entry, true);
            if item.name == "data" {
                self.data_dir.note(entry);
            }
            return;
        };
        let message = match origin {
            // A flag that says which setting it is of: `--listen`, `--set listen`.
            Origin::Flag(flag) if flag.ends_with(item.name) => message,
            _ => format!("{}: {message}", entry.name),
        };
        // Listeners are never skipped: the one that cannot be read may be a secured one.
        if matches!(item.kind, super::Kind::Listeners) && !entry.text().is_empty() {
            self.listeners.note(item.name, entry, false);
            self.error(origin, message);
        } else if let Some(fitted) = self.fit(entry, kafka_value::fit_item(item, &entry.text()), message)
            && let Err(message) = self.assign(item, &[fitted], origin)
        {
            self.error(origin, message);
        }
    }

    /// Reports a rejected value, as a warning if Kafka or its image would start with it and as the error `message`
    /// otherwise. Returns the value to use instead, if there is one.
    fn fit(&mut self, entry: &Entry, fitted: Option<Fitted>, message: String) -> Option<String> {
        let Entry { name, origin, .. } = entry;
        let text = entry.text();
        let is_variable = matches!(origin, Origin::Env(_));
        match (entry.dialect, fitted) {
            (Dialect::Own, _) => self.error(origin, message),
            _ if is_variable && text.is_empty() => self.warn(format!("{origin} is ignored: it is empty")),
            (_, Some(Fitted { value, reason })) => {
                self.warn(match &value {
                    Some(value) => format!("{origin}: {name} is {value} here, not {text}: {reason}"),
                    None => format!("{origin}: {name}={text} has no effect here: {reason}"),
                });
                return value;
            }
            (Dialect::Bitnami | Dialect::Kafka, None) => self.error(origin, message),
        }
        None
    }

    fn assign(&mut self, item: &Item, texts: &[String], origin: &Origin) -> Result<(), String> {
        let split = |text: &String| -> Vec<String> {
            let parts = text.split(',').map(|part| part.trim().to_owned());
            parts.filter(|part| !part.is_empty()).collect()
        };
        let texts = if item.kind.is_list() {
            texts.iter().flat_map(split).collect()
        } else {
            texts.to_vec()
        };
        (item.set)(&mut self.settings, item, &texts)?;
        if *origin != Origin::Default {
            self.origins.insert(item.name.to_owned(), origin.clone());
        }
        Ok(())
    }

    fn unknown(&mut self, entry: &Entry) {
        let Entry { name, origin, .. } = entry;
        let known = ITEMS
            .iter()
            .map(|item| item.name)
            .chain(kafka::keys().map(|key| key.name))
            .chain(ITEMS.iter().flat_map(|item| item.kafka_names.iter().copied()));
        let hint = match suggest::nearest(name, known) {
            _ if kafka::group_keys().any(|key| key.name == name) => format!(
                "it is a setting of groups, not of the broker: `anabranch group config GROUP {name}=VALUE` sets it"
            ),
            Some(nearest) => format!("did you mean \"{nearest}\"?"),
            None => "`anabranch config list` shows all settings".to_owned(),
        };
        match entry.dialect {
            Dialect::Own => self.error(origin, format!("there is no setting \"{name}\"; {hint}")),
            _ => self.warn(format!(
                "{origin} is ignored: there is no setting \"{name}\"; {hint}"
            )),
        }
    }

    fn warn(&mut self, warning: String) {
        self.report.warnings.push(warning);
    }

    fn error(&mut self, origin: &Origin, message: String) {
        self.report.errors.push(SettingError {
            origin: origin.clone(),
            message,
        });
    }

    /// Checks that concern several settings at once.
    fn finish(mut self) -> Result<Resolved, SettingErrors> {
        if let Some(origin) = self.listeners.settle(&mut self.settings, &mut self.report) {
            self.origins.insert("listen".to_owned(), origin);
        }
        self.check_ports();
        let Building {
            mut settings,
            mut origins,
            mut report,
            ..
        } = self;
        let controllers = &self.listeners.controllers;
        self.security
            .settle(&mut settings, controllers, &mut origins, &mut report);
        match self.data_dir.choose(&mut report.warnings) {
            Ok((path, origin)) => {
                settings.server.data_dir = path;
                origins.insert("data".to_owned(), origin);
                origins.retain(|_, origin| *origin != Origin::Default);
            }
            Err(error) => report.errors.push(error),
        }
        report
            .errors
            .extend(self.unserved.errors(settings.upstream.is_on()));
        if settings.upstream.is_on() {
            // Kafka's own exporter has these series too.
            let series = settings
                .server
                .broker
                .entry("metrics.kafka.series.enable".to_owned());
            series.or_insert_with(|| "false".to_owned());
        }
        if !report.errors.is_empty() {
            return Err(SettingErrors(report.errors));
        }
        settings.upstream.listener_names = settings.listen.iter().map(|one| one.name.clone()).collect();
        Ok(Resolved {
            settings,
            warnings: report.warnings,
            origins,
        })
    }

    fn check_ports(&mut self) {
        let mut taken: Vec<String> = Vec::new();
        let listeners = self
            .settings
            .listen
            .iter()
            .map(|one| ("listen", one.address.to_string()));
        let all = listeners.chain(self.settings.server.http.iter().map(|one| ("http", one.clone())));
        let mut found = Vec::new();
        for (name, text) in all.filter(|(_, address)| !address.ends_with(":0")) {
            if taken.contains(&text) {
                found.push((
                    name,
                    format!("{name}: {text} is already used by another listener"),
                ));
            }
            taken.push(text);
        }
        for (name, message) in found {
            let origin = self.origins.get(name).cloned().unwrap_or(Origin::Default);
            self.error(&origin, message);
        }
    }
}

#[cfg(test)]
#[path = "resolve_test.rs"]
mod tests;
