//! A snapshot: the catalog at one position of the log.
//!
//! Its contents, as they also travel to other nodes: version `u8` 1, the answers to the last commands
//! (see `recent`), the catalog as `bytes`. On disk the position (optional) and the membership stand
//! before them and a checksum behind.

use bytes::Bytes;
use catalog::Catalog;
use wire::codec::DecodeError;

use crate::codec::{Reader, Writer, seal, unseal};
use crate::engine::Snapshot;
use crate::recent::Recent;

const VERSION: u8 = 1;

/// The contents of a snapshot.
pub(crate) fn encode_contents(catalog: &Catalog, recent: &Recent) -> Bytes {
    let mut to = Writer::default();
    to.u8(VERSION).put(recent).sized(&catalog.encode());
    to.finish().into()
}

/// Reads what [`encode_contents`] wrote.
pub(crate) fn decode_contents(contents: Bytes) -> Result<(Catalog, Recent), DecodeError> {
    let (recent, catalog): (_, Bytes) = Reader::shared(&contents).version(VERSION)?.last()?;
    Ok((Catalog::decode(&catalog)?, recent))
}

/// A snapshot as it is stored.
pub(crate) fn encode(snapshot: &Snapshot) -> Vec<u8> {
    let mut to = Writer::default();
    seal(to.put(&snapshot.meta).raw(&snapshot.snapshot).finish())
}

/// Reads what [`encode`] wrote.
pub(crate) fn decode(bytes: Vec<u8>) -> Result<Snapshot, DecodeError> {
    let bytes = unseal(bytes)?;
    let mut from = Reader::shared(&bytes);
    Ok(Snapshot {
        meta: from.get()?,
        snapshot: from.rest(),
    })
}
