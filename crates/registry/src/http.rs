//! Reads a schema and its references from the registry.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use serde::Deserialize;
use serde::de::DeserializeOwned;
use ureq::http::HeaderMap;

use crate::framing::SchemaId;
use crate::subject::{self, Lookup};

/// The time for one request, and after which no further reference of a schema is requested.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(4);
const SCHEMA_TIME_MAX: Duration = Duration::from_secs(15);

/// A busy registry is asked again after these pauses, or after longer ones that it names, but within the
/// time.
const RETRY_PAUSES_MS: [u64; 4] = [250, 500, 1_000, 2_000];
const RETRY_TIME_MAX: Duration = Duration::from_secs(10);

/// Bounds of a schema with all its references.
const SOURCE_BYTES_MAX: usize = 2 << 20;
const REFERENCES_MAX: usize = 200;

pub(crate) enum Failure {
    OfSchema(String),
    /// Other schemas would fail too.
    OfRegistry(String),
}

/// The failure of one request to one server.
enum RequestError {
    /// The server does not have the document.
    NotFound,
    /// The same request may soon succeed. `retry_after` is the pause that the server asks for, or zero.
    Transient {
        reason: String,
        retry_after: Duration,
    },
    Lasting(Failure),
}

/// The text of a schema.
#[derive(PartialEq, Eq, Hash)]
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
    /// With its context. Older registries leave it out for an id.
    subject: Option<String>,
}

#[derive(Deserialize)]
struct Version {
    subject: String,
}

#[derive(Deserialize)]
struct Reference {
    name: String,
    subject: String,
    version: i32,
}

impl Reference {
    /// Puts a subject without a context into that of the schema that refers to it.
    fn within(mut self, parent: &str) -> Self {
        if subject::split_context(&self.subject).0.is_empty() {
            self.subject.insert_str(0, subject::split_context(parent).0);
        }
        self
    }
}

/// A step of the depth-first walk over references.
enum Step {
    Request(Reference),
    Add { name: String, text: String },
}

pub(crate) struct Server {
    /// The URL, without a login or a slash at the end.
    pub(crate) base: String,
    pub(crate) agent: ureq::Agent,
    pub(crate) headers: HeaderMap,
}

pub(crate) struct Api {
    servers: Vec<Server>,
    /// The server that responded last.
    preferred: AtomicUsize,
}

impl Api {
    pub(crate) fn new(servers: Vec<Server>) -> Self {
        Self {
            servers,
            preferred: AtomicUsize::new(0),
        }
    }

