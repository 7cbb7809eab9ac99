//! The HTTP API of the discovery service, where nodes register and fetch the broker map.
//!
//! It is separate from a node's door and has no broker. Requests are rare and small, and a node that cannot reach the
//! service keeps running.

use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use files::text::decoded;
use futures_util::future::BoxFuture;
use http_api::{BrokerEntry, BrokerMap, read_json};
use http_body_util::LengthLimitError;
use listener::{ClosingService, TransportOptions};
use model::limits::BROKER_MAP_BYTES_MAX;
use serde::de::DeserializeOwned;
use tokio::net::TcpListener;

use crate::hosts::{AllowedHosts, HostName};
use crate::input::media_type;
use crate::short_requests::{handler_of, serve_short_requests};
use crate::{cors, reply};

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

struct DiscoveryService {
    registry: Arc<dyn Registry>,
    hosts: AllowedHosts,
}

/// An error response in plain text.
type Refusal = (StatusCode, String);

/// Serves the broker map until `shutdown` completes: `GET /brokers`, `POST /register` with a [`BrokerEntry`], and `POST
/// /unregister` with `{"peer"}`. Each responds with the whole map. `names` are the allowed host names.
pub async fn serve_discovery(
    listener: TcpListener,
    registry: Arc<dyn Registry>,
    names: &[HostName],
    shutdown: impl Future<Output = ()>,
) {
    let service = Arc::new(DiscoveryService {
        registry,
        hosts: AllowedHosts::new(names),
    });
    let handler = handler_of(move |request| {
        let service = Arc::clone(&service);
        Box::pin(async move { service.respond(request).await.into_response() })
    });
    let closing = Arc::new(ClosingService);
    tokio::select! {
        () = serve_short_requests(&listener, TransportOptions::default(), handler, Arc::clone(&closing), closing) => {}
        () = shutdown => {}
    }
}

impl DiscoveryService {
    async fn respond(&self, request: Request) -> Result<Response, Refusal> {
        // Reject unknown host names and cross-origin requests, as a node does.
        let (head, body) = request.into_parts();
        let checked = self
            .hosts
            .check(&head)
            .and_then(|()| cors::check(&head.headers, &[]));
        checked.map_err(|refusal| (refusal.status(), refusal.into_body().message))?;

        let map = match (head.uri.path(), head.method.as_str()) {
            ("/brokers", "GET" | "HEAD") => Ok(self.registry.map()),
            ("/register", "POST") => {
                let broker = lenient_json(&head.headers, body).await?;
                self.registry.register(broker).await
            }
            ("/unregister", "POST") => {
                let UnregisterRequest { peer } = lenient_json(&head.headers, body).await?;
                self.registry.forget(peer).await
            }
            ("/brokers", _) => return Ok(method_not_allowed("GET,HEAD")),
            ("/register" | "/unregister", _) => return Ok(method_not_allowed("POST")),
            _ => return Ok(StatusCode::NOT_FOUND.into_response()),
        };

        match map {
            Ok(map) => Ok(reply::json(StatusCode::OK, &map)),
            Err(RegistryError::Invalid(why)) => Err((StatusCode::BAD_REQUEST, why)),
            Err(RegistryError::Failed(why)) => Err((StatusCode::INTERNAL_SERVER_ERROR, why)),
        }
    }
}

/// Reads a JSON body leniently, because it may be written by hand. Requires the JSON content type, which a cross-site HTML
/// form cannot send.
async fn lenient_json<T: DeserializeOwned>(headers: &HeaderMap, body: Body) -> Result<T, Refusal> {
    if media_type(headers).as_deref() != Some("application/json") {
        let why = "send 'content-type: application/json'".to_owned();
        return Err((StatusCode::UNSUPPORTED_MEDIA_TYPE, why));
    }
    let bytes = to_bytes(body, BROKER_MAP_BYTES_MAX)
        .await
        .map_err(unreadable)?;
    let text = decoded(&bytes).map_err(|error| error.to_string());
    text.and_then(|text| read_json(text.as_bytes()))
        .map_err(|why| (StatusCode::BAD_REQUEST, why))
}

fn unreadable(error: axum::Error) -> Refusal {
    if error.into_inner().is::<LengthLimitError>() {
        let why = format!("a body has at most {BROKER_MAP_BYTES_MAX} bytes");
        (StatusCode::PAYLOAD_TOO_LARGE, why)
    } else {
        (StatusCode::BAD_REQUEST, "the body is incomplete".to_owned())
    }
}

fn method_not_allowed(allowed: &'static str) -> Response {
    (StatusCode::METHOD_NOT_ALLOWED, [(header::ALLOW, allowed)]).into_response()
}
