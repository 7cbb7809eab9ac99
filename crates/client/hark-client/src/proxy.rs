//! Responses from a reverse proxy, or from another server that is not a Hark node.
//!
//! A node's errors are JSON with a code, and it never redirects or serves HTML. Any other response is classified here
//! by its status: whether a retry can succeed, whether the request may have reached a node, and what the user can do.

use std::fmt;
use std::time::{Duration, SystemTime};

use reqwest::header::{CONTENT_TYPE, DATE, HeaderMap, HeaderName, LOCATION, RETRY_AFTER};
use reqwest::{StatusCode, Url};

use crate::escape::escaped;
use crate::url::ServerUrl;

/// The number of bytes of an error page that are searched for known phrases.
const PAGE_BYTES_MAX: usize = 8192;
/// The maximum length of the text that an error message quotes from a response.
const QUOTE_CHARS_MAX: usize = 160;
/// Phrases in the 503 pages of HAProxy, Envoy, Traefik and nginx, in lower case, that mean the request was not
/// forwarded. The status alone does not prove that: Envoy and Varnish also send 503 when a node closes the connection
/// in mid-request.
const NOT_FORWARDED: [&str; 4] = [
    "no server is available",
    "no healthy upstream",
    "no available server",
    "503 service temporarily unavailable",
];
/// Phrases with which nginx, Go servers and Apache reject plain HTTP on a TLS port.
const NEEDS_TLS: [&str; 3] = [
    "plain http request was sent to https port",
    "http request to an https server",
    "speaking plain http to an ssl",
];

/// An error response that did not come from a Hark node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProxyError {
    /// The HTTP status.
    pub status: StatusCode,
    /// The cause, as far as the response shows it.
    pub kind: ProxyErrorKind,
    /// The delay requested by `Retry-After`.
    pub retry_after: Option<Duration>,
    /// Whether a request other than GET may have taken effect, in this attempt or an earlier one.
    pub(crate) is_outcome_unknown: bool,
    server: String,
    /// The target of a redirect, or the title of the page.
    quote: Option<String>,
}

/// The cause of a [`ProxyError`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProxyErrorKind {
    /// The proxy could not reach any node, and did not forward the request.
    NoUpstream,
    /// The proxy got no valid response from a node.
    UpstreamFailed,
    /// The proxy timed out waiting for a node.
    UpstreamTimeout,
    /// The proxy limits the rate of requests.
    RateLimited,
    /// The proxy timed out waiting for the request.
    RequestTimeout,
    /// The proxy requires its own login, or rejects this client.
    Denied,
    /// The port accepts only TLS.
    NeedsTls,
    /// The body exceeds the proxy's limit.
    BodyTooLarge,
    /// Any other response; repeating the request will not change it.
    Other,
}

impl ProxyError {
    pub(crate) fn new(
        server: &ServerUrl,
        status: StatusCode,
        headers: &HeaderMap,
        body: &[u8],
    ) -> Self {
        let page = String::from_utf8_lossy(body.get(..PAGE_BYTES_MAX).unwrap_or(body));
        let quote = if status.is_redirection() {
            location(server, headers)
        } else {
            title(&page).filter(|it| !it.starts_with(status.as_str()))
        };
        Self {
            status,
            kind: classify(status, &page.to_ascii_lowercase()),
            retry_after: retry_after(headers),
            is_outcome_unknown: false,
            server: server.to_string(),
            quote,
        }
    }

    /// Returns whether the same request may succeed soon.
    pub const fn is_transient(&self) -> bool {
        use ProxyErrorKind::*;
        matches!(
            self.kind,
            NoUpstream | UpstreamFailed | UpstreamTimeout | RateLimited | RequestTimeout
        )
    }

    /// Returns whether a node may have received the request.
    pub fn may_be_forwarded(&self) -> bool {
        self.status.is_server_error() && self.kind != ProxyErrorKind::NoUpstream
    }

    /// Returns whether a request other than GET may have taken effect in spite of this error.
    pub const fn is_outcome_unknown(&self) -> bool {
        self.is_outcome_unknown
    }

