//! The request header `Idempotency-Key`, which sets the id of a message, or the ids of NDJSON lines.

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use bytes::Bytes;
use model::ErrorCode;

use crate::error::HttpError;

#[derive(Debug)]
pub(crate) struct IdempotencyKey(pub(super) Option<Bytes>);

impl<S: Send + Sync> FromRequestParts<S> for IdempotencyKey {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, HttpError> {
        let mut values = parts.headers.get_all("idempotency-key").iter();
        let Some(first) = values.next() else {
            return Ok(Self(None));
        };
        match unquoted(first.as_bytes()).filter(|id| !id.is_empty() && values.next().is_none()) {
            Some(id) => Ok(Self(Some(id.into()))),
            None => Err(HttpError::new(
                ErrorCode::InvalidRequest,
                "send one Idempotency-Key that is not empty, as plain text or as one quoted string",
            )),
        }
    }
}

/// Decodes a quoted string (RFC 8941, section 3.3.3), as the header's specification has it. Most clients send plain
/// text, which is kept.
fn unquoted(value: &[u8]) -> Option<Vec<u8>> {
    let Some(quoted) = value.strip_prefix(b"\"") else {
        return Some(value.to_vec());
    };
    let (mut bytes, mut text) = (quoted.iter().copied(), Vec::new());
    loop {
        match bytes.next()? {
            b'"' => return bytes.next().is_none().then_some(text),
            b'\\' => text.push(bytes.next().filter(|it| matches!(it, b'"' | b'\\'))?),
            byte => text.push(byte),
        }
    }
}
