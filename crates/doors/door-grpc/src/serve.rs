//! The method table, and the steps that all calls share: validation, authentication, deadline and metrics.

use std::sync::Arc;

use axum_core::body::Body;
use bytes::Bytes;
use door::{Door, IncomingClient, RequestCounter};
use futures_util::future::BoxFuture;
use hyper::{HeaderMap, Request, Response, Version};
use listener::LimitError;
use listener_http::client_headers::{forwarded_for, proof, user_agent};
use listener_http::{Connection, Handler, StreamingSlot};
use model::ErrorCode;

use crate::call::{Deadline, check, is_grpc};
use crate::error::{GrpcError, Status, status_of};
use crate::incoming::Payload;
use crate::outgoing::{ResponseSender, StreamingCall, refused, single, streamed};
use crate::{groups, health, keys, leases, publish, reflection, subscribe, transactions, work};

/// Methods with their paths.
pub type MethodTable = &'static [(&'static str, Method)];

#[derive(Debug, Clone, Copy)]
pub enum Method {
    Unary(fn(Door, Payload) -> BoxFuture<'static, Result<Bytes, GrpcError>>),
    Streaming(fn(Door, Payload, ResponseSender) -> StreamingCall),
}

/// Builds a unary method from a function that takes one small request and returns one response.
#[macro_export]
macro_rules! unary {
    ($method:path) => {
        $crate::Method::Unary(|door, payload| {
            Box::pin(async move {
                let (request, _memory) =
                    payload.one(door.budget(), $crate::SMALL_BYTES_MAX).await?;
                Ok($crate::encode(&$method(&door, request).await?))
            })
        })
    };
}

macro_rules! streaming {
    ($method:path) => {
        Method::Streaming(|door, payload, outgoing| Box::pin($method(door, payload, outgoing)))
    };
}

/// The prefix of the methods that need authentication. Health and reflection do not.
const SERVICE: &str = "/hark.v1.Hark/";
const TAKE: &str = "/hark.v1.Hark/Take";
const HEALTH_CHECK: &str = "/grpc.health.v1.Health/Check";
/// The metrics label for calls to unknown methods.
const UNMATCHED: &str = "unmatched";

#[rustfmt::skip]
static METHODS: MethodTable = &[
    ("/hark.v1.Hark/Publish", Method::Unary(|door, payload| Box::pin(publish::one(door, payload)))),
    ("/hark.v1.Hark/PublishStream", streaming!(publish::stream)),
    ("/hark.v1.Hark/PublishIf", Method::Unary(|door, payload| Box::pin(keys::publish_if(door, payload)))),
    ("/hark.v1.Hark/Transact", Method::Unary(|door, payload| Box::pin(transactions::transact(door, payload)))),
    ("/hark.v1.Hark/Subscribe", streaming!(subscribe::subscribe)),
    ("/hark.v1.Hark/Last", Method::Unary(|door, payload| Box::pin(keys::last(door, payload)))),
    ("/hark.v1.Hark/Commit", unary!(groups::commit)),
    ("/hark.v1.Hark/Unsubscribe", unary!(groups::unsubscribe)),
    (TAKE, Method::Unary(|door, payload| Box::pin(leases::take(door, payload)))),
    ("/hark.v1.Hark/Answer", unary!(leases::answer)),
    ("/hark.v1.Hark/Work", streaming!(work::work)),
    (HEALTH_CHECK, unary!(health::check)),
    ("/grpc.health.v1.Health/Watch", streaming!(health::watch)),
    ("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", streaming!(reflection::serve)),
    ("/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", streaming!(reflection::serve)),
];

/// Returns a handler that serves gRPC calls, and passes all other requests to `others`. `admin` adds the methods
/// for administration.
pub fn handler(door: Door, admin: MethodTable, others: Arc<dyn Handler>) -> Arc<dyn Handler> {
    let calls = door.register_counter(
        "grpc_calls",
        "Calls of gRPC that have ended",
        ["method", "code"],
    );
    Arc::new(GrpcHandler {
        door,
        admin,
        calls,
        others,
    })
}

struct GrpcHandler {
    door: Door,
    admin: MethodTable,
    calls: Arc<RequestCounter>,
    others: Arc<dyn Handler>,
}

impl Handler for GrpcHandler {
    fn handle(
        &self,
        request: Request<Body>,
        from: &Arc<Connection>,
    ) -> BoxFuture<'static, Response<Body>> {
        if request.version() != Version::HTTP_2 {
            return self.others.handle(request, from);
        }
        let found = METHODS
            .iter()
            .chain(self.admin)
            .find(|(path, _)| *path == request.uri().path());
        if found.is_none() && !is_grpc(request.headers()) {
            return self.others.handle(request, from);
        }

