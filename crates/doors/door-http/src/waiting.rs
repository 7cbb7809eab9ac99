//! The door of a node that has not joined a cluster yet. It refuses every API request, and says what it waits for.

use axum::Router;
use axum::http::request::Parts;
use listener::Tls;
use tokio::net::TcpListener;

use crate::discovery::serve_short_requests;
use crate::error::HttpError;
use crate::serve::refused;
use crate::{Origin, console};

/// Refuses API requests until the future is dropped. `waits_for` completes the message "waiting for …", which pages of
/// `origins` may read. Each connection serves one request, so none is left open when the real door takes over the port.
pub async fn serve_waiting(
    listener: &TcpListener,
    tls: Option<Tls>,
    origins: Vec<Origin>,
    serves_console: bool,
    waits_for: impl Fn() -> String + Clone + Send + Sync + 'static,
) {
    let refuse = move |request: Parts| {
        let page = console::respond(&request).filter(|_| serves_console);
        let response = page.unwrap_or_else(|| {
            let refusal = HttpError::not_registered(&waits_for());
            refused(refusal, &request.headers, &origins)
        });
        async { response }
    };
    serve_short_requests(listener, tls, Router::new().fallback(refuse)).await;
}
