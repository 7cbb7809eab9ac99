//! The errors of a single request, and their classification for retries.

use http_api::{ErrorAnswer, ErrorBody};
use reqwest::StatusCode;
use reqwest::header::HeaderMap;
use thiserror::Error;

use crate::escape::escaped;
use crate::proxy::{ProxyError, is_gateway_status};
use crate::url::ServerUrl;
use crate::{ErrorCode, Request};

/// The failure of a request.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum CallError {
    /// No server accepted a connection, so the request was not sent.
    #[error(
        "no server answers: {0}\nStart one with `hark serve`, or name yours with --server URL."
    )]
    Unreachable(ConnectError),
    /// The connection broke or timed out. The server may have executed the request.
    #[error("the connection was lost before the answer: {0}")]
    Lost(String),
    /// The server responded with an error.
    #[error("{message} [{code}]")]
    Refused {
        /// The HTTP status.
        status: StatusCode,
        /// The error code as the server sent it. See [`CallError::code`].
        code: String,
        /// The server's error message.
        message: String,
    },
    /// The TLS handshake failed, or a secret would have been sent unencrypted. The request was not executed.
    #[error("{0}")]
    Insecure(ConnectError),
    /// The response came from a reverse proxy or another server that is not a Hark node.
    #[error("{0}")]
    Proxy(Box<ProxyError>),
    /// The response could not be decoded.
    #[error("the server's answer is invalid: {0}\nIs it a Hark node of the same version?")]
    InvalidResponse(String),
}

/// An invalid server address or TLS configuration.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct InvalidServer(pub String);

/// The reasons why the client could not connect, one for each server that it tried.
#[derive(Debug, Clone, Default, PartialEq, Eq, Error)]
#[error("{message}")]
pub struct ConnectError {
    pub(crate) message: String,
    /// Whether a TLS handshake failed because of either side's certificate.
    pub(crate) is_about_certificate: bool,
    pub(crate) is_client_certificate_rejected: bool,
}

impl ConnectError {
    pub(crate) fn join(errors: &[Self]) -> Self {
        Self {
            message: Vec::from_iter(errors.iter().map(|it| it.message.as_str())).join("; "),
            is_about_certificate: errors.iter().any(|it| it.is_about_certificate),
            is_client_certificate_rejected: errors
                .iter()
                .any(|it| it.is_client_certificate_rejected),
        }
    }
}

impl From<String> for ConnectError {
    fn from(message: String) -> Self {
        Self {
            message,
            ..Self::default()
        }
    }
}

impl CallError {
    /// Returns whether `request` can safely be retried after this error.
    pub fn may_retry(&self, request: &Request) -> bool {
        match self {
            _ if self.is_topic_limit() => false,
            Self::Unreachable(_) => true,
            Self::Lost(_) => request.is_idempotent,
            Self::Refused { .. } | Self::Proxy(_) => {
                self.is_transient() && (request.is_idempotent || !self.may_have_executed())
            }
            Self::InvalidResponse(_) | Self::Insecure(_) => false,
        }
    }

    /// Returns whether some servers were unreachable and others failed on a certificate. A caller that retries should
    /// report this, because waiting does not fix a certificate.
    pub fn has_certificate_error(&self) -> bool {
        matches!(self, Self::Unreachable(why) if why.is_about_certificate)
    }

    /// Returns whether authentication or authorization failed.
    pub fn is_about_login(&self) -> bool {
        matches!(
            self.code(),
            Some(ErrorCode::NotAuthenticated | ErrorCode::NotAuthorized)
        )
    }

