//! Reads and verifies the next batches of a reader that works through a backlog, while it processes the previous ones.
//!
//! A partition has one such read at a time. Only committed records are kept, and only briefly.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use broker_partitions::node::Node;
use broker_partitions::replica::tail::cache_bytes_max;
use broker_partitions::replica::{Replica, bytes_of};
use broker_partitions::topic::Topic;
use model::{Offset, PartitionId};
use parking_lot::Mutex;
use seglog::{ReadError, Reader};
use sorted::SortedMap;
use tokio::time::sleep;
use wire::Batch;

/// A reader that takes less at a time gains little.
const READ_BYTES_MIN: usize = 256 * 1024;
const KEPT_FOR: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub struct ReadAhead(Mutex<SortedMap<PartitionId, Entry>>);

#[derive(Debug)]
struct Entry {
    from: Offset,
    bytes_max: usize,
    /// The version of the replica's caches before the read.
    version: u64,
    /// Empty while the read runs.
    batches: Vec<Batch>,
}

/// A read that will probably be requested soon.
#[derive(Debug)]
pub(super) struct NextRead {
    replica: Arc<Replica>,
    from: Offset,
    bytes_max: usize,
}

/// Reads one topic from the store or from what was read ahead, and notes the reads that should follow.
pub(super) struct AheadReader<'a> {
    pub(super) ahead: &'a ReadAhead,
    pub(super) store: &'a dyn Reader,
    pub(super) topic: Arc<Topic>,
    pub(super) next: RefCell<Vec<NextRead>>,
}

impl Reader for AheadReader<'_> {
    fn read(
        &self,
        id: PartitionId,
        from: Offset,
        max_bytes: usize,
    ) -> Result<Vec<Batch>, ReadError> {
        let Some(replica) = self.topic.replica(id.index) else {
            return self.store.read(id, from, max_bytes);
        };
        let batches = match self.ahead.take(&replica, from, max_bytes) {
            Some(batches) => batches,
            None => self.store.read(id, from, max_bytes)?,
        };
        let next = batches.last().map(Batch::next_offset);
        if let Some(from) = next.filter(|next| *next < replica.end())
            && bytes_of(&batches) >= READ_BYTES_MIN
        {
            let bytes_max = max_bytes;
            self.next.borrow_mut().push(NextRead {
                replica,
                from,
                bytes_max,
            });
        }
        Ok(batches)
    }
}

impl ReadAhead {
    /// Starts a read, unless its partition has one or the memory is used up.
    pub(super) fn start(self: &Arc<Self>, node: &Arc<Node>, next: NextRead) {
        let NextRead {
            replica,
            from,
            bytes_max,
        } = next;
        let (id, mut entries) = (replica.id, self.0.lock());
        let reserved: usize = entries.values().map(|it| it.bytes_max).sum();
        if entries.contains_key(&id) || reserved + bytes_max > cache_bytes_max() {
            return;
        }
        let (version, committed) = (replica.cache.partial.version(), replica.end());
        let batches = Vec::new();
        entries.insert(
            id,
            Entry {
                from,
                bytes_max,
                version,
                batches,
            },
        );
        let (this, node) = (Arc::clone(self), Arc::clone(node));
        tasks::spawn(async move {
            let kept = Arc::clone(&this);
            let read = node.on_disk(move |store| {
                // An error is left for the reader to find.
                let mut batches = store.read(id, from, bytes_max).unwrap_or_default();
                batches.retain(|it| it.header().last_offset < committed);
                kept.fill(id, (from, version), batches);
            });
            drop(read.await);
            drop(node);
            sleep(KEPT_FOR).await;
            this.remove(id, from);
        });
    }

    /// Keeps the batches of a finished read, unless its reader has already arrived.
    fn fill(&self, id: PartitionId, read: (Offset, u64), batches: Vec<Batch>) {
        if let Some(entry) = self.0.lock().get_mut(&id)
            && (entry.from, entry.version) == read
            && bytes_of(&batches) <= entry.bytes_max
        {
            entry.batches = batches;
        }
    }

    /// Returns what was read ahead from `from`. Ends that read in any case, because its reader has arrived.
    fn take(&self, replica: &Replica, from: Offset, max_bytes: usize) -> Option<Vec<Batch>> {
        let entry = self.remove(replica.id, from)?;
        let is_usable = entry.version == replica.cache.partial.version()
            && replica.start() <= from
            && (1..=max_bytes).contains(&bytes_of(&entry.batches));
        is_usable.then_some(entry.batches)
    }

    fn remove(&self, id: PartitionId, from: Offset) -> Option<Entry> {
        let mut entries = self.0.lock();
        entries.get(&id).filter(|it| it.from == from)?;
        entries.remove(&id)
    }
}
