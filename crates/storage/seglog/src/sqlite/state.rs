//! The state shared by callers and the writer thread: partition bounds, the job queue and the store's health.

use std::collections::VecDeque;
use std::sync::mpsc::Sender;
use std::time::Duration;

use model::limits::GROUP_COMMIT_BYTES_MAX;
use model::{Offset, PartitionId};
use parking_lot::{Condvar, Mutex, MutexGuard};
use sorted::SortedMap;

use super::Fault;
use super::change::Change;
use crate::store::follows;
use crate::{
    AppendDone, AppendError, Bounds, Frame, Health, PartitionSettings, ReadError, StoreError,
    WaitStats,
};

/// The interval at which the writer probes a full disk for free space.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// The shared state. Its lock is never held across a call to SQLite or a `done` callback.
pub(super) struct SharedState {
    state: Mutex<State>,
    work: Condvar,
}

pub(super) struct State {
    pub(super) partitions: SortedMap<PartitionId, Partition>,
    pub(super) health: Health,
    /// The time spent writing and syncing group commits.
    pub(super) disk: WaitStats,
    /// The size of the database's free pages.
    pub(super) reusable_bytes: u64,
    queue: VecDeque<Job>,
    closing: bool,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Partition {
    /// The partition's row key. A recreated partition gets a new key.
    pub(super) key: i64,
    pub(super) settings: PartitionSettings,
    pub(super) start: Offset,
    /// The offset after the last durable record.
    pub(super) end: Offset,
    /// The offset after the last queued record.
    next: Offset,
    /// True while a drop is queued. Callers already see the partition as gone.
    pub(super) dropping: bool,
}

pub(super) enum Job {
    Append(Append),
    Change(Change, Reply),
}

pub(super) type Reply = Sender<Result<(), StoreError>>;

pub(super) struct Append {
    pub(super) partition: PartitionId,
    /// The partition's row key at the time of the append.
    pub(super) key: i64,
    pub(super) frame: Frame,
    pub(super) done: AppendDone,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct PartitionView {
    pub(super) key: i64,
    pub(super) bounds: Bounds,
    pub(super) settings: PartitionSettings,
}

pub(super) enum WriterTask {
    Group(Vec<Append>),
    Change(Change, Reply),
    /// Deletes one chunk of obsolete rows.
    Purge,
    /// Checks whether a full disk has space again.
    Probe,
    Stop,
}

impl Partition {
    pub(super) const fn new(key: i64, settings: PartitionSettings, start: Offset) -> Self {
        Self {
            key,
            settings,
            start,
            end: start,
            next: start,
            dropping: false,
        }
    }

