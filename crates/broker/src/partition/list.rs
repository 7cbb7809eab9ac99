//! An append-only list of partitions that can grow while readers hold references into it.

use std::iter::successors;
use std::sync::OnceLock;

use model::PartitionIndex;

use super::Partition;

/// The minimum length after growing, so that readers of a gossip topic rarely miss the log of a new node.
const GROWN_MIN: usize = 8;

/// A linked list of chunks, indexed by partition number.
#[derive(Debug)]
pub(crate) struct Partitions {
    first: Box<[Partition]>,
    more: OnceLock<Box<Self>>,
}

impl FromIterator<Partition> for Partitions {
    fn from_iter<I: IntoIterator<Item = Partition>>(partitions: I) -> Self {
        Self {
            first: partitions.into_iter().collect(),
            more: OnceLock::new(),
        }
    }
}

impl Partitions {
    pub(crate) fn get(&self, index: usize) -> Option<&Partition> {
        match index.checked_sub(self.first.len()) {
            None => self.first.get(index),
            Some(rest) => self.more.get()?.get(rest),
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Partition> {
        let parts = successors(Some(self), |part| part.more.get().map(|more| &**more));
        parts.flat_map(|part| &part.first)
    }

    pub(crate) fn len(&self) -> usize {
        self.iter().count()
    }

    pub(crate) fn grow(&self, count: usize, make: &dyn Fn(PartitionIndex) -> Partition) {
        let (mut part, mut len) = (self, self.first.len());
        while len < count {
            part = part.more.get_or_init(|| {
                let end = count.max(2 * len).max(GROWN_MIN);
                let numbers = (len..end).filter_map(|number| u32::try_from(number).ok());
                Box::new(numbers.map(PartitionIndex).map(make).collect())
            });
            len += part.first.len();
        }
    }
}
