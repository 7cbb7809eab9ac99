//! The encoding of the duplicates table in `hark.db`.
//!
//! Integers are big-endian. A version byte (1) is followed by three lists, each prefixed with its length (u32):
//!
//! | item | bytes |
//! |---|---|
//! | a log's end | log 4, offset 8 |
//! | a run | producer id 8, epoch 2, log 4, first sequence 4, one past the last 4 |
//! | a pair | log 4, offset 8, log 4, offset 8 |

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use wire::codec::Format;

use super::{DuplicateTable, DuplicateTracker, Run, Spot};

const VERSION: u8 = 1;

#[derive(Debug)]
struct Saved;

impl Format for Saved {
    const NAME: &str = "the table of duplicates";
}

type Reader<'a> = wire::codec::Reader<'a, Saved>;
type Writer = wire::codec::Writer<Saved>;

impl DuplicateTracker {
    pub fn encode_if_changed(&self, ends: impl Iterator<Item = Spot>) -> Option<Vec<u8>> {
        let is_changed = self.is_changed.swap(false, Ordering::Relaxed);
        is_changed.then(|| self.encode(ends))
    }

    /// Encodes the table, with the log ends that it covers.
    pub fn encode(&self, ends: impl Iterator<Item = Spot>) -> Vec<u8> {
        let ends: Vec<Spot> = ends.collect();
        let known = self.known.lock();
        let mut to = Writer::default();
        to.u8(VERSION).put(&ends);
        to.count(known.runs.values().map(Vec::len).sum());
        for (producer, runs) in &known.runs {
            for run in runs {
                to.put(producer).put(run);
            }
        }
        // The map has each pair in both directions.
        let pairs = || known.pairs.iter().filter(|(a, b)| a < b);
        to.count(pairs().count());
        for (a, b) in pairs() {
            to.put(a).put(b);
        }
        to.finish()
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut from = Reader::new(bytes).version(VERSION).ok()?;
        let mut known = DuplicateTable::default();
        known.ends.extend(from.get::<Vec<Spot>>().ok()?);
        for (producer, run) in from.get::<Vec<_>>().ok()? {
            known.runs.entry(producer).or_default().push(run);
        }
        for (a, b) in from.last::<Vec<(Spot, Spot)>>().ok()? {
            known.pairs.extend([(a, b), (b, a)]);
        }
        Some(Self {
            has_pairs: AtomicBool::new(!known.pairs.is_empty()),
            known: Mutex::new(known),
            is_changed: AtomicBool::new(false),
        })
    }
}

wire::coded! { Saved: struct Run { log, from, to } }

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
