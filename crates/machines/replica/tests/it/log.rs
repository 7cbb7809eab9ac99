//! An in-memory log that models which records are on disk.

use std::convert::Infallible;

use model::{LeaderEpoch, Offset};
use replica::{EpochHistory, LogEnd};

#[derive(Debug, Clone, Default)]
pub(crate) struct Log {
    pub(crate) start: u64,
    /// The leader epoch and value of each record.
    pub(crate) records: Vec<(LeaderEpoch, u64)>,
    /// The number of records on disk.
    pub(crate) synced: usize,
}

pub(crate) fn offset(value: u64) -> Offset {
    Offset::new(value).unwrap()
}

impl Log {
    pub(crate) fn end(&self) -> u64 {
        self.start + self.records.len() as u64
    }

    pub(crate) fn synced_end(&self) -> Offset {
        offset(self.start + self.synced as u64)
    }

    pub(crate) fn at(&self, at: u64) -> Option<(LeaderEpoch, u64)> {
        let index = usize::try_from(at.checked_sub(self.start)?).unwrap();
        self.records.get(index).copied()
    }

    pub(crate) fn delete_before(&mut self, start: Offset) {
        let gone = start.get().saturating_sub(self.start);
        self.records.drain(..usize::try_from(gone).unwrap());
        self.synced -= usize::try_from(gone).unwrap();
        self.start += gone;
    }

    pub(crate) fn truncate(&mut self, end: Offset) {
        let length = end.get().checked_sub(self.start);
        match length {
            Some(length) if end.get() <= self.end() => {
                self.records.truncate(usize::try_from(length).unwrap());
            }
            _ => {
                self.records.clear();
                self.start = end.get();
            }
        }
        self.synced = self.records.len();
    }

    pub(crate) fn begin_at(&mut self, start: Offset) {
        *self = Self {
            start: start.get(),
            ..Self::default()
        };
    }

    pub(crate) fn on_disk(&self) -> Self {
        let mut log = self.clone();
        log.crash();
        log
    }

    pub(crate) fn crash(&mut self) {
        self.records.truncate(self.synced);
    }

    pub(crate) fn tip(&self) -> LogEnd {
        LogEnd {
            end: offset(self.end()),
            epoch: self.records.last().map(|(epoch, _)| *epoch),
        }
    }
}

impl EpochHistory for Log {
    type Error = Infallible;

    fn bounds(&self) -> (Offset, Offset) {
        (offset(self.start), offset(self.end()))
    }

    fn epoch_before(&self, at: Offset) -> Result<LeaderEpoch, Infallible> {
        Ok(self.at(at.get() - 1).unwrap().0)
    }

    fn end_of(&self, epoch: LeaderEpoch) -> Result<Offset, Infallible> {
        let within = self.records.partition_point(|(it, _)| *it <= epoch);
        Ok(offset(self.start + within as u64))
    }
}