    /// Returns whether the error is temporary: a connection failure or an overloaded or unavailable server.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Unreachable(_) | Self::Lost(_) => true,
            Self::Refused { status, .. } => is_busy(*status),
            Self::Proxy(error) => error.is_transient(),
            Self::InvalidResponse(_) | Self::Insecure(_) => false,
        }
    }

    /// Returns whether an idempotent request should be retried. Unlike [`is_transient`](Self::is_transient), this includes
    /// internal server errors, because a failed node may be restarted.
    pub fn is_retryable(&self) -> bool {
        match self {
            _ if self.is_topic_limit() => false,
            Self::Refused { status, .. } => {
                status.is_server_error()
                    || is_busy(*status)
                    || *status == StatusCode::REQUEST_TIMEOUT
            }
            other => other.is_transient(),
        }
    }

    /// Returns whether the cluster has reached its limit of topics or partitions. These errors have status 503, but a
    /// retry is pointless: they last until a topic is deleted or the limit is raised.
    fn is_topic_limit(&self) -> bool {
        matches!(
            self.code(),
            Some(ErrorCode::TooManyTopics | ErrorCode::TooManyPartitions)
        )
    }

    /// Returns whether the server may have executed the request.
    pub fn may_have_executed(&self) -> bool {
        match self {
            Self::Unreachable(_) | Self::Insecure(_) => false,
            Self::Lost(_) | Self::InvalidResponse(_) => true,
            Self::Proxy(error) => error.may_be_forwarded(),
            Self::Refused { status, .. } => {
                use ErrorCode::{ClusterUnavailable, OutcomeUnknown, PartlyPublished};
                let is_uncertain = matches!(
                    self.code(),
                    Some(ClusterUnavailable | OutcomeUnknown | PartlyPublished)
                );
                status.is_server_error() && (is_uncertain || !is_busy(*status))
            }
        }
    }

    /// Returns whether the group has removed this member or reassigned its partitions.
    pub fn is_membership_lost(&self) -> bool {
        matches!(
            self.code(),
            Some(ErrorCode::Rebalanced | ErrorCode::NotAMember)
        )
    }

    /// Returns whether the request's cursor belongs to a topic that was deleted.
    pub fn is_stale_cursor(&self) -> bool {
        self.code() == Some(ErrorCode::ForeignCursor)
    }

    /// Returns the server's error code, if it sent one that this release knows.
    pub fn code(&self) -> Option<ErrorCode> {
        self.raw_code().and_then(ErrorCode::parse)
    }

    /// Returns the server's error code as text, which also covers the codes of newer servers.
    pub fn raw_code(&self) -> Option<&str> {
        match self {
            Self::Refused { code, .. } => Some(code),
            _ => None,
        }
    }

    /// Creates the error that a server returns for a partition without a leader.
    #[doc(hidden)]
    pub fn leader_unavailable(message: String) -> Self {
        Self::Refused {
            status: StatusCode::SERVICE_UNAVAILABLE,
            code: ErrorCode::LeaderUnavailable.as_str().to_owned(),
            message,
        }
    }

    /// Converts a transport error that occurred while reading a response.
    pub fn lost(error: &reqwest::Error) -> Self {
        Self::Lost(innermost(error))
    }

    /// Converts the error event that ends a stream. The event has no HTTP status, so the status is derived from the
    /// error code.
    pub fn ended(error: ErrorBody) -> Self {
        use ErrorCode::*;
        let status = match ErrorCode::parse(&error.code) {
            Some(
                ClusterUnavailable
                | CoordinatorUnavailable
                | LeaderUnavailable
                | NotRegistered
                | ShuttingDown,
            ) => StatusCode::SERVICE_UNAVAILABLE,
            Some(NotAuthenticated) => StatusCode::UNAUTHORIZED,
            Some(NotAuthorized) => StatusCode::FORBIDDEN,
            // Match by prefix, so that `unknown_…` codes added by newer servers also map to 404.
            _ if error.code.starts_with("unknown_") => StatusCode::NOT_FOUND,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Self::from_answer(status, error)
    }

    pub(super) fn from_transport(server: &ServerUrl, error: &reqwest::Error) -> Self {
        if let Some(why) = tls::explain(error) {
            let rejected = tls::rejected_certificate(error);
            return Self::Insecure(ConnectError {
                message: format!("{server}: {why}"),
                is_about_certificate: rejected.is_some(),
                is_client_certificate_rejected: matches!(
                    rejected,
                    Some(tls::RejectedCertificate::Client)
                ),
            });
        }
        if error.is_connect() {
            return Self::Unreachable(format!("{server}: {}", innermost(error)).into());
        }
        if error.is_builder() || error.is_request() && error.is_redirect() {
            return Self::InvalidResponse(innermost(error));
        }
        Self::Lost(format!("{server}: {}", innermost(error)))
    }

    /// Classifies an unsuccessful response as a node's error or a proxy's.
    pub(super) fn from_response(
        server: &ServerUrl,
        status: StatusCode,
        headers: &HeaderMap,
        body: &[u8],
    ) -> Self {
        match serde_json::from_slice::<ErrorAnswer>(body) {
            Ok(answer) if !is_gateway_status(status) => Self::from_answer(status, answer.error),
            _ => Self::Proxy(Box::new(ProxyError::new(server, status, headers, body))),
        }
    }

    pub(crate) fn from_answer(status: StatusCode, error: ErrorBody) -> Self {
        Self::Refused {
            status,
            code: error.code.into_owned(),
            message: escaped(&error.message).into_owned(),
        }
    }
}

