//! Reads the messages in the data directory of a stopped node, without a cluster.

use std::path::Path;

use broker_api::Delivered;
use broker_api::error::OpenError;
use model::{Offset, PartitionId, ProducerEpoch, ProducerId, Sequence, TopicName};
use replica::continuity::FIRST_ORIGIN_EPOCH;
use seglog::{Bounds, ReadError, Store};
use sorted::{Order as _, SortedSet};
use wire::{Batch, EpochStart};

use crate::log_reader::{BatchVisibility, LogReader};
use crate::metadata::{MetadataDb, TopicRow};
use crate::transaction_table::{TransactionTable, replay};

/// A topic in a data directory. A topic that changed its mode or partition count appears as several with the same name.
#[derive(Debug, Clone)]
pub struct StoredTopic(TopicRow);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnreadablePartition {
    pub partition: PartitionId,
    /// The first offset that is missing.
    pub from: Offset,
    pub cause: UnreadableCause,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum UnreadableCause {
    Failed(String),
    /// A transaction that begins at `from` is still open. Only its own messages are missing.
    OpenTransaction,
}

/// The identity of a batch of an idempotent producer.
type BatchKey = (ProducerId, ProducerEpoch, Sequence);

/// Returns the user topics in a data directory, sorted by name and then by creation time. Fails if `hark.db` is missing
/// or unreadable.
pub fn stored_topics(data: &Path) -> Result<Vec<StoredTopic>, OpenError> {
    let metadata = MetadataDb::open(data, None)?;
    let rows = metadata.topics().map_err(|source| OpenError::Control {
        what: "reading the topics",
        source,
    })?;
    let mut rows: Vec<TopicRow> = rows.into_values().collect();
    rows.retain(|row| !row.name.is_internal());
    rows.order_by(|a, b| (&a.name, a.created).cmp(&(&b.name, b.created)));
    Ok(rows.into_iter().map(StoredTopic).collect())
}

impl StoredTopic {
    pub const fn name(&self) -> &TopicName {
        &self.0.name
    }

    /// Passes each message to `take`, partition by partition, and stops at its first error. Returns the parts that
    /// could not be read.
    ///
    /// Includes messages that were not yet replicated, whether or not they were acknowledged. Omits those of
    /// aborted and open transactions.
    pub fn read<E>(
        &self,
        store: &dyn Store,
        mut take: impl FnMut(Delivered) -> Result<(), E>,
    ) -> Result<Vec<UnreadablePartition>, E> {
        let mut unreadable = Vec::new();
        let mut seen = SortedSet::new();
        for id in self.0.held_ids() {
            let mut reading = PartitionScan {
                id,
                store,
                is_origin_log: false,
                transactions: None,
                seen: &mut seen,
                unreadable: &mut unreadable,
            };
            reading.run(&mut take)?;
        }
        Ok(unreadable)
    }
}

struct PartitionScan<'a> {
    id: PartitionId,
    store: &'a dyn Store,
    is_origin_log: bool,
    /// The outcomes of the log's transactions. `None` until the scan reaches the first transactional batch.
    transactions: Option<TransactionTable>,
    /// The batches read from origin logs so far, for skipping duplicates that two nodes accepted.
    seen: &'a mut SortedSet<BatchKey>,
    unreadable: &'a mut Vec<UnreadablePartition>,
}

impl PartitionScan<'_> {
    fn run<E>(&mut self, take: &mut impl FnMut(Delivered) -> Result<(), E>) -> Result<(), E> {
        let bounds = match self.store.bounds(self.id) {
            Ok(bounds) => bounds,
            Err(error) => {
                self.record_unreadable(Offset::ZERO, error.to_string());
                return Ok(());
            }
        };
        let offsets = bounds.start..bounds.end;
        let mut batches = LogReader::new(self.store, self.id, offsets, BatchVisibility::Stored);
        while let Some(batch) = batches.next() {
            match batch {
                Ok(batch) if self.is_withheld(&batch, bounds) => {}
                Ok(batch) => self.read_batch(&batch, bounds.start, take)?,
                Err(ReadError::Damaged { at, .. }) => {
                    self.record_unreadable(at, "the records are damaged".to_owned());
                }
                Err(error) => self.record_unreadable(batches.position(), error.to_string()),
            }
        }
        Ok(())
    }

    /// Returns true for a batch of a transaction that the log does not commit. Also adds the log's open transactions to
    /// `unreadable`.
    fn is_withheld(&mut self, batch: &Batch, bounds: Bounds) -> bool {
        let header = batch.header();
        if self.transactions.is_none() && header.transactional_producer().is_some() {
            let before = TransactionTable::empty_until(header.base_offset.max(bounds.start));
            let mut table = match replay(self.store, self.id, bounds, Some(before), true) {
                Ok(table) => table,
                Err(error) => {
                    self.record_unreadable(header.base_offset, error.to_string());
                    return true;
                }
            };
            table.settle(bounds.end);
            for open in table.open() {
                self.unreadable.push(UnreadablePartition {
                    partition: self.id,
                    from: open.first,
                    cause: UnreadableCause::OpenTransaction,
                });
            }
            self.transactions = Some(table);
        }
        self.transactions
            .as_ref()
            .is_some_and(|it| it.withholds(&header))
    }

    fn read_batch<E>(
        &mut self,
        batch: &Batch,
        from: Offset,
        take: &mut impl FnMut(Delivered) -> Result<(), E>,
    ) -> Result<(), E> {
        let header = batch.header();
        self.is_origin_log |=
            header.leader_epoch >= FIRST_ORIGIN_EPOCH || EpochStart::read(batch).is_some();
        if !BatchVisibility::Published.includes(&header) {
            return Ok(());
        }

        // Two nodes may have accepted the same batch into their origin logs. Deliver only the first copy.
        let number = header.producer.filter(|_| self.is_origin_log);
        let key = number.map(|it| (it.id, it.epoch, it.base_sequence));
        if key.is_some_and(|key| !self.seen.insert(key)) {
            return Ok(());
        }

        let records = match compress::records(batch) {
            Ok(records) => records,
            Err(error) => {
                self.record_unreadable(header.base_offset, error.to_string());
                return Ok(());
            }
        };
        for item in records {
            let (offset, record) = match item {
                Ok(item) => item,
                Err(error) => {
                    self.record_unreadable(header.base_offset, error.to_string());
                    return Ok(());
                }
            };
            if offset >= from {
                take(Delivered {
                    partition: self.id.index,
                    offset,
                    record,
                })?;
            }
        }

        Ok(())
    }

    fn record_unreadable(&mut self, from: Offset, why: String) {
        self.unreadable.push(UnreadablePartition {
            partition: self.id,
            from,
            cause: UnreadableCause::Failed(why),
        });
    }
}
