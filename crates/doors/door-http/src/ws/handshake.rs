//! The WebSocket opening handshake (RFC 6455, section 4.2).

use axum::body::Body;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::Response;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::upgrade::OnUpgrade;
use model::ErrorCode;
use ring::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY};

use crate::error::HttpError;

/// The GUID that RFC 6455 appends to the client's key.
const KEY_SUFFIX: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

#[derive(Debug)]
pub(crate) struct Handshake {
    accept: HeaderValue,
    /// Resolves to the connection once the 101 response is sent.
    pub(super) connection: OnUpgrade,
}

impl Handshake {
    pub(super) fn answer(accept: HeaderValue) -> Response {
        let mut response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
        let headers = response.headers_mut();
        headers.insert(header::CONNECTION, HeaderValue::from_static("upgrade"));
        headers.insert(header::UPGRADE, HeaderValue::from_static("websocket"));
        headers.insert(header::SEC_WEBSOCKET_ACCEPT, accept);
        response
    }

    pub(super) fn into_parts(self) -> (HeaderValue, OnUpgrade) {
        (self.accept, self.connection)
    }

    pub(super) fn of(parts: &mut Parts) -> Result<Self, HttpError> {
        let refused = |message: &str| HttpError::new(ErrorCode::WebsocketRequired, message);
        let headers = &parts.headers;
        if !names(headers, &header::CONNECTION, "upgrade")
            || !names(headers, &header::UPGRADE, "websocket")
        {
            return Err(refused(
                "this path is for WebSockets: the request lacks 'connection: upgrade' or 'upgrade: websocket'",
            ));
        }
        if !names(headers, &header::SEC_WEBSOCKET_VERSION, "13") {
            let refusal = refused("a WebSocket has 'sec-websocket-version: 13'");
            let version = HeaderValue::from_static("13");
            return Err(refusal.with_header(header::SEC_WEBSOCKET_VERSION, version));
        }
        let key = headers.get(header::SEC_WEBSOCKET_KEY);
        let accept = key.and_then(accept_of);
        let accept = accept.ok_or_else(|| refused("the request has no 'sec-websocket-key'"))?;
        let connection = parts.extensions.remove::<OnUpgrade>();
        let connection = connection.ok_or_else(|| {
            refused("a WebSocket needs HTTP/1.1, and this connection uses another version")
        })?;
        Ok(Self { accept, connection })
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Handshake {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, HttpError> {
        Self::of(parts)
    }
}

fn names(headers: &HeaderMap, name: &HeaderName, word: &str) -> bool {
    let values = headers.get_all(name).iter();
    let mut texts = values.filter_map(|value| value.to_str().ok());
    texts.any(|text| {
        text.split(',')
            .any(|it| it.trim().eq_ignore_ascii_case(word))
    })
}

fn accept_of(key: &HeaderValue) -> Option<HeaderValue> {
    let mut digest = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    digest.update(key.as_bytes());
    digest.update(KEY_SUFFIX);
    HeaderValue::try_from(STANDARD.encode(digest.finish())).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example in RFC 6455, section 1.3.
    #[test]
    fn the_websocket_accept_header_matches_the_rfc_example() {
        let accept = accept_of(&HeaderValue::from_static("dGhlIHNhbXBsZSBub25jZQ=="));
        assert_eq!(accept.unwrap(), "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
    }
}
