//! Which web pages may use the node: its own, and those that `--allow-origin` names.
//!
//! Any page can make a browser send requests to a node that the browser's machine happens to reach. Browsers name the
//! page's origin in a header.

use axum::http::{HeaderMap, HeaderValue, Method, header};
use axum::response::Response;
use model::ErrorCode;
use tower_http::cors::{AllowHeaders, AllowMethods, AllowOrigin, Any, CorsLayer};

use crate::Origin;
use crate::error::HttpError;

/// Returns the layer that adds the CORS headers for these origins, and answers preflight requests.
pub(crate) fn cors(allowed: &[Origin]) -> CorsLayer {
    let allowed = allowed.to_vec();
    let origins = AllowOrigin::predicate(move |origin, _| is_allowed(origin, &allowed));
    CorsLayer::new()
        .allow_origin(origins)
        .allow_methods(AllowMethods::mirror_request())
        .allow_headers(AllowHeaders::mirror_request())
        .allow_private_network(true)
        .expose_headers(Any)
}

/// Lets the page that asked read an answer which the router has not made.
pub(crate) fn allow(response: &mut Response, asked: &HeaderMap, allowed: &[Origin]) {
    let headers = response.headers_mut();
    if !allowed.is_empty() {
        headers.insert(header::VARY, HeaderValue::from_static("origin"));
    }
    let origin = asked.get(header::ORIGIN);
    if let Some(origin) = origin.filter(|it| is_allowed(it, allowed)) {
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone());
        let all = HeaderValue::from_static("*");
        headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, all);
    }
}

/// Refuses what a page of another site sends, unless the page is one of these.
pub(crate) fn check(headers: &HeaderMap, allowed: &[Origin]) -> Result<(), HttpError> {
    let is_foreign = match headers.get(header::ORIGIN) {
        Some(origin) => {
            !is_allowed(origin, allowed) && !is_origin_of(origin, headers.get(header::HOST))
        }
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

fn is_allowed(origin: &HeaderValue, allowed: &[Origin]) -> bool {
    allowed.iter().any(|it| it.matches(origin))
}

fn is_origin_of(origin: &HeaderValue, host: Option<&HeaderValue>) -> bool {
    let authority = origin
        .to_str()
        .ok()
        .and_then(|origin| origin.split_once("://"));
    let host = host.and_then(|host| host.to_str().ok());
    matches!((authority, host), (Some((_, authority)), Some(host)) if authority.eq_ignore_ascii_case(host))
}

/// An image or a script of a page has no origin. What browsers do say is that the page is of another site (Fetch
/// Metadata, W3C), though only to nodes on their own machine or behind TLS. A person who follows a link is welcome.
fn is_embedded_elsewhere(headers: &HeaderMap) -> bool {
    let says = |name: &str, value: &str| headers.get(name).is_some_and(|said| said == value);
    let is_elsewhere = says("sec-fetch-site", "cross-site") || says("sec-fetch-site", "same-site");
    let is_link = says("sec-fetch-mode", "navigate") && says("sec-fetch-dest", "document");
    is_elsewhere && !is_link
}

/// Whether a GET or HEAD may come from a link, an image or another element of any page, which a browser loads without
/// asking. Such a request must change nothing.
pub(crate) fn is_by_link(method: &Method, headers: &HeaderMap) -> bool {
    let says = |name: &str, value: &str| headers.get(name).is_some_and(|said| said == value);
    // `check` has let it pass, so it is a script of a page that may use the node.
    let is_script = headers.contains_key(header::ORIGIN)
        || says("sec-fetch-site", "same-origin") && !says("sec-fetch-mode", "navigate");
    let reads = method == Method::GET || method == Method::HEAD;
    reads && is_browser(headers) && !is_script
}

/// How the names of browsers begin, and of the parts of a system that load something for them. No page can change the name
/// in a request that needs no permission.
const BROWSERS: [&str; 5] = [
    "Mozilla/",
    // Sound and video on Apple's and on older Android devices.
    "AppleCoreMedia/",
    "stagefright/",
    // Icons of a page.
    "Safari/",
    "MobileSafari/",
];

/// PowerShell is none, and begins its name like one.
fn is_browser(headers: &HeaderMap) -> bool {
    let agent = headers.get(header::USER_AGENT).map(HeaderValue::as_bytes);
    let agent = String::from_utf8_lossy(agent.unwrap_or_default());
    let is_named_so = BROWSERS.iter().any(|name| agent.starts_with(name));
    is_named_so && !agent.contains("PowerShell/") || headers.contains_key("sec-fetch-site")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_of_page_elements_are_told_from_others() {
        const FIREFOX: (&str, &str) = (
            "user-agent",
            "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0",
        );
        let cases: [(&[(&str, &str)], bool); 10] = [
            (&[], false),
            (&[("user-agent", "curl/8.5.0")], false),
            (
                &[("user-agent", "AppleCoreMedia/1.0.0.8C148 (iPhone; U)")],
                true,
            ),
            (
                &[(
                    "user-agent",
                    "Mozilla/5.0 (Windows NT; en-US) WindowsPowerShell/5.1",
                )],
                false,
            ),
            // An image on a page, to a node on another machine.
            (&[FIREFOX, ("referer", "http://evil.example/")], true),
            (
                &[("sec-fetch-site", "none"), ("sec-fetch-mode", "navigate")],
                true,
            ),
            (&[FIREFOX, ("sec-fetch-site", "cross-site")], true),
            (
                &[
                    FIREFOX,
                    ("sec-fetch-site", "same-origin"),
                    ("sec-fetch-mode", "navigate"),
                ],
                true,
            ),
            (
                &[
                    FIREFOX,
                    ("sec-fetch-site", "same-origin"),
                    ("sec-fetch-mode", "cors"),
                ],
                false,
            ),
            (&[FIREFOX, ("origin", "http://app.example")], false),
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
