//! The codecs of all messages between brokers, for tests and fuzzing.

use std::fmt::Debug;

use broker_remote::codec::RpcFormat;
use broker_remote::message::{encode_request, encode_response, request_body, response_body};
use broker_remote::{Rejection, RpcRequest};
use bytes::Bytes;
use wire::codec::{Coded, DecodeError};

use super::ROUTES;

/// Decodes a message, and returns it encoded again, and its `Debug` output.
pub(super) type Codec = fn(&Bytes) -> Result<(Bytes, String), DecodeError>;

/// Decodes the bytes as each service's request and response, and encodes again those that are valid. For fuzzing:
/// anything that decodes must round-trip exactly.
#[doc(hidden)]
pub fn reread(bytes: &Bytes) -> Vec<Bytes> {
    let codecs = ROUTES.iter().flat_map(|route| route.codecs());
    let results = codecs.chain([REJECTION]).filter_map(|it| it(bytes).ok());
    results.map(|(again, _)| again).collect()
}

pub(super) const REJECTION: Codec = response::<Rejection>;

/// Returns the codecs of a service's requests and of its responses.
pub(super) fn codecs<R: RpcRequest>() -> [Codec; 2] {
    [request::<R>, response::<R::Response>]
}

fn request<R: RpcRequest>(bytes: &Bytes) -> Result<(Bytes, String), DecodeError> {
    let (revision, body) = request_body(bytes)?;
    let request: R = body.last()?;
    Ok((encode_request(revision, &request), format!("{request:?}")))
}

fn response<T: Coded<RpcFormat> + Debug>(bytes: &Bytes) -> Result<(Bytes, String), DecodeError> {
    let response: T = response_body(bytes)?.last()?;
    Ok((encode_response(&response, 0), format!("{response:?}")))
}
