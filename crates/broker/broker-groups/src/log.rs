//! A coordinator's log: its partition of the internal topic `__groups`.
//!
//! A log that has grown too large is rewritten: the whole live state is appended, and all earlier records are
//! deleted. A crash between the two steps leaves only harmless duplicates.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use broker_api::error::PublishError;
use broker_coordinator::{LogGrowth, PendingAppend, StateLog, batches};
use broker_partitions::node::Node;
use broker_partitions::replica::Replica;
use groups::{CoordinatorLoader, GroupName, MemberId, StateRecord};
use model::{Instant, Offset, Record, Timestamp};
use quota::Tenant;
use sorted::SortedMap;
use tokio::sync::Notify;

use super::clock::CoordinatorClock;
use super::holders::InternedUserNames;
use super::queues::{QueueLoaders, is_queue_record};

/// The groups and the queues of a log that is being replayed.
#[derive(Debug, Default)]
pub(super) struct StateLoaders {
    pub(super) groups: CoordinatorLoader,
    pub(super) queues: QueueLoaders,
    /// The tenant (the user whose quota the group counts against) that each group's last record names.
    pub(super) tenants: SortedMap<GroupName, Tenant>,
    /// The users of members, including departed ones.
    pub(super) users: SortedMap<(GroupName, MemberId), Arc<str>>,
    now: Timestamp,
}

impl StateLoaders {
    pub(super) fn at(now: Timestamp) -> Self {
        Self {
            now,
            ..Self::default()
        }
    }

    pub(super) fn apply(
        &mut self,
        record: &Record,
        node: &Node,
        names: &InternedUserNames,
    ) -> Result<(), String> {
        let catalog = node.catalog();
        let tenant = node.tenants.of_record(record);
        let users = names.of_record(record, &catalog);
        if is_queue_record(record) {
            return self.queues.apply(record, tenant, users, self.now);
        }
        let record = decode(record)?;
        for (user, member) in users.zip(record.members()) {
            let key = (record.group().clone(), member.clone());
            self.users.extend(user.map(|it| (key, it)));
        }
        match tenant.name() {
            Some(_) => self.tenants.insert(record.group().clone(), tenant),
            None => self.tenants.remove(record.group()),
        };
        self.groups.apply(record);
        Ok(())
    }
}

#[derive(Debug)]
pub(super) struct Log {
    /// `None` for the fallback coordinator, which persists nothing.
    stored: Option<StateLog>,
    pub(super) clock: CoordinatorClock,
    pub(super) growth: LogGrowth,
    /// Wakes the coordinator's task when writes by queues have grown the log enough to need a rewrite.
    pub(super) rewrite_due: Notify,
    is_failing: AtomicBool,
}

/// An append that is in flight, or was rejected.
pub(crate) type PendingBatch = Result<PendingAppend, PublishError>;

impl Log {
    pub(super) fn new(stored: Option<StateLog>, bytes: u64, clock: CoordinatorClock) -> Self {
        Self {
            stored,
            clock,
            growth: LogGrowth::new(bytes),
            rewrite_due: Notify::new(),
            is_failing: AtomicBool::new(false),
        }
    }

    /// Waits for a write, and returns whether it was committed. Logs only the first of consecutive failures.
    pub(super) async fn is_committed(&self, batches: Vec<PendingBatch>) -> bool {
        let outcome = self.committed(batches).await;
        let was_failing = self.is_failing.swap(outcome.is_err(), Ordering::Relaxed);
        if let (Err(why), false) = (&outcome, was_failing) {
            tracing::warn!(why, "could not persist the state of a group or queue");
        }
        outcome.is_ok()
    }

    pub(super) async fn committed(&self, batches: Vec<PendingBatch>) -> Result<(), String> {
        let _pending = self.clock.begin_write();
        let mut result = Ok(());
        for batch in batches {
            let committed = async { batch?.committed().await.map(drop) }.await;
            result = result.and(committed);
        }
        result.map_err(|error| error.to_string())
    }

    pub(super) const fn is_discarding(&self) -> bool {
        self.stored.is_none()
    }

    pub(super) fn is_current(&self) -> bool {
        self.stored.as_ref().is_none_or(StateLog::is_current)
    }

    pub(super) async fn is_confirmed(&self) -> bool {
        match &self.stored {
            Some(stored) => stored.is_confirmed().await,
            None => true,
        }
    }

    /// Returns the offset after the last committed record.
    pub(super) fn end(&self) -> Offset {
        let replica = self.stored.as_ref().and_then(StateLog::replica);
        replica.map(Replica::end).unwrap_or_default()
    }

    pub(super) fn request_rewrite_if_due(&self, now: Instant) {
        if self.growth.wants_rewrite(now) {
            self.rewrite_due.notify_one();
        }
    }

    pub(super) async fn delete_before(&self, start: Offset) -> Result<(), String> {
        match &self.stored {
            Some(stored) => stored.delete_before(start).await,
            None => Ok(()),
        }
    }

    pub(super) fn append(
        &self,
        now: Timestamp,
        records: impl Iterator<Item = Record>,
    ) -> Vec<PendingBatch> {
        let Some(stored) = &self.stored else {
            return Vec::new();
        };
        let batches = match batches(now, records) {
            Ok(batches) => batches,
            Err(error) => return vec![Err(error.into())],
        };
        let mut pending = Vec::with_capacity(batches.len());
        for batch in batches {
            self.growth.add(batch.bytes().len() as u64);
            // These batches are small and few, so they bypass the memory budget for publishes.
            pending.push(stored.append(batch, None, ()));
            if pending.last().is_some_and(Result::is_err) {
                break;
            }
        }
        pending
    }
}

pub(super) fn encode(record: &StateRecord) -> Record {
    Record {
        key: Some(record.key()),
        value: record.value(),
        ..Record::default()
    }
}

pub(super) fn decode(record: &Record) -> Result<StateRecord, String> {
    let key = record.key.as_deref().unwrap_or_default();
    StateRecord::decode(key, record.value.as_deref()).map_err(|error| error.to_string())
}
