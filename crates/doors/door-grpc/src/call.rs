//! Validates the headers of a call, as defined in "gRPC over HTTP2" (`doc/PROTOCOL-HTTP2.md` in the gRPC repository).

use std::future::pending;
use std::time::Duration;

use hyper::header::CONTENT_TYPE;
use hyper::{HeaderMap, Method, StatusCode};
use model::ErrorCode::{MethodNotAllowed, OutcomeUnknown, UnsupportedMediaType};
use tokio::time::{Instant, sleep_until};

use crate::error::{GrpcError, Status};

#[derive(Debug, Clone, Copy)]
pub(crate) struct Deadline(Option<Instant>);

pub(crate) fn is_grpc(headers: &HeaderMap) -> bool {
    let value = headers.get(CONTENT_TYPE).and_then(|it| it.to_str().ok());
    let kind = value
        .and_then(|it| it.split(';').next())
        .unwrap_or_default();
    let known = ["application/grpc", "application/grpc+proto"];
    known.iter().any(|it| it.eq_ignore_ascii_case(kind.trim()))
}

/// Rejects a request that is not a gRPC call. The HTTP error status prevents plain HTTP clients from seeing a success.
pub(crate) fn check(method: &Method, headers: &HeaderMap) -> Result<(), (StatusCode, GrpcError)> {
    let (status, code, why) = if !is_grpc(headers) {
        let why = "the content type of a gRPC call is application/grpc or application/grpc+proto";
        (
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            UnsupportedMediaType,
            why,
        )
    } else if method != Method::POST {
        let why = "the HTTP method of a gRPC call is POST";
        (StatusCode::METHOD_NOT_ALLOWED, MethodNotAllowed, why)
    } else {
        return Ok(());
    };
    let error = GrpcError::new(code, why).with_status(Status::Internal);
    Err((status, error))
}

impl Deadline {
    pub(crate) fn of(headers: &HeaderMap) -> Result<Self, GrpcError> {
        let Some(value) = headers.get("grpc-timeout") else {
            return Ok(Self(None));
        };
        let timeout = parse_timeout(value.as_bytes()).ok_or_else(|| {
            GrpcError::malformed("'grpc-timeout' is up to 8 digits and one of H, M, S, m, u and n")
        })?;
        Ok(Self(Instant::now().checked_add(timeout)))
    }

    pub(crate) async fn limit<T>(
        self,
        work: impl Future<Output = Result<T, GrpcError>>,
    ) -> Result<T, GrpcError> {
        let passed = async {
            match self.0 {
                Some(deadline) => sleep_until(deadline).await,
                None => pending().await,
            }
        };
        tokio::select! {
            biased;
            () = passed => {
                let why = "the deadline of the call has passed; the operation may have taken effect";
                Err(GrpcError::new(OutcomeUnknown, why).with_status(Status::DeadlineExceeded))
            }
            result = work => result,
        }
    }
}

fn parse_timeout(value: &[u8]) -> Option<Duration> {
    let (unit, digits) = value.split_last()?;
    if digits.len() > 8 || !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    let count: u64 = str::from_utf8(digits).ok()?.parse().ok()?;
    match unit {
        b'H' => Some(Duration::from_secs(count * 3600)),
        b'M' => Some(Duration::from_secs(count * 60)),
        b'S' => Some(Duration::from_secs(count)),
        b'm' => Some(Duration::from_millis(count)),
        b'u' => Some(Duration::from_micros(count)),
        b'n' => Some(Duration::from_nanos(count)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grpc_timeout_is_parsed_from_digits_and_a_unit() {
        let valid = [
            ("99999999H", Duration::from_secs(99_999_999 * 3600)),
            ("2M", Duration::from_secs(120)),
            ("01S", Duration::from_secs(1)),
            ("5m", Duration::from_millis(5)),
            ("5u", Duration::from_micros(5)),
            ("0n", Duration::ZERO),
        ];
        for (text, expected) in valid {
            assert_eq!(parse_timeout(text.as_bytes()), Some(expected));
        }
        for text in [
            "",
            "S",
            "1",
            "1s",
            "-1S",
            "+1S",
            "1.5S",
            "1 S",
            "123456789S",
        ] {
            assert_eq!(parse_timeout(text.as_bytes()), None, "{text}");
        }
    }
}
