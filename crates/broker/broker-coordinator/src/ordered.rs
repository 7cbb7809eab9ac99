//! The log of a state machine whose writes are all serialized by one lock.
//!
//! Each batch is appended at its expected offset, so a record is never stored unless all earlier records are. A failed
//! write stops the coordinator, and the host replays the log.

use std::future::pending;
use std::ops::Deref;
use std::sync::Arc;

use broker_api::error::PublishError;
use broker_partitions::node::Node;
use broker_partitions::node::accounts::stamp;
use broker_partitions::node::tenants::with_tenant;
use model::{Header, Offset, Record};
use parking_lot::Mutex;
use quota::Tenant;
use tokio::sync::mpsc;

use crate::{LogGrowth, PendingAppend, ReplayedState, StateLog, batches};

#[derive(Debug)]
pub struct OrderedLog {
    node: Arc<Node>,
    log: StateLog,
    growth: LogGrowth,
    /// The offset of the next record.
    next: Mutex<Offset>,
    writes: mpsc::UnboundedSender<Write>,
}

/// The writes in flight, in their order.
#[derive(Debug)]
pub struct PendingWrites(mpsc::UnboundedReceiver<Write>);

/// The owner of an [`OrderedLog`].
pub trait LogOwner: Sync {
    fn on_committed(&self, write: u64);

    /// Passes the whole state to [`OrderedLog::rewrite`], while holding the lock that serializes all writes.
    fn rewrite(&self);
}

/// The appends of one write, which succeeds if all of them are committed.
#[derive(Debug)]
struct Write {
    purpose: WritePurpose,
    appends: Result<Vec<PendingAppend>, PublishError>,
}

#[derive(Debug)]
enum WritePurpose {
    Change(u64),
    /// A write of the whole state, which replaces the records before this offset.
    Rewrite(Offset),
}

/// The contents of one record.
#[derive(Debug)]
pub struct LogValue {
    pub value: Vec<u8>,
    /// The user to whom the record's state is charged. The name is stored in a header of the record.
    pub tenant: Tenant,
    /// A header with additional data, which older releases ignore.
    pub header: Option<Header>,
}

type Values<'a> = &'a mut dyn Iterator<Item = LogValue>;

impl OrderedLog {
    pub fn new<S>(
        node: Arc<Node>,
        log: StateLog,
        replayed: &ReplayedState<S>,
    ) -> (Self, PendingWrites) {
        let (writes, pending) = mpsc::unbounded_channel();
        let this = Self {
            node,
            log,
            growth: LogGrowth::new(replayed.bytes),
            next: Mutex::new(replayed.offsets.end),
            writes,
        };
        (this, PendingWrites(pending))
    }

    /// Appends a record for each value. Once they are committed, [`LogOwner::on_committed`] is called with `write`.
    pub fn write(&self, write: u64, values: Values<'_>) {
        self.append(WritePurpose::Change(write), values);
    }

    pub fn rewrite(&self, values: Values<'_>) {
        self.growth.begin_rewrite();
        let start = *self.next.lock();
        self.append(WritePurpose::Rewrite(start), values);
    }

    /// Reports committed writes to `owner`, and asks it to rewrite the log when the log has grown enough. Runs until a
    /// write fails, and returns that failure.
    pub async fn report_writes(&self, mut writes: PendingWrites, owner: &dyn LogOwner) -> String {
        while let Some(write) = writes.0.recv().await {
            if let Err(why) = self.report(write, owner).await {
                return why.to_string();
            }
            if !self.growth.is_rewriting() && self.growth.wants_rewrite(self.node.now()) {
                owner.rewrite();
            }
        }
        pending().await
    }

    async fn report(&self, write: Write, owner: &dyn LogOwner) -> Result<(), PublishError> {
        for append in write.appends? {
            append.committed().await?;
        }
        match write.purpose {
            WritePurpose::Change(write) => owner.on_committed(write),
            WritePurpose::Rewrite(start) => match self.log.delete_before(start).await {
                Ok(()) => self.growth.end_rewrite(),
                Err(why) => {
                    self.growth.fail_rewrite(self.node.now());
                    let log = self.log.id();
                    tracing::warn!(%log, why, "could not trim the log of a coordinator; trying again later");
                }
            },
        }
        Ok(())
    }

    fn append(&self, purpose: WritePurpose, values: Values<'_>) {
        let catalog = self.node.catalog();
        let records = values.map(|it| {
            let record = Record {
                value: Some(it.value.into()),
                headers: Vec::from_iter(it.header),
                ..Record::default()
            };
            with_tenant(
                record,
                it.tenant
                    .name()
                    .map(|name| stamp(&catalog, name))
                    .as_deref(),
            )
        });

        let mut next = self.next.lock();
        let append = |batch: wire::Batch| {
            // Advance the next offset even if the append is refused, so that all later appends are refused too.
            let at = *next;
            *next = at.saturating_add(batch.header().record_count.into());
            self.growth.add(batch.bytes().len() as u64);
            self.log.append(batch, Some(at), ())
        };

        let appends = batches(self.node.time(), records)
            .map_err(PublishError::from)
            .and_then(|it| it.into_iter().map(append).collect());
        let _ = self.writes.send(Write { purpose, appends });
    }
}

impl Deref for OrderedLog {
    type Target = StateLog;

    fn deref(&self) -> &StateLog {
        &self.log
    }
}
