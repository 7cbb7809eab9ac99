//! A server for rare, small requests that need no broker. It is used by the discovery service, and by a node that has
//! not joined a cluster yet.

use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::http::{HeaderMap, Version};
use axum::response::{IntoResponse, Response};
use futures_util::future::BoxFuture;
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use listener::{LimitError, Limits, Listener, Service, SharedPort, TransportOptions};
use listener_http::{Connection, ConnectionReuse, Handler, HttpService};
use model::limits::DISCOVERY_CONNECTIONS_MAX;
use tokio::net::TcpListener;

use crate::error::HttpError;
use crate::route;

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

pub(crate) fn handler_of(router: Router) -> Arc<dyn Handler> {
    Arc::new(RouterHandler(TowerToHyperService::new(router)))
}

struct RouterHandler(TowerToHyperService<Router>);

impl Handler for RouterHandler {
    fn handle(&self, request: Request, _: &Arc<Connection>) -> BoxFuture<'static, Response> {
        let response = self.0.call(request);
        Box::pin(async { response.await.into_response() })
    }

    fn refuse(&self, why: LimitError, _: &HeaderMap) -> Response {
        HttpError::from(why).into_response()
    }

    fn health_paths(&self, _: Version) -> Vec<&'static str> {
        route::HEALTH_PATHS.to_vec()
    }
}
