//! What is answered when a request cannot be served.

use std::borrow::Cow;
use std::sync::Arc;

use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use broker::{
    AccessError, Denied, Fault, FetchError, GroupError, NodeError, PublishError, TopicError,
};
use http_api::{ErrorAnswer, ErrorBody};
use listener::LimitError;

/// Longest message, so that no answer repeats a large input.
const MESSAGE_CHARS_MAX: usize = 400;

/// How a client can log in.
const CHALLENGES: [&str; 2] = [
    r#"Basic realm="hark", charset="UTF-8""#,
    r#"Bearer realm="hark""#,
];

/// A request that was refused or has failed: a status and a stable code. Boxed, because handlers
/// reserve its size while they wait.
#[derive(Debug)]
pub(crate) struct Refusal(Box<Parts>);

#[derive(Debug)]
struct Parts {
    status: StatusCode,
    body: ErrorBody,
    /// What the status promises to tell in a header, such as the methods that a path does take.
    header: Option<(HeaderName, HeaderValue)>,
}

/// What a refusal says, kept beside its response for clients that need it in another form.
#[derive(Debug, Clone)]
pub(crate) struct ErrorDetail(pub(crate) Arc<ErrorBody>);

/// The codes that this door adds to those of the broker, each with its status.
macro_rules! door_codes {
    ($($(#[$doc:meta])* $name:ident = $code:literal, $status:ident;)*) => {
        /// The reasons for which the door itself refuses a request.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum Code { $($(#[$doc])* $name,)* }

        impl Code {
            const fn parts(self) -> (&'static str, StatusCode) {
                match self { $(Self::$name => ($code, StatusCode::$status),)* }
            }
        }
    };
}

door_codes! {
    /// No such path.
    NotFound = "not_found", NOT_FOUND;
    /// The path is there, the method is not.
    MethodNotAllowed = "method_not_allowed", METHOD_NOT_ALLOWED;
    /// `.`, `..`, NUL or bytes that are not UTF-8 in the path.
    InvalidPath = "invalid_path", BAD_REQUEST;
    /// A query parameter that is unknown, given twice, or not what it must be.
    InvalidQuery = "invalid_query", BAD_REQUEST;
    /// Not JSON.
    InvalidJson = "invalid_json", BAD_REQUEST;
    /// JSON nested deeper than is read.
    JsonTooDeep = "json_too_deep", BAD_REQUEST;
    /// JSON, with a field that is unknown, missing or of the wrong type.
    InvalidRequest = "invalid_request", BAD_REQUEST;
    /// Not a name that a topic can have.
    InvalidTopicName = "invalid_topic_name", BAD_REQUEST;
    /// Not the number of a node.
    /// Not a cursor, or a damaged one.
    InvalidCursor = "invalid_cursor", BAD_REQUEST;
    /// Not a place to begin.
    InvalidFrom = "invalid_from", BAD_REQUEST;
    /// The body is larger than the door takes.
    BodyTooLarge = "body_too_large", PAYLOAD_TOO_LARGE;
    /// The body has a type that the route does not read.
    UnsupportedType = "unsupported_media_type", UNSUPPORTED_MEDIA_TYPE;
    /// The body stopped coming.
    BodyTimeout = "body_timeout", REQUEST_TIMEOUT;
    /// The body ended too early, or its framing is broken.
    BodyBroken = "body_incomplete", BAD_REQUEST;
    /// The page that sent this belongs to another site.
    CrossOrigin = "cross_origin", FORBIDDEN;
    /// A request of HTTP/1.1 names one host, and only one.
    InvalidHost = "invalid_host", BAD_REQUEST;
    /// The body comes in a transfer coding besides `chunked`.
    TransferCoding = "unsupported_transfer_coding", NOT_IMPLEMENTED;
    /// The node is called by a name that is not its own.
    ForbiddenHost = "forbidden_host", FORBIDDEN;
    /// The port takes TLS only.
    TlsRequired = "tls_required", FORBIDDEN;
    /// The route wants a WebSocket handshake.
    NotAWebSocket = "websocket_required", UPGRADE_REQUIRED;
    /// The node is going down.
    ShuttingDown = "shutting_down", SERVICE_UNAVAILABLE;
    /// The door holds as many connections as it can.
    TooManyConnections = "too_many_connections", SERVICE_UNAVAILABLE;
    /// The node holds as many bytes of requests as it can.
    Busy = "busy", SERVICE_UNAVAILABLE;
    /// A fault of the node.
    Internal = "internal_error", INTERNAL_SERVER_ERROR;
}

impl Refusal {
    /// With the door's own code. Control characters of `message` are escaped.
    pub(crate) fn new(code: Code, message: impl Into<String>) -> Self {
        let (code, status) = code.parts();
        Self::with(status, code, message.into())
    }

    fn with(status: StatusCode, code: &'static str, message: String) -> Self {
        let body = ErrorBody {
            code: Cow::Borrowed(code),
            message: printable(message),
            ..ErrorBody::default()
        };
        Self(Box::new(Parts {
            status,
            body,
            header: None,
        }))
    }

    /// The same with a header that tells the client what would be taken.
    pub(crate) fn with_header(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.0.header = Some((name, value));
        self
    }

    pub(crate) fn is(&self, code: Code) -> bool {
        self.body().code == code.parts().0
    }

    pub(crate) fn status(&self) -> StatusCode {
        self.0.status
    }

    fn of_broker(fault: Fault, code: &'static str, message: String) -> Self {
        Self::with(status_of(fault), code, message)
    }

    /// The store has stopped, as the answer to a question of readiness: try elsewhere, or later.
    pub(crate) fn not_ready(why: String) -> Self {
        let mut refusal = Self::from(PublishError::Stopped(broker::StoreFailure::Reported(
            why.into(),
        )));
        refusal.0.status = StatusCode::SERVICE_UNAVAILABLE;
        refusal
    }

    /// The cluster has not registered this start of the node, as the same answer.
    pub(crate) fn not_registered(what: &str) -> Self {
        let mut refusal = Self::from(TopicError::NotRegistered(broker::NotRegistered::Reported(
            what.into(),
        )));
        refusal.0.body.message = printable(format!("not ready: waiting for {what}"));
        refusal
    }

    /// No majority of the voters answers the node, as the same answer.
    pub(crate) fn without_majority() -> Self {
        Self::unavailable("no majority of the voters answers this node; see /status")
    }

    /// Copies on the node still catch up, as the same answer.
    pub(crate) fn not_in_sync(copies: usize) -> Self {
        Self::unavailable(&format!(
            "copies on this node are not in sync yet: {copies}"
        ))
    }

    fn unavailable(why: &str) -> Self {
        let mut refusal = Self::from(TopicError::Unavailable(broker::Outage::NoMajority));
        refusal.0.body.message = format!("not ready: {why}");
        refusal
    }

    /// What is said about it.
    pub(crate) fn body(&self) -> &ErrorBody {
        &self.0.body
    }

    /// The same in other words.
    pub(crate) fn with_message(mut self, change: impl FnOnce(&str) -> String) -> Self {
        self.0.body.message = redact::without_secrets(&change(&self.0.body.message)).into_owned();
        self
    }

    /// The same with the position of NDJSON: the line at fault and how many are on disk.
    pub(crate) fn at_line(mut self, line: Option<u64>, acknowledged: u64) -> Self {
        self.0.body.line = line;
        self.0.body.acknowledged = Some(acknowledged);
        self
    }

    /// The body alone, for streams that have sent their status already.
    pub(crate) fn into_body(self) -> ErrorBody {
        self.0.body
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let Parts {
            status,
            body: error,
            header: extra,
        } = *self.0;
        let needs_connection = error.code == Code::TooManyConnections.parts().0;
        let answer = ErrorAnswer { error };
        let text = serde_json::to_vec(&answer).unwrap_or_default();
        let mut response = crate::reply::plain(status, "application/json", text);
        let detail = ErrorDetail(Arc::new(answer.error));
        response.extensions_mut().insert(detail);
        let headers = response.headers_mut();
        headers.extend(extra);
        if needs_connection {
            headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        match status {
            StatusCode::UNAUTHORIZED => {
                for challenge in CHALLENGES {
                    headers.append(
                        header::WWW_AUTHENTICATE,
                        HeaderValue::from_static(challenge),
                    );
                }
            }
            StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS => {
                headers.insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
            }
            StatusCode::UPGRADE_REQUIRED => {
                headers.insert(header::UPGRADE, HeaderValue::from_static("websocket"));
                headers.insert(header::CONNECTION, HeaderValue::from_static("upgrade"));
                let version = HeaderValue::from_static("13");
                headers.insert(header::SEC_WEBSOCKET_VERSION, version);
            }
            _ => {}
        }
        response
    }
}

impl From<TopicError> for Refusal {
    fn from(error: TopicError) -> Self {
        Self::of_broker(error.fault(), error.code().as_str(), error.to_string())
    }
}

impl From<LimitError> for Refusal {
    fn from(error: LimitError) -> Self {
        use LimitError::*;
        let code = match error {
            RequestMemory(_) | AnswerMemory | TooSlow => Code::Busy,
            BodyTimeout => Code::BodyTimeout,
            BodyBroken | InvalidGzip => Code::BodyBroken,
            BodyTooLarge(_) | ExpandsTooMuch(_) => Code::BodyTooLarge,
            DecompressionFailed => Code::Internal,
            Connections(_) | Readers(_) | StreamingCalls | Descriptors => Code::TooManyConnections,
            PlainText => Code::TlsRequired,
            Closing => Code::ShuttingDown,
        };
        Self::new(code, error.to_string())
    }
}

impl From<Denied> for Refusal {
    fn from(denied: Denied) -> Self {
        NodeError::from(denied).into()
    }
}

impl From<AccessError> for Refusal {
    fn from(error: AccessError) -> Self {
        Self::of_broker(error.fault(), error.code().as_str(), error.to_string())
    }
}

impl From<NodeError> for Refusal {
    fn from(error: NodeError) -> Self {
        Self::of_broker(error.fault(), error.code().as_str(), error.to_string())
    }
}

impl From<PublishError> for Refusal {
    fn from(error: PublishError) -> Self {
        Self::of_broker(error.fault(), error.code().as_str(), error.to_string())
    }
}

impl From<FetchError> for Refusal {
    fn from(error: FetchError) -> Self {
        let mut refusal = Self::of_broker(error.fault(), error.code().as_str(), error.to_string());
        let body = &mut refusal.0.body;
        match error {
            FetchError::OutOfRange {
                partition,
                start,
                end,
                ..
            } => {
                body.partition = Some(partition.0);
                body.start = Some(start.get());
                body.end = Some(end.get());
            }
            FetchError::Damaged {
                partition,
                resume_at,
                ..
            } => {
                body.partition = Some(partition.0);
                body.resume_at = Some(resume_at.get());
            }
            _ => {}
        }
        refusal
    }
}

impl From<GroupError> for Refusal {
    fn from(error: GroupError) -> Self {
        match error {
            GroupError::Fetch(inner) => inner.into(),
            error => Self::of_broker(error.fault(), error.code().as_str(), error.to_string()),
        }
    }
}

const fn status_of(fault: Fault) -> StatusCode {
    match fault {
        Fault::Caller => StatusCode::BAD_REQUEST,
        Fault::Login => StatusCode::UNAUTHORIZED,
        Fault::TooOften => StatusCode::TOO_MANY_REQUESTS,
        Fault::Denied => StatusCode::FORBIDDEN,
        Fault::Missing => StatusCode::NOT_FOUND,
        Fault::Conflict => StatusCode::CONFLICT,
        Fault::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        Fault::Busy => StatusCode::SERVICE_UNAVAILABLE,
        Fault::Node => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

/// Masks secrets, escapes control characters and limits the length.
fn printable(message: String) -> String {
    let message = redact::excerpt(&message, MESSAGE_CHARS_MAX);
    let clean = |c: char| !c.is_control() && !is_bidi_control(c);
    if message.chars().all(clean) {
        return message;
    }
    let mut out = String::with_capacity(MESSAGE_CHARS_MAX);
    for c in message.chars() {
        if clean(c) {
            out.push(c);
        } else {
            out.extend(c.escape_unicode());
        }
    }
    out
}

/// Characters that turn the direction of the text around them.
const fn is_bidi_control(c: char) -> bool {
    matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_printable_and_short() {
        let refusal = Refusal::new(Code::InvalidQuery, "a\u{1b}[31m\0\u{202e}b");
        assert_eq!(refusal.body().message, "a\\u{1b}[31m\\u{0}\\u{202e}b");
        let long = Refusal::new(Code::InvalidQuery, "é".repeat(100_000));
        assert_eq!(long.body().message.chars().count(), MESSAGE_CHARS_MAX);
    }

    #[test]
    fn every_code_has_its_page() {
        let pages = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/errors");
        let codes: Vec<&str> = model::ErrorCode::ALL
            .iter()
            .map(|code| code.as_str())
            .collect();
        for code in &codes {
            let text = std::fs::read_to_string(pages.join(format!("{code}.md")));
            let text = text.unwrap_or_else(|e| panic!("docs/errors/{code}.md: {e}"));
            assert!(
                text.starts_with(&format!("# {code}\n")),
                "{code}: the page has another title"
            );
        }
        for entry in std::fs::read_dir(&pages).unwrap() {
            let name = entry.unwrap().file_name().into_string().unwrap();
            let code = name.trim_end_matches(".md");
            assert!(
                code == "README" || codes.contains(&code),
                "{name} is no code's page"
            );
        }
    }
}
