//! The door of a node that has not joined a cluster yet. It refuses every API request, with an error that says what the
//! node is waiting for.

use std::sync::Arc;

use futures_util::future::ready;
use listener_http::Handler;

use crate::error::HttpError;
use crate::serve::refused;
use crate::short_requests::handler_of;
use crate::{Origin, console};

/// Returns a handler that refuses API requests. `waits_for` completes the error message "waiting for …". Web pages from
/// `origins` may read that error.
pub fn waiting_handler(
    origins: Vec<Origin>,
    serves_console: bool,
    waits_for: impl Fn() -> String + Send + Sync + 'static,
) -> Arc<dyn Handler> {
    handler_of(move |request| {
        let (request, _) = request.into_parts();
        let page = console::respond(&request).filter(|_| serves_console);
        let response = page.unwrap_or_else(|| {
            let refusal = HttpError::not_registered(&waits_for());
            refused(refusal, &request.headers, &origins)
        });
        Box::pin(ready(response))
    })
}
