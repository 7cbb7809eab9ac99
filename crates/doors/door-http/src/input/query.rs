//! Extractors for path and query parameters.

use std::borrow::Cow;

use axum::extract::FromRequestParts;
use axum::extract::rejection::QueryRejection;
use axum::http::Uri;
use axum::http::request::Parts;
use broker::{ReadStart, TopicSelection};
use http_api::plain_words;
use model::{ErrorCode, Timestamp, TopicName};
use percent_encoding::percent_decode;
use serde::de::DeserializeOwned;

use crate::error::HttpError;
use crate::router::RequestContext;

#[derive(Debug)]
pub struct Query<T>(pub T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequestParts<S> for Query<T> {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, HttpError> {
        read_query(&parts.uri).map(Self)
    }
}

pub fn read_query<T: DeserializeOwned>(uri: &Uri) -> Result<T, HttpError> {
    let parsed = axum::extract::Query::<T>::try_from_uri(uri);
    parsed.map(|query| query.0).map_err(query_refusal)
}

fn query_refusal(rejection: QueryRejection) -> HttpError {
    let text = rejection.body_text();
    let why = text.split_once(": ").map_or(text.as_str(), |(_, why)| why);
    HttpError::invalid_query(format!("query: {}", plain_words(why.to_owned())))
}

#[derive(Debug)]
pub struct TopicParam(pub TopicName);

impl FromRequestParts<RequestContext> for TopicParam {
    type Rejection = HttpError;

    async fn from_request_parts(
        parts: &mut Parts,
        context: &RequestContext,
    ) -> Result<Self, HttpError> {
        topic_name(&context.parameter(parts.uri.path(), 0)?).map(Self)
    }
}

/// The path parameter of a route that reads one topic or several.
#[derive(Debug)]
pub(crate) struct TopicsParam(pub(crate) TopicSelection);

impl FromRequestParts<RequestContext> for TopicsParam {
    type Rejection = HttpError;

    async fn from_request_parts(
        parts: &mut Parts,
        context: &RequestContext,
    ) -> Result<Self, HttpError> {
        let text = context.parameter(parts.uri.path(), 0)?;
        Ok(Self(TopicSelection::parse([&*text])?))
    }
}

/// A path parameter, percent-decoded. `INDEX` counts the route's parameters from 0.
#[derive(Debug)]
pub struct PathParam<const INDEX: usize = 0>(pub String);

impl<const INDEX: usize> FromRequestParts<RequestContext> for PathParam<INDEX> {
    type Rejection = HttpError;

    async fn from_request_parts(
        parts: &mut Parts,
        context: &RequestContext,
    ) -> Result<Self, HttpError> {
        Ok(Self(
            context.parameter(parts.uri.path(), INDEX)?.into_owned(),
        ))
    }
}

pub fn topic_name(text: &str) -> Result<TopicName, HttpError> {
    text.parse().map_err(|error: model::TopicNameError| {
        HttpError::new(ErrorCode::InvalidTopicName, error.to_string())
    })
}

/// Rejects a path with a `.` or `..` segment or an encoded NUL.
pub(crate) fn check_path(uri: &Uri) -> Result<(), HttpError> {
    let is_forbidden = |segment: &[u8]| {
        let decoded = Cow::from(percent_decode(segment));
        matches!(&*decoded, b"." | b"..") || decoded.contains(&0)
    };
    let mut segments = uri.path().as_bytes().split(|byte| *byte == b'/');
    if segments.any(is_forbidden) {
        return Err(HttpError::new(
            ErrorCode::InvalidPath,
            "the path contains '.', '..' or NUL",
        ));
    }
    Ok(())
}

/// Rejects a query that is not UTF-8 after percent-decoding. The parser would insert replacement characters, and so
/// make different keys equal.
pub(crate) fn check_query(uri: &Uri) -> Result<(), HttpError> {
    let query = uri.query().unwrap_or_default();
    if query.contains('%') && String::from_utf8(unescaped(query.as_bytes())).is_err() {
        let message = "the query is not UTF-8; send such a key as base64 in JSON";
        return Err(HttpError::invalid_query(message));
    }
    Ok(())
}

/// Percent-decodes `text`. A `%` without two hex digits is kept.
fn unescaped(text: &[u8]) -> Vec<u8> {
    percent_decode(text).collect()
}

#[derive(Debug, serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NoQuery {}

impl<S: Send + Sync> FromRequestParts<S> for NoQuery {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, HttpError> {
        read_query(&parts.uri)
    }
}

pub fn parse_from(text: &str, now: Timestamp) -> Result<ReadStart, HttpError> {
    Ok(door::parse_start("from", text, now)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percent_encoded_text_is_read_as_bytes() {
        let cases: [(&str, &[u8]); 6] = [
            ("", b""),
            ("a=b+c", b"a=b+c"),
            ("%41%e2%82%AC", "A€".as_bytes()),
            ("%ff", b"\xff"),
            ("100%&%4", b"100%&%4"),
            ("%zz%+1", b"%zz%+1"),
        ];
        for (text, expected) in cases {
            assert_eq!(unescaped(text.as_bytes()), expected, "{text}");
        }
    }
}
