//! The door of the discovery service: the map of brokers, and who registers.
//!
//! Small and apart from a node's door: it has no broker. Registrations are few, bodies small, and a
//! node that cannot reach it runs on without it.

use std::sync::Arc;

use axum::Router;
use axum::extract::{DefaultBodyLimit, FromRequest, Json, Request, State};
use axum::http::{HeaderMap, StatusCode, Version};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use bytes::Bytes;
use files::text::decoded;
use futures_util::future::BoxFuture;
use http_api::{BrokerEntry, BrokerMap, read_json};
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use listener::{LimitError, Limits, Listener, Tls};
use listener_http::{Connection, Handler, HttpService, Reuse};
use model::limits::{BROKER_MAP_BYTES_MAX, DISCOVERY_CONNECTIONS_MAX};
use serde::de::DeserializeOwned;
use tokio::net::TcpListener;

use crate::error::HttpError;
use crate::hosts::{HostName, Hosts};
use crate::input::media_type;
use crate::{origins, route};

/// Keeps the map.
pub trait Registry: Send + Sync + 'static {
    /// Takes a broker up, or changes what is known of it; the whole map then. The map is on disk
    /// when this returns.
    fn register(&self, broker: BrokerEntry) -> BoxFuture<'_, Result<BrokerMap, RegistryError>>;

    /// Forgets the broker at this peer address; the whole map then.
    fn forget(&self, peer: String) -> BoxFuture<'_, Result<BrokerMap, RegistryError>>;

    /// The map.
    fn map(&self) -> BrokerMap;
}

/// Why a registration was not taken.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RegistryError {
    /// It can never be taken as it is.
    Invalid(String),
    /// It cannot be kept now.
    Failed(String),
}

/// Whom to forget.
#[derive(Debug, serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct Forget {
    peer: String,
}

/// Serves the map on `listener` until `shutdown` completes: `GET /brokers`, `POST /register` with a
/// [`BrokerEntry`], `POST /unregister` with `{"peer"}`. Each answers with the whole map. `names` are those by which
/// clients call the service, as for a node.
pub async fn serve_discovery(
    listener: TcpListener,
    registry: Arc<dyn Registry>,
    names: &[HostName],
    shutdown: impl Future<Output = ()>,
) {
    tokio::select! {
        () = serve_short_requests(&listener, None, router(registry, names)) => {}
        () = shutdown => {}
    }
}

fn router(registry: Arc<dyn Registry>, names: &[HostName]) -> Router {
    Router::new()
        .route("/brokers", get(brokers))
        .route("/register", post(register))
        .route("/unregister", post(unregister))
        .layer(DefaultBodyLimit::max(BROKER_MAP_BYTES_MAX))
        .layer(from_fn_with_state(Arc::new(Hosts::new(names)), guard))
        .with_state(registry)
}

/// Refuses pages of other sites, as a node does.
async fn guard(State(hosts): State<Arc<Hosts>>, request: Request, next: Next) -> Response {
    let (parts, body) = request.into_parts();
    let checked = hosts
        .check(&parts)
        .and_then(|()| origins::check(&parts.headers, &[]));
    match checked {
        Ok(()) => next.run(Request::from_parts(parts, body)).await,
        Err(refusal) => (refusal.status(), refusal.into_body().message).into_response(),
    }
}

/// Serves small requests, one for each connection.
pub(crate) async fn serve_short_requests(port: &TcpListener, tls: Option<Tls>, router: Router) {
    let limits = Limits {
        connections_max: DISCOVERY_CONNECTIONS_MAX,
        ..Limits::default()
    };
    let listener = Listener::new(limits, tls);
    let handler = Arc::new(Plain(TowerToHyperService::new(router)));
    listener
        .accept(port, HttpService::new(handler, Reuse::SingleRequest))
        .await;
}

/// A router with nothing around it.
struct Plain(TowerToHyperService<Router>);

impl Handler for Plain {
    fn answer(&self, request: Request, _: &Arc<Connection>) -> BoxFuture<'static, Response> {
        let answer = self.0.call(request);
        Box::pin(async { answer.await.into_response() })
    }

    fn refuse(&self, why: LimitError, _: &HeaderMap) -> Response {
        HttpError::from(why).into_response()
    }

    fn health_paths(&self, _: Version) -> Vec<&'static str> {
        route::HEALTH_PATHS.to_vec()
    }
}

async fn brokers(State(registry): State<Arc<dyn Registry>>) -> Json<BrokerMap> {
    Json(registry.map())
}

async fn register(
    State(registry): State<Arc<dyn Registry>>,
    Written(broker): Written<BrokerEntry>,
) -> Response {
    answer(registry.register(broker).await)
}

async fn unregister(
    State(registry): State<Arc<dyn Registry>>,
    Written(Forget { peer }): Written<Forget>,
) -> Response {
    answer(registry.forget(peer).await)
}

/// A JSON body as people write it. It must say that it is JSON: a form of a foreign page cannot.
struct Written<T>(T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequest<S> for Written<T> {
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

fn answer(map: Result<BrokerMap, RegistryError>) -> Response {
    match map {
        Ok(map) => Json(map).into_response(),
        Err(RegistryError::Invalid(why)) => (StatusCode::BAD_REQUEST, why).into_response(),
        Err(RegistryError::Failed(why)) => (StatusCode::INTERNAL_SERVER_ERROR, why).into_response(),
    }
}
