//! CORS and cross-site request checks. Only pages from the node's own origin, and from the origins in `--allow-origin`,
//! may use the node.
//!
//! Any web page can make a browser send requests to a node that the browser can reach. The `Origin` and Fetch Metadata
//! headers identify such requests.

use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, header};
use axum::response::Response;
use model::ErrorCode;

use crate::Origin;
use crate::error::HttpError;

/// The longest time for which Chromium caches a preflight response. Caching grants no access, because every request is
/// checked again.
const PREFLIGHT_MAX_AGE_SECONDS: u32 = 7200;
const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
const FETCH_MODE: HeaderName = HeaderName::from_static("sec-fetch-mode");
const FETCH_DESTINATION: HeaderName = HeaderName::from_static("sec-fetch-dest");
/// The headers of a preflight request, each with the response header that grants it.
const PREFLIGHT_GRANTS: [(&str, &str); 3] = [
    (
        "access-control-request-method",
        "access-control-allow-methods",
    ),
    (
        "access-control-request-headers",
        "access-control-allow-headers",
    ),
    (
        "access-control-request-private-network",
        "access-control-allow-private-network",
    ),
];

/// The CORS headers that the response to a request needs.
#[derive(Debug)]
pub(crate) enum CorsHeaders {
    /// No other origin is allowed at all, so no response depends on the origin.
    None,
    /// The request has no allowed origin, but caches must know that others get another response.
    Vary,
    Allow(HeaderValue),
}

impl CorsHeaders {
    pub(crate) fn new(request: &HeaderMap, allowed: &[Origin]) -> Self {
        if allowed.is_empty() {
            return Self::None;
        }
        let origin = request
            .get(header::ORIGIN)
            .filter(|it| is_allowed(it, allowed));
        // Copy the value, because a clone would pin hyper's read buffer while the request waits.
        let origin = origin.and_then(|it| HeaderValue::from_bytes(it.as_bytes()).ok());
        origin.map_or(Self::Vary, Self::Allow)
    }

    pub(crate) fn add_to(self, response: &mut HeaderMap) {
        if !matches!(self, Self::None) {
            response.append(header::VARY, HeaderValue::from_static("origin"));
        }
        if let Self::Allow(origin) = self {
            response.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
            let all = HeaderValue::from_static("*");
            response.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, all);
        }
    }
}

/// Responds to a preflight request by granting all that it asks for. Browsers accept that only together with
/// [`CorsHeaders::Allow`].
pub(crate) fn preflight(request: &HeaderMap) -> Response {
    let mut response = Response::default();
    let headers = response.headers_mut();
    headers.insert(
        header::ACCESS_CONTROL_MAX_AGE,
        PREFLIGHT_MAX_AGE_SECONDS.into(),
    );
    for (requested, granted) in PREFLIGHT_GRANTS {
        if let Some(value) = request.get(requested) {
            headers.insert(granted, value.clone());
        }
        headers.append(header::VARY, HeaderValue::from_static(requested));
    }
    response
}

pub(crate) fn check(headers: &HeaderMap, allowed: &[Origin]) -> Result<(), HttpError> {
    let is_foreign = match headers.get(header::ORIGIN) {
        Some(origin) => !is_allowed(origin, allowed) && !is_own_origin(origin, headers),
        None => is_embedded_elsewhere(headers),
    };
    if is_foreign {
        return Err(HttpError::new(
            ErrorCode::CrossOrigin,
            "pages of other sites may not use this node, unless it is started with --allow-origin ORIGIN",
        ));
    }
    Ok(())
}

pub(crate) fn is_allowed(origin: &HeaderValue, allowed: &[Origin]) -> bool {
    allowed.iter().any(|it| it.matches(origin))
}

/// Returns whether the page has the same origin as the request's URL. A proxy may have replaced `Host`, so the
/// browser's `Sec-Fetch-Site: same-origin` is accepted as proof too. That is safe: pages cannot set that header, and
/// after DNS rebinding a browser does not send it without TLS.
fn is_own_origin(origin: &HeaderValue, headers: &HeaderMap) -> bool {
    has_value(headers, FETCH_SITE, "same-origin") || is_origin_of(origin, headers.get(header::HOST))
}

