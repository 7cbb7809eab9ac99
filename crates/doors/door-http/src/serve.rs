//! The steps that all requests share: validation, authentication, response budget and metrics.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, HttpBody as _};
use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, StatusCode, Version, header};
use axum::response::{IntoResponse as _, Response};
use futures_util::future::{BoxFuture, ready};
use futures_util::stream;
use http_body_util::BodyExt as _;
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use listener::{Budget, LimitError, UNCOUNTED_BYTES};
use listener_http::websocket::BinaryService;
use listener_http::{Connection, Handler};

use crate::cors::{self, is_by_link};
use crate::door::Door;
use crate::error::HttpError;
use crate::event_source::{accepts_only_events, as_retry_event};
use crate::hosts::AllowedHosts;
use crate::route::RouteTable;
use crate::ws::mqtt;
use crate::{BrokerMapListener, HostName, Origin, console, log_in, route};

/// The settings of the HTTP door. The defaults are those of a node.
#[derive(Debug, Clone)]
pub struct ServerOptions {
    /// The heartbeat interval of idle SSE and WebSocket streams.
    pub heartbeat: Duration,
    /// The allowed host names, besides IP addresses, names without a dot and names under `.localhost`.
    pub hosts: Vec<HostName>,
    /// The origins that may send cross-origin requests.
    pub origins: Vec<Origin>,
    /// True to serve the web console under `/ui/`.
    pub serves_console: bool,
    /// The directory with the node-to-node certificate, which `GET /status` reports.
    pub cluster_dir: Option<PathBuf>,
    /// The fingerprint of the certificate authority in `cluster_dir`, which `GET /status` reports.
    pub cluster_authority: Option<String>,
    /// The data directory, which `GET /status` reports.
    pub data_dir: Option<PathBuf>,
    /// The settings that a new node should copy from this node. `GET /status` reports them.
    pub shared_settings: Vec<String>,
    /// The address for Kafka clients, which `GET /status` reports.
    pub kafka_address: Option<String>,
    /// The address for MQTT clients, which `GET /status` reports.
    pub mqtt_address: Option<String>,
    /// Serves the connections that upgrade to MQTT over WebSocket.
    pub mqtt_service: Option<Arc<dyn BinaryService>>,
    /// Receives each broker map that a discovery service pushes.
    pub on_broker_map: Option<BrokerMapListener>,
}

impl Default for ServerOptions {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_secs(15),
            hosts: Vec::new(),
            origins: Vec::new(),
            serves_console: true,
            cluster_dir: None,
            cluster_authority: None,
            data_dir: None,
            shared_settings: Vec::new(),
            kafka_address: None,
            mqtt_address: None,
            mqtt_service: None,
            on_broker_map: None,
        }
    }
}

pub fn handler(door: door::Door, routes: RouteTable, options: ServerOptions) -> Arc<dyn Handler> {
    Arc::new(HttpHandler {
        hosts: AllowedHosts::new(&options.hosts),
        router: TowerToHyperService::new(routes.router(&options.origins)),
        door: Door::new(door, routes, options),
    })
}

#[derive(Clone)]
struct HttpHandler {
    /// The door with the rights of an anonymous client.
    door: Door,
    hosts: AllowedHosts,
    router: TowerToHyperService<Router>,
}

impl Handler for HttpHandler {
    fn handle(&self, request: Request, from: &Arc<Connection>) -> BoxFuture<'static, Response> {
        let (mut parts, body) = request.into_parts();
        let label = self.door.routes().label(parts.uri.path());
        from.activity.set_protocol("http");

        // TLS needs no host check: the browser has already matched the name against the certificate.
        let hosts = (!from.is_encrypted).then_some(&self.hosts);
        if let Err(refusal) = route::check(&parts, hosts, &self.door.options().origins) {
            mqtt::log_refusal(&self.door, &parts, from, &refusal);
            return Box::pin(ready(self.refused(label, refusal, &parts.headers)));
        }

        if let Some(service) = &self.door.options().mqtt_service
            && mqtt::is_requested(&parts)
        {
            let response = mqtt::upgrade(&mut parts, from, service)
                .inspect(|it| self.door.count_request(mqtt::PATH, it.status()))
                .inspect_err(|refusal| mqtt::log_refusal(&self.door, &parts, from, refusal))
                .unwrap_or_else(|refusal| self.refused(mqtt::PATH, refusal, &parts.headers));
            return Box::pin(ready(response));
        }
        if label == route::UNMATCHED {
            let why = "on this port, MQTT is at /mqtt; an MQTT port takes any path";
            mqtt::log_refusal(&self.door, &parts, from, &HttpError::invalid_request(why));
        }

