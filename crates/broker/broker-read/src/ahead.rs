//! Read-ahead for readers that work through a backlog. While a reader processes its batches, the next ones are read and
//! verified.
//!
//! Each partition has at most one read-ahead at a time. Only committed records are kept, and only briefly. A reader that finds
//! all its batches here needs no blocking thread.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use broker_partitions::node::Node;
use broker_partitions::replica::tail::cache_bytes_max;
use broker_partitions::replica::{Replica, bytes_of};
use model::{Offset, PartitionId};
use parking_lot::Mutex;
use seglog::{ReadError, Reader};
use sorted::SortedMap;
use tokio::time::sleep;
use wire::Batch;

use crate::output::OutputPolicy;

/// The minimum size of a read that triggers a read-ahead. Smaller reads gain little from it.
const READ_BYTES_MIN: usize = 256 * 1024;
const KEPT_FOR: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub struct ReadAhead(Mutex<SortedMap<PartitionId, Arc<PrefetchSlot>>>);

/// A read that will probably be requested soon.
#[derive(Debug)]
pub(super) struct PrefetchSlot {
    id: PartitionId,
    from: Offset,
    bytes_max: usize,
    /// The version of the replica's cache of partly read batches, and the replica's committed end, before the read. The
    /// batches are discarded if the version has changed since.
    version: u64,
    committed: Offset,
    batches: OnceLock<Vec<Batch>>,
}

/// The source of stored batches for one pass of a scan. It returns the batches that were read ahead and, on a blocking thread,
/// reads all others from the store.
pub(super) struct PrefetchReader<'a> {
    pub(super) ahead: &'a ReadAhead,
    /// `None` if the pass must not block.
    pub(super) store: Option<&'a dyn Reader>,
    /// The read-aheads to start after the pass.
    pub(super) next: Vec<PrefetchSlot>,
}

impl PrefetchReader<'_> {
    /// Works like [`Reader::read`]. Returns `None` if the read needs the store, but the pass must not block.
    pub(super) fn read(
        &mut self,
        replica: &Replica,
        from: Offset,
        bytes_max: usize,
        policy: &OutputPolicy,
    ) -> Option<Result<Vec<Batch>, ReadError>> {
        // Do not read ahead for a reader that decodes records: it may block anyway, and seldom consumes all batches
        // that were read.
        if policy.decompresses {
            return Some(self.store?.read(replica.id, from, bytes_max));
        }

        let batches = match self.take(replica, from, bytes_max) {
            Some(batches) => batches,
            None => match self.store?.read(replica.id, from, bytes_max) {
                Ok(batches) => batches,
                failed => return Some(failed),
            },
        };

        // A large read that stops before the end of the log suggests a backlog, so plan to read the next batches ahead.
        let next = batches.last().map(Batch::next_offset);
        if let Some(from) = next.filter(|next| *next < replica.end())
            && bytes_of(&batches) >= READ_BYTES_MIN
        {
            self.next.push(PrefetchSlot {
                id: replica.id,
                from,
                bytes_max,
                version: replica.cache.partial.version(),
                committed: replica.end(),
                batches: OnceLock::new(),
            });
        }

        Some(Ok(batches))
    }

    /// Removes and returns the batches that were read ahead from `from`. On a blocking thread, waits for a read-ahead that is
    /// still running.
    fn take(&self, replica: &Replica, from: Offset, bytes_max: usize) -> Option<Vec<Batch>> {
        let read = self.ahead.0.lock().get(&replica.id).cloned();
        let read = read.filter(|it| it.from == from)?;
        let batches = match self.store {
            Some(store) => read.run(store),
            None => read.batches.get()?,
        };
        self.ahead.remove(replica.id, from);
        let is_usable = read.version == replica.cache.partial.version()
            && replica.start() <= from
            && (1..=bytes_max).contains(&bytes_of(batches));
        is_usable.then(|| batches.clone())
    }
}

impl ReadAhead {
    /// Starts the read-aheads, which run in sequence on one thread. Skips a read-ahead if its partition already has one, or if
    /// no memory is available for it.
    pub(super) fn start(self: &Arc<Self>, node: &Arc<Node>, next: Vec<PrefetchSlot>) {
        let reads = Vec::from_iter(next.into_iter().filter_map(|it| self.admit(it)));
        if reads.is_empty() {
            return;
        }
        let places = Vec::from_iter(reads.iter().map(|it| (it.id, it.from)));
        let this = Arc::clone(self);
        let node = Arc::clone(node);
        tasks::spawn(async move {
            let all = node.on_disk(move |store| {
                for read in reads {
                    read.run(store);
                }
            });
            drop(all.await);
            drop(node);
            sleep(KEPT_FOR).await;
            for (id, from) in places {
                this.remove(id, from);
            }
        });
    }

    fn admit(&self, read: PrefetchSlot) -> Option<Arc<PrefetchSlot>> {
        let mut reads = self.0.lock();
        let reserved: usize = reads.values().map(|it| it.bytes_max).sum();
        if reads.contains_key(&read.id) || reserved + read.bytes_max > cache_bytes_max() {
            return None;
        }
        let read = Arc::new(read);
        reads.insert(read.id, Arc::clone(&read));
        Some(read)
    }

    fn remove(&self, id: PartitionId, from: Offset) {
        let mut reads = self.0.lock();
        if reads.get(&id).is_some_and(|it| it.from == from) {
            reads.remove(&id);
        }
    }
}

impl PrefetchSlot {
    /// Reads the batches, unless another thread has already started this read. Returns an empty list on error; the
    /// reader then gets the same error from its own read.
    fn run(&self, store: &dyn Reader) -> &Vec<Batch> {
        self.batches.get_or_init(|| {
            let read = store.read(self.id, self.from, self.bytes_max);
            let mut batches = read.unwrap_or_default();
            batches.retain(|it| it.header().last_offset < self.committed);
            if bytes_of(&batches) <= self.bytes_max {
                batches
            } else {
                Vec::new()
            }
        })
    }
}
