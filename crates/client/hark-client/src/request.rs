//! Requests to the HTTP API.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use model::limits::CURSOR_IN_HEAD_BYTES_MAX;
use reqwest::{Method, Url, header};
use serde::Serialize;
use serde_json::Value;

use crate::client::STREAM_TIMEOUT;
use crate::url::ServerUrl;

pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The time added to a long poll's duration to get its timeout.
const WAIT_MARGIN: Duration = Duration::from_secs(10);
/// The limit on the total time of a transfer. It ends a response that never stops arriving. It also protects a caller
/// of `Client::open` that reads the body without a timeout.
const TRANSFER_TIME_MAX: Duration = Duration::from_secs(3600);
/// The query parameters that become JSON numbers when the query is sent as a body.
const NUMBERS: [&str; 4] = ["max", "prefer", "session_timeout_ms", "timeout_ms"];
/// The query parameters that become JSON booleans.
const BOOLEANS: [&str; 2] = ["commit", "topic_ids"];

/// An HTTP request that is independent of any server, so that it can be retried on another.
#[derive(Clone)]
pub struct Request {
    method: Method,
    path: Vec<String>,
    query: Vec<(&'static str, String)>,
    /// The path to POST to when the query is too long for a URL.
    long_path: Option<Vec<String>>,
    headers: Vec<(&'static str, String)>,
    body: Bytes,
    /// The time to wait for the response to begin, and for each further chunk of it. `None` for streams.
    timeout: Option<Duration>,
    pub(crate) wait: Duration,
    /// Whether the request may be retried after an attempt that the server may have executed.
    pub is_idempotent: bool,
    /// Whether the request or its response contains a password or a token.
    pub(crate) has_secret: bool,
}

impl Request {
    /// Creates a GET request for these path segments.
    pub fn get(path: &[&str]) -> Self {
        Self::new(Method::GET, path, true)
    }

    /// Creates a POST request. It is not retried after a lost response.
    pub fn post(path: &[&str]) -> Self {
        Self::new(Method::POST, path, false)
    }

    /// Creates a PATCH request, which counts as idempotent.
    pub fn patch(path: &[&str]) -> Self {
        Self::new(Method::PATCH, path, true)
    }

    /// Creates a DELETE request. It is not retried after a lost response.
    pub fn delete(path: &[&str]) -> Self {
        Self::new(Method::DELETE, path, false)
    }

    /// Creates a long poll for up to `max` records as JSON. `topic` is a name, or names and patterns separated by
    /// commas.
    pub fn poll(topic: &impl fmt::Display, max: u64, wait: Duration) -> Self {
        Self::get(&["poll"])
            .or_post(&["poll"])
            .query("topic", topic)
            .query("max", max)
            .query("timeout_ms", wait.as_millis())
            .waits(wait)
    }

    /// Creates an admin request for a group or queue. A name that is not a valid path segment goes in the query.
    pub fn group(name: &str, method: fn(&[&str]) -> Self, rest: &[&str]) -> Self {
        let in_query = Some(name).filter(|name| matches!(*name, "" | "." | ".."));
        let segment = in_query.map_or(name, |_| "-");
        method(&[&["admin", "groups", segment], rest].concat()).query_opt("group", in_query)
    }

    fn new(method: Method, path: &[&str], is_idempotent: bool) -> Self {
        Self {
            method,
            path: owned(path),
            query: Vec::new(),
            long_path: None,
            headers: Vec::new(),
            body: Bytes::new(),
            timeout: Some(RESPONSE_TIMEOUT),
            wait: Duration::ZERO,
            is_idempotent,
            has_secret: false,
        }
    }

    /// Adds a query parameter.
    pub fn query(mut self, name: &'static str, value: impl ToString) -> Self {
        self.query.push((name, value.to_string()));
        self
    }

    /// Adds a query parameter if `value` is `Some`.
    pub fn query_opt(self, name: &'static str, value: Option<impl ToString>) -> Self {
        match value {
            Some(value) => self.query(name, value),
            None => self,
        }
    }

    /// If the query is too long for a URL, sends it as the JSON body of a POST to `path` instead. That can happen
    /// because cursors grow with the number of partitions.
    pub fn or_post(mut self, path: &[&str]) -> Self {
        self.long_path = Some(owned(path));
        self
    }

    /// Adds a header.
    pub fn header(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }

    /// Sets the body and its content type.
    pub fn body(self, content_type: &str, body: impl Into<Bytes>) -> Self {
        let body = body.into();
        Self { body, ..self }.header(header::CONTENT_TYPE.as_str(), content_type)
    }

    /// Sets a JSON body.
    pub fn json(self, value: &impl Serialize) -> Self {
        // All request types serialize to JSON, so an error would be a bug.
        let body = serde_json::to_vec(value).unwrap_or_default();
        debug_assert!(!body.is_empty(), "every request type serializes to JSON");
        self.body("application/json", body)
    }

    /// Marks the request as a long poll of this duration, and sets the timeout accordingly.
    pub fn waits(mut self, wait: Duration) -> Self {
        self.wait = wait;
        self.timeout = Some(wait.saturating_add(WAIT_MARGIN));
        self
    }

    /// Sets how long to wait for the response to begin, and for each further part of it. A large request gets more time
    /// while the server answers health probes.
    pub const fn with_timeout(mut self, time: Duration) -> Self {
        self.timeout = Some(time);
        self
    }

    /// Marks the request as idempotent, so that it is retried after a lost response.
    pub const fn harmless(mut self) -> Self {
        self.is_idempotent = true;
        self
    }

    /// Marks the request or its response as containing a secret, so that it is never sent unencrypted to another
    /// machine.
    pub const fn secret(mut self) -> Self {
        self.has_secret = true;
        self
    }

    /// Marks the response as an endless stream. Only the wait for its headers has a timeout.
    pub fn streams(mut self) -> Self {
        self.timeout = None;
        self
    }

    pub(super) fn timeout(&self) -> Duration {
        self.timeout.unwrap_or(STREAM_TIMEOUT)
    }

    pub(super) const fn body_bytes(&self) -> usize {
        self.body.len()
    }

    pub(super) fn is_change(&self) -> bool {
        self.method != Method::GET
    }

    pub(super) fn build(
        &self,
        http: &reqwest::Client,
        server: &ServerUrl,
    ) -> reqwest::RequestBuilder {
        let url = self.url(server);
        let length = url.query().unwrap_or_default().len();
        let mut builder = match &self.long_path {
            Some(path) if length > CURSOR_IN_HEAD_BYTES_MAX => http
                .post(url_of(server, path))
                .header(header::CONTENT_TYPE, "application/json")
                .body(self.query_as_json()),
            _ => http
                .request(self.method.clone(), url)
                .body(self.body.clone()),
        };
        for (name, value) in &self.headers {
            builder = builder.header(*name, value);
        }
        match self.timeout {
            Some(timeout) => builder.timeout(timeout.saturating_add(TRANSFER_TIME_MAX)),
            None => builder,
        }
    }

    fn query_as_json(&self) -> Vec<u8> {
        let value = |name: &str, text: &str| match text.parse::<u64>() {
            Ok(number) if NUMBERS.contains(&name) => Value::from(number),
            _ if BOOLEANS.contains(&name) => Value::from(text == "true"),
            _ => Value::from(text),
        };
        let fields = self.query.iter();
        let fields = fields.map(|(name, text)| ((*name).to_owned(), value(name, text)));
        Value::Object(fields.collect()).to_string().into_bytes()
    }

    fn url(&self, server: &ServerUrl) -> Url {
        let mut url = url_of(server, &self.path);
        if !self.query.is_empty() {
            url.query_pairs_mut().extend_pairs(&self.query);
        }
        url
    }
}

/// Omits the query, the headers and the body, which may contain secrets.
impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Request({} /{})", self.method, self.path.join("/"))
    }
}

