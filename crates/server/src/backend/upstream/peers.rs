//! What the nodes of a deployment ask of each other, through the directory's mailbox: HTTP requests about a group or
//! topic of another node, and checks of a group's settings.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use anabranch_core::Refused;
use anabranch_core::node::{AlterConfig, AlterOp};
use anabranch_upstream::directory::{Item, Mailbox, Question, Responses};
use anabranch_upstream::shard::group_settings::{self, Changes};
use anabranch_upstream::shard::spread::{Location, Stay, Tenure};
use anabranch_wire::ErrorCode;
use axum::body::{Body, BodyDataStream, to_bytes};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bytes::{Buf, Bytes};
use futures_core::Stream;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::Shard;
use crate::admin::nodes::Relayed;
use crate::admin::routes::refused;
use crate::broker::Broker;
use crate::broker::background::until_drained;
use crate::broker::cluster::{Addressed, Requester, Subject};

const EVENTS: &str = "text/event-stream";

/// The status by which a node says that it no longer has a request's subject. No client sees it.
const MOVED: StatusCode = StatusCode::MISDIRECTED_REQUEST;

/// The largest body of a request about a group, and of a document in response.
const REQUEST_BYTES_MAX: usize = 64 << 10;
const RESPONSE_BYTES_MAX: usize = 16 << 20;

/// How long a list waits for another node.
const LIST_TIME: Duration = Duration::from_secs(3);

/// How long a request looks for the node of its subject.
const SEARCH_TIME: Duration = Duration::from_secs(5);

/// The longest silence of a live node. A request for decisions may wait for a minute.
const SILENCE_MAX: Duration = Duration::from_secs(70);

const CHECK_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Ask {
    Http(Box<HttpRequest>),
    /// Responds with an error code and a message, or null. Each change is a name, an operation and a value.
    CheckConfigs {
        group: String,
        changes: Vec<(String, i8, Option<String>)>,
        replaces: bool,
        #[serde(default)]
        in_kafka: Option<KafkaStep>,
    },
}

/// How far Kafka's part of a change of a group's settings has come.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum KafkaStep {
    /// The group's node checks that it would apply the values.
    Planned(Changes),
    /// The group's node reads them from Kafka.
    Stored(Changes),
}

impl KafkaStep {
    async fn run(&self, shard: &Shard, group: &str) -> Result<(), Refused> {
        match self {
            Self::Planned(changes) => group_settings::check_changes(shard, group, changes),
            Self::Stored(changes) => {
                let read = group_settings::await_changes(shard, group, changes).await;
                read.map_err(|failure| Refused::new(ErrorCode::RequestTimedOut, failure.to_string()))
            }
        }
    }
}

#[derive(Serialize, Deserialize)]
struct HttpRequest {
    subject: Option<Subject>,
    requester: Requester,
    method: String,
    uri: String,
    content_type: Option<String>,
    body: Vec<u8>,
}

/// An owner's way to the other nodes.
#[derive(Clone)]
pub(super) struct Peers {
    tenure: Arc<Tenure>,
    mailbox: Arc<Mailbox>,
    own: i32,
}

fn item(subject: &Subject) -> Item<'_> {
    match subject {
        Subject::Topic(name) => Item::Topic(name),
        Subject::Group(id) => Item::Group(id),
    }
}

fn is_stream(response: &Response) -> bool {
    response
        .headers()
        .get(CONTENT_TYPE)
        .is_some_and(|kind| kind == EVENTS)
}

async fn next_chunk(body: &mut BodyDataStream) -> Option<Bytes> {
    poll_fn(|cx| Pin::new(&mut *body).poll_next(cx)).await?.ok()
}

struct Chunks(mpsc::Receiver<Bytes>);

impl Stream for Chunks {
    type Item = Result<Bytes, Infallible>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_recv(cx).map(|chunk| chunk.map(Ok))
    }
}

