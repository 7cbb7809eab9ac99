//! Reassembles a snapshot from the chunks of `InstallSnapshot` requests.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use catalog::RaftId;
use model::Instant;

use crate::rpc::SnapshotChunk;

/// A partly received snapshot. A chunk of a different snapshot replaces it.
#[derive(Debug)]
pub(crate) struct SnapshotReceiver {
    from: RaftId,
    /// The header that every chunk must match.
    first: SnapshotChunk,
    bytes: BytesMut,
    last_chunk_at: Instant,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ChunkOutcome {
    /// The sender should continue at this offset.
    Next(u64),
    /// The snapshot is complete, and its checksum matches.
    Complete(Bytes),
    /// The snapshot is complete, but its checksum does not match.
    Damaged,
}

impl SnapshotReceiver {
    /// Appends a chunk. Ignores a chunk at the wrong offset, and returns the expected offset.
    pub(crate) fn accept(
        partial: &mut Option<Self>,
        now: Instant,
        from: RaftId,
        chunk: &SnapshotChunk,
    ) -> ChunkOutcome {
        let continues = partial
            .as_ref()
            .is_some_and(|partial| partial.matches(from, chunk));
        if !continues {
            *partial = Some(Self::new(now, from, chunk));
        }
        let Some(incoming) = partial else {
            return ChunkOutcome::Damaged;
        };
        incoming.last_chunk_at = now;
        if chunk.offset == incoming.bytes.len() as u64 {
            incoming.bytes.extend_from_slice(&chunk.bytes);
        }
        let received = incoming.bytes.len() as u64;
        if received < chunk.length {
            return ChunkOutcome::Next(received);
        }
        let whole = std::mem::take(&mut incoming.bytes).freeze();
        *partial = None;
        if crc32c::crc32c(&whole) == chunk.checksum {
            ChunkOutcome::Complete(whole)
        } else {
            ChunkOutcome::Damaged
        }
    }

    pub(crate) fn forget_stale(partial: &mut Option<Self>, now: Instant, timeout: Duration) {
        let stale = partial.take_if(|partial| now.since(partial.last_chunk_at) >= timeout);
        if let Some(stale) = stale {
            let from = stale.from.node();
            let bytes = stale.bytes.len();
            tracing::warn!(%from, bytes, "dropped a partial Raft snapshot: its sender stopped sending");
        }
    }

    /// Starts with an empty buffer, so that no memory is allocated merely because the sender announces a length.
    fn new(now: Instant, from: RaftId, chunk: &SnapshotChunk) -> Self {
        Self {
            from,
            first: SnapshotChunk {
                offset: 0,
                bytes: Bytes::new(),
                ..chunk.clone()
            },
            bytes: BytesMut::new(),
            last_chunk_at: now,
        }
    }

    fn matches(&self, from: RaftId, chunk: &SnapshotChunk) -> bool {
        let first = &self.first;
        self.from == from
            && first.vote == chunk.vote
            && first.meta == chunk.meta
            && first.checksum == chunk.checksum
            && first.length == chunk.length
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft_types::{SnapshotMeta, Vote};

    const CONTENTS: &[u8] = b"what the catalog holds";

    fn chunk(offset: usize, length: usize) -> SnapshotChunk {
        SnapshotChunk {
            vote: Vote::new_committed(3, 1),
            meta: SnapshotMeta::default(),
            checksum: crc32c::crc32c(CONTENTS),
            length: CONTENTS.len() as u64,
            offset: offset as u64,
            bytes: Bytes::from_static(&CONTENTS[offset..offset + length]),
        }
    }

    #[test]
    fn chunks_in_order_are_reassembled() {
        let mut partial = None;
        let one = RaftId(1);
        assert_eq!(
            SnapshotReceiver::accept(&mut partial, Instant::ZERO, one, &chunk(0, 9)),
            ChunkOutcome::Next(9)
        );
        let whole = SnapshotReceiver::accept(&mut partial, Instant::ZERO, one, &chunk(9, 13));
        assert_eq!(whole, ChunkOutcome::Complete(Bytes::from_static(CONTENTS)));
        assert!(partial.is_none());
    }

    #[test]
    fn a_chunk_at_the_wrong_offset_gets_the_expected_offset() {
        let mut partial = None;
        let one = RaftId(1);
        assert_eq!(
            SnapshotReceiver::accept(&mut partial, Instant::ZERO, one, &chunk(9, 13)),
            ChunkOutcome::Next(0)
        );
        assert_eq!(
            SnapshotReceiver::accept(&mut partial, Instant::ZERO, one, &chunk(0, 9)),
            ChunkOutcome::Next(9)
        );
        assert_eq!(
            SnapshotReceiver::accept(&mut partial, Instant::ZERO, one, &chunk(0, 9)),
            ChunkOutcome::Next(9)
        );
        assert_eq!(
            SnapshotReceiver::accept(&mut partial, Instant::ZERO, RaftId(2), &chunk(9, 2)),
            ChunkOutcome::Next(0)
        );
    }

    #[test]
    fn a_checksum_mismatch_is_detected() {
        let mut partial = None;
        let mut bad = chunk(0, CONTENTS.len());
        bad.checksum ^= 1;
        assert_eq!(
            SnapshotReceiver::accept(&mut partial, Instant::ZERO, RaftId(1), &bad),
            ChunkOutcome::Damaged
        );
        assert!(partial.is_none());
    }

    #[test]
    fn a_stalled_transfer_is_dropped() {
        let after = |seconds| Instant::ZERO.after(Duration::from_secs(seconds));
        let timeout = Duration::from_secs(30);
        let mut partial = None;
        SnapshotReceiver::accept(&mut partial, after(0), RaftId(1), &chunk(0, 9));
        SnapshotReceiver::accept(&mut partial, after(20), RaftId(1), &chunk(9, 2));
        SnapshotReceiver::forget_stale(&mut partial, after(49), timeout);
        assert!(partial.is_some());
        SnapshotReceiver::forget_stale(&mut partial, after(50), timeout);
        assert!(partial.is_none());
        let late = SnapshotReceiver::accept(&mut partial, after(51), RaftId(1), &chunk(11, 3));
        assert_eq!(late, ChunkOutcome::Next(0));
    }
}
