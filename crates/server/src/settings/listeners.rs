//! Settles the listeners as Kafka and its images do: controller listeners, defaults, and names that must match.

use std::net::IpAddr;

use super::Settings;
use super::source::{Dialect, Entry, Origin, Reading, SettingError};
use super::value::{HostPort, NamedAddress};

/// What the sources said about listeners, besides the addresses themselves.
pub(super) struct Listeners {
    /// The names of the listeners that are for a KRaft controller, in upper case.
    pub(super) controllers: Vec<String>,
    /// The strongest entry for `listen`, and whether it was valid.
    listen: Option<(Origin, bool)>,
    /// The strongest valid entry for `advertise`.
    advertise: Option<Entry>,
}

impl Listeners {
    pub(super) fn new() -> Listeners {
        Listeners {
            controllers: vec!["CONTROLLER".to_owned()],
            listen: None,
            advertise: None,
        }
    }

    /// Takes note of `entry`, which is for the setting `name`.
    pub(super) fn note(&mut self, name: &str, entry: &Entry, is_valid: bool) {
        match name {
            "listen" => self.listen = Some((entry.origin.clone(), is_valid)),
            "advertise" if is_valid => self.advertise = Some(entry.clone()),
            "controller.listener.names" => {
                self.controllers.truncate(1);
                let names = entry.text().to_ascii_uppercase();
                self.controllers
                    .extend(names.split(',').map(|name| name.trim().to_owned()));
            }
            _ => {}
        }
    }

    /// Drops controller listeners, derives listeners from advertised ones where Kafka's images would, and checks that
    /// every advertised address has a listener. Returns the origin of the listeners if it derived them.
    pub(super) fn settle(&self, settings: &mut Settings, report: &mut Reading) -> Option<Origin> {
        let is_for_clients = |one: &NamedAddress| {
            !one.name
                .as_ref()
                .is_some_and(|name| self.controllers.contains(name))
        };
        if settings.listen.iter().any(is_for_clients) {
            settings.listen.retain(is_for_clients);
        }
        let served: Vec<Option<String>> = settings.listen.iter().map(|one| one.name.clone()).collect();
        settings
            .advertise
            .retain(|one| is_for_clients(one) || served.contains(&one.name));
        let advertise = self.advertise.as_ref()?;
        let derives = self.listen.is_none()
            && advertise.dialect == Dialect::Kafka
            && matches!(advertise.origin, Origin::Env(_))
            && !settings.advertise.is_empty()
            && settings.advertise.iter().all(|one| one.name.is_some());
        if derives {
            settings.listen = derived(settings);
        }
        check_advertised(
            settings,
            advertise,
            !matches!(self.listen, Some((_, false))),
            report,
        );
        if self.listen.is_none() && advertise.dialect != Dialect::Own {
            report.warnings.extend(unreachable_warning(settings, advertise));
        }
        derives.then(|| advertise.origin.clone())
    }
}

/// Returns a listener for each advertised address, with its name and port, on the host of the default listener.
fn derived(settings: &Settings) -> Vec<NamedAddress> {
    let host = settings.listen.first().map(|one| one.address.host.clone());
    let listener = |one: &NamedAddress| NamedAddress {
        name: one.name.clone(),
        address: HostPort {
            host: host.clone().unwrap_or_default(),
            port: one.address.port,
        },
    };
    settings.advertise.iter().map(listener).collect()
}

fn check_advertised(settings: &mut Settings, advertise: &Entry, checks_names: bool, report: &mut Reading) {
    let mut problems = Vec::new();
    let listen = &settings.listen;
    settings.advertise.retain(|one| {
        let listens = one.name.is_none() || listen.iter().any(|other| other.kafka_name() == one.kafka_name());
        let problem = if matches!(one.address.host.as_str(), "0.0.0.0" | "::") {
            format!("no client can connect to {}; name a host", one.address)
        } else if checks_names && !listens {
            let hint = match listen.as_slice() {
                [NamedAddress { name: None, .. }] => "write HOST:PORT alone, or name the listener",
                _ => "name one that listens",
            };
            format!("no listener is named {}; {hint}", one.kafka_name())
        } else {
            return true;
        };
        problems.push(problem);
        false
    });
    for problem in problems {
        report.errors.push(SettingError {
            origin: advertise.origin.clone(),
            message: format!("{}: {problem}", advertise.name),
        });
    }
}

/// Warns if clients are sent to another host than the default listener serves: Kafka's default is every interface.
fn unreachable_warning(settings: &Settings, advertise: &Entry) -> Option<String> {
    let is_local = |one: &NamedAddress| {
        let host = &one.address.host;
        host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
    };
    let listener = settings.listen.iter().find(|one| is_local(one))?;
    let told = settings.advertise.iter().find(|one| !is_local(one))?;
    Some(format!(
        "{}: clients are told {}, but the broker listens on {} only; for every interface, set listeners={}://:{}",
        advertise.origin,
        told.address,
        listener.address.host,
        listener.kafka_name(),
        listener.address.port
    ))
}

/// Puts `host_name` into advertised addresses without a host, such as `PLAINTEXT://:9092`, as Kafka does.
pub(super) fn with_host_name(texts: &[String], host_name: &str) -> Vec<String> {
    let filled = format!("://{host_name}:");
    texts.iter().map(|text| text.replace("://:", &filled)).collect()
}
