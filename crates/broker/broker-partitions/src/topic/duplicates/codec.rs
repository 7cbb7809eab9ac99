//! The encoding of the duplicates table in `hark.db`.
//!
//! Integers are big-endian. A version byte is followed by three lists, each prefixed with its length (u32):
//!
//! | item | bytes |
//! |---|---|
//! | a log's end | log 4, offset 8 |
//! | a run | producer id 8, epoch 2, log 4, first sequence 4, one past the last 4 |
//! | a pair | the primary's log 4 and offset 8, the secondary's log 4 and offset 8 |
//!
//! The version is 1 if the primary copy of every pair is in the lower-numbered log, and 2 otherwise. Release 0.4.0
//! would skip the wrong copy of a pair whose primary is in the higher-numbered log. It cannot read version 2, and
//! rebuilds its table from the logs instead.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use wire::codec::Format;

use super::{CopyLocation, DuplicatePair, DuplicateTable, DuplicateTracker, Run};

const VERSION_BY_LOG: u8 = 1;
const VERSION: u8 = 2;

#[derive(Debug)]
struct SnapshotFormat;

impl Format for SnapshotFormat {
    const NAME: &str = "the table of duplicates";
}

type Reader<'a> = wire::codec::Reader<'a, SnapshotFormat>;
type Writer = wire::codec::Writer<SnapshotFormat>;

impl DuplicateTracker {
    pub fn encode_if_changed(&self, ends: impl Iterator<Item = CopyLocation>) -> Option<Vec<u8>> {
        let is_changed = self.is_changed.swap(false, Ordering::Relaxed);
        is_changed.then(|| self.encode(ends))
    }

    /// Encodes the table, with the log ends that it covers.
    pub fn encode(&self, ends: impl Iterator<Item = CopyLocation>) -> Vec<u8> {
        let ends: Vec<CopyLocation> = ends.collect();
        let known = self.known.lock();
        let is_by_log = known.pairs.iter().all(DuplicatePair::is_by_log);

        let mut to = Writer::default();
        to.u8(if is_by_log { VERSION_BY_LOG } else { VERSION });
        to.put(&ends);
        to.count(known.runs.values().map(Vec::len).sum());
        for (producer, runs) in &known.runs {
            for run in runs {
                to.put(producer).put(run);
            }
        }
        to.count(known.pairs.len());
        for pair in known.pairs.iter() {
            to.put(pair);
        }
        to.finish()
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let version = bytes.first().copied()?.clamp(VERSION_BY_LOG, VERSION);
        let mut from = Reader::new(bytes).version(version).ok()?;

        let mut known = DuplicateTable::default();
        known.ends.extend(from.get::<Vec<CopyLocation>>().ok()?);
        for (producer, run) in from.get::<Vec<_>>().ok()? {
            known.runs.entry(producer).or_default().push(run);
        }
        for pair in from.last::<Vec<DuplicatePair>>().ok()? {
            known.pairs.insert(pair);
        }

        Some(Self {
            has_pairs: AtomicBool::new(known.pairs.len() > 0),
            known: Mutex::new(known),
            is_changed: AtomicBool::new(false),
        })
    }
}

wire::coded! { SnapshotFormat: struct Run { log, from, to } }
wire::coded! { SnapshotFormat: struct DuplicatePair { primary, secondary } }

#[cfg(test)]
mod tests {
    #[test]
    fn released_bytes_keep_their_meaning() {
        test_support::check_golden("duplicates", |_, bytes| {
            let it = super::DuplicateTracker::decode(&bytes).unwrap();
            let ends = it.known.lock().ends.clone();
            let runs = format!("{:?}", it.known.lock().runs);
            (it.encode(ends.into_iter()), runs)
        });
    }
}
