//! The request parsers as a function of bytes, for the fuzz target.

use bytes::{Bytes, BytesMut};
use grpc_api::reflection::ServerReflectionRequest;
use grpc_api::{
    AnswerRequest, ConfigureTopicRequest, CreateTopicRequest, PublishRequest, SubscribeRequest,
    TakeRequest, WorkRequest,
};

use crate::frames::{decode, split};
use crate::leases::answer_of;
use crate::publish::message_of;

/// Feeds a body to the framing in chunks of this size. Returns a line for each message that says which request types it
/// decodes as, up to the first framing error.
pub fn read_messages(body: &[u8], piece_bytes: usize) -> Vec<String> {
    let mut buffer = BytesMut::new();
    let mut read = Vec::new();
    for piece in body.chunks(piece_bytes.max(1)) {
        buffer.extend_from_slice(piece);
        while let Some(frame) = split(&mut buffer, 1 << 20).transpose() {
            match frame {
                Ok(frame) => read.push(requests(&frame.bytes)),
                Err(refusal) => return [read, vec![refusal.message().to_owned()]].concat(),
            }
        }
    }
    read
}

fn requests(bytes: &Bytes) -> String {
    let read = (
        decode::<PublishRequest>(bytes.clone())
            .and_then(message_of)
            .is_ok(),
        decode::<SubscribeRequest>(bytes.clone()).is_ok(),
        decode::<TakeRequest>(bytes.clone()).is_ok(),
        decode::<AnswerRequest>(bytes.clone())
            .and_then(answer_of)
            .is_ok(),
        decode::<WorkRequest>(bytes.clone()).is_ok(),
        decode::<CreateTopicRequest>(bytes.clone()).is_ok(),
        decode::<ConfigureTopicRequest>(bytes.clone()).is_ok(),
        decode::<ServerReflectionRequest>(bytes.clone()).is_ok(),
    );
    format!("{} {read:?}", bytes.len())
}
