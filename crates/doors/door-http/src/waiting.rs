//! The door of a node that has no cluster yet: every request is told for what the node waits.

use axum::Router;
use axum::http::HeaderMap;
use listener::Tls;
use tokio::net::TcpListener;

use crate::Origin;
use crate::discovery::serve_short_requests;
use crate::error::HttpError;
use crate::serve::refused;

/// Answers clients on `listener` for as long as the node waits, which the caller decides: `waits_for` says for what, as in
/// "waiting for …". Pages of `origins` may read that. Connections end with their answer, so none is left
/// when the node's own door opens there.
pub async fn serve_waiting(
    listener: &TcpListener,
    tls: Option<Tls>,
    origins: Vec<Origin>,
    waits_for: impl Fn() -> String + Clone + Send + Sync + 'static,
) {
    let answer = move |asked: HeaderMap| {
        let response = refused(HttpError::not_registered(&waits_for()), &asked, &origins);
        async { response }
    };
    serve_short_requests(listener, tls, Router::new().fallback(answer)).await;
}
