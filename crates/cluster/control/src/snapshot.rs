//! The encoding of Raft snapshots.
//!
//! The contents, as sent to other nodes, are: version `u8` (1), the deduplication cache, and the catalog as `bytes`. On
//! disk they are preceded by the optional log position and the membership, and followed by a checksum.

use bytes::Bytes;
use catalog::Catalog;
use wire::codec::DecodeError;

use crate::codec::{Reader, Writer, seal, unseal};
use crate::dedup::DedupCache;
use crate::raft_types::Snapshot;

const VERSION: u8 = 1;

pub(crate) fn encode_contents(catalog: &Catalog, dedup: &DedupCache) -> Bytes {
    let mut to = Writer::default();
    to.u8(VERSION).put(dedup).sized(&catalog.encode());
    to.finish().into()
}

pub(crate) fn decode_contents(contents: Bytes) -> Result<(Catalog, DedupCache), DecodeError> {
    let (dedup, catalog): (_, Bytes) = Reader::shared(&contents).version(VERSION)?.last()?;
    Ok((Catalog::decode(&catalog)?, dedup))
}

pub(crate) fn encode(snapshot: &Snapshot) -> Vec<u8> {
    let mut to = Writer::default();
    seal(to.put(&snapshot.meta).raw(&snapshot.snapshot).finish())
}

pub(crate) fn decode(bytes: Vec<u8>) -> Result<Snapshot, DecodeError> {
    let bytes = unseal(bytes)?;
    let mut from = Reader::shared(&bytes);
    Ok(Snapshot {
        meta: from.get()?,
        snapshot: from.rest(),
    })
}
