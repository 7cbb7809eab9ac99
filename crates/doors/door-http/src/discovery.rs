//! The HTTP API of the discovery service, where nodes register and fetch the broker map.
//!
//! It is separate from a node's door and has no broker. Requests are rare and small, and a node that cannot reach the
//! service keeps running.

use std::sync::Arc;

use axum::Router;
use axum::extract::{DefaultBodyLimit, FromRequest, Json, Request, State};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use bytes::Bytes;
use files::text::decoded;
use futures_util::future::BoxFuture;
use http_api::{BrokerEntry, BrokerMap, read_json};
use listener::{ClosingService, TransportOptions};
use model::limits::BROKER_MAP_BYTES_MAX;
use serde::de::DeserializeOwned;
use tokio::net::TcpListener;

use crate::cors;
use crate::hosts::{AllowedHosts, HostName};
use crate::input::media_type;
use crate::short_requests::{handler_of, serve_short_requests};

pub trait Registry: Send + Sync + 'static {
    /// Adds or updates a broker. Returns the whole map once it is on disk.
    fn register(&self, broker: BrokerEntry) -> BoxFuture<'_, Result<BrokerMap, RegistryError>>;

    /// Removes the broker with this peer address, and returns the whole map.
    fn forget(&self, peer: String) -> BoxFuture<'_, Result<BrokerMap, RegistryError>>;

    fn map(&self) -> BrokerMap;
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RegistryError {
    /// The request is invalid, and must not be retried.
    Invalid(String),
    Failed(String),
}

#[derive(Debug, serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct UnregisterRequest {
    peer: String,
}

/// Serves the broker map until `shutdown` completes: `GET /brokers`, `POST /register` with a [`BrokerEntry`], and `POST
/// /unregister` with `{"peer"}`. Each responds with the whole map. `names` are the allowed host names.
pub async fn serve_discovery(
    listener: TcpListener,
    registry: Arc<dyn Registry>,
    names: &[HostName],
    shutdown: impl Future<Output = ()>,
) {
    let handler = handler_of(router(registry, names));
    let closing = Arc::new(ClosingService);
    tokio::select! {
        () = serve_short_requests(&listener, TransportOptions::default(), handler, Arc::clone(&closing), closing) => {}
        () = shutdown => {}
    }
}

fn router(registry: Arc<dyn Registry>, names: &[HostName]) -> Router {
    Router::new()
        .route("/brokers", get(brokers))
        .route("/register", post(register))
        .route("/unregister", post(unregister))
        .layer(DefaultBodyLimit::max(BROKER_MAP_BYTES_MAX))
        .layer(from_fn_with_state(
            Arc::new(AllowedHosts::new(names)),
            guard,
        ))
        .with_state(registry)
}

/// Rejects unknown host names and cross-origin requests, as a node does.
async fn guard(State(hosts): State<Arc<AllowedHosts>>, request: Request, next: Next) -> Response {
    let (parts, body) = request.into_parts();
    let checked = hosts
        .check(&parts)
        .and_then(|()| cors::check(&parts.headers, &[]));
    match checked {
        Ok(()) => next.run(Request::from_parts(parts, body)).await,
        Err(refusal) => (refusal.status(), refusal.into_body().message).into_response(),
    }
}

async fn brokers(State(registry): State<Arc<dyn Registry>>) -> Json<BrokerMap> {
    Json(registry.map())
}

async fn register(
    State(registry): State<Arc<dyn Registry>>,
    LenientJson(broker): LenientJson<BrokerEntry>,
) -> Response {
    respond(registry.register(broker).await)
}

async fn unregister(
    State(registry): State<Arc<dyn Registry>>,
    LenientJson(UnregisterRequest { peer }): LenientJson<UnregisterRequest>,
) -> Response {
    respond(registry.forget(peer).await)
}

/// A JSON body that is parsed leniently, because it may be written by hand. It requires the JSON content type, which a
/// cross-site HTML form cannot send.
struct LenientJson<T>(T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequest<S> for LenientJson<T> {
    type Rejection = Response;

    async fn from_request(request: Request, state: &S) -> Result<Self, Response> {
        if media_type(request.headers()).as_deref() != Some("application/json") {
            let why = "send 'content-type: application/json'";
            return Err((StatusCode::UNSUPPORTED_MEDIA_TYPE, why).into_response());
        }
        let bytes = Bytes::from_request(request, state).await;
        let bytes = bytes.map_err(IntoResponse::into_response)?;
        let text = decoded(&bytes).map_err(|error| error.to_string());
        text.and_then(|text| read_json(text.as_bytes()))
            .map(Self)
            .map_err(|why| (StatusCode::BAD_REQUEST, why).into_response())
    }
}

fn respond(map: Result<BrokerMap, RegistryError>) -> Response {
    match map {
        Ok(map) => Json(map).into_response(),
        Err(RegistryError::Invalid(why)) => (StatusCode::BAD_REQUEST, why).into_response(),
        Err(RegistryError::Failed(why)) => (StatusCode::INTERNAL_SERVER_ERROR, why).into_response(),
    }
}
