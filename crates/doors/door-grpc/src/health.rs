//! The standard gRPC health service. It reports the same readiness as `/readyz`.

use std::time::Duration;

use door::Door;
use grpc_api::health::health_check_response::ServingStatus;
use grpc_api::health::{HealthCheckRequest, HealthCheckResponse};
use model::ErrorCode;
use tokio::time::Instant;

use crate::error::GrpcError;
use crate::frames::encode;
use crate::incoming::Payload;
use crate::outgoing::{HEARTBEAT, ResponseSender};

/// The maximum size of a request. It is small, because unauthenticated clients can send a request and keep the call open.
const REQUEST_BYTES_MAX: usize = 1024;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) async fn check(
    door: &Door,
    request: HealthCheckRequest,
) -> Result<HealthCheckResponse, GrpcError> {
    match status(door, &request) {
        ServingStatus::ServiceUnknown => Err(GrpcError::new(
            ErrorCode::NotFound,
            "there is no such service",
        )),
        status => Ok(response(status)),
    }
}

pub(crate) async fn watch(
    door: Door,
    payload: Payload,
    outgoing: ResponseSender,
) -> Result<(), GrpcError> {
    let (request, _) = payload.one(door.budget(), REQUEST_BYTES_MAX).await?;
    let mut last_status = None;
    let mut sent_at = Instant::now();
    loop {
        let status = status(&door, &request);
        if last_status.replace(status) != Some(status) || sent_at.elapsed() >= HEARTBEAT {
            outgoing.send(encode(&response(status))).await?;
            sent_at = Instant::now();
        }
        let paused = door.unless_closing(tokio::time::sleep(CHECK_INTERVAL));
        if let Err(closing) = paused.await {
            let last = response(ServingStatus::NotServing);
            outgoing.send(encode(&last)).await?;
            return Err(closing.into());
        }
    }
}

fn status(door: &Door, request: &HealthCheckRequest) -> ServingStatus {
    match request.service.as_str() {
        "" | "hark.v1.Hark" if door.client().readiness().obstacle().is_none() => {
            ServingStatus::Serving
        }
        "" | "hark.v1.Hark" => ServingStatus::NotServing,
        _ => ServingStatus::ServiceUnknown,
    }
}

fn response(status: ServingStatus) -> HealthCheckResponse {
    let status = status.into();
    HealthCheckResponse { status }
}