fn is_busy(status: StatusCode) -> bool {
    matches!(
        status,
        StatusCode::SERVICE_UNAVAILABLE
            | StatusCode::TOO_MANY_REQUESTS
            | StatusCode::INSUFFICIENT_STORAGE
    )
}

/// Returns the root cause, such as `Connection refused`, which is the most informative.
fn innermost(error: &reqwest::Error) -> String {
    let mut deepest: &dyn std::error::Error = error;
    while let Some(cause) = deepest.source() {
        deepest = cause;
    }
    if error.is_timeout() {
        "no answer in time".to_owned()
    } else {
        deepest.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(status: u16, code: &str) -> CallError {
        CallError::Refused {
            status: StatusCode::from_u16(status).unwrap(),
            code: code.to_owned(),
            message: String::new(),
        }
    }

    #[test]
    fn a_code_of_a_newer_server_is_kept_as_text() {
        let error = refused(409, "from_the_future");
        assert_eq!(
            (error.code(), error.raw_code()),
            (None, Some("from_the_future"))
        );
        assert_eq!(
            refused(409, "topic_exists").code(),
            Some(ErrorCode::TopicExists)
        );
    }

    #[test]
    fn a_stream_error_whose_code_starts_with_unknown_has_status_404() {
        for (code, status) in [("unknown_topic", 404), ("unknown_new", 404), ("new", 500)] {
            let body = serde_json::json!({"code": code, "message": ""}).to_string();
            let error = CallError::ended(serde_json::from_str(&body).unwrap());
            assert_eq!(error, refused(status, code));
        }
    }

    #[test]
    fn a_write_with_an_unknown_outcome_is_not_retried() {
        let read = Request::get(&["a"]);
        let change = Request::post(&["a"]);
        let unreachable = CallError::Unreachable(ConnectError::default());
        let invalid = CallError::InvalidResponse(String::new());
        // Columns: the error, whether it may have been executed, whether a read is retried, whether a write is retried.
        let cases = [
            (unreachable, false, true, true),
            (CallError::Lost(String::new()), true, true, false),
            (invalid, true, false, false),
            (refused(503, "shutting_down"), false, true, true),
            (refused(503, "leader_unavailable"), false, true, true),
            (refused(503, "not_registered"), false, true, true),
            (refused(503, "cluster_unavailable"), true, true, false),
            (refused(503, "outcome_unknown"), true, true, false),
            (refused(500, "store_stopped"), true, false, false),
            (refused(409, "topic_exists"), false, false, false),
            (refused(503, "too_many_topics"), false, false, false),
            (refused(503, "too_many_partitions"), false, false, false),
        ];
        for (error, may_have_executed, read_again, change_again) in cases {
            assert_eq!(error.may_have_executed(), may_have_executed, "{error:?}");
            assert_eq!(error.may_retry(&read), read_again, "{error:?}");
            assert_eq!(error.may_retry(&change), change_again, "{error:?}");
        }
    }
}
