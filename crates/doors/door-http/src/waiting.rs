//! The door of a node that has not joined a cluster yet. It refuses every request, and says what it waits for.

use axum::Router;
use axum::http::HeaderMap;
use listener::Tls;
use tokio::net::TcpListener;

use crate::Origin;
use crate::discovery::serve_short_requests;
use crate::error::HttpError;
use crate::serve::refused;

/// Refuses all requests until the future is dropped. `waits_for` completes the message "waiting for …", which pages of
/// `origins` may read. Each connection serves one request, so none is left open when the real door takes over the port.
pub async fn serve_waiting(
    listener: &TcpListener,
    tls: Option<Tls>,
    origins: Vec<Origin>,
    waits_for: impl Fn() -> String + Clone + Send + Sync + 'static,
) {
    let refuse = move |request_headers: HeaderMap| {
        let response = refused(
            HttpError::not_registered(&waits_for()),
            &request_headers,
            &origins,
        );
        async { response }
    };
    serve_short_requests(listener, tls, Router::new().fallback(refuse)).await;
}
