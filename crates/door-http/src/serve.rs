//! The door on its listener: what happens to every request before and after its route.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::HttpBody as _;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, header};
use axum::response::{IntoResponse as _, Response};
use broker::{Caller, Client};
use futures_util::future::{BoxFuture, ready};
use http_body_util::BodyExt as _;
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use listener::{Budget, Connection, Handler, LimitError, Limits, Reuse, UNCOUNTED_BYTES};
use tokio::net::TcpListener;

use crate::door::Door;
use crate::error::{Code, Refusal};
use crate::event_source::{as_retry_event, takes_only_events};
use crate::hosts::Hosts;
use crate::origins::{self, is_by_link};
use crate::{BrokerMapListener, HostName, Origin, quiet, route};

/// The door's settings. The defaults are those of a node.
#[derive(Debug, Clone)]
pub struct ServerOptions {
    /// The node's name in answers.
    pub node: String,
    /// Time, memory and connections for clients.
    pub limits: Limits,
    /// How often a quiet stream sends a heartbeat.
    pub heartbeat: Duration,
    /// Names with a dot by which clients call the node.
    pub hosts: Vec<HostName>,
    /// Other sites whose pages may use the node.
    pub origins: Vec<Origin>,
    /// Gets each map that a discovery service pushes.
    pub on_broker_map: Option<BrokerMapListener>,
}

impl From<Limits> for ServerOptions {
    fn from(limits: Limits) -> Self {
        Self {
            node: "hark".to_owned(),
            limits,
            heartbeat: Duration::from_secs(15),
            hosts: Vec::new(),
            origins: Vec::new(),
            on_broker_map: None,
        }
    }
}

impl Default for ServerOptions {
    fn default() -> Self {
        Limits::default().into()
    }
}

/// Serves the broker behind `client` on `port` until `shutdown` completes.
///
/// Then the port closes, waiting reads are answered with `shutting_down`, streams end, and requests under way may finish
/// within the drain timeout. The broker stays open.
///
/// # Errors
/// When the port has no local address. A failing accept is retried, never returned.
pub async fn serve(
    port: TcpListener,
    client: Client,
    options: ServerOptions,
    shutdown: impl Future<Output = ()>,
) -> io::Result<()> {
    let address = port.local_addr()?;
    tracing::info!(%address, "the HTTP door is open");
    let door = Door::new(client, options);
    tokio::select! {
        () = door.listener().accept(&port, handler(&door), Reuse::KeepAlive) => {}
        () = shutdown => {}
    }
    drop(port);
    door.listener().close().await;
    Ok(())
}

struct Routes {
    door: Door,
    hosts: Hosts,
    router: TowerToHyperService<Router>,
}

fn handler(door: &Door) -> Arc<dyn Handler> {
    Arc::new(Routes {
        door: door.clone(),
        hosts: Hosts::new(&door.options().hosts),
        router: TowerToHyperService::new(route::router(&door.options().origins)),
    })
}

impl Handler for Routes {
    fn answer(&self, request: Request, from: &Arc<Connection>) -> BoxFuture<'static, Response> {
        let (mut parts, body) = request.into_parts();
        let label = route::label(parts.uri.path());
        let origins = &self.door.options().origins;
        if let Err(refusal) = route::check(&parts, &self.hosts, origins) {
            self.door.metrics().answered(label, refusal.status());
            return Box::pin(ready(refused(refusal, &parts.headers, origins)));
        }
        let takes_only_events = takes_only_events(&parts.headers);
        let by_link = is_by_link(&parts.method, &parts.headers);
        let agent = parts.headers.get(header::USER_AGENT);
        let door = self.door.for_caller(Caller {
            address: Some(from.client),
            agent: agent.and_then(|it| it.to_str().ok()).map(Arc::from),
            ..Caller::default()
        });
        parts.extensions.insert(door.clone());
        parts.extensions.insert(Arc::clone(from));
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
            door.metrics().answered(label, response.status());
            match takes_only_events {
                true => as_retry_event(response),
                false => response,
            }
        })
    }

    fn refuse(&self, why: LimitError, headers: &HeaderMap) -> Response {
        refused(why.into(), headers, &self.door.options().origins)
    }
}

/// The answer to a request that reaches no route, in a form that browsers can read.
pub(crate) fn refused(refusal: Refusal, asked: &HeaderMap, origins: &[Origin]) -> Response {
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
        return Refusal::new(Code::Internal, "the answer was not made").into_response();
    };
    let length = whole.len().into();
    parts.headers.insert(header::CONTENT_LENGTH, length);
    let mut refusal = match budget.counted(whole).await {
        Ok(body) => return Response::from_parts(parts, body),
        Err(error) => Refusal::from(error).into_response(),
    };
    // These let a page of another site read the refusal.
    let is_cors =
        |name: &HeaderName| *name == header::VARY || name.as_str().starts_with("access-control-");
    for (name, value) in parts.headers.iter().filter(|(name, _)| is_cors(name)) {
        refusal.headers_mut().append(name, value.clone());
    }
    refusal
}
