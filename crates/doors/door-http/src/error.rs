//! Maps error codes to HTTP statuses, and builds error responses.

use std::borrow::Cow;
use std::sync::Arc;

use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use door::{Refusal, RefusalDetails};
use http_api::{ErrorAnswer, ErrorBody};
use model::{ErrorClass, ErrorCode};

const PASSWORD_CHALLENGE: &str = r#"Basic realm="hark", charset="UTF-8""#;
pub(crate) const TOKEN_CHALLENGE: &str = r#"Bearer realm="hark""#;

/// A refusal with its HTTP status and JSON body. It is boxed, because the future of every waiting handler reserves
/// space for an error.
#[derive(Debug)]
pub struct HttpError(Box<ErrorParts>);

#[derive(Debug)]
struct ErrorParts {
    status: StatusCode,
    code: ErrorCode,
    body: ErrorBody,
    /// A header that the status calls for, such as `allow` for 405.
    header: Option<(HeaderName, HeaderValue)>,
}

/// The error body as a response extension, so that it can be turned into a server-sent event.
#[derive(Debug, Clone)]
pub(crate) struct ErrorDetail(pub(crate) Arc<ErrorBody>);

impl HttpError {
    pub fn new(code: ErrorCode, message: impl ToString) -> Self {
        Refusal::new(code, message).into()
    }

    pub fn invalid_query(message: impl ToString) -> Self {
        Self::new(ErrorCode::InvalidQuery, message)
    }

    pub fn invalid_request(message: impl ToString) -> Self {
        Self::new(ErrorCode::InvalidRequest, message)
    }

    pub(crate) fn internal(message: &str) -> Self {
        Self::new(ErrorCode::InternalError, message)
    }

    /// Adds a header that the status calls for, such as `allow` for 405.
    pub(crate) fn with_header(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.0.header = Some((name, value));
        self
    }

    pub fn code(&self) -> ErrorCode {
        self.0.code
    }

    pub(crate) fn status(&self) -> StatusCode {
        self.0.status
    }

    pub fn with_status(mut self, status: StatusCode) -> Self {
        self.0.status = status;
        self
    }

    /// Creates the error of a node that the controller has not registered since the node was started.
    pub fn not_registered(waits_for: &str) -> Self {
        let message = format!("not ready: waiting for {waits_for}");
        Self::new(ErrorCode::NotRegistered, message)
    }

    pub(crate) fn body(&self) -> &ErrorBody {
        &self.0.body
    }

    /// Rewrites the message, and redacts the result.
    pub fn with_message(mut self, change: impl FnOnce(&str) -> String) -> Self {
        self.0.body.message = redact::without_secrets(&change(&self.0.body.message)).into_owned();
        self
    }

    /// Adds details to the error of an NDJSON publish: the number of the offending line, and the number of lines
    /// acknowledged before the error.
    pub(crate) fn at_line(mut self, line: Option<u64>, acknowledged: u64) -> Self {
        self.0.body.line = line;
        self.0.body.acknowledged = Some(acknowledged);
        self
    }

    /// Returns only the error's body, for a stream that has already sent its HTTP status.
    pub(crate) fn into_body(self) -> ErrorBody {
        self.0.body
    }

    fn of(refusal: Refusal) -> Self {
        let code = refusal.code();
        let mut body = ErrorBody {
            code: Cow::Borrowed(code.as_str()),
            message: refusal.message().to_owned(),
            ..ErrorBody::default()
        };

        match refusal.details() {
            Some(RefusalDetails::OutOfRange {
                partition,
                start,
                end,
            }) => {
                body.partition = Some(partition.0);
                body.start = Some(start.get());
                body.end = Some(end.get());
            }
            Some(RefusalDetails::Damaged {
                partition,
                resume_at,
            }) => {
                body.partition = Some(partition.0);
                body.resume_at = Some(resume_at.get());
            }
            None => {}
        }

        Self(Box::new(ErrorParts {
            status: status_of(code),
            code,
            body,
            header: None,
        }))
    }
}

impl IntoResponse for HttpError {
    fn into_response(self) -> Response {
        let status = self.0.status;
        let code = self.0.code;
        let answer = ErrorAnswer { error: self.0.body };
        let text = serde_json::to_vec(&answer).unwrap_or_default();
        let mut response = crate::reply::plain(status, "application/json", text);
        let detail = ErrorDetail(Arc::new(answer.error));
        response.extensions_mut().insert(detail);

        let headers = response.headers_mut();
        headers.extend(self.0.header);
        if code == ErrorCode::TooManyConnections {
            headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        match status {
            StatusCode::UNAUTHORIZED => {
                for challenge in [PASSWORD_CHALLENGE, TOKEN_CHALLENGE] {
                    let challenge = HeaderValue::from_static(challenge);
                    headers.append(header::WWW_AUTHENTICATE, challenge);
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

impl<E: Into<Refusal>> From<E> for HttpError {
    fn from(error: E) -> Self {
        Self::of(error.into())
    }
}

const fn status_of(code: ErrorCode) -> StatusCode {
    use ErrorCode::*;
    match (code, code.class()) {
        (BodyTimeout, _) => StatusCode::REQUEST_TIMEOUT,
        (ConditionFailed, _) => StatusCode::PRECONDITION_FAILED,
        (MethodNotAllowed, _) => StatusCode::METHOD_NOT_ALLOWED,
        (TooManyLogins, _) => StatusCode::TOO_MANY_REQUESTS,
        (UnsupportedMediaType, _) => StatusCode::UNSUPPORTED_MEDIA_TYPE,
        (WebsocketRequired, _) => StatusCode::UPGRADE_REQUIRED,
        (_, ErrorClass::Invalid) => StatusCode::BAD_REQUEST,
        (_, ErrorClass::Unauthenticated) => StatusCode::UNAUTHORIZED,
        (_, ErrorClass::Denied) => StatusCode::FORBIDDEN,
        (_, ErrorClass::Missing) => StatusCode::NOT_FOUND,
        (_, ErrorClass::Conflict) => StatusCode::CONFLICT,
        (_, ErrorClass::TooLarge) => StatusCode::PAYLOAD_TOO_LARGE,
        (_, ErrorClass::Unsupported) => StatusCode::NOT_IMPLEMENTED,
        (_, ErrorClass::Internal) => StatusCode::INTERNAL_SERVER_ERROR,
        (_, ErrorClass::Transient) => StatusCode::SERVICE_UNAVAILABLE,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documented_statuses_match_the_responses() {
        let index = include_str!("../../../../docs/errors/README.md");
        let rows = index.lines().filter(|line| line.starts_with("| ["));
        let documented = rows.map(|row| Vec::from_iter(row.split(" | ").take(2)).join(" "));
        let row = |code: &ErrorCode| format!("| [{code}]({code}.md) {}", status_of(*code).as_u16());
        assert_eq!(
            Vec::from_iter(documented),
            Vec::from_iter(ErrorCode::ALL.iter().map(row))
        );
        for &code in ErrorCode::ALL {
            assert_eq!(code.is_transient(), status_of(code) == 503, "{code}");
        }
    }

    #[test]
    fn every_error_code_has_a_documentation_page() {
        let pages = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/errors");
        let codes: Vec<&str> = ErrorCode::ALL.iter().map(|code| code.as_str()).collect();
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
