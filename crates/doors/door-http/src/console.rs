//! Serves the web console under `/ui/`, and sends browsers there. Its files hold no data, so they need no login.

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use model::ErrorCode;
use web_console::{Asset, POLICY};

use crate::error::HttpError;
use crate::reply;

/// The path of the console, and the metrics label of all its files.
pub(crate) const PATH: &str = "/ui/";

/// Returns the response to a request for the console, or `None` if the request is for the API.
pub(crate) fn respond(request: &Parts) -> Option<Response> {
    let is_read = request.method == Method::GET || request.method == Method::HEAD;
    let path = request.uri.path();
    if is_read && (path == "/ui" || path == "/" && wants_a_page(&request.headers)) {
        return Some(redirect());
    }
    let refusal = match web_console::file(path.strip_prefix(PATH)?) {
        Some(file) if is_read => return Some(serve(file, &request.headers)),
        Some(_) => HttpError::new(ErrorCode::MethodNotAllowed, "this path accepts only GET")
            .with_header(header::ALLOW, HeaderValue::from_static("GET,HEAD")),
        None => HttpError::new(ErrorCode::NotFound, "the console has no such file"),
    };
    Some(refusal.into_response())
}

/// Returns true if the request asks for an HTML page. Java's `HttpURLConnection` accepts `text/html` by default, but is not a
/// browser, so it gets the plain-text index.
fn wants_a_page(headers: &HeaderMap) -> bool {
    let text = |name| headers.get(name).and_then(|it| it.to_str().ok());
    text(header::ACCEPT).is_some_and(|accept| accept.contains("text/html"))
        && !text(header::USER_AGENT).is_some_and(|agent| agent.starts_with("Java"))
}

fn redirect() -> Response {
    let mut response = reply::plain(StatusCode::FOUND, "text/plain", Body::empty());
    // A relative reference keeps the path prefix of a proxy.
    let location = HeaderValue::from_static("ui/");
    response.headers_mut().insert(header::LOCATION, location);
    response
}

fn serve(file: &'static Asset, request_headers: &HeaderMap) -> Response {
    // Proxies that compress a file mark its `ETag` as weak, and a client may send several tags.
    let mut tags = request_headers.get_all(header::IF_NONE_MATCH).iter();
    let is_cached = tags.any(|it| it.to_str().is_ok_and(|it| it.contains(&file.etag)));
    let mut response = if is_cached {
        reply::plain(StatusCode::NOT_MODIFIED, file.content_type, Body::empty())
    } else {
        reply::plain(StatusCode::OK, file.content_type, file.bytes)
    };
    let headers = response.headers_mut();
    headers.insert(header::ETAG, HeaderValue::from_static(&file.etag));
    for (name, value) in [
        // Browsers revalidate each file, so an upgraded node never runs with stale scripts.
        (header::CACHE_CONTROL, "no-cache"),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::REFERRER_POLICY, "same-origin"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
    response
}