        let label = found.map_or(UNMATCHED, |(path, _)| path);
        // Host and origin need no check: browsers cannot send a valid gRPC request without a CORS preflight.
        if let Err((status, refusal)) = check(request.method(), request.headers()) {
            self.calls.add(label, status_of(Some(&refusal)));
            let mut response = refused(&refusal);
            *response.status_mut() = status;
            return Box::pin(std::future::ready(response));
        }

        let door = self.door.clone();
        let calls = Arc::clone(&self.calls);
        let headers = request.headers();
        let proof = proof(headers);
        let agent = user_agent(headers);
        from.activity.set_protocol("grpc");
        let visitor = door.visitor(from, proof, agent, forwarded_for(headers));

        Box::pin(async move {
            let answered = match found {
                Some(&(path, method)) => call(&door, &calls, &visitor, path, method, request).await,
                None => Err(
                    GrpcError::new(ErrorCode::NotFound, "there is no such method")
                        .with_status(Status::Unimplemented),
                ),
            };
            answered.unwrap_or_else(|refusal| {
                calls.add(label, status_of(Some(&refusal)));
                refused(&refusal)
            })
        })
    }

    fn refuse(&self, why: LimitError, headers: &HeaderMap) -> Response<Body> {
        if is_grpc(headers) {
            refused(&why.into())
        } else {
            self.others.refuse(why, headers)
        }
    }

    fn health_paths(&self, version: Version) -> Vec<&'static str> {
        let mut paths = self.others.health_paths(version);
        paths.extend((version == Version::HTTP_2).then_some(HEALTH_CHECK));
        paths
    }
}

async fn call(
    door: &Door,
    calls: &Arc<RequestCounter>,
    visitor: &IncomingClient,
    path: &'static str,
    method: Method,
    request: Request<Body>,
) -> Result<Response<Body>, GrpcError> {
    let deadline = Deadline::of(request.headers())?;
    let door = if path.starts_with(SERVICE) {
        door.authenticate(visitor).await?
    } else {
        door.clone()
    };

    let (mut parts, body) = request.into_parts();
    let payload = Payload::new(&parts.headers, body)?;
    // A `Take` may wait for minutes, so it counts as a streaming call. That leaves HTTP/2 streams free for `Answer` calls.
    if (matches!(method, Method::Streaming(_)) || path == TAKE)
        && let Some(slot) = parts.extensions.remove::<StreamingSlot>()
    {
        slot.acquire().await?;
    }

    match method {
        Method::Unary(run) => {
            let answer = deadline.limit(run(door.clone(), payload)).await;
            let answer = answer.inspect_err(|refusal| refusal.count_if_unauthenticated(&door))?;
            let response = single(&door, answer).await?;
            calls.add(path, status_of(None));
            Ok(response)
        }
        Method::Streaming(run) => Ok(streamed(&door, Arc::clone(calls), path, deadline, |to| {
            run(door.clone(), payload, to)
        })),
    }
}

#[cfg(test)]
mod tests {

    use sorted::SortedSet;

    use super::*;

    #[test]
    fn the_served_methods_are_exactly_those_of_the_schema() {
        let described = grpc_api::SCHEMA.iter().flat_map(|file| {
            let names = file.symbols.iter();
            let methods = names.filter_map(|it| it.strip_prefix(file.service)?.strip_prefix('.'));
            methods.map(|method| format!("/{}/{method}", file.service))
        });
        let admin = door_grpc_admin::METHODS.iter().map(|(path, _)| path);
        let served = METHODS
            .iter()
            .map(|(path, _)| path)
            .chain(admin)
            .map(|path| path.replace("v1alpha", "v1"));
        assert_eq!(
            SortedSet::from_iter(described),
            SortedSet::from_iter(served)
        );
    }
}
