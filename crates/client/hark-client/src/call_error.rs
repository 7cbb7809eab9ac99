//! What can go wrong between a command and a node.

use http_api::{ErrorAnswer, ErrorBody};
use reqwest::StatusCode;
use reqwest::header::HeaderMap;
use thiserror::Error;

use crate::escape::escaped;
use crate::proxy::{ProxyError, is_gateway_status};
use crate::url::ServerUrl;
use crate::{ErrorCode, Request};

/// Why there is no answer to work with.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum CallError {
    /// No server took the connection: nothing was sent.
    #[error(
        "no server answers: {0}\nStart one with `hark serve`, or name yours with --server URL."
    )]
    Unreachable(ConnectError),
    /// The connection broke, or the answer did not come in time: it may have been done.
    #[error("the connection was lost before the answer: {0}")]
    Lost(String),
    /// The server said no.
    #[error("{message} [{code}]")]
    Refused {
        /// HTTP status.
        status: StatusCode,
        /// The stable code.
        code: String,
        /// The server's words.
        message: String,
    },
    /// TLS has refused a certificate, or a secret would travel in clear. Nothing was done.
    #[error("{0}")]
    Insecure(ConnectError),
    /// A reverse proxy, or another server that is no node, has answered.
    #[error("{0}")]
    Proxy(Box<ProxyError>),
    /// An answer that no Hark node gives.
    #[error("the server's answer is invalid: {0}\nIs it a Hark node of the same version?")]
    Strange(String),
}

/// The list of servers cannot be used.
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
    /// Whether the same request may be sent again.
    pub fn may_repeat(&self, request: &Request) -> bool {
        match self {
            Self::Unreachable(_) => true,
            Self::Lost(_) => request.repeatable,
            Self::Refused { .. } | Self::Proxy(_) => {
                self.is_passing() && (request.repeatable || !self.may_be_done())
            }
            Self::Strange(_) | Self::Insecure(_) => false,
        }
    }

    /// Returns whether some servers are unreachable and TLS has refused a certificate at others. A caller that retries
    /// should report this, because waiting will not help with the latter.
    pub fn has_refused_certificate(&self) -> bool {
        matches!(self, Self::Unreachable(why) if why.is_about_certificate)
    }

    /// Whether the client has to log in, or lacks a right.
    pub fn is_about_login(&self) -> bool {
        matches!(
            self.code(),
            Some(ErrorCode::NotAuthenticated | ErrorCode::NotAuthorized)
        )
    }

    /// Whether the trouble may be over soon.
    pub fn is_passing(&self) -> bool {
        match self {
            Self::Unreachable(_) | Self::Lost(_) => true,
            Self::Refused { status, .. } => is_busy(*status),
            Self::Proxy(error) => error.is_transient(),
            Self::Strange(_) | Self::Insecure(_) => false,
        }
    }

    /// Whether to send again what does no harm when it is done twice: after everything but a plain
    /// no. A node that failed may be started again.
    pub fn may_pass(&self) -> bool {
        match self {
            Self::Refused { status, .. } => {
                status.is_server_error()
                    || is_busy(*status)
                    || *status == StatusCode::REQUEST_TIMEOUT
            }
            other => other.is_passing(),
        }
    }

    /// Whether the server may have done what it was asked.
    pub fn may_be_done(&self) -> bool {
        match self {
            Self::Unreachable(_) | Self::Insecure(_) => false,
            Self::Lost(_) | Self::Strange(_) => true,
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

    /// A broken or silent connection in the middle of an answer.
    pub fn lost(error: &reqwest::Error) -> Self {
        Self::Lost(innermost(error))
    }

    /// What ended a stream that had begun well: there is a code, and no status.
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
            Some(
                UnknownGroup | UnknownNode | UnknownPartition | UnknownRule | UnknownToken
                | UnknownTopic | UnknownUser,
            ) => StatusCode::NOT_FOUND,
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
            return Self::Strange(innermost(error));
        }
        Self::lost(error)
    }

    /// Classifies a response that is not the requested answer.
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

    fn from_answer(status: StatusCode, error: ErrorBody) -> Self {
        Self::Refused {
            status,
            code: error.code.into_owned(),
            message: escaped(&error.message).into_owned(),
        }
    }
}

fn is_busy(status: StatusCode) -> bool {
    [
        StatusCode::SERVICE_UNAVAILABLE,
        StatusCode::TOO_MANY_REQUESTS,
        StatusCode::INSUFFICIENT_STORAGE,
    ]
    .contains(&status)
}

/// The cause at the bottom says most: `Connection refused`.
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
    fn what_may_have_been_done_is_not_done_again() {
        let (read, change) = (Request::get(&["a"]), Request::post(&["a"]));
        let lost = || CallError::Lost(String::new());
        // The error; whether it may be done; whether a read, and a change, is sent again.
        let cases = [
            (
                CallError::Unreachable(ConnectError::default()),
                false,
                true,
                true,
            ),
            (lost(), true, true, false),
            (CallError::Strange(String::new()), true, false, false),
            (refused(503, "shutting_down"), false, true, true),
            (refused(503, "leader_unavailable"), false, true, true),
            (refused(503, "not_registered"), false, true, true),
            (refused(503, "cluster_unavailable"), true, true, false),
            (refused(503, "outcome_unknown"), true, true, false),
            (refused(500, "store_stopped"), true, false, false),
            (refused(409, "topic_exists"), false, false, false),
        ];
        for (error, may_be_done, read_again, change_again) in cases {
            assert_eq!(error.may_be_done(), may_be_done, "{error:?}");
            assert_eq!(error.may_repeat(&read), read_again, "{error:?}");
            assert_eq!(error.may_repeat(&change), change_again, "{error:?}");
        }
    }
}
