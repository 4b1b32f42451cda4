//! Reads a schema and its references from the registry.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use serde::Deserialize;
use ureq::http::HeaderMap;

use crate::framing::SchemaId;

/// The time for one request, and after which no further reference of a schema is requested.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(4);
const SCHEMA_TIME_MAX: Duration = Duration::from_secs(15);

/// Bounds of a schema with all its references.
const SOURCE_BYTES_MAX: usize = 2 << 20;
const REFERENCES_MAX: usize = 200;

pub(crate) enum Failure {
    OfSchema(String),
    /// Other schemas would fail too.
    OfRegistry(String),
}

/// The text of a schema.
pub(crate) struct Sources {
    /// Its `schemaType`.
    pub(crate) kind: String,
    pub(crate) main: String,
    /// The names and texts of direct and indirect references, each after those that it refers to.
    pub(crate) references: Vec<(String, String)>,
}

impl Sources {
    pub(crate) fn bytes(&self) -> usize {
        self.references
            .iter()
            .map(|(_, text)| text)
            .chain([&self.main])
            .map(String::len)
            .sum()
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Document {
    schema: String,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
}

#[derive(Deserialize)]
struct Reference {
    name: String,
    subject: String,
    version: i32,
}

/// A step of the depth-first walk over references.
enum Step {
    Request(Reference),
    Add { name: String, text: String },
}

pub(crate) struct Server {
    /// The URL, without a slash at the end.
    pub(crate) base: String,
    pub(crate) agent: ureq::Agent,
}

pub(crate) struct Api {
    servers: Vec<Server>,
    /// The server that responded last.
    preferred: AtomicUsize,
    headers: HeaderMap,
}

impl Api {
    pub(crate) fn new(servers: Vec<Server>, headers: HeaderMap) -> Self {
        Self {
            servers,
            preferred: AtomicUsize::new(0),
            headers,
        }
    }

    pub(crate) fn sources(&self, id: SchemaId) -> Result<Sources, Failure> {
        let kind = if matches!(id, SchemaId::Id(_)) {
            "ids"
        } else {
            "guids"
        };
        let main = self.get(&format!("schemas/{kind}/{id}"), "this schema")?;
        let kind = main.schema_type.unwrap_or_else(|| "AVRO".to_owned());
        // JSON is read without its schema.
        let direct = main.references.filter(|_| kind != "JSON");
        let mut steps = Vec::from_iter(direct.into_iter().flatten().rev().map(Step::Request));
        let (mut requested, mut references) = (BTreeSet::new(), Vec::new());
        let (began, mut bytes) = (Instant::now(), main.schema.len());
        while let Some(step) = steps.pop() {
            let Reference {
                name,
                subject,
                version,
            } = match step {
                Step::Request(reference) if requested.insert(reference.name.clone()) => reference,
                Step::Request(_) => continue,
                Step::Add { name, text } => {
                    references.push((name, text));
                    continue;
                }
            };
            // Old records may need a version that is soft-deleted.
            let path = format!("subjects/{}/versions/{version}?deleted=true", escape(&subject));
            let found = self.get(&path, &format!("its reference {subject:?}, version {version}"))?;
            bytes += found.schema.len();
            steps.push(Step::Add {
                name,
                text: found.schema,
            });
            let indirect = found
                .references
                .unwrap_or_default()
                .into_iter()
                .take(REFERENCES_MAX);
            steps.extend(indirect.rev().map(Step::Request));
            if requested.len() > REFERENCES_MAX
                || bytes > SOURCE_BYTES_MAX
                || began.elapsed() > SCHEMA_TIME_MAX
            {
                return Err(Failure::OfSchema(format!(
                    "its references take more than {REFERENCES_MAX} requests, {SOURCE_BYTES_MAX} bytes or {SCHEMA_TIME_MAX:?}"
                )));
            }
        }
        Ok(Sources {
            kind,
            main: main.schema,
            references,
        })
    }

    /// Asks the servers in turn. `what` names the document in an error.
    fn get(&self, path: &str, what: &str) -> Result<Document, Failure> {
        let mut reasons = Vec::new();
        let servers = self
            .servers
            .iter()
            .enumerate()
            .cycle()
            .skip(self.preferred.load(Ordering::Relaxed));
        for (index, server) in servers.take(self.servers.len()) {
            match self.get_from(server, path, what) {
                Err(Failure::OfRegistry(reason)) => {
                    reasons.push(format!("the registry at {} {reason}", server.base));
                }
                result => {
                    self.preferred.store(index, Ordering::Relaxed);
                    return result;
                }
            }
        }
        Err(Failure::OfRegistry(reasons.join("; ")))
    }

    fn get_from(&self, server: &Server, path: &str, what: &str) -> Result<Document, Failure> {
        let request = server.agent.get(format!("{}/{path}", server.base));
        let request = self
            .headers
            .iter()
            .fold(request, |request, (name, value)| request.header(name, value));
        let mut response = request
            .config()
            .timeout_global(Some(REQUEST_TIME_MAX))
            .build()
            .call()
            .map_err(unreachable)?;
        let body = response
            .body_mut()
            .with_config()
            .limit(SOURCE_BYTES_MAX as u64)
            .read_to_vec();
        match response.status().as_u16() {
            200 => serde_json::from_slice(&body.map_err(unreachable)?).map_err(|_| {
                Failure::OfRegistry("responds with something other than a schema; check the URL".to_owned())
            }),
            401 => Err(Failure::OfRegistry(
                "rejects the login (status 401); check basic.auth.user.info or bearer.auth.token".to_owned(),
            )),
            403 => Err(Failure::OfSchema(format!(
                "the registry does not let this login read {what}"
            ))),
            404 => Err(Failure::OfSchema(format!(
                "the registry at {} does not have {what}",
                server.base
            ))),
            status @ (400 | 422) => Err(Failure::OfSchema(format!(
                "the registry responds with status {status} for {what}"
            ))),
            status => Err(Failure::OfRegistry(format!("responds with status {status}"))),
        }
    }
}

fn unreachable(error: ureq::Error) -> Failure {
    if matches!(error, ureq::Error::BodyExceedsLimit(_)) {
        return Failure::OfSchema(format!("it has more than {SOURCE_BYTES_MAX} bytes"));
    }
    let error = error.into_io();
    let hint = anabranch_client::explain_tls_error(&error)
        .map_or("", |_| "; check the properties schema.registry.ssl.*");
    Failure::OfRegistry(format!("cannot be reached: {error}{hint}"))
}

/// Escapes a segment of a path.
fn escape(text: &str) -> String {
    let escaped = text.bytes().map(|byte| match byte {
        _ if byte.is_ascii_alphanumeric() || b"-_.".contains(&byte) => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    });
    escaped.collect()
}
