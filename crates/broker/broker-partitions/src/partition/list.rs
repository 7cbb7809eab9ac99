//! An append-only list of partitions that can grow while readers hold references into it.

use std::iter::successors;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use model::PartitionIndex;

use super::Partition;

/// The minimum capacity after growing, so that a gossip topic usually has a spare partition for a new node's log.
/// Readers that are already running then rarely miss that log.
const GROWN_MIN: usize = 8;

/// The partitions of a topic, indexed by number.
#[derive(Debug)]
pub struct Partitions {
    chunks: Chunk,
    /// The number of partitions in use. The chunks may hold spare ones.
    len: AtomicUsize,
}

/// A linked list in which each chunk at least doubles the capacity.
#[derive(Debug)]
struct Chunk {
    partitions: Box<[Partition]>,
    next: OnceLock<Box<Self>>,
}

impl FromIterator<Partition> for Partitions {
    fn from_iter<I: IntoIterator<Item = Partition>>(partitions: I) -> Self {
        let chunks = Chunk::new(partitions.into_iter().collect());
        let len = AtomicUsize::new(chunks.partitions.len());
        Self { chunks, len }
    }
}

impl Partitions {
    pub(crate) fn get(&self, index: usize) -> Option<&Partition> {
        (index < self.len()).then(|| self.chunks.get(index))?
    }

    pub fn iter(&self) -> impl Iterator<Item = &Partition> {
        self.allocated().take(self.len())
    }

    pub fn len(&self) -> usize {
        self.len.load(Ordering::Acquire)
    }

    /// Grows to at least `count` partitions.
    pub(crate) fn grow(&self, count: usize, make: &dyn Fn(PartitionIndex) -> Partition) {
        let capacity = self.reserve(count, make);
        self.len.fetch_max(capacity, Ordering::AcqRel);
    }

    /// Grows to exactly `count` partitions. Each new one passes through `prepare` before readers can see it. Calls must
    /// not overlap.
    pub(crate) fn extend_to(
        &self,
        count: usize,
        make: &dyn Fn(PartitionIndex) -> Partition,
        prepare: impl Fn(&Partition),
    ) {
        self.reserve(count, make);
        self.allocated()
            .take(count)
            .skip(self.len())
            .for_each(prepare);
        self.len.fetch_max(count, Ordering::AcqRel);
    }

    /// Allocates room for at least `count` partitions. Returns the total capacity of the chunks up to the one that
    /// holds the last of them.
    fn reserve(&self, count: usize, make: &dyn Fn(PartitionIndex) -> Partition) -> usize {
        let mut chunk = &self.chunks;
        let mut capacity = self.chunks.partitions.len();
        while capacity < count {
            chunk = chunk.next.get_or_init(|| {
                let end = count.max(2 * capacity).max(GROWN_MIN);
                let numbers = (capacity..end).filter_map(|number| u32::try_from(number).ok());
                Box::new(Chunk::new(numbers.map(PartitionIndex).map(make).collect()))
            });
            capacity += chunk.partitions.len();
        }
        capacity
    }

    fn allocated(&self) -> impl Iterator<Item = &Partition> {
        let chunks = successors(Some(&self.chunks), |it| it.next.get().map(|next| &**next));
        chunks.flat_map(|chunk| &chunk.partitions)
    }
}

impl Chunk {
    const fn new(partitions: Box<[Partition]>) -> Self {
        Self {
            partitions,
            next: OnceLock::new(),
        }
    }

    fn get(&self, index: usize) -> Option<&Partition> {
        match index.checked_sub(self.partitions.len()) {
            None => self.partitions.get(index),
            Some(rest) => self.next.get()?.get(rest),
        }
    }
}
