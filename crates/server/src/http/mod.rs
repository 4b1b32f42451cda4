//! HTTP: `/healthz` says that the process lives, `/readyz` that it serves clients; the rest is [`crate::admin`],
//! [`crate::http::console`] and [`crate::exposition`].

mod connections;
mod console;

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{StatusCode, Uri};
use axum::middleware;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::admin::guard::known_host;
use crate::admin::routes::Door;
use crate::admin::state::Admin;
use crate::config::Limits;
use crate::net::connection::Shared;
use crate::security::Tls;
use crate::support::BoxFuture;
use crate::support::shutdown::Phase;
use crate::{admin, exposition};
use connections::{BoundedListener, HttpPeer};

/// Serves until the server has shut down.
pub(crate) fn spawn(
    socket: TcpListener,
    shared: Arc<Shared>,
    admin: Admin,
    tls: Option<Arc<Tls>>,
) -> JoinHandle<()> {
    let socket = BoundedListener::new(socket, &shared.limits, tls);
    let ended = Arc::clone(&shared.shutdown);
    let end = Box::pin(async move { ended.reached(Phase::Cut).await });
    tokio::spawn(async move { serve(socket, routes(shared, admin), end).await })
}

/// Serves `/healthz`, and 503 for every other path, until the result is dropped.
pub(crate) fn spawn_unready(
    socket: TcpListener,
    limits: &Limits,
    tls: Option<Arc<Tls>>,
) -> oneshot::Sender<()> {
    let routes = Router::new()
        .route("/healthz", get("ok\n"))
        .fallback((StatusCode::SERVICE_UNAVAILABLE, "waiting for Kafka\n"));
    let (guard, dropped) = oneshot::channel();
    let end = Box::pin(async move { dropped.await.unwrap_or_default() });
    tokio::spawn(serve(BoundedListener::new(socket, limits, tls), routes, end));
    guard
}

async fn serve(socket: BoundedListener, routes: Router, end: BoxFuture<'static, ()>) {
    let service = routes
        .layer(middleware::from_fn(connections::track))
        .into_make_service_with_connect_info::<HttpPeer>();
    if let Err(error) = axum::serve(socket, service).with_graceful_shutdown(end).await {
        tracing::error!(%error, "the HTTP server has failed");
    }
}

fn routes(shared: Arc<Shared>, admin: Admin) -> Router {
    let broker = Door::clone(admin.door());
    let ready = move |uri: Uri| {
        let ready = readiness(&shared, &broker, uri.query() == Some("verbose"));
        async move { ready }
    };
    let alive = get(liveness).with_state(Door::clone(admin.door()));
    let metrics = get(exposition::handle).with_state((admin.clone(), Arc::default()));
    let restrict = middleware::from_fn_with_state(Door::clone(admin.door()), restrict);
    let known_host = middleware::from_fn_with_state(admin.guard(), known_host);
    let authorize = middleware::from_fn_with_state(admin.clone(), admin::access::authorize);
    let pages = Router::new()
        .merge(console::routes())
        .merge(admin::sessions::routes(admin.clone()))
        .merge(admin::routes::routes(admin))
        .route_layer(restrict)
        .route_layer(authorize.clone())
        .layer(known_host);
    Router::new()
        .route("/healthz", alive)
        .route("/readyz", get(ready))
        .route("/metrics", metrics.route_layer(authorize))
        .merge(pages)
}

async fn restrict(State(door): State<Door>, request: Request, next: middleware::Next) -> Response {
    let broker = admin::routes::broker(&door).ok();
    match broker.and_then(|broker| broker.backend.reject_http(&request)) {
        Some(rejection) => rejection,
        None => next.run(request).await,
    }
}

async fn liveness(State(door): State<Door>) -> impl IntoResponse {
    let broker = admin::routes::broker(&door).ok();
    (
        broker.map(|broker| [(crate::discovery::ID_HEADER, broker.discovery.id.clone())]),
        "ok\n",
    )
}

/// Answers `/readyz`. A broker that only rejects records is ready: it serves consumers, and the requests that free space.
/// `/readyz?verbose` adds a line with the state of the disk as JSON.
fn readiness(shared: &Shared, door: &Door, is_verbose: bool) -> (StatusCode, String) {
    let broker = admin::routes::broker(door).ok();
    let disk = broker
        .as_ref()
        .map(|broker| admin::broker_info::disk_space(broker));
    let (status, text) = if shared.durable.has_failed() {
        (StatusCode::SERVICE_UNAVAILABLE, "the store has failed\n")
    } else if shared.shutdown.phase() > Phase::Running {
        (StatusCode::SERVICE_UNAVAILABLE, "shutting down\n")
    } else if disk.is_some_and(|disk| disk.stalled) {
        (
            StatusCode::SERVICE_UNAVAILABLE,
            "the disk is full and the reserve is used up\n",
        )
    } else if let Some(text) = broker.and_then(|broker| broker.backend.outage()) {
        (StatusCode::SERVICE_UNAVAILABLE, text)
    } else {
        (StatusCode::OK, "ready\n")
    };
    match disk.filter(|_| is_verbose && status.is_success()) {
        Some(disk) => (status, format!("{text}{}\n", serde_json::json!(disk))),
        None => (status, text.to_owned()),
    }
}