fn is_origin_of(origin: &HeaderValue, host: Option<&HeaderValue>) -> bool {
    let authority = origin.to_str().ok().and_then(|it| it.split_once("://"));
    let host = host.and_then(|host| host.to_str().ok());
    matches!((authority, host), (Some((_, authority)), Some(host)) if authority.eq_ignore_ascii_case(host))
}

/// Returns whether another site embeds this URL, for example as an image. Such requests have no `Origin`, but have
/// Fetch Metadata headers (W3C), which browsers send only to localhost or over TLS. Following a link is not embedding.
fn is_embedded_elsewhere(headers: &HeaderMap) -> bool {
    let site = headers.get(FETCH_SITE);
    let is_elsewhere = site.is_some_and(|it| it == "cross-site" || it == "same-site");
    let is_link = || is_navigation(headers) && has_value(headers, FETCH_DESTINATION, "document");
    is_elsewhere && !is_link()
}

/// Returns whether a GET or HEAD request may come from a link, an image or a similar element. Any page can make a
/// browser load those without a preflight, so such a request must have no side effects.
pub(crate) fn is_by_link(method: &Method, headers: &HeaderMap) -> bool {
    if method != Method::GET && method != Method::HEAD {
        return false;
    }
    // `check` has already rejected foreign origins, so any script here belongs to an allowed page.
    let is_script = headers.contains_key(header::ORIGIN)
        || has_value(headers, FETCH_SITE, "same-origin") && !is_navigation(headers);
    is_browser(headers) && !is_script
}

fn is_navigation(headers: &HeaderMap) -> bool {
    has_value(headers, FETCH_MODE, "navigate")
}

fn has_value(headers: &HeaderMap, name: HeaderName, value: &str) -> bool {
    headers.get(name).is_some_and(|it| it == value)
}

/// User agent prefixes of browsers, and of system components that load resources for them. A page cannot change the
/// user agent without a preflight.
const BROWSERS: [&str; 5] = [
    "Mozilla/",
    // Audio and video on Apple devices and older Android devices.
    "AppleCoreMedia/",
    "stagefright/",
    // Favicons.
    "Safari/",
    "MobileSafari/",
];

/// Returns whether a browser sent the request. PowerShell's user agent also starts with `Mozilla/`, and is excluded.
pub(crate) fn is_browser(headers: &HeaderMap) -> bool {
    let agent = headers.get(header::USER_AGENT).map(HeaderValue::as_bytes);
    let agent = String::from_utf8_lossy(agent.unwrap_or_default());
    let is_named_so = BROWSERS.iter().any(|name| agent.starts_with(name));
    is_named_so && !agent.contains("PowerShell/") || headers.contains_key(FETCH_SITE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_from_links_and_images_are_detected() {
        let firefox = (
            "user-agent",
            "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0",
        );
        let agent = |name| ("user-agent", name);
        let site = |it| ("sec-fetch-site", it);
        let mode = |it| ("sec-fetch-mode", it);
        let powershell = agent("Mozilla/5.0 (Windows NT; en-US) WindowsPowerShell/5.1");
        let cases: [(&[(&str, &str)], bool); 10] = [
            (&[], false),
            (&[agent("curl/8.5.0")], false),
            (&[agent("AppleCoreMedia/1.0.0.8C148 (iPhone; U)")], true),
            (&[powershell], false),
            // An embedded image, requested from a remote node without TLS: no Fetch Metadata.
            (&[firefox, ("referer", "http://evil.example/")], true),
            (&[site("none"), mode("navigate")], true),
            (&[firefox, site("cross-site")], true),
            (&[firefox, site("same-origin"), mode("navigate")], true),
            (&[firefox, site("same-origin"), mode("cors")], false),
            (&[firefox, ("origin", "http://app.example")], false),
        ];
        for (given, expected) in cases {
            let mut headers = HeaderMap::new();
            for (name, value) in given {
                headers.insert(*name, value.parse().unwrap());
            }
            let by_link = is_by_link(&Method::GET, &headers);
            assert_eq!(by_link, expected, "{given:?}");
            assert_eq!(is_by_link(&Method::HEAD, &headers), by_link);
            assert!(!is_by_link(&Method::POST, &headers));
        }
    }
}
