//! What the listener needs of a door.

use std::sync::Arc;

use axum_core::body::Body;
use futures_util::future::{BoxFuture, ready};
use hyper::header::HeaderMap;
use hyper::{Request, Response, Version};
use listener::LimitError;

use crate::Connection;

/// A door's side of HTTP.
pub trait Handler: Send + Sync {
    /// Answers a request.
    fn answer(
        &self,
        request: Request<Body>,
        from: &Arc<Connection>,
    ) -> BoxFuture<'static, Response<Body>>;

    /// The answer to a connection that cannot be served, given the headers that have arrived. Its body must be complete.
    fn refuse(&self, why: LimitError, headers: &HeaderMap) -> Response<Body>;

    /// Returns the paths that are served even beyond the connection limit, so that a busy node does not look dead to a monitor.
    fn health_paths(&self, _: Version) -> Vec<&'static str> {
        Vec::new()
    }
}

/// Lets a door refuse every request, except for these paths.
pub(crate) struct Refusing {
    pub(crate) door: Arc<dyn Handler>,
    pub(crate) why: LimitError,
    pub(crate) except: Vec<&'static str>,
}

impl Handler for Refusing {
    fn answer(
        &self,
        request: Request<Body>,
        from: &Arc<Connection>,
    ) -> BoxFuture<'static, Response<Body>> {
        match self.except.contains(&request.uri().path()) {
            true => self.door.answer(request, from),
            false => Box::pin(ready(self.door.refuse(self.why, request.headers()))),
        }
    }

    fn refuse(&self, why: LimitError, headers: &HeaderMap) -> Response<Body> {
        self.door.refuse(why, headers)
    }
}
