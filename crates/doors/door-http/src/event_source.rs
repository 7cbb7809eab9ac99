//! Error responses for a browser's `EventSource`.
//!
//! `EventSource` never reconnects after a status other than 200 (HTML standard, section 9.2), even if the node is only
//! busy or restarting. So a client that accepts only event streams receives a 5xx error as an event with a retry delay.
//! All other clients receive the HTTP error status.

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::Response;

use crate::error::ErrorDetail;

pub(crate) const EVENTS: &str = "text/event-stream";
/// The reconnection delay after an error. Longer than usual, to relieve an overloaded node.
const RETRY_MS: u32 = 3000;

pub(crate) fn accepts_only_events(headers: &HeaderMap) -> bool {
    let mut accepts = headers.get_all(header::ACCEPT).iter();
    let Some(accept) = accepts.next() else {
        return false;
    };
    if accepts.next().is_some() {
        return false;
    }
    let accept = accept.to_str().unwrap_or_default();
    let media = accept.split(';').next().unwrap_or_default().trim();
    media.eq_ignore_ascii_case(EVENTS) && !accept.contains(',')
}

/// Converts a 5xx error into an event stream with a retry delay. Returns any other response unchanged.
pub(crate) fn as_retry_event(mut response: Response) -> Response {
    if !response.status().is_server_error() {
        return response;
    }
    let Some(ErrorDetail(error)) = response.extensions_mut().remove::<ErrorDetail>() else {
        return response;
    };
    let data = serde_json::to_string(&*error).unwrap_or_default();
    let text = format!("retry: {RETRY_MS}\nevent: error\ndata: {data}\n\n");
    *response.status_mut() = StatusCode::OK;
    let headers = response.headers_mut();
    headers.remove(header::RETRY_AFTER);
    headers.remove(header::CONTENT_LENGTH);
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(EVENTS));
    response.map(|_| Body::from(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_source_clients_are_detected() {
        let cases: [(&[&str], bool); 7] = [
            (&["text/event-stream"], true),
            (&["Text/Event-Stream; charset=utf-8"], true),
            (&[], false),
            (&["*/*"], false),
            (&["text/event-stream, */*"], false),
            (&["application/json"], false),
            (&["text/event-stream", "application/json"], false),
        ];
        for (accepts, expected) in cases {
            let mut headers = HeaderMap::new();
            for accept in accepts {
                headers.append(header::ACCEPT, accept.parse().unwrap());
            }
            assert_eq!(accepts_only_events(&headers), expected, "{accepts:?}");
        }
    }
}