    pub(crate) fn sources(&self, lookup: &Lookup) -> Result<Sources, Failure> {
        let path = match lookup.id {
            SchemaId::Id(id) => format!("schemas/ids/{id}"),
            guid @ SchemaId::Guid(_) => format!("schemas/guids/{guid}"),
        };
        // Each context of a registry has its own ids. The subject selects the context.
        let mut query = lookup
            .subject()
            .map(|subject| format!("subject={}", escape(&subject)));
        let mut main = None;
        if let Some(query) = &query {
            main = self.find(&format!("{path}?{query}"), "this schema")?;
        }
        let main: Document = match main {
            Some(main) => main,
            None => {
                query = None;
                self.get(&path, "this schema")?
            }
        };
        let kind = main.schema_type.unwrap_or_else(|| "AVRO".to_owned());
        // JSON is read without its schema.
        let direct = main.references.filter(|_| kind != "JSON").unwrap_or_default();
        let mut subjects = Vec::from_iter(main.subject);
        let lacks_context = subjects.is_empty() && !direct.is_empty() && query.is_some();
        if lacks_context || lookup.doubt.is_some() {
            subjects.extend(self.subjects(&path, query.as_deref())?);
        }
        lookup.check(&subjects).map_err(Failure::OfSchema)?;
        let parent = subjects.first().map_or("", String::as_str);
        let direct = direct.into_iter().map(|reference| reference.within(parent));
        let mut steps = Vec::from_iter(direct.rev().map(Step::Request));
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
            let found: Document =
                self.get(&path, &format!("its reference {subject:?}, version {version}"))?;
            bytes += found.schema.len();
            steps.push(Step::Add {
                name,
                text: found.schema,
            });
            let indirect = found
                .references
                .unwrap_or_default()
                .into_iter()
                .take(REFERENCES_MAX)
                .map(|reference| reference.within(&subject));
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

    /// Returns the subjects that have the schema at `path`; none if the registry does not list them to this
    /// login.
    fn subjects(&self, path: &str, query: Option<&str>) -> Result<Vec<String>, Failure> {
        let query = query.map_or(String::new(), |query| format!("&{query}"));
        let versions = match self.find(&format!("{path}/versions?deleted=true{query}"), "its subjects") {
            Ok(Some(versions)) => serde_json::from_value::<Vec<Version>>(versions).unwrap_or_default(),
            Ok(None) | Err(Failure::OfSchema(_)) => Vec::new(),
            Err(failure) => return Err(failure),
        };
        Ok(versions.into_iter().map(|version| version.subject).collect())
    }

    /// Returns a document that the registry must have. `what` names it in an error.
    fn get<T: DeserializeOwned>(&self, path: &str, what: &str) -> Result<T, Failure> {
        self.find(path, what)?.ok_or_else(|| {
            let base = &self.servers[self.preferred.load(Ordering::Relaxed)].base;
            Failure::OfSchema(format!("the registry at {base} does not have {what}"))
        })
    }

    /// Asks the servers in turn, and again while one is busy. Returns `None` if the registry does not have
    /// the document.
    fn find<T: DeserializeOwned>(&self, path: &str, what: &str) -> Result<Option<T>, Failure> {
        let began = Instant::now();
        let mut pauses = RETRY_PAUSES_MS.into_iter().map(Duration::from_millis);
        loop {
            let mut reasons = Vec::new();
            // The shortest pause that a busy server asks for.
            let mut wanted_pause: Option<Duration> = None;
            let servers = self.servers.iter().enumerate().cycle();
            let servers = servers.skip(self.preferred.load(Ordering::Relaxed));
            for (index, server) in servers.take(self.servers.len()) {
                let result = match self.request(server, path, what) {
                    Ok(document) => Ok(Some(document)),
                    Err(RequestError::NotFound) => Ok(None),
                    Err(RequestError::Lasting(failure)) => Err(failure),
                    Err(RequestError::Transient { reason, retry_after }) => {
                        wanted_pause = Some(wanted_pause.map_or(retry_after, |other| other.min(retry_after)));
                        Err(Failure::OfRegistry(reason))
                    }
                };
                if let Err(Failure::OfRegistry(reason)) = result {
                    reasons.push(format!("the registry at {} {reason}", server.base));
                } else {
                    self.preferred.store(index, Ordering::Relaxed);
                    return result;
                }
            }
            let pause = wanted_pause
                .zip(pauses.next())
                .map(|(wanted, least)| wanted.max(least));
            match pause.filter(|pause| *pause <= RETRY_TIME_MAX.saturating_sub(began.elapsed())) {
                Some(pause) => std::thread::sleep(pause),
                None => return Err(Failure::OfRegistry(reasons.join("; "))),
            }
        }
    }

    fn request<T: DeserializeOwned>(
        &self,
        server: &Server,
        path: &str,
        what: &str,
    ) -> Result<T, RequestError> {
        let request = server.agent.get(format!("{}/{path}", server.base));
        let request = server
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
        let failure = match response.status().as_u16() {
            200 => match serde_json::from_slice(&body.map_err(unreachable)?) {
                Ok(document) => return Ok(document),
                Err(_) => Failure::OfRegistry(
                    "responds with something other than a schema; check the URL".to_owned(),
                ),
            },
            401 => Failure::OfRegistry(
                "rejects the login (status 401); check basic.auth.user.info, bearer.auth.token or the URL"
                    .to_owned(),
            ),
            403 => Failure::OfSchema(format!("the registry does not let this login read {what}")),
            404 => return Err(RequestError::NotFound),
            status @ (400 | 422) => {
                Failure::OfSchema(format!("the registry responds with status {status} for {what}"))
            }
            // The statuses that Confluent's clients retry.
            status @ (408 | 429 | 500 | 502..=504) => {
                let header = response.headers().get("retry-after");
                let seconds = header.and_then(|value| value.to_str().ok()?.parse().ok());
                return Err(RequestError::Transient {
                    reason: format!("responds with status {status}"),
                    retry_after: Duration::from_secs(seconds.unwrap_or(0)),
                });
            }
            status => Failure::OfRegistry(format!("responds with status {status}")),
        };
        Err(RequestError::Lasting(failure))
    }
}

fn unreachable(error: ureq::Error) -> RequestError {
    if matches!(error, ureq::Error::BodyExceedsLimit(_)) {
        return RequestError::Lasting(Failure::OfSchema(format!(
            "it has more than {SOURCE_BYTES_MAX} bytes"
        )));
    }
    let error = error.into_io();
    let hint = anabranch_client::explain_tls_error(&error)
        .map_or("", |_| "; check the properties schema.registry.ssl.*");
    let reason = format!("cannot be reached: {error}{hint}");
    match error.kind() {
        ErrorKind::UnexpectedEof
        | ErrorKind::ConnectionReset
        | ErrorKind::ConnectionAborted
        | ErrorKind::BrokenPipe => RequestError::Transient {
            reason,
            retry_after: Duration::ZERO,
        },
        _ => RequestError::Lasting(Failure::OfRegistry(reason)),
    }
}

/// Escapes a segment of a path, or a value in a query.
fn escape(text: &str) -> String {
    let escaped = text.bytes().map(|byte| match byte {
        _ if byte.is_ascii_alphanumeric() || b"-_.".contains(&byte) => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    });
    escaped.collect()
}
