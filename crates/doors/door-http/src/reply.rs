//! Answers as JSON.

use std::convert::Infallible;

use axum::body::Body;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use futures_util::stream;
use model::ErrorCode;
use serde::Serialize;

use crate::error::HttpError;

/// What a handler gives back.
pub(crate) type Reply = Result<Response, HttpError>;

/// An answer of 200 with this body.
pub(crate) fn ok(body: &impl Serialize) -> Reply {
    Ok(json(StatusCode::OK, body))
}

/// An answer with this status and body.
pub(crate) fn json(status: StatusCode, body: &impl Serialize) -> Response {
    match serde_json::to_vec(body) {
        Ok(bytes) => plain(status, "application/json", bytes),
        Err(error) => {
            tracing::error!(%error, "an answer cannot be written as JSON");
            HttpError::new(
                ErrorCode::InternalError,
                "the answer cannot be written as JSON",
            )
            .into_response()
        }
    }
}

/// What a HEAD is told of an answer that takes a wait or a read to make: all but its length.
pub(crate) fn head(content_type: &'static str) -> Response {
    // An empty body would tell a length of 0.
    let unknown = stream::empty::<Result<Bytes, Infallible>>();
    plain(StatusCode::OK, content_type, Body::from_stream(unknown))
}

/// An answer of this type.
pub(crate) fn plain(
    status: StatusCode,
    content_type: &'static str,
    bytes: impl Into<Body>,
) -> Response {
    let mut response = Response::new(bytes.into());
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.insert(
        header::X_CONTENT_TYPE_OPTIONS,
        HeaderValue::from_static("nosniff"),
    );
    // Whatever is asked here may be another thing the next time.
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
