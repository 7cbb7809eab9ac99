//! The interface between the HTTP server and a door.

use std::sync::Arc;

use axum_core::body::Body;
use futures_util::future::{BoxFuture, ready};
use hyper::header::HeaderMap;
use hyper::{Request, Response, Version};
use listener::LimitError;

use crate::Connection;

pub trait Handler: Send + Sync {
    fn handle(
        &self,
        request: Request<Body>,
        from: &Arc<Connection>,
    ) -> BoxFuture<'static, Response<Body>>;

    /// Returns the error response for a connection that cannot be served, given the request headers received so far.
    /// The body must be available without waiting.
    fn refuse(&self, why: LimitError, headers: &HeaderMap) -> Response<Body>;

    /// Returns the paths that are served even if the connection limit has been reached, so that a busy node does not
    /// look dead to a monitor.
    fn health_paths(&self, _: Version) -> Vec<&'static str> {
        Vec::new()
    }
}

pub(crate) struct RefusingHandler {
    pub(crate) door: Arc<dyn Handler>,
    pub(crate) why: LimitError,
    pub(crate) except: Vec<&'static str>,
}

impl Handler for RefusingHandler {
    fn handle(
        &self,
        request: Request<Body>,
        from: &Arc<Connection>,
    ) -> BoxFuture<'static, Response<Body>> {
        if self.except.contains(&request.uri().path()) {
            self.door.handle(request, from)
        } else {
            Box::pin(ready(self.door.refuse(self.why, request.headers())))
        }
    }

    fn refuse(&self, why: LimitError, headers: &HeaderMap) -> Response<Body> {
        self.door.refuse(why, headers)
    }
}
