//! gRPC message framing: a compressed flag (one byte), the length (big-endian `u32`), and the encoded message.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use listener::LimitError;
use model::limits::{PARTITIONS_PER_TOPIC_MAX, RECORD_HEADERS_MAX};
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

use crate::error::GrpcError;

pub(crate) const PREFIX_BYTES: usize = 5;
/// Maximum number of fields in a request. The limit is needed because a list entry of two bytes can take thirty times
/// as much memory once decoded.
const FIELDS_MAX: usize = PARTITIONS_PER_TOPIC_MAX as usize + RECORD_HEADERS_MAX;
/// Maximum number of fields in the nested messages of a request: enough for 10,000 messages with 50,000 headers.
const NESTED_FIELDS_MAX: usize = 100_000;

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Frame {
    pub(crate) is_compressed: bool,
    pub(crate) bytes: Bytes,
}

/// Splits off the next complete message. Rejects one longer than `limit` as soon as its length prefix arrives.
pub(crate) fn split(buffer: &mut BytesMut, limit: usize) -> Result<Option<Frame>, GrpcError> {
    let Some([flag, length @ ..]) = buffer.first_chunk::<PREFIX_BYTES>().copied() else {
        return Ok(None);
    };
    let length = u32::from_be_bytes(length) as usize;
    if flag > 1 {
        return Err(GrpcError::malformed(
            "the body is not a gRPC message: its compressed flag is neither 0 nor 1",
        ));
    }
    if length > limit {
        return Err(LimitError::BodyTooLarge(limit).into());
    }
    if buffer.len() < PREFIX_BYTES + length {
        return Ok(None);
    }
    buffer.advance(PREFIX_BYTES);
    Ok(Some(Frame {
        is_compressed: flag == 1,
        bytes: buffer.split_to(length).freeze(),
    }))
}

/// Decodes a request. Its fields of type `bytes` are slices of the input.
pub(crate) fn decode<M: Message + Default>(bytes: Bytes) -> Result<M, GrpcError> {
    if bytes.len() > 2 * FIELDS_MAX && fields(&bytes).nth(FIELDS_MAX).is_some() {
        return Err(GrpcError::request(format!(
            "a request has at most {FIELDS_MAX} fields"
        )));
    }
    M::decode(bytes).map_err(GrpcError::malformed)
}

/// Like [`decode`], but also limits the total number of fields in nested messages. `numbers` are the field numbers of those
/// messages.
pub(crate) fn decode_nested<M: Message + Default>(
    bytes: Bytes,
    numbers: &[u32],
) -> Result<M, GrpcError> {
    let nested = fields(&bytes).filter(|(number, _)| numbers.contains(number));
    if nested
        .flat_map(|(_, contents)| fields(contents))
        .nth(NESTED_FIELDS_MAX)
        .is_some()
    {
        return Err(GrpcError::request(format!(
            "the messages of a request have at most {NESTED_FIELDS_MAX} fields and headers"
        )));
    }
    decode(bytes)
}

pub(crate) fn append(to: &mut BytesMut, message: &impl Message) {
    append_after(to, &[], message);
}

fn append_after(to: &mut BytesMut, fields: &[u8], message: &impl Message) {
    let length = fields.len() + message.encoded_len();
    to.reserve(PREFIX_BYTES + length);
    to.put_u8(0);
    to.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
    to.put_slice(fields);
    // Encoding fails only if the buffer lacks capacity, which was reserved above.
    let _ = message.encode(to);
}

pub fn encode(message: &impl Message) -> Bytes {
    encode_after(&[], message)
}

/// Encodes a message, preceded by `fields`, which holds further fields of that message in encoded form.
pub(crate) fn encode_after(fields: &[u8], message: &impl Message) -> Bytes {
    let mut bytes = BytesMut::new();
    append_after(&mut bytes, fields, message);
    bytes.freeze()
}

/// Returns the field number and the contents of each top-level field. Stops at the first invalid byte, where the
/// decoder would stop too.
fn fields(mut rest: &[u8]) -> impl Iterator<Item = (u32, &[u8])> {
    std::iter::from_fn(move || {
        let (number, kind) = decode_key(&mut rest).ok()?;
        if kind != WireType::LengthDelimited {
            skip_field(kind, number, &mut rest, DecodeContext::default()).ok()?;
            return Some((number, &[][..]));
        }
        let length = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
        Some((number, rest.split_off(..length)?))
    })
}

#[cfg(test)]
mod tests {
    use grpc_api::{Header, PublishRequest};
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: proptest::test_runner::RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        #[test]
        fn messages_are_reassembled_across_chunk_boundaries(values: Vec<Vec<u8>>, piece in 1..50_usize) {
            let request = |value: Vec<u8>| PublishRequest {
                message: Some(value.into()),
                ..PublishRequest::default()
            };
            let sent = Vec::from_iter(values.into_iter().map(request));
            let bytes = Vec::from_iter(sent.iter().flat_map(encode));
            let mut buffer = BytesMut::new();
            let mut read = Vec::new();
            for piece in bytes.chunks(piece) {
                buffer.extend_from_slice(piece);
                while let Some(frame) = split(&mut buffer, 1000).unwrap() {
                    read.push(decode::<PublishRequest>(frame.bytes).unwrap());
                }
            }
            prop_assert_eq!((read, buffer.len()), (sent, 0));
        }
    }

    #[test]
    fn a_bad_prefix_is_refused_before_its_message_arrives() {
        let code = |prefix: &[u8]| split(&mut prefix.into(), 9).map_err(|it| it.code().as_str());
        assert_eq!(code(&[0, 0, 0, 0, 9]), Ok(None));
        assert_eq!(code(&[0, 0, 0, 0, 10]), Err("body_too_large"));
        assert_eq!(code(b"{\"a\":"), Err("invalid_request"));
    }

    #[test]
    fn the_number_of_fields_is_limited() {
        let is_decoded = |count| {
            let request = PublishRequest {
                headers: vec![Header::default(); count],
                ..PublishRequest::default()
            };
            decode::<PublishRequest>(request.encode_to_vec().into()).is_ok()
        };
        assert!(is_decoded(FIELDS_MAX) && !is_decoded(FIELDS_MAX + 1));
    }

    #[test]
    fn the_number_of_nested_fields_is_limited() {
        let is_decoded = |count| {
            let message = PublishRequest {
                headers: vec![Header::default(); 1000],
                ..PublishRequest::default()
            };
            let request = grpc_api::TransactRequest {
                messages: vec![message; count],
                ..Default::default()
            };
            decode_nested::<grpc_api::TransactRequest>(request.encode_to_vec().into(), &[2]).is_ok()
        };
        assert!(is_decoded(NESTED_FIELDS_MAX / 1000) && !is_decoded(NESTED_FIELDS_MAX / 1000 + 1));
    }
}