    fn explanation(&self) -> &'static str {
        use ProxyErrorKind::*;
        match (self.kind, self.status.as_u16()) {
            (NoUpstream, 525) | (_, 526) => {
                "TLS between the proxy and the node failed; check the node's certificate"
            }
            (NoUpstream, _) => "the proxy reaches no node",
            (UpstreamFailed, _) => "the proxy got no answer from a node",
            (UpstreamTimeout, _) => "the proxy stopped waiting for a node",
            (RateLimited, _) => "the proxy limits the rate of requests",
            (RequestTimeout, _) => "the proxy stopped waiting for the request",
            (NeedsTls, _) => "this port needs TLS; write https:// in --server",
            (BodyTooLarge, _) => {
                "the request is too large for the proxy; raise its limit (nginx: client_max_body_size)"
            }
            (Denied, 401) => {
                "the proxy wants a login of its own; write NAME:PASSWORD@HOST after the scheme in --server"
            }
            (Denied, 407) => {
                "a forward proxy wants a login, which hark cannot send; use a direct route to the server"
            }
            (Denied, 495 | 496) => "the proxy wants a valid client certificate; use --client-cert",
            (Denied, 511) => "the network wants you to sign in first",
            (Denied, _) => "the proxy refuses this client or request; check its access rules",
            (Other, 200..=299) => {
                "this is a web page, perhaps a proxy's sign-in page; check the address and its path in --server"
            }
            (Other, 300..=399) => {
                "hark follows no redirects; name the final address in --server, or exempt it from the proxy's sign-in"
            }
            (Other, 404) => {
                "no Hark node answers at this path; check --server, with the proxy's path prefix if it has one"
            }
            (Other, 405 | 501) => {
                "the proxy refuses the method; it must forward GET, POST, PATCH and DELETE"
            }
            (Other, 414 | 431 | 494) => {
                "the URL or the headers are too long; raise the proxy's limit (nginx: large_client_header_buffers)"
            }
            (Other, _) => "this is not an answer of Hark; check --server and the proxy's log",
        }
    }
}

impl fmt::Display for ProxyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} answered {}", self.server, self.status.as_str())?;
        if let Some(reason) = self.status.canonical_reason() {
            write!(f, " {reason}")?;
        }
        match &self.quote {
            Some(target) if self.status.is_redirection() => write!(f, " to {target}")?,
            Some(title) => write!(f, " (\"{title}\")")?,
            None => {}
        }
        write!(f, ": {}", self.explanation())?;
        if let Some(pause) = self.retry_after {
            write!(f, "; it asks to wait {} s", pause.as_secs())?;
        }
        if self.is_outcome_unknown {
            f.write_str(
                "\nThe outcome is unknown: the change may have been made. Check before you repeat it.",
            )?;
        }
        Ok(())
    }
}

impl std::error::Error for ProxyError {}

/// Returns true for a status that only proxies send, regardless of the body. The statuses 520 to 530 are Cloudflare's.
pub(crate) fn is_gateway_status(status: StatusCode) -> bool {
    matches!(status.as_u16(), 502 | 504 | 520..=530)
}

pub(crate) fn is_html(headers: &HeaderMap) -> bool {
    let media = text(headers, &CONTENT_TYPE).and_then(|it| it.split(';').next());
    let is_media = |name| media.is_some_and(|it| it.trim().eq_ignore_ascii_case(name));
    is_media("text/html") || is_media("application/xhtml+xml")
}

fn classify(status: StatusCode, page: &str) -> ProxyErrorKind {
    use ProxyErrorKind::*;
    let says = |phrases: &[&str]| phrases.iter().any(|it| page.contains(it));
    match status.as_u16() {
        503 if says(&NOT_FORWARDED) => NoUpstream,
        521 | 523 | 525 | 530 => NoUpstream,
        502 | 503 | 520 | 522 | 527 => UpstreamFailed,
        504 | 524 => UpstreamTimeout,
        429 => RateLimited,
        408 => RequestTimeout,
        400 if says(&NEEDS_TLS) => NeedsTls,
        497 => NeedsTls,
        401 | 403 | 407 | 495 | 496 | 511 => Denied,
        413 => BodyTooLarge,
        _ => Other,
    }
}

/// Parses `Retry-After` (RFC 9110, section 10.2.3). A date is converted to a delay by comparing it with the response's
/// `Date` header. The local clock is used only if that header is missing.
pub fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let value = text(headers, &RETRY_AFTER)?.trim();
    if let Ok(seconds) = value.parse::<u32>() {
        return Some(Duration::from_secs(seconds.into()));
    }
    let sent = text(headers, &DATE).and_then(|it| httpdate::parse_http_date(it).ok());
    let due = httpdate::parse_http_date(value).ok()?;
    due.duration_since(sent.unwrap_or_else(SystemTime::now))
        .ok()
}

/// Returns the target of a redirect without its login and query, which may hold secrets.
fn location(server: &ServerUrl, headers: &HeaderMap) -> Option<String> {
    let mut target: Url = server.exposed().join(text(headers, &LOCATION)?).ok()?;
    target.set_query(None);
    target.set_fragment(None);
    Some(quoted(&ServerUrl::from(target).without_login().to_string()))
}

fn title(page: &str) -> Option<String> {
    let start = page.to_ascii_lowercase().find("<title>")? + "<title>".len();
    let (title, _) = page.get(start..)?.split_once('<')?;
    let title = Vec::from_iter(title.split_whitespace()).join(" ");
    (!title.is_empty()).then(|| quoted(&title))
}

fn quoted(text: &str) -> String {
    escaped(&String::from_iter(text.chars().take(QUOTE_CHARS_MAX))).into_owned()
}

fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

#[cfg(test)]
mod tests;
