//! A server for rare, small requests that need no broker. It is used by the discovery service, and by a node that has
//! not joined a cluster yet.

use std::sync::Arc;

use axum::extract::Request;
use axum::http::{HeaderMap, Version};
use axum::response::{IntoResponse, Response};
use listener::{LimitError, Limits, Listener, Service, SharedPort, TransportOptions};
use listener_http::{Connection, ConnectionReuse, Handler, HttpService};
use model::limits::DISCOVERY_CONNECTIONS_MAX;
use tokio::net::TcpListener;

use crate::error::HttpError;
use crate::route;
use crate::router::ResponseFuture;

/// Serves one small request per connection, until the future is dropped. `kafka` and `mqtt` get the connections of
/// those protocols.
pub async fn serve_short_requests(
    port: &TcpListener,
    transport: TransportOptions,
    handler: Arc<dyn Handler>,
    kafka: Arc<impl Service>,
    mqtt: Arc<impl Service>,
) {
    let limits = Limits {
        connections_max: DISCOVERY_CONNECTIONS_MAX,
        ..Limits::default()
    };
    let listener = Listener::with_transport(limits, transport);
    let http = HttpService::new(handler, ConnectionReuse::SingleRequest);
    listener
        .accept(port, SharedPort::new(http, kafka, mqtt))
        .await;
}

pub(crate) fn handler_of(
    respond: impl Fn(Request) -> ResponseFuture + Send + Sync + 'static,
) -> Arc<dyn Handler> {
    Arc::new(FunctionHandler(respond))
}

struct FunctionHandler<F>(F);

impl<F: Fn(Request) -> ResponseFuture + Send + Sync> Handler for FunctionHandler<F> {
    fn handle(&self, request: Request, _: &Arc<Connection>) -> ResponseFuture {
        self.0(request)
    }

    fn refuse(&self, why: LimitError, _: &HeaderMap) -> Response {
        HttpError::from(why).into_response()
    }

    fn health_paths(&self, _: Version) -> Vec<&'static str> {
        route::HEALTH_PATHS.to_vec()
    }
}
