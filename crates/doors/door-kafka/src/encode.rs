//! Writes the parts of responses that are not left to the protocol library.

use kafka_protocol::protocol::buf::ByteBufMut;
use wire::Batch;

/// The size of a batch's base offset and length, which the leader epoch follows.
const LEADER_EPOCH_AT: usize = 12;

/// Appends a batch. It is copied, unless it has at least `shared_from` bytes and `buf` can reference them without a copy.
///
/// Clears the leader epoch, which the checksum does not cover. Epochs start again from 0 in a topic's successor, and librdkafka
/// never commits a position whose epoch is lower than that of its last commit.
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
