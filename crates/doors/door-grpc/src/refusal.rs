//! Why a call fails: a status code of gRPC, and the stable code that HTTP gives too.

use std::fmt::Write as _;

use broker::{
    AccessError, Denied, Fault, FetchError, GroupError, NodeError, PublishError, TopicError,
};
use hyper::HeaderMap;
use hyper::header::HeaderValue;
use listener::LimitError;

/// Longest message, so that no answer repeats a large input.
const MESSAGE_CHARS_MAX: usize = 400;
const TRUNCATED: &str = "the request ended in the middle of a message";
const NOT_GZIP: &str = "a message is marked as compressed: it must be gzip, and the call must say 'grpc-encoding: gzip'";

/// The status codes of gRPC that this door uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    Ok = 0,
    Cancelled = 1,
    Unknown = 2,
    InvalidArgument = 3,
    DeadlineExceeded = 4,
    NotFound = 5,
    AlreadyExists = 6,
    PermissionDenied = 7,
    ResourceExhausted = 8,
    FailedPrecondition = 9,
    OutOfRange = 11,
    Unimplemented = 12,
    Internal = 13,
    Unavailable = 14,
    Unauthenticated = 16,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub(crate) status: Status,
    pub(crate) code: &'static str,
    pub(crate) message: String,
}

impl Refusal {
    /// Counts the refusal of an admitted call that needs a login.
    pub(crate) fn count_if_unauthenticated(&self, door: &door::Door) {
        if matches!(self.status, Status::Unauthenticated) {
            door.count_missing_login();
        }
    }

    pub(crate) fn new(status: Status, code: &'static str, message: impl AsRef<str>) -> Self {
        let shown = redact::excerpt(message.as_ref(), MESSAGE_CHARS_MAX);
        let message = shown
            .chars()
            .map(|c| if c.is_control() { ' ' } else { c })
            .collect();
        Self {
            status,
            code,
            message,
        }
    }

    /// A request that can never succeed, with this code.
    pub(crate) fn invalid(code: &'static str, message: impl ToString) -> Self {
        Self::new(Status::InvalidArgument, code, message.to_string())
    }

    /// The same without a more specific code.
    pub(crate) fn request(message: impl ToString) -> Self {
        Self::invalid("invalid_request", message)
    }

    /// Creates the refusal of bytes that break the protocol. gRPC's table of status codes names `INTERNAL` for them.
    pub(crate) fn malformed(message: impl ToString) -> Self {
        Self::new(Status::Internal, "invalid_request", message.to_string())
    }

    /// The client has cancelled the call, or is gone. It is told nothing.
    pub(crate) fn cancelled() -> Self {
        Self::new(
            Status::Cancelled,
            "body_incomplete",
            "the call was cancelled",
        )
    }

    fn of_broker(fault: Fault, code: &'static str, message: &str) -> Self {
        let status = match (code, fault) {
            ("topic_exists", _) => Status::AlreadyExists,
            ("offset_out_of_range", _) => Status::OutOfRange,
            // Libraries repeat calls that were `Unavailable`, and this one may have been done.
            ("outcome_unknown", _) => Status::Unknown,
            (_, Fault::Caller) => Status::InvalidArgument,
            (_, Fault::Login) => Status::Unauthenticated,
            (_, Fault::Denied) => Status::PermissionDenied,
            (_, Fault::Missing) => Status::NotFound,
            (_, Fault::Conflict) => Status::FailedPrecondition,
            (_, Fault::TooLarge | Fault::TooOften) => Status::ResourceExhausted,
            (_, Fault::Busy) => Status::Unavailable,
            (_, Fault::Node) => Status::Internal,
        };
        Self::new(status, code, message)
    }
}

/// How a call ends.
pub(crate) fn trailers(refusal: Option<&Refusal>) -> HeaderMap {
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", status_of(refusal).into());
    if let Some(Refusal { code, message, .. }) = refusal {
        trailers.insert("hark-code", HeaderValue::from_static(code));
        if let Ok(message) = percent_encoded(&format!("{message} [{code}]")).try_into() {
            trailers.insert("grpc-message", message);
        }
    }
    trailers
}

pub(crate) fn status_of(refusal: Option<&Refusal>) -> u16 {
    refusal.map_or(Status::Ok, |it| it.status) as u16
}

fn percent_encoded(text: &str) -> String {
    let mut encoded = String::with_capacity(text.len());
    for byte in text.bytes() {
        match byte {
            b' '..=b'~' if byte != b'%' => encoded.push(byte.into()),
            // Writing to a string does not fail.
            _ => drop(write!(encoded, "%{byte:02X}")),
        }
    }
    encoded
}

macro_rules! from_broker {
    ($($error:ty),*) => {$(
        impl From<$error> for Refusal {
            fn from(error: $error) -> Self {
                Self::of_broker(error.fault(), error.code().as_str(), &error.to_string())
            }
        }
    )*};
}
from_broker!(
    AccessError,
    FetchError,
    GroupError,
    NodeError,
    PublishError,
    TopicError
);

impl From<Denied> for Refusal {
    fn from(denied: Denied) -> Self {
        AccessError::from(denied).into()
    }
}

impl From<LimitError> for Refusal {
    fn from(error: LimitError) -> Self {
        use LimitError::*;
        let (status, code) = match error {
            RequestMemory(_) | AnswerMemory | TooSlow => (Status::Unavailable, "busy"),
            BodyTimeout => (Status::DeadlineExceeded, "body_timeout"),
            BodyBroken => return Self::new(Status::Internal, "body_incomplete", TRUNCATED),
            InvalidGzip => return Self::new(Status::Internal, "body_incomplete", NOT_GZIP),
            BodyTooLarge(_) | ExpandsTooMuch(_) => (Status::ResourceExhausted, "body_too_large"),
            DecompressionFailed => (Status::Internal, "internal_error"),
            Connections(_) | Readers(_) | StreamingCalls | Descriptors => {
                (Status::Unavailable, "too_many_connections")
            }
            PlainText => (Status::FailedPrecondition, "tls_required"),
            Closing => (Status::Unavailable, "shutting_down"),
        };
        Self::new(status, code, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_s_text_stays_text_in_the_trailers() {
        let trailers = trailers(Some(&Refusal::request("ü 100%\r\nx: y")));
        assert_eq!(trailers["grpc-status"], "3");
        assert_eq!(
            trailers["grpc-message"],
            "%C3%BC 100%25  x: y [invalid_request]"
        );
    }
}
