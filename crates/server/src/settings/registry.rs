//! The settings of the schema registry, and the client that they describe.

use std::path::Path;

use anabranch_registry::{Registry, Settings, URL_PROPERTY, hide_logins};

use super::item::{Item, Kind};
use super::security_items::{path, path_text, words};
use crate::Config;

pub(super) const URL: Item = Item {
    name: URL_PROPERTY,
    flag: None,
    kafka_names: &[],
    kind: Kind::Text,
    default: "none",
    summary: "schema registry with which the console decodes Avro, Protobuf and JSON Schema records",
    details: "One or more http or https URLs, separated by commas. A login in a URL is used, and never shown. \
              Kafka clients are not affected. See docs/operate/schemas.md.",
    set: |settings, _, texts| {
        let urls = Some(words(texts).join(",")).filter(|urls| urls != "none");
        if let Some(urls) = &urls {
            Settings::default().set(URL_PROPERTY, urls, Path::new(""))?;
        }
        settings.server.schema_registry_url = urls;
        Ok(())
    },
    get: |settings| hide_logins(settings.server.schema_registry_url.as_deref().unwrap_or("none")),
};

pub(super) const PROPERTIES: Item = Item {
    name: "schema.registry.config",
    kind: Kind::Path,
    summary: "client properties with the schema registry's login and TLS",
    details: "In the names of Confluent's serializers, such as basic.auth.user.info. The file may also have the URL, and \
              the properties of a Kafka client. It is read when the broker starts.",
    set: |settings, item, texts| path(item, texts).map(|path| settings.server.schema_registry_config = path),
    get: |settings| path_text(settings.server.schema_registry_config.as_ref()),
    ..URL
};

/// Returns the client of the configured registry, if there is one.
pub(crate) fn open(config: &Config) -> Result<Option<Registry>, String> {
    let mut settings = Settings::default();
    match &config.schema_registry_config {
        Some(path) => read(path, &mut settings)
            .map_err(|why| format!("{} ({}): {why}", path.display(), PROPERTIES.name))?,
        None if config.schema_registry_url.is_none() => return Ok(None),
        None => {}
    }
    if let Some(urls) = &config.schema_registry_url {
        settings.set(URL_PROPERTY, urls, Path::new(""))?;
    }
    settings.open().map(Some)
}

fn read(path: &Path, settings: &mut Settings) -> Result<(), String> {
    for (name, value) in super::client_properties(path)? {
        let is_known = settings.set(&name, value.trim(), path.parent().unwrap_or(Path::new("")));
        if !is_known.map_err(|why| format!("{name}: {why}"))? && Settings::is_property(&name) {
            tracing::warn!("{name:?} in {} has no effect", PROPERTIES.name);
        }
    }
    Ok(())
}
