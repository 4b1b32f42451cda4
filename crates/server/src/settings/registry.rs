//! The settings of the schema registry, and the client that they describe.

use std::path::Path;
use std::sync::Arc;

use anabranch_registry::{Registry, Settings, URL_PROPERTY, hide_logins};

use super::item::{Item, Kind};
use super::security_items::{path, path_text, words};
use crate::Config;
use crate::security::certificates::Watched;
use crate::security::client_tls::ClientTls;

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
              the properties of a Kafka client. Its TLS settings and files are reloaded as those of \
              listeners are; the rest is read when the broker starts.",
    set: |settings, item, texts| path(item, texts).map(|path| settings.server.schema_registry_config = path),
    get: |settings| path_text(settings.server.schema_registry_config.as_ref()),
    ..URL
};

/// Returns the client of the configured registry, if there is one.
pub(crate) fn open(config: &Config) -> Result<Option<Registry>, String> {
    let mut settings = Settings::default();
    match &config.schema_registry_config {
        Some(path) => {
            for name in read(path, &mut settings)? {
                tracing::warn!("{name:?} in {} has no effect", PROPERTIES.name);
            }
        }
        None if config.schema_registry_url.is_none() => return Ok(None),
        None => {}
    }
    if let Some(urls) = &config.schema_registry_url {
        settings.set(URL_PROPERTY, urls, Path::new(""))?;
    }
    settings.open().map(Some)
}

/// Returns the TLS files of a registry that [`open`] has returned; `None` without HTTPS.
pub(crate) fn tls_files(registry: &Registry, config: &Config) -> Option<Arc<Watched>> {
    let path = config.schema_registry_config.clone();
    let files = ClientTls::new(registry.tls()?.clone(), move || {
        let mut settings = Settings::default();
        if let Some(path) = &path {
            read(path, &mut settings)?;
        }
        settings.tls_settings()
    });
    Some(Watched::new("schema-registry".to_owned(), Arc::new(files)))
}

/// Reads a file of properties, and returns the names of those that have no effect.
fn read(path: &Path, settings: &mut Settings) -> Result<Vec<String>, String> {
    let in_file = |why: String| format!("{} ({}): {why}", path.display(), PROPERTIES.name);
    let mut unknown = Vec::new();
    for (name, value) in super::client_properties(path).map_err(in_file)? {
        let is_known = settings.set(&name, value.trim(), path.parent().unwrap_or(Path::new("")));
        if !is_known.map_err(|why| in_file(format!("{name}: {why}")))? && Settings::is_property(&name) {
            unknown.push(name);
        }
    }
    Ok(unknown)
}
