//! Parameters that are too long for a query may come in a body.

use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::Method;
use serde::de::DeserializeOwned;

use super::body::{Json, in_both};
use super::query::Query;
use crate::error::Refusal;

/// The parameters of a request: its query, or the JSON object that a POST has for a body.
#[derive(Debug)]
pub(crate) struct Params<T>(pub(crate) T);

impl<T: DeserializeOwned> FromRequest<()> for Params<T> {
    type Rejection = Refusal;

    async fn from_request(request: Request, (): &()) -> Result<Self, Refusal> {
        let has_body = !axum::body::HttpBody::is_end_stream(request.body());
        if request.method() != Method::POST || !has_body {
            let (mut parts, _) = request.into_parts();
            let Query(params) = Query::from_request_parts(&mut parts, &()).await?;
            return Ok(Self(params));
        }
        if request.uri().query().is_some_and(|query| !query.is_empty()) {
            return Err(in_both());
        }
        // The memory is given back: a poll may wait for minutes, and keeps only what it needs of the body.
        let Json(params, _) = Json::from_request(request, &()).await?;
        Ok(Self(params))
    }
}
