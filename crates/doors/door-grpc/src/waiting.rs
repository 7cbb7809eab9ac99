//! The door of a node that has not joined a cluster yet. It refuses every call, with an error that says what the node
//! is waiting for.

use std::future::ready;
use std::sync::Arc;

use axum_core::body::Body;
use futures_util::future::BoxFuture;
use hyper::{HeaderMap, Request, Response, Version};
use listener::LimitError;
use listener_http::{Connection, Handler};
use model::ErrorCode;

use crate::call::is_grpc;
use crate::error::GrpcError;
use crate::outgoing::refused;

/// Returns a handler that refuses gRPC calls, and passes all other requests to `others`. `waits_for` completes the
/// message "waiting for …".
pub fn waiting_handler(
    waits_for: impl Fn() -> String + Send + Sync + 'static,
    others: Arc<dyn Handler>,
) -> Arc<dyn Handler> {
    Arc::new(NotReadyHandler { waits_for, others })
}

struct NotReadyHandler<F> {
    waits_for: F,
    others: Arc<dyn Handler>,
}

impl<F: Fn() -> String + Send + Sync> Handler for NotReadyHandler<F> {
    fn handle(
        &self,
        request: Request<Body>,
        from: &Arc<Connection>,
    ) -> BoxFuture<'static, Response<Body>> {
        if !is_grpc(request.headers()) {
            return self.others.handle(request, from);
        }
        let why = format!("not ready: waiting for {}", (self.waits_for)());
        let refusal = GrpcError::new(ErrorCode::NotRegistered, why);
        Box::pin(ready(refused(&refusal)))
    }

    fn refuse(&self, why: LimitError, headers: &HeaderMap) -> Response<Body> {
        if is_grpc(headers) {
            refused(&why.into())
        } else {
            self.others.refuse(why, headers)
        }
    }

    fn health_paths(&self, version: Version) -> Vec<&'static str> {
        self.others.health_paths(version)
    }
}