/// Returns a body that a task fills, for as long as it has a reader.
fn piped<F: Future<Output: Send> + Send + 'static>(fill: impl FnOnce(mpsc::Sender<Bytes>) -> F) -> Body {
    let (sender, chunks) = mpsc::channel(1);
    let filling = fill(sender.clone());
    tokio::spawn(async move {
        tokio::select! {
            _ = filling => {}
            () = sender.closed() => {}
        }
    });
    Body::from_stream(Chunks(chunks))
}

/// Returns `None` if a condition ends before the work does.
async fn provided<T>(holds: impl Fn() -> bool, work: impl Future<Output = T>) -> Option<T> {
    let ended = async move {
        while holds() {
            sleep(CHECK_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        done = work => Some(done),
        () = ended => None,
    }
}

async fn read_rest(first: Bytes, mut is_last: bool, responses: &mut Responses) -> Option<Body> {
    let mut whole = first.to_vec();
    while !is_last {
        let part;
        (part, is_last) = responses
            .next_part()
            .await
            .filter(|_| whole.len() <= RESPONSE_BYTES_MAX)?;
        whole.extend_from_slice(&part);
    }
    Some(whole.into())
}

impl Peers {
    pub(super) fn new(tenure: &Arc<Tenure>, own: i32) -> Self {
        Self {
            tenure: Arc::clone(tenure),
            mailbox: tenure.directory().mailbox(),
            own,
        }
    }

    fn is_live(&self, node: i32) -> bool {
        self.tenure.directory().routes().is_running(node)
    }

    /// Returns the node that serves a subject, which is this one if it has no shard.
    fn node_of(&self, subject: &Subject) -> Option<i32> {
        match self.tenure.locate(item(subject)) {
            Location::Elsewhere => self.tenure.directory().routes().node(item(subject)),
            _ => Some(self.own),
        }
    }

    /// Serves a request here, unless its group is not here or leaves meanwhile.
    async fn serve_here(&self, subject: Option<&Subject>, work: impl Future<Output = Response>) -> Response {
        let stay = match subject {
            Some(Subject::Group(id)) => self.tenure.enter(std::slice::from_ref(id)).await,
            _ => Ok(Stay::default()),
        };
        let Ok(stay) = stay else {
            return MOVED.into_response();
        };
        stay.run(Box::pin(work))
            .await
            .unwrap_or_else(|| MOVED.into_response())
    }

    /// Returns `None` if the node does not respond. A response is its status, whether it is a stream, and its body.
    async fn ask(&self, node: i32, ask: &Ask, time: Duration) -> Option<Response> {
        let exchange = async {
            let mut responses = self
                .mailbox
                .ask(node, &serde_json::to_vec(ask).ok()?)
                .await
                .ok()?;
            let (mut first, is_last) = responses.next_part().await?;
            let status = StatusCode::from_u16(first.try_get_u16().ok()?).ok()?;
            if first.try_get_u8().ok()? == 0 {
                let body = read_rest(first, is_last, &mut responses).await?;
                return Some((status, [(CONTENT_TYPE, "application/json")], body).into_response());
            }
            let body = piped(|chunks| async move {
                while let Ok(Some((part, false))) = timeout(SILENCE_MAX, responses.next_part()).await
                    && chunks.send(part).await.is_ok()
                {}
            });
            Some(
                (
                    status,
                    [(CONTENT_TYPE, EVENTS), (CACHE_CONTROL, "no-cache")],
                    body,
                )
                    .into_response(),
            )
        };
        provided(|| self.is_live(node), timeout(time, exchange))
            .await?
            .ok()?
    }

    async fn document(&self, node: i32, ask: &Ask) -> Option<Bytes> {
        let response = self
            .ask(node, ask, LIST_TIME)
            .await
            .filter(|response| response.status().is_success())?;
        to_bytes(response.into_body(), usize::MAX).await.ok()
    }

    /// Serves a request at the node that has its subject, and follows the subject if it moves.
    pub(super) async fn route(
        self,
        shard: Arc<Shard>,
        addressed: Addressed,
        request: Request,
        next: Next,
    ) -> Response {
        let (
            Addressed {
                subject,
                requester,
                is_valid,
                is_unchanged,
            },
            (parts, body),
        ) = (addressed, request.into_parts());
        let Ok(body) = to_bytes(body, REQUEST_BYTES_MAX).await else {
            let text = format!("the request body is incomplete, or has more than {REQUEST_BYTES_MAX} bytes");
            return refused(StatusCode::PAYLOAD_TOO_LARGE, "bad-request", &text);
        };
        let ask = Ask::Http(Box::new(HttpRequest {
            subject: Some(subject.clone()),
            requester,
            method: parts.method.to_string(),
            uri: parts.uri.to_string(),
            content_type: parts
                .headers
                .get(CONTENT_TYPE)
                .and_then(|kind| Some(kind.to_str().ok()?.to_owned())),
            body: body.to_vec(),
        }));
        let unavailable = |text: &str| refused(StatusCode::SERVICE_UNAVAILABLE, "unavailable", text);
        let mut deadline = None;
        let (node, response) = loop {
            let node = self.node_of(&subject);
            let response = match node {
                None => MOVED.into_response(),
                Some(node) if node == self.own => {
                    let request = Request::from_parts(parts.clone(), body.clone().into());
                    self.serve_here(Some(&subject), next.clone().run(request)).await
                }
                Some(node) => match self.ask(node, &ask, SILENCE_MAX).await {
                    Some(response) => response,
                    None if parts.method.is_safe() => MOVED.into_response(),
                    None => {
                        return unavailable(&format!(
                            "node {node} has not responded; the request may have taken effect"
                        ));
                    }
                },
            };
            if response.status() != MOVED {
                break (node, response);
            }
            if Instant::now() >= *deadline.get_or_insert_with(|| Instant::now() + SEARCH_TIME) {
                return unavailable(
                    "the node that has this group or topic does not respond, or is being replaced; retry",
                );
            }
            sleep(CHECK_INTERVAL).await;
        };
        if !is_stream(&response) {
            return response;
        }
        // The console then connects again.
        let holds = move || {
            is_valid()
                && (node == Some(self.own) || is_unchanged())
                && self.node_of(&subject) == node
                && !shard.host.0.shared.durable.has_failed()
        };
        response.map(|body| {
            let mut body = body.into_data_stream();
            piped(|chunks| {
                provided(holds, async move {
                    while let Some(chunk) = next_chunk(&mut body).await
                        && chunks.send(chunk).await.is_ok()
                    {}
                })
            })
        })
    }

    /// Sends a GET to every other node with a shard.
    pub(super) async fn ask_all(self, requester: Requester, uri: String) -> Vec<(i32, Option<Bytes>)> {
        let ask = Arc::new(Ask::Http(Box::new(HttpRequest {
            subject: None,
            requester,
            method: "GET".to_owned(),
            uri,
            content_type: None,
            body: Vec::new(),
        })));
        let (routes, mut calls) = (self.tenure.directory().routes(), JoinSet::new());
        for node in routes.nodes().filter(|node| *node != self.own) {
            let (peers, ask) = (self.clone(), Arc::clone(&ask));
            calls.spawn(async move { (node, peers.document(node, &ask).await) });
        }
        let mut all = calls.join_all().await;
        all.extend(routes.lost_nodes().map(|node| (node, None)));
        all.sort_unstable();
        all
    }

    /// Has the node of a group check a change of its settings, which may depend on its type and its members.
    pub(super) async fn check_configs(
        &self,
        group: &str,
        changes: &[AlterConfig],
        replaces: bool,
        in_kafka: KafkaStep,
    ) -> Result<(), Refused> {
        let (subject, deadline) = (Subject::Group(group.to_owned()), Instant::now() + SEARCH_TIME);
        let changes = changes
            .iter()
            .map(|one| (one.name.clone(), one.op as i8, one.value.clone()))
            .collect();
        let ask = Ask::CheckConfigs {
            group: group.to_owned(),
            changes,
            replaces,
            in_kafka: Some(in_kafka),
        };
        while !self.tenure.locate(item(&subject)).is_served() {
            if let Some(node) = self.node_of(&subject)
                && let Some(body) = self.document(node, &ask).await
                && let Ok(verdict) = serde_json::from_slice::<Option<(i16, String)>>(&body)
            {
                return verdict.map_or(Ok(()), |(code, message)| {
                    Err(Refused::new(anabranch_upstream::error_code(code), message))
                });
            }
            if Instant::now() >= deadline {
                return Err(Refused::new(
                    ErrorCode::RequestTimedOut,
                    "the node that has the group does not respond; nothing was changed",
                ));
            }
            sleep(CHECK_INTERVAL).await;
        }
        Ok(())
    }

    /// Serves the other nodes.
    pub(super) async fn run(self, shard: Arc<Shard>, broker: Arc<Broker>, api: Relayed) {
        let mailbox = Arc::clone(&self.mailbox);
        mailbox
            .run(move |question| {
                until_drained(
                    &broker,
                    self.clone()
                        .respond(Arc::clone(&shard), Arc::clone(&broker), api.clone(), question),
                );
            })
            .await;
    }

    async fn handle(&self, shard: &Shard, broker: &Broker, api: Relayed, ask: &[u8]) -> Option<Response> {
        Some(match serde_json::from_slice(ask).ok()? {
            Ask::Http(asked) => {
                let mut request = Request::builder().method(asked.method.as_str()).uri(asked.uri);
                if let Some(kind) = asked.content_type {
                    request = request.header(CONTENT_TYPE, kind);
                }
                let request = request.body(Body::from(asked.body)).ok()?;
                self.serve_here(
                    asked.subject.as_ref(),
                    api.serve(broker, asked.requester, request),
                )
                .await
            }
            Ask::CheckConfigs {
                group,
                changes,
                replaces,
                in_kafka,
            } => {
                let change = |(name, op, value)| {
                    Some(AlterConfig {
                        name,
                        op: AlterOp::from_i8(op).ok()?,
                        value,
                    })
                };
                let changes: Vec<_> = changes.into_iter().map(change).collect::<Option<_>>()?;
                let check = async {
                    let mut refused =
                        super::api::check_group_configs(broker, &group, &changes, replaces).err();
                    if let Some(step) = in_kafka.filter(|_| refused.is_none()) {
                        refused = step.run(shard, &group).await.err();
                    }
                    axum::Json(refused.map(|why| (why.code().code(), why.message().to_owned())))
                        .into_response()
                };
                self.serve_here(Some(&Subject::Group(group.clone())), check).await
            }
        })
    }

    async fn respond(self, shard: Arc<Shard>, broker: Arc<Broker>, api: Relayed, question: Question) {
        let failure = |text: &str| {
            refused(
                StatusCode::BAD_GATEWAY,
                "unavailable",
                &format!("node {} {text}", self.own),
            )
        };
        let response = self.handle(&shard, &broker, api, &question.payload).await;
        let mut response = response.unwrap_or_else(|| failure("does not know this request; upgrade it"));
        while !is_stream(&response) {
            let status = response.status().as_u16().to_be_bytes();
            if let Ok(body) = to_bytes(response.into_body(), RESPONSE_BYTES_MAX).await {
                question.respond(&[&status[..], &[0], &body].concat(), true).await;
                return;
            }
            response = failure("has a response that is too large to pass on; ask it directly");
        }
        let mut chunk = Some(Bytes::from(
            [&response.status().as_u16().to_be_bytes()[..], &[1]].concat(),
        ));
        let mut body = response.into_body().into_data_stream();
        while let Some(bytes) = chunk
            && self.is_live(question.node())
            && question.respond(&bytes, false).await
        {
            chunk = next_chunk(&mut body).await;
        }
        question.respond(&[], true).await;
    }
}
