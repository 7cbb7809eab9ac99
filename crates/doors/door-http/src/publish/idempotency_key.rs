//! The request header `Idempotency-Key`, which sets the id of a message, or the ids of NDJSON lines.

use axum::extract::FromRequestParts;
use axum::http::HeaderName;
use axum::http::request::Parts;
use bytes::Bytes;

use crate::error::HttpError;

const NAME: HeaderName = HeaderName::from_static("idempotency-key");
/// The maximum length of the key of an NDJSON request. It leaves room in a message id for a colon and any line number.
const PREFIX_BYTES_MAX: usize = 1000;
const _: () = assert!(PREFIX_BYTES_MAX + ":18446744073709551615".len() <= broker::ID_BYTES_MAX);

#[derive(Debug)]
pub(crate) struct IdempotencyKey(pub(super) Option<Bytes>);

impl IdempotencyKey {
    /// Returns the key as the prefix of the ids of NDJSON lines.
    pub(super) fn into_prefix(self) -> Result<Option<Bytes>, HttpError> {
        if self.0.as_ref().map_or(0, Bytes::len) > PREFIX_BYTES_MAX {
            let message = format!(
                "the Idempotency-Key of an NDJSON request has at most {PREFIX_BYTES_MAX} bytes (the limit is fixed), \
                 because the id of each line adds its number"
            );
            return Err(HttpError::invalid_request(message));
        }
        Ok(self.0)
    }
}

impl<S: Send + Sync> FromRequestParts<S> for IdempotencyKey {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, HttpError> {
        let mut values = parts.headers.get_all(NAME).iter();
        let Some(first) = values.next() else {
            return Ok(Self(None));
        };
        match unquoted(first.as_bytes()).filter(|id| !id.is_empty() && values.next().is_none()) {
            Some(id) => Ok(Self(Some(id.into()))),
            None => Err(HttpError::invalid_request(
                "send one Idempotency-Key that is not empty, as plain text or as one quoted string",
            )),
        }
    }
}

/// Decodes a quoted string (RFC 8941, section 3.3.3), the format that the header's specification prescribes. Most
/// clients send unquoted text, which is returned unchanged.
fn unquoted(value: &[u8]) -> Option<Vec<u8>> {
    let Some(quoted) = value.strip_prefix(b"\"") else {
        return Some(value.to_vec());
    };
    let mut bytes = quoted.iter().copied();
    let mut text = Vec::new();
    loop {
        match bytes.next()? {
            b'"' => return bytes.next().is_none().then_some(text),
            b'\\' => text.push(bytes.next().filter(|it| matches!(it, b'"' | b'\\'))?),
            byte => text.push(byte),
        }
    }
}
