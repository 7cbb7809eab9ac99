//! What happens to every request before and after its route.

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
use listener_http::{Connection, Handler};
use model::ErrorCode;

use crate::door::Door;
use crate::error::HttpError;
use crate::event_source::{as_retry_event, takes_only_events};
use crate::hosts::Hosts;
use crate::origins::{self, is_by_link};
use crate::{BrokerMapListener, HostName, Origin, log_in, quiet, route};

/// The door's settings. The defaults are those of a node.
#[derive(Debug, Clone)]
pub struct ServerOptions {
    /// How often a quiet stream sends a heartbeat.
    pub heartbeat: Duration,
    /// Names with a dot by which clients call the node.
    pub hosts: Vec<HostName>,
    /// Other sites whose pages may use the node.
    pub origins: Vec<Origin>,
    /// The directory with the certificate for other nodes, which `GET /status` reports.
    pub cluster_dir: Option<PathBuf>,
    /// Gets each map that a discovery service pushes.
    pub on_broker_map: Option<BrokerMapListener>,
}

impl Default for ServerOptions {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_secs(15),
            hosts: Vec::new(),
            origins: Vec::new(),
            cluster_dir: None,
            on_broker_map: None,
        }
    }
}

/// What answers the requests of HTTP at a door.
pub fn handler(door: door::Door, options: ServerOptions) -> Arc<dyn Handler> {
    Arc::new(Routes {
        hosts: Hosts::new(&options.hosts),
        router: TowerToHyperService::new(route::router(&options.origins)),
        door: Door::new(door, options),
    })
}

#[derive(Clone)]
struct Routes {
    /// That of an anonymous client.
    door: Door,
    hosts: Hosts,
    router: TowerToHyperService<Router>,
}

impl Handler for Routes {
    fn answer(&self, request: Request, from: &Arc<Connection>) -> BoxFuture<'static, Response> {
        let (mut parts, body) = request.into_parts();
        let label = route::label(parts.uri.path());
        // A browser sends nothing over TLS to a name that is not in the certificate.
        let hosts = Some(&self.hosts).filter(|_| !from.is_encrypted);
        if let Err(refusal) = route::check(&parts, hosts, &self.door.options().origins) {
            return Box::pin(ready(self.refused(label, refusal, &parts.headers)));
        }
        parts.extensions.insert(Arc::clone(from));
        let Some(visitor) = log_in::visitor(&self.door, &mut parts, label, from) else {
            return self.route(self.door.clone(), label, parts, body);
        };
        if let Some(entered) = self.door.enter_now(&visitor) {
            return self.route(self.door.with(entered), label, parts, body);
        }
        let routes = self.clone();
        Box::pin(async move {
            match routes.door.enter(&visitor).await {
                Ok(entered) => {
                    routes
                        .route(routes.door.with(entered), label, parts, body)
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

impl Routes {
    fn route(
        &self,
        door: Door,
        label: &'static str,
        mut parts: Parts,
        body: Body,
    ) -> BoxFuture<'static, Response> {
        let takes_only_events = takes_only_events(&parts.headers);
        let by_link = is_by_link(&parts.method, &parts.headers);
        parts.extensions.insert(door.clone());
        let answer = self.router.call(Request::from_parts(parts, body));
        // Rare steps are boxed: every waiting request has the size of this future.
        Box::pin(async move {
            let Ok(mut response) = match by_link {
                true => Box::pin(quiet::answer(answer)).await,
                false => answer.await,
            };
            // An answer of unknown length is made in pieces, and counts itself.
            if response.body().size_hint().exact() > Some(UNCOUNTED_BYTES as u64) {
                response = Box::pin(counted(door.budget(), response)).await;
            }
            if response.status() == StatusCode::UNAUTHORIZED {
                door.count_missing_login();
            }
            door.count_request(label, response.status());
            match takes_only_events {
                true => as_retry_event(response),
                false => response,
            }
        })
    }

    fn refused(&self, label: &'static str, refusal: HttpError, asked: &HeaderMap) -> Response {
        self.door.count_request(label, refusal.status());
        refused(refusal, asked, &self.door.options().origins)
    }
}

/// The answer to a request that reaches no route, in a form that browsers can read.
pub(crate) fn refused(refusal: HttpError, asked: &HeaderMap, origins: &[Origin]) -> Response {
    let mut response = refusal.into_response();
    origins::allow(&mut response, asked, origins);
    match takes_only_events(asked) {
        true => as_retry_event(response),
        false => response,
    }
}

/// The same answer, counted against the budget until its client has taken it.
async fn counted(budget: &Budget, response: Response) -> Response {
    let (mut parts, body) = response.into_parts();
    let Ok(whole) = body.collect().await.map(|it| it.to_bytes()) else {
        return HttpError::new(ErrorCode::InternalError, "the answer was not made").into_response();
    };
    let length = whole.len().into();
    parts.headers.insert(header::CONTENT_LENGTH, length);
    let mut refusal = match budget.counted(whole).await {
        Ok(pieces) => return Response::from_parts(parts, Body::from_stream(stream::iter(pieces))),
        Err(error) => HttpError::from(error).into_response(),
    };
    // These let a page of another site read the refusal.
    let is_cors =
        |name: &HeaderName| *name == header::VARY || name.as_str().starts_with("access-control-");
    for (name, value) in parts.headers.iter().filter(|(name, _)| is_cors(name)) {
        refusal.headers_mut().append(name, value.clone());
    }
    refusal
}
