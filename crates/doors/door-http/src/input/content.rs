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
    match (codings.next().as_deref(), codings.next()) {
        (None | Some("chunked"), None) => Ok(()),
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
    let codings = listed(headers, &header::CONTENT_ENCODING);
    let codings: Vec<String> = codings.filter(|coding| coding != "identity").collect();
    match codings.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => Ok(ContentCoding::Plain),
        ["gzip" | "x-gzip"] => Ok(ContentCoding::Gzip),
        _ => {
            let message = "a body is compressed with gzip or not at all: see 'content-encoding'";
            let refusal = HttpError::new(ErrorCode::UnsupportedMediaType, message);
            let known = HeaderValue::from_static("gzip");
            Err(refusal.with_header(header::ACCEPT_ENCODING, known))
        }
    }
}

/// Returns the lower-case elements of a comma-separated header, which may be repeated.
fn listed(headers: &HeaderMap, name: &HeaderName) -> impl Iterator<Item = String> {
    let values = headers.get_all(name).iter();
    let texts = values.map(|value| String::from_utf8_lossy(value.as_bytes()).to_ascii_lowercase());
    texts.flat_map(|text| {
        let elements = text.split(',').map(|element| element.trim().to_owned());
        elements.filter(|it| !it.is_empty()).collect::<Vec<_>>()
    })
}
