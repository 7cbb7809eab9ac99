//! Parameters from either the query or a JSON body. A cursor can be too long for a query.

use axum::extract::{FromRequest, Request};
use axum::http::Method;
use listener_http::BodyReader;
use serde::de::DeserializeOwned;

use super::content::coding;
use super::json::Json;
use super::query::read_query;
use crate::door::Door;
use crate::error::HttpError;
use crate::router::RequestContext;

/// The parameters of a request, from the JSON body of a POST or else from the query.
#[derive(Debug)]
pub(crate) struct Params<T>(pub(crate) T);

impl<T: DeserializeOwned> FromRequest<RequestContext> for Params<T> {
    type Rejection = HttpError;

    async fn from_request(request: Request, context: &RequestContext) -> Result<Self, HttpError> {
        let has_body = !axum::body::HttpBody::is_end_stream(request.body());
        if request.method() != Method::POST || !has_body {
            return read_query(request.uri()).map(Self);
        }
        if request.uri().query().is_some_and(|query| !query.is_empty()) {
            return Err(in_both());
        }
        // Release the reservation now: a poll may wait for minutes, and keeps little of the body.
        let Json(params, _) = Json::read(&context.door, request).await?;
        Ok(Self(params))
    }
}

/// Rejects a request that has a body other than `{}`. Used for requests whose parameters are in the query.
pub async fn refuse_body(door: &Door, request: Request) -> Result<(), HttpError> {
    let coding = coding(request.headers())?;
    let limit = door.limits().body_bytes_max;
    let (body, _memory) =
        BodyReader::whole(request.into_body(), coding, door.budget(), limit).await?;
    match body.trim_ascii() {
        b"" | b"{}" => Ok(()),
        _ => Err(in_both()),
    }
}

fn in_both() -> HttpError {
    let message = "give the parameters in the query or in the body, not in both";
    HttpError::invalid_query(message)
}
