//! Queues outputs, and holds them back until the writes that they depend on are on disk.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use sorted::SortedMap;

use crate::{Output, StateRecord, WriteId};

#[derive(Debug, Default)]
pub(crate) struct Outbox {
    ready: VecDeque<Output>,
    waiting: SortedMap<WriteId, Vec<Output>>,
    last: WriteId,
    persisted: WriteId,
}

impl Outbox {
    pub(crate) fn pop(&mut self) -> Option<Output> {
        self.ready.pop_front()
    }

    pub(crate) fn persist(&mut self, records: Vec<StateRecord>) -> WriteId {
        self.last = WriteId(self.last.0 + 1);
        let write = self.last;
        self.ready.push_back(Output::Persist { write, records });
        write
    }

    pub(crate) fn send_after(&mut self, write: WriteId, output: Output) {
        if write <= self.persisted {
            self.ready.push_back(output);
        } else {
            self.waiting.entry(write).or_default().push(output);
        }
    }

    pub(crate) fn persisted(&mut self, write: WriteId) {
        self.persisted = self.persisted.max(write);
        while let Some(first) = self.waiting.first_entry()
            && *first.key() <= self.persisted
        {
            self.ready.extend(first.remove());
        }
    }

    pub(crate) const fn last(&self) -> WriteId {
        self.last
    }
}
