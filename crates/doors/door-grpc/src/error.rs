//! Maps error codes to gRPC statuses, and writes them into trailers.

use door::{Door, Refusal};
use hyper::HeaderMap;
use hyper::header::HeaderValue;
use model::{ErrorClass, ErrorCode};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');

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

impl Status {
    const fn of(code: ErrorCode) -> Self {
        use ErrorCode::*;
        match (code, code.class()) {
            (BodyIncomplete | MethodNotAllowed, _) => Self::Internal,
            (BodyTimeout, _) => Self::DeadlineExceeded,
            (OffsetOutOfRange, _) => Self::OutOfRange,
            // Do not use `Unavailable`: gRPC libraries retry that status, but this call may have taken effect.
            (OutcomeUnknown, _) => Self::Unknown,
            (TlsRequired | WebsocketRequired, _) => Self::FailedPrecondition,
            (TooManyLogins, _) => Self::ResourceExhausted,
            (TopicExists, _) => Self::AlreadyExists,
            (_, ErrorClass::Invalid) => Self::InvalidArgument,
            (_, ErrorClass::Unauthenticated) => Self::Unauthenticated,
            (_, ErrorClass::Denied) => Self::PermissionDenied,
            (_, ErrorClass::Missing) => Self::NotFound,
            (_, ErrorClass::Conflict) => Self::FailedPrecondition,
            (_, ErrorClass::TooLarge) => Self::ResourceExhausted,
            (_, ErrorClass::Unsupported) => Self::Unimplemented,
            (_, ErrorClass::Internal) => Self::Internal,
            (_, ErrorClass::Transient) => Self::Unavailable,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GrpcError {
    pub(crate) status: Status,
    refusal: Refusal,
}

impl GrpcError {
    pub(crate) fn new(code: ErrorCode, message: impl ToString) -> Self {
        Refusal::new(code, message).into()
    }

    /// Overrides the status that the code maps to, where the gRPC specification prescribes another.
    pub(crate) fn with_status(self, status: Status) -> Self {
        Self { status, ..self }
    }

    pub fn request(message: impl ToString) -> Self {
        Self::new(ErrorCode::InvalidRequest, message)
    }

    /// Creates the error for bytes that violate the protocol. gRPC's table of status codes prescribes `INTERNAL` for them.
    pub(crate) fn malformed(message: impl ToString) -> Self {
        Self::request(message).with_status(Status::Internal)
    }

    /// Creates the error for a call whose client cancelled it or disconnected. Only the metrics see it.
    pub(crate) fn cancelled() -> Self {
        Self::new(ErrorCode::BodyIncomplete, "the call was cancelled")
            .with_status(Status::Cancelled)
    }

    pub(crate) const fn code(&self) -> ErrorCode {
        self.refusal.code()
    }

    pub(crate) fn message(&self) -> &str {
        self.refusal.message()
    }

    /// Converts this error into a message field, for a single item that has failed while its call continues.
    pub(crate) fn to_field(&self) -> grpc_api::Error {
        grpc_api::Error {
            code: self.code().to_string(),
            message: self.message().to_owned(),
        }
    }

    /// Counts this error as a missing login if the call was anonymous and its operation needs a login.
    pub(crate) fn count_if_unauthenticated(&self, door: &Door) {
        if self.status == Status::Unauthenticated {
            door.count_missing_login();
        }
    }
}

impl<E: Into<Refusal>> From<E> for GrpcError {
    fn from(error: E) -> Self {
        let refusal: Refusal = error.into();
        Self {
            status: Status::of(refusal.code()),
            refusal,
        }
    }
}

pub(crate) fn trailers(refusal: Option<&GrpcError>) -> HeaderMap {
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", status_of(refusal).into());
    if let Some(refusal) = refusal {
        let code = refusal.code();
        let message = refusal.message();
        trailers.insert("hark-code", HeaderValue::from_static(code.as_str()));
        let message = utf8_percent_encode(&format!("{message} [{code}]"), ESCAPED).to_string();
        if let Ok(message) = message.try_into() {
            trailers.insert("grpc-message", message);
        }
    }
    trailers
}

pub(crate) fn status_of(refusal: Option<&GrpcError>) -> u16 {
    refusal.map_or(Status::Ok, |it| it.status) as u16
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_escaped_in_the_trailers() {
        let trailers = trailers(Some(&GrpcError::request("ü 100%\r\nx: y")));
        assert_eq!(trailers["grpc-status"], "3");
        assert_eq!(
            trailers["grpc-message"],
            r"%C3%BC 100%25\u{d}\u{a}x: y [invalid_request]"
        );
    }
}