        if self.door.options().serves_console
            && let Some(response) = console::respond(&parts)
        {
            self.door.count_request(console::PATH, response.status());
            return Box::pin(ready(response));
        }

        parts.extensions.insert(Arc::clone(from));
        let Some(visitor) = log_in::visitor(&self.door, &mut parts, label, from) else {
            return self.route(self.door.clone(), label, parts, body);
        };
        if let Some(authenticated) = self.door.authenticate_now(&visitor) {
            return self.route(self.door.with(authenticated), label, parts, body);
        }

        let routes = self.clone();
        Box::pin(async move {
            match routes.door.authenticate(&visitor).await {
                Ok(authenticated) => {
                    routes
                        .route(routes.door.with(authenticated), label, parts, body)
                        .await
                }
                Err(error) => routes.refused(label, error.into(), &parts.headers),
            }
        })
    }

    fn refuse(&self, why: LimitError, headers: &HeaderMap) -> Response {
        refused(why.into(), headers, &self.door.options().origins)
    }

    fn health_paths(&self, _: Version) -> Vec<&'static str> {
        route::HEALTH_PATHS.to_vec()
    }
}

impl HttpHandler {
    fn route(
        &self,
        door: Door,
        label: &'static str,
        mut parts: Parts,
        body: Body,
    ) -> BoxFuture<'static, Response> {
        let accepts_only_events = accepts_only_events(&parts.headers);
        let has_login_form = log_in::has_own_form(&parts.headers);

        // A link or an image on any web page must not make this node subscribe to a gossip topic.
        let door = if is_by_link(&parts.method, &parts.headers) {
            door.with(door.passive())
        } else {
            door
        };
        parts.extensions.insert(door.clone());
        let answer = self.router.call(Request::from_parts(parts, body));

        // Box the steps that rarely run, to keep this future small: every waiting request holds it.
        Box::pin(async move {
            let Ok(mut response) = answer.await;
            // Count only large responses of known length against the budget. A streamed response reserves its own
            // memory.
            if response.body().size_hint().exact() > Some(UNCOUNTED_BYTES as u64) {
                response = Box::pin(counted(door.budget(), response)).await;
            }

            if response.status() == StatusCode::UNAUTHORIZED {
                door.count_missing_login();
            }
            if has_login_form {
                log_in::withdraw_password_challenge(&mut response);
            }
            door.count_request(label, response.status());

            if accepts_only_events {
                as_retry_event(response)
            } else {
                response
            }
        })
    }

    fn refused(
        &self,
        label: &'static str,
        refusal: HttpError,
        request_headers: &HeaderMap,
    ) -> Response {
        self.door.count_request(label, refusal.status());
        refused(refusal, request_headers, &self.door.options().origins)
    }
}

/// Builds the response to a request that is refused before routing, in a form that browsers can read.
pub(crate) fn refused(
    refusal: HttpError,
    request_headers: &HeaderMap,
    origins: &[Origin],
) -> Response {
    let mut response = refusal.into_response();
    cors::allow(&mut response, request_headers, origins);
    if log_in::has_own_form(request_headers) {
        log_in::withdraw_password_challenge(&mut response);
    }
    if accepts_only_events(request_headers) {
        as_retry_event(response)
    } else {
        response
    }
}

/// Counts a response against the budget until the client has read it.
async fn counted(budget: &Budget, response: Response) -> Response {
    let (mut parts, body) = response.into_parts();
    let Ok(whole) = body.collect().await.map(|it| it.to_bytes()) else {
        return HttpError::internal("the response body could not be built").into_response();
    };
    let length = whole.len().into();
    parts.headers.insert(header::CONTENT_LENGTH, length);
    let mut refusal = match budget.counted(whole).await {
        Ok(pieces) => return Response::from_parts(parts, Body::from_stream(stream::iter(pieces))),
        Err(error) => HttpError::from(error).into_response(),
    };
    // Copy the CORS headers, so that a cross-origin page can read the error.
    let is_cors =
        |name: &HeaderName| *name == header::VARY || name.as_str().starts_with("access-control-");
    for (name, value) in parts.headers.iter().filter(|(name, _)| is_cors(name)) {
        refusal.headers_mut().append(name, value.clone());
    }
    refusal
}
