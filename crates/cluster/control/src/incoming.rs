//! Reassembles a snapshot from the chunks of `InstallSnapshot` requests.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use catalog::RaftId;
use model::Instant;

use crate::rpc::SnapshotChunk;

/// A partly received snapshot. A chunk of a different snapshot replaces it.
#[derive(Debug)]
pub(crate) struct Incoming {
    from: RaftId,
    /// The header that every chunk must match.
    first: SnapshotChunk,
    bytes: BytesMut,
    /// The arrival time of the last chunk.
    heard: Instant,
}

/// The state of the transfer after a chunk.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// The sender should continue at this offset.
    Next(u64),
    /// The snapshot is complete, and its checksum matches.
    Whole(Bytes),
    /// The snapshot is complete, but its checksum does not match.
    Damaged,
}

impl Incoming {
    /// Appends a chunk. Ignores a chunk at the wrong offset, and returns the expected offset.
    pub(crate) fn take(
        held: &mut Option<Self>,
        now: Instant,
        from: RaftId,
        chunk: &SnapshotChunk,
    ) -> Progress {
        let continues = held.as_ref().is_some_and(|held| held.is_of(from, chunk));
        if !continues {
            *held = Some(Self::new(now, from, chunk));
        }
        let Some(incoming) = held else {
            return Progress::Damaged;
        };
        incoming.heard = now;
        if chunk.offset == incoming.bytes.len() as u64 {
            incoming.bytes.extend_from_slice(&chunk.bytes);
        }
        let received = incoming.bytes.len() as u64;
        if received < chunk.length {
            return Progress::Next(received);
        }
        let whole = std::mem::take(&mut incoming.bytes).freeze();
        *held = None;
        if crc32c::crc32c(&whole) == chunk.checksum {
            Progress::Whole(whole)
        } else {
            Progress::Damaged
        }
    }

    /// Drops the partial snapshot if no chunk has arrived for `timeout`.
    pub(crate) fn forget_stale(held: &mut Option<Self>, now: Instant, patience: Duration) {
        let stale = held.take_if(|held| now.since(held.heard) >= patience);
        if let Some(stale) = stale {
            let (from, bytes) = (stale.from.node(), stale.bytes.len());
            tracing::warn!(%from, bytes, "a snapshot that stopped coming is forgotten");
        }
    }

    /// Starts with an empty buffer, so that the announced length alone allocates nothing.
    fn new(now: Instant, from: RaftId, chunk: &SnapshotChunk) -> Self {
        Self {
            from,
            first: SnapshotChunk {
                offset: 0,
                bytes: Bytes::new(),
                ..chunk.clone()
            },
            bytes: BytesMut::new(),
            heard: now,
        }
    }

    fn is_of(&self, from: RaftId, chunk: &SnapshotChunk) -> bool {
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
    use crate::engine::{SnapshotMeta, Vote};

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
    fn parts_in_order_make_the_whole() {
        let mut held = None;
        let one = RaftId(1);
        assert_eq!(
            Incoming::take(&mut held, Instant::ZERO, one, &chunk(0, 9)),
            Progress::Next(9)
        );
        let whole = Incoming::take(&mut held, Instant::ZERO, one, &chunk(9, 13));
        assert_eq!(whole, Progress::Whole(Bytes::from_static(CONTENTS)));
        assert!(held.is_none());
    }

    #[test]
    fn a_part_in_the_middle_is_asked_for_from_where_it_stands() {
        let mut held = None;
        let one = RaftId(1);
        assert_eq!(
            Incoming::take(&mut held, Instant::ZERO, one, &chunk(9, 13)),
            Progress::Next(0)
        );
        assert_eq!(
            Incoming::take(&mut held, Instant::ZERO, one, &chunk(0, 9)),
            Progress::Next(9)
        );
        assert_eq!(
            Incoming::take(&mut held, Instant::ZERO, one, &chunk(0, 9)),
            Progress::Next(9)
        );
        // A snapshot from another leader restarts the transfer.
        assert_eq!(
            Incoming::take(&mut held, Instant::ZERO, RaftId(2), &chunk(9, 2)),
            Progress::Next(0)
        );
    }

    #[test]
    fn a_whole_with_another_checksum_is_damaged() {
        let mut held = None;
        let mut bad = chunk(0, CONTENTS.len());
        bad.checksum ^= 1;
        assert_eq!(
            Incoming::take(&mut held, Instant::ZERO, RaftId(1), &bad),
            Progress::Damaged
        );
        assert!(held.is_none());
    }

    #[test]
    fn parts_whose_sender_is_gone_are_forgotten() {
        let after = |seconds| Instant::ZERO.after(Duration::from_secs(seconds));
        let patience = Duration::from_secs(30);
        let mut held = None;
        Incoming::take(&mut held, after(0), RaftId(1), &chunk(0, 9));
        Incoming::take(&mut held, after(20), RaftId(1), &chunk(9, 2));
        Incoming::forget_stale(&mut held, after(49), patience);
        assert!(held.is_some());
        Incoming::forget_stale(&mut held, after(50), patience);
        assert!(held.is_none());
        // A late chunk restarts the transfer at offset 0.
        let late = Incoming::take(&mut held, after(51), RaftId(1), &chunk(11, 3));
        assert_eq!(late, Progress::Next(0));
    }
}
