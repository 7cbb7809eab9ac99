//! Encodes the parts of responses that the protocol library does not encode.

use kafka_protocol::protocol::buf::ByteBufMut;
use wire::Batch;

/// The position of the leader epoch in a batch. It follows the base offset and the length.
const LEADER_EPOCH_AT: usize = 12;

/// Appends a batch to `buf`. A batch of at least `shared_from` bytes is referenced without a copy, if `buf` supports
/// that. Any other batch is copied.
///
/// Also clears the batch's leader epoch, which the checksum does not cover. That is needed because epochs restart from
/// 0 in a topic's successor, and librdkafka never commits a position whose epoch is lower than that of its last commit.
pub(crate) fn put_batch(buf: &mut impl ByteBufMut, batch: &Batch, shared_from: usize) {
    let bytes = batch.bytes();
    buf.put_slice(bytes.get(..LEADER_EPOCH_AT).unwrap_or_default());
    buf.put_i32(-1);
    let rest = bytes.slice(LEADER_EPOCH_AT + size_of::<i32>()..);
    if rest.len() >= shared_from {
        buf.put_shared_bytes(rest);
    } else {
        buf.put_slice(&rest);
    }
}

/// Appends the length of a compact string, array or sequence of bytes.
pub(crate) fn put_length(buf: &mut impl ByteBufMut, length: usize) {
    let mut value = length + 1;
    while value >= 0x80 {
        buf.put_u8(value.to_le_bytes()[0] | 0x80);
        value >>= 7;
    }
    buf.put_u8(value.to_le_bytes()[0]);
}