    pub(super) const fn set_end(&mut self, end: Offset) {
        self.end = end;
        self.next = end;
    }
}

impl SharedState {
    pub(super) fn new(partitions: SortedMap<PartitionId, Partition>) -> Self {
        let health = Health::Ok;
        let state = State {
            partitions,
            health,
            disk: WaitStats::default(),
            reusable_bytes: 0,
            queue: VecDeque::new(),
            closing: false,
        };
        Self {
            state: Mutex::new(state),
            work: Condvar::new(),
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Queues a batch, which must continue its partition.
    pub(super) fn append(
        &self,
        partition: PartitionId,
        frame: Frame,
        done: AppendDone,
    ) -> Result<(), AppendError> {
        let mut state = self.lock();
        state.check_appendable()?;
        let place = state
            .partitions
            .get_mut(&partition)
            .filter(|place| !place.dropping);
        let place = place.ok_or(AppendError::NoPartition)?;
        let given = frame.head().base_offset;
        if !follows(given, place.next) {
            return Err(AppendError::OutOfOrder {
                expected: place.next,
                given,
            });
        }
        place.next = frame.head().next_offset();
        let key = place.key;
        state.queue.push_back(Job::Append(Append {
            partition,
            key,
            frame,
            done,
        }));
        self.work.notify_one();
        Ok(())
    }

    /// Queues a change. A drop hides its partitions from callers immediately.
    pub(super) fn submit(&self, change: Change, reply: Reply) -> Result<(), StoreError> {
        let mut state = self.lock();
        state.check_changeable()?;
        if let Change::Drop(partitions) = &change {
            state.mark(partitions, true);
        }
        state.queue.push_back(Job::Change(change, reply));
        self.work.notify_one();
        Ok(())
    }

    pub(super) fn partitions(&self) -> Vec<PartitionId> {
        let state = self.lock();
        let known = state.partitions.iter().filter(|(_, place)| !place.dropping);
        known.map(|(id, _)| *id).collect()
    }

    pub(super) fn place(&self, partition: PartitionId) -> Result<PartitionView, ReadError> {
        let state = self.lock();
        let found = state
            .partitions
            .get(&partition)
            .filter(|place| !place.dropping);
        let found = found.ok_or(ReadError::NoPartition)?;
        let bounds = Bounds {
            start: found.start,
            end: found.end,
        };
        Ok(PartitionView {
            key: found.key,
            bounds,
            settings: found.settings,
        })
    }

    /// Corrects a read error if the rows were deleted during the read, so that it is not reported as corruption.
    pub(super) fn explain(
        &self,
        partition: PartitionId,
        before: &PartitionView,
        from: Offset,
        error: ReadError,
    ) -> ReadError {
        match self.place(partition) {
            Ok(place) if place.key != before.key => ReadError::NoPartition,
            Ok(PartitionView { bounds, .. }) if from < bounds.start => ReadError::OutOfRange {
                wanted: from,
                bounds,
            },
            Ok(_) => error,
            Err(gone) => gone,
        }
    }

    /// Waits for the next task. If `purging` is set and the store is healthy, returns [`WriterTask::Purge`] instead of
    /// waiting.
    pub(super) fn next_work(&self, purging: bool) -> WriterTask {
        let mut state = self.lock();
        loop {
            match state.queue.pop_front() {
                Some(Job::Append(first)) => return WriterTask::Group(state.take_group(first)),
                Some(Job::Change(change, reply)) => return WriterTask::Change(change, reply),
                None if state.closing => return WriterTask::Stop,
                None => {}
            }
            match state.health {
                Health::Ok if purging => return WriterTask::Purge,
                Health::Full => {
                    if self.work.wait_for(&mut state, PROBE_INTERVAL).timed_out() {
                        return WriterTask::Probe;
                    }
                }
                Health::Ok | Health::Failed(_) => self.work.wait(&mut state),
            }
        }
    }

    /// Makes a committed group readable, and records its commit time.
    pub(super) fn committed(&self, group: &[Append], took: Duration) {
        let mut state = self.lock();
        state.disk.note(took);
        for append in group {
            match state.partitions.get_mut(&append.partition) {
                Some(place) if place.key == append.key => {
                    place.end = append.frame.head().next_offset();
                }
                // The partition was dropped after the append was queued. The batch is acknowledged and then purged.
                _ => {}
            }
        }
    }

    /// Fails `group` and all queued appends. No append is accepted until the last `done` callback has returned, because
    /// only the writer thread can mark the store healthy again, and it is the thread that runs this function.
    pub(super) fn refuse(&self, group: Vec<Append>, fault: Fault) {
        let (error, health) = verdict(fault);
        let mut refused = group;
        let mut changes = Vec::new();

        let mut state = self.lock();
        if !matches!(state.health, Health::Failed(_)) {
            state.health = health;
        }
        let poisoned = matches!(state.health, Health::Failed(_));

        for job in std::mem::take(&mut state.queue) {
            match job {
                Job::Append(append) => refused.push(append),
                Job::Change(change, reply) if poisoned => {
                    if let Change::Drop(partitions) = &change {
                        state.mark(partitions, false);
                    }
                    changes.push(reply);
                }
                change @ Job::Change(..) => state.queue.push_back(change),
            }
        }

        state
            .partitions
            .values_mut()
            .for_each(|place| place.next = place.end);
        drop(state);

        for append in refused {
            (append.done)(Err(error.clone()));
        }
        for reply in changes {
            // The caller may have dropped the receiver.
            drop(reply.send(Err(StoreError::Stopped(error.to_string()))));
        }
    }

    pub(super) fn is_healthy(&self) -> bool {
        self.lock().health == Health::Ok
    }

    pub(super) fn is_full(&self) -> bool {
        self.lock().health == Health::Full
    }

    pub(super) fn has_failed(&self) -> bool {
        matches!(self.lock().health, Health::Failed(_))
    }

    pub(super) fn recovered(&self) {
        let mut state = self.lock();
        if state.health == Health::Full {
            state.health = Health::Ok;
        }
    }

    pub(super) fn close(&self) {
        self.lock().closing = true;
        self.work.notify_one();
    }
}

impl State {
    pub(super) fn mark(&mut self, partitions: &[PartitionId], dropping: bool) {
        for id in partitions {
            if let Some(place) = self.partitions.get_mut(id) {
                place.dropping = dropping;
            }
        }
    }

    fn check_appendable(&self) -> Result<(), AppendError> {
        match &self.health {
            _ if self.closing => Err(AppendError::Stopped("it was closed".to_owned())),
            Health::Ok => Ok(()),
            Health::Full => Err(AppendError::Full),
            Health::Failed(why) => Err(AppendError::Stopped(why.clone())),
        }
    }

    /// Checks that the store accepts metadata changes. A full disk does not block them, because deletions release
    /// space.
    fn check_changeable(&self) -> Result<(), StoreError> {
        match &self.health {
            _ if self.closing => Err(StoreError::Stopped("it was closed".to_owned())),
            Health::Ok | Health::Full => Ok(()),
            Health::Failed(why) => Err(StoreError::Stopped(why.clone())),
        }
    }

    /// Returns `first` and the queued appends directly after it, up to the group commit limit.
    fn take_group(&mut self, first: Append) -> Vec<Append> {
        let mut bytes = first.frame.head().size;
        let mut group = vec![first];
        while let Some(Job::Append(next)) = self.queue.front() {
            bytes += next.frame.head().size;
            if bytes > GROUP_COMMIT_BYTES_MAX {
                break;
            }
            if let Some(Job::Append(next)) = self.queue.pop_front() {
                group.push(next);
            }
        }
        group
    }
}

fn verdict(fault: Fault) -> (AppendError, Health) {
    match fault {
        Fault::Full => (AppendError::Full, Health::Full),
        Fault::Refused(why) | Fault::Damaged(why) | Fault::Failed(why) => {
            (AppendError::Stopped(why.clone()), Health::Failed(why))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use model::{PartitionIndex, TopicId};

    use super::*;

    #[test]
    fn a_drop_refused_by_a_failure_leaves_the_partition_readable() {
        let id = PartitionId {
            topic: TopicId::from_bytes([1; 16]),
            index: PartitionIndex(0),
        };
        let partition = Partition::new(1, PartitionSettings::default(), Offset::ZERO);
        let shared = SharedState::new(SortedMap::from([(id, partition)]));
        let (reply, response) = mpsc::channel();
        shared.submit(Change::Drop(vec![id]), reply).unwrap();
        assert_eq!(shared.place(id).unwrap_err(), ReadError::NoPartition);
        shared.refuse(Vec::new(), Fault::Failed("a failed sync".to_owned()));
        assert!(matches!(response.recv(), Ok(Err(StoreError::Stopped(_)))));
        assert!(shared.place(id).is_ok());
    }
}