fn owned(path: &[&str]) -> Vec<String> {
    path.iter().map(|&segment| segment.to_owned()).collect()
}

pub(crate) fn url_of(server: &ServerUrl, path: &[String]) -> Url {
    let mut url = server.exposed().clone();
    if let Ok(mut segments) = url.path_segments_mut() {
        segments.pop_if_empty().extend(path);
    }
    url
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(url: &str) -> ServerUrl {
        Url::parse(url).unwrap().into()
    }

    #[test]
    fn a_query_that_is_too_long_goes_in_the_body() {
        let http = crate::plain_http().build().unwrap();
        let server = server("http://h:1");
        let build = |cursor: &str| {
            let request = Request::get(&["poll"]).query("max", 5).query("group", 7);
            let request = request.query("commit", false);
            let request = request.query("cursor", cursor).or_post(&["fetch"]);
            request.build(&http, &server).build().unwrap()
        };
        let short = build("c");
        assert_eq!(
            short.url().as_str(),
            "http://h:1/poll?max=5&group=7&commit=false&cursor=c"
        );
        assert_eq!(short.method(), Method::GET);
        let cursor = "c".repeat(CURSOR_IN_HEAD_BYTES_MAX);
        let long = build(&cursor);
        assert_eq!(
            (long.url().as_str(), long.method()),
            ("http://h:1/fetch", &Method::POST)
        );
        let body: Value = serde_json::from_slice(long.body().unwrap().as_bytes().unwrap()).unwrap();
        assert_eq!(
            body,
            serde_json::json!({"max": 5, "group": "7", "commit": false, "cursor": cursor})
        );
    }

    #[test]
    fn debug_output_omits_secrets() {
        let request = Request::post(&["admin", "users"]).json(&"password");
        assert_eq!(format!("{request:?}"), "Request(POST /admin/users)");
    }

    #[test]
    fn paths_and_queries_are_escaped() {
        let request = Request::get(&["admin", "groups", "a/b c"]).query("from", "a&b=1");
        let url = request.url(&server("http://h:1"));
        assert_eq!(
            url.as_str(),
            "http://h:1/admin/groups/a%2Fb%20c?from=a%26b%3D1"
        );
        let url = Request::get(&["status"]).url(&server("http://h:1/base/"));
        assert_eq!(url.as_str(), "http://h:1/base/status");
    }
}
