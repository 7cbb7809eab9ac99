//! The steps that all requests share: validation, authentication, response budget and metrics.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, StatusCode, Version, header};
use axum::response::{IntoResponse as _, Response};
use futures_util::future::ready;
use futures_util::stream;
use http_body_util::BodyExt as _;
use listener::{Budget, LimitError, UNCOUNTED_BYTES};
use listener_http::websocket::BinaryService;
use listener_http::{Connection, Handler};

use crate::cors::{self, CorsHeaders, is_by_link};
use crate::door::Door;
use crate::error::HttpError;
use crate::event_source::{accepts_only_events, as_retry_event};
use crate::hosts::AllowedHosts;
use crate::route::RouteTable;
use crate::router::{PathMatch, RequestContext, ResponseFuture, Router, UNMATCHED};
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
        router: Arc::new(Router::new(routes)),
        door: Door::new(door, routes, options),
    })
}

#[derive(Clone)]
struct HttpHandler {
    /// The door with the rights of an anonymous client.
    door: Door,
    hosts: AllowedHosts,
    router: Arc<Router>,
}

/// The changes that a request's headers call for in any response to it.
struct ResponseStyle {
    cors: CorsHeaders,
    has_login_form: bool,
    accepts_only_events: bool,
}

impl Handler for HttpHandler {
    fn handle(&self, request: Request, from: &Arc<Connection>) -> ResponseFuture {
        let (mut parts, body) = request.into_parts();
        let path = self.router.find(parts.uri.path());
        let label = path.pattern;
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
        if label == UNMATCHED {
            let why = "on this port, MQTT is at /mqtt; an MQTT port takes any path";
            mqtt::log_refusal(&self.door, &parts, from, &HttpError::invalid_request(why));
        }

        if self.door.options().serves_console
            && let Some(response) = console::respond(&parts)
        {
            self.door.count_request(console::PATH, response.status());
            return Box::pin(ready(response));
        }

        let from = Arc::clone(from);
        let Some(visitor) = log_in::visitor(&self.door, &mut parts, label, &from) else {
            return self.route(self.door.clone(), from, path, parts, body);
        };
        if let Some(authenticated) = self.door.authenticate_now(&visitor) {
            return self.route(self.door.with(authenticated), from, path, parts, body);
        }

        let this = self.clone();
        Box::pin(async move {
            match this.door.authenticate(&visitor).await {
                Ok(authenticated) => {
                    let door = this.door.with(authenticated);
                    this.route(door, from, path, parts, body).await
                }
                Err(error) => this.refused(label, error.into(), &parts.headers),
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
        mut door: Door,
        connection: Arc<Connection>,
        path: PathMatch,
        parts: Parts,
        body: Body,
    ) -> ResponseFuture {
        let origins = &self.door.options().origins;
        let style = ResponseStyle::new(&parts.headers, origins);
        let is_head = parts.method == Method::HEAD;

        // A link or an image on any web page must not make this node subscribe to a gossip topic.
        if is_by_link(&parts.method, &parts.headers) {
            door = door.with(door.passive());
        }

        let answer: ResponseFuture = match self.router.endpoint(path, &parts.method) {
            Ok(endpoint) => {
                let context = RequestContext {
                    door: door.clone(),
                    connection,
                    pattern: path.pattern,
                };
                endpoint.call(Request::from_parts(parts, body), context)
            }
            Err(_) if parts.method == Method::OPTIONS && !origins.is_empty() => {
                Box::pin(ready(cors::preflight(&parts.headers)))
            }
            Err(refusal) => Box::pin(ready(refusal.into_response())),
        };

        // Box the steps that rarely run, to keep this future small: every waiting request holds it.
        Box::pin(async move {
            let mut response = answer.await;
            if is_head {
                remove_body(&mut response);
            }
            // Count only large responses of known length against the budget. A streamed response reserves its own
            // memory.
            if response.body().size_hint().exact() > Some(UNCOUNTED_BYTES as u64) {
                response = Box::pin(counted(door.budget(), response)).await;
            }

            if response.status() == StatusCode::UNAUTHORIZED {
                door.count_missing_login();
            }
            door.count_request(path.pattern, response.status());
            style.apply(response)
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

impl ResponseStyle {
    fn new(request: &HeaderMap, origins: &[Origin]) -> Self {
        Self {
            cors: CorsHeaders::new(request, origins),
            has_login_form: log_in::has_own_form(request),
            accepts_only_events: accepts_only_events(request),
        }
    }

    fn apply(self, mut response: Response) -> Response {
        self.cors.add_to(response.headers_mut());
        if self.has_login_form {
            log_in::withdraw_password_challenge(&mut response);
        }
        if self.accepts_only_events {
            as_retry_event(response)
        } else {
            response
        }
    }
}

/// Builds the response to a request that is refused before routing, in a form that browsers can read.
pub(crate) fn refused(
    refusal: HttpError,
    request_headers: &HeaderMap,
    origins: &[Origin],
) -> Response {
    ResponseStyle::new(request_headers, origins).apply(refusal.into_response())
}

/// Turns a response into one for a HEAD request, which states the length of the body if that is known.
fn remove_body(response: &mut Response) {
    let body = std::mem::take(response.body_mut());
    if let Some(length) = body.size_hint().exact() {
        let header = response.headers_mut().entry(header::CONTENT_LENGTH);
        header.or_insert_with(|| length.into());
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
    match budget.counted(whole).await {
        Ok(pieces) => Response::from_parts(parts, Body::from_stream(stream::iter(pieces))),
        Err(error) => HttpError::from(error).into_response(),
    }
}
