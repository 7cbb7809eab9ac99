//! Refusals as browsers need them that follow a stream.
//!
//! `EventSource` gives up for good on any status but 200 (HTML standard, section 9.2), also when the node is only busy or
//! starts again. So a client that takes nothing but events gets such a refusal as an event, and the time after which it is
//! to come back. All others get the status.

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::Response;

use crate::error::ErrorDetail;

/// The type of event streams.
pub(crate) const EVENTS: &str = "text/event-stream";
/// When a browser that was refused tries again. A node that is short of something is not asked each second.
const RETRY_MS: u32 = 3000;

/// Whether the client takes events, and nothing else.
pub(crate) fn takes_only_events(headers: &HeaderMap) -> bool {
    let mut accepts = headers.get_all(header::ACCEPT).iter();
    let (Some(accept), None) = (accepts.next(), accepts.next()) else {
        return false;
    };
    let accept = accept.to_str().unwrap_or_default();
    let media = accept.split(';').next().unwrap_or_default().trim();
    media.eq_ignore_ascii_case(EVENTS) && !accept.contains(',')
}

/// A refusal that may not hold for long, as an event. Any other response stays as it is.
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
    fn browsers_that_follow_a_stream_are_told_from_others() {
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
            assert_eq!(takes_only_events(&headers), expected, "{accepts:?}");
        }
    }
}
