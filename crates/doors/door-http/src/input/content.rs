//! The request headers that describe the body: content type, content encoding and transfer encoding.

use axum::http::{HeaderMap, HeaderName, HeaderValue, header};
use listener_http::ContentCoding;
use model::ErrorCode;

use crate::error::HttpError;

/// The content type that curl and urllib send unless they are given one.
pub(crate) const CURL_DEFAULT: &str = "application/x-www-form-urlencoded";

/// Returns the content type in lower case, without parameters.
pub fn media_type(headers: &HeaderMap) -> Option<String> {
    let value = headers.get(header::CONTENT_TYPE)?;
    // A value that is not ASCII must count as an unknown type, not as a missing one.
    let text = value.to_str().unwrap_or("unreadable");
    let media = text.split(';').next().unwrap_or_default();
    Some(media.trim().to_ascii_lowercase())
}

/// Rejects transfer codings other than `chunked`: hyper would pass the body on without decoding it.
pub(crate) fn check_transfer(headers: &HeaderMap) -> Result<(), HttpError> {
    let mut codings = listed(headers, &header::TRANSFER_ENCODING);
    match codings.next() {
        None => Ok(()),
        Some(only) if only.eq_ignore_ascii_case(b"chunked") && codings.next().is_none() => Ok(()),
        _ => {
            let message = "the only transfer coding is 'chunked'; compress with 'content-encoding'";
            Err(HttpError::new(
                ErrorCode::UnsupportedTransferCoding,
                message,
            ))
        }
    }
}

pub fn coding(headers: &HeaderMap) -> Result<ContentCoding, HttpError> {
    let is_gzip =
        |it: &[u8]| it.eq_ignore_ascii_case(b"gzip") || it.eq_ignore_ascii_case(b"x-gzip");
    let mut codings = listed(headers, &header::CONTENT_ENCODING)
        .filter(|it| !it.eq_ignore_ascii_case(b"identity"));
    match codings.next() {
        None => Ok(ContentCoding::Plain),
        Some(only) if is_gzip(only) && codings.next().is_none() => Ok(ContentCoding::Gzip),
        _ => {
            let message = "a body is compressed with gzip or not at all: see 'content-encoding'";
            let refusal = HttpError::new(ErrorCode::UnsupportedMediaType, message);
            let known = HeaderValue::from_static("gzip");
            Err(refusal.with_header(header::ACCEPT_ENCODING, known))
        }
    }
}

/// Returns the elements of a comma-separated header, which may be repeated.
fn listed<'a>(
    headers: &'a HeaderMap,
    name: &HeaderName,
) -> impl Iterator<Item = &'a [u8]> + use<'a> {
    let values = headers.get_all(name).iter();
    let elements = values.flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
    elements.map(<[u8]>::trim_ascii).filter(|it| !it.is_empty())
}
