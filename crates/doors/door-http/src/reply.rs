//! Builds responses with the standard headers.

use std::convert::Infallible;

use axum::body::Body;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use futures_util::stream;
use serde::Serialize;

use crate::error::HttpError;

pub type Reply = Result<Response, HttpError>;

pub fn ok(body: &impl Serialize) -> Reply {
    Ok(json(StatusCode::OK, body))
}

pub fn created(body: &impl Serialize) -> Reply {
    Ok(json(StatusCode::CREATED, body))
}

/// Responds with a body that is JSON already.
pub(crate) fn encoded(json: impl Into<Body>) -> Reply {
    Ok(plain(StatusCode::OK, "application/json", json))
}

pub(crate) fn json(status: StatusCode, body: &impl Serialize) -> Response {
    match to_json(body) {
        Ok(bytes) => plain(status, "application/json", bytes),
        Err(error) => error.into_response(),
    }
}

pub(crate) fn to_json(body: &impl Serialize) -> Result<Vec<u8>, HttpError> {
    serde_json::to_vec(body).map_err(unwritable)
}

fn unwritable(error: serde_json::Error) -> HttpError {
    tracing::error!(%error, "a response cannot be written as JSON");
    HttpError::internal("the response cannot be written as JSON")
}

/// Builds the response to a HEAD request without a body length, for routes where the length is unknown until the
/// records are read.
pub(crate) fn head(content_type: &'static str) -> Response {
    // An empty body would produce `content-length: 0`.
    let unknown = stream::empty::<Result<Bytes, Infallible>>();
    plain(StatusCode::OK, content_type, Body::from_stream(unknown))
}

pub fn plain(status: StatusCode, content_type: &'static str, bytes: impl Into<Body>) -> Response {
    let mut response = Response::new(bytes.into());
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.insert(
        header::X_CONTENT_TYPE_OPTIONS,
        HeaderValue::from_static("nosniff"),
    );
    // Every resource can change at any time.
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
