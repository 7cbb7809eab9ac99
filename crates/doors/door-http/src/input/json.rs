//! Parses JSON request bodies, and chooses the error code for invalid ones.

use axum::extract::{FromRequest, Request};
use bytes::Bytes;
use files::text::{Utf16Error, utf_8_text};
use futures_util::FutureExt as _;
use http_api::{explained, parse_repairing};
use listener_http::BodyReader;
use memchr::memchr2_iter;
use memory::Reservation;
use model::ErrorCode;
use model::limits::JSON_DEPTH_MAX;
use serde::de::DeserializeOwned;

use super::content::{CURL_DEFAULT, coding, media_type};
use crate::door::Door;
use crate::error::HttpError;
use crate::router::RequestContext;

/// A JSON body with its memory reservation, which the handler must keep while it uses the value.
///
/// A body counts as JSON even if it has no content type, or the default content type of `curl -d` or `fetch`. A page of
/// another site can send those types without a preflight, but the origin check rejects such a request.
#[derive(Debug)]
pub struct Json<T>(pub T, pub Reservation);

impl<T: DeserializeOwned> FromRequest<RequestContext> for Json<T> {
    type Rejection = HttpError;

    fn from_request(
        request: Request,
        context: &RequestContext,
    ) -> impl Future<Output = Result<Self, HttpError>> {
        Self::read(&context.door, request)
    }
}

impl<T: DeserializeOwned> Json<T> {
    // This is not an `async fn`, because that would keep a second copy of the request in its future.
    pub fn read(door: &Door, request: Request) -> impl Future<Output = Result<Self, HttpError>> {
        receive(door, request).map(|received| {
            let (bytes, mut memory) = received?;
            let value = parse_json(&bytes)?;
            memory.shrink_to(bytes.len());
            Ok(Self(value, memory))
        })
    }
}

/// Reads a JSON body, and reserves the memory for parsing it.
async fn receive(door: &Door, request: Request) -> Result<(Bytes, Reservation), HttpError> {
    let (parts, body) = request.into_parts();
    let coding = coding(&parts.headers)?;
    if !media_type(&parts.headers).is_none_or(|media| counts_as_json(&media)) {
        let message = "this route reads JSON: send 'content-type: application/json'";
        return Err(HttpError::new(ErrorCode::UnsupportedMediaType, message));
    }
    drop(parts);
    let limit = door.limits().body_bytes_max;
    let (bytes, mut memory) = BodyReader::whole(body, coding, door.budget(), limit).await?;
    // Parsing copies the strings, so reserve twice the size.
    door.budget().grow(&mut memory, 2 * bytes.len()).await?;
    Ok((bytes, memory))
}

fn counts_as_json(media: &str) -> bool {
    matches!(media, "application/json" | CURL_DEFAULT | "text/plain")
        || (media.starts_with("application/") && media.ends_with("+json"))
}

pub(crate) fn parse_json<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, HttpError> {
    parse_repairing(checked(bytes)?).map_err(|(text, error)| json_refusal(&text, &error))
}

/// Applies the checks that do not depend on the type, and returns the text without a byte order mark.
fn checked(bytes: &[u8]) -> Result<&[u8], HttpError> {
    let bytes = json_text(bytes)?;
    if is_too_deep(bytes) {
        let message = format!(
            "the JSON is nested deeper than {JSON_DEPTH_MAX} levels (the limit is fixed); send a message that is JSON as a string"
        );
        return Err(HttpError::new(ErrorCode::JsonTooDeep, message));
    }
    refuse_list(bytes)?;
    Ok(bytes)
}

/// Rejects a JSON array where an object is expected. serde would otherwise fill the fields by position.
pub(crate) fn refuse_list(text: &[u8]) -> Result<(), HttpError> {
    match text.trim_ascii_start().first() {
        Some(b'[') => {
            let message = "write an object, {…}, not a list; POST /topics/{topic}/records takes several messages, one on \
                           each line";
            Err(HttpError::invalid_request(message))
        }
        _ => Ok(()),
    }
}

/// Strips the byte order mark that some editors and languages write. Rejects UTF-16.
pub(crate) fn json_text(bytes: &[u8]) -> Result<&[u8], HttpError> {
    utf_8_text(bytes).map_err(|Utf16Error| {
        let message = "this text is UTF-16: send JSON as UTF-8";
        HttpError::new(ErrorCode::InvalidJson, message)
    })
}

/// Converts a parser error: `invalid_json` for bad syntax, `invalid_request` for bad content.
pub(crate) fn json_refusal(text: &[u8], error: &serde_json::Error) -> HttpError {
    let code = if error.is_data() {
        ErrorCode::InvalidRequest
    } else {
        ErrorCode::InvalidJson
    };
    HttpError::new(code, explained(text, error))
}

/// Returns whether brackets nest deeper than [`JSON_DEPTH_MAX`]. The text need not be valid JSON.
fn is_too_deep(json: &[u8]) -> bool {
    // Counting all opening brackets is much faster than following the strings, and settles nearly every body.
    if memchr2_iter(b'[', b'{', json).nth(JSON_DEPTH_MAX).is_none() {
        return false;
    }

    let mut depth = 0_usize;
    let mut in_string = false;
    let mut escaped = false;
    for byte in json {
        match byte {
            _ if escaped => escaped = false,
            b'\\' if in_string => escaped = true,
            b'"' => in_string = !in_string,
            _ if in_string => {}
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth = depth.saturating_sub(1),
            _ => {}
        }
        if depth > JSON_DEPTH_MAX {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use http_api::CreateTopicRequest;

    use super::*;

    #[test]
    fn an_array_is_not_accepted_as_an_object() {
        for text in ["[\"t\"]", " []"] {
            let refused = parse_json::<CreateTopicRequest>(text.as_bytes());
            let refusal = format!("{:?}", refused.unwrap_err());
            assert!(refusal.contains("not a list"), "{refusal}");
        }
    }

    #[test]
    fn a_utf_8_bom_is_skipped_and_utf_16_is_refused() {
        assert_eq!(parse_json::<u32>(b"\xef\xbb\xbf7\r\n").unwrap(), 7);
        for utf_16 in [b"\xff\xfe7\0".as_slice(), b"\xfe\xff\x007", b"{\0}\0"] {
            let refusal = format!("{:?}", parse_json::<u32>(utf_16).unwrap_err());
            assert!(refusal.contains("UTF-16"), "{refusal}");
        }
    }

    #[test]
    fn depth_counts_brackets_outside_strings() {
        let nested = |n: usize| [vec![b'['; n], vec![b']'; n]].concat();
        assert!(!is_too_deep(&nested(JSON_DEPTH_MAX)));
        assert!(is_too_deep(&nested(JSON_DEPTH_MAX + 1)));
        assert!(!is_too_deep(&b"[]".repeat(1000)));
        let text = format!("\"\\\"{}\"", "[".repeat(1000));
        assert!(!is_too_deep(text.as_bytes()));
        assert!(is_too_deep(&b"{\"a\":".repeat(JSON_DEPTH_MAX + 1)));
    }
}
