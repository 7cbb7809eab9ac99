//! A loaded log of scheduled messages, with its index.
//!
//! A write updates the index at once, under the lock that orders the log, and then waits for its commit. So concurrent
//! requests share a sync. If a commit fails, the index is ahead of the log: the shard is stopped and loaded again.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use broker_api::ScheduledMessage;
use broker_api::error::{Outage, PublishError, ScheduleError};
use broker_coordinator::{Coordinator, PendingAppend};
use broker_partitions::replica::{Replica, deposed};
use broker_partitions::revision::RevisionCounter;
use model::{Offset, Record, Timestamp, TopicId};
use parking_lot::Mutex;
use seglog::ReadError;
use sorted::SortedSet;
use tokio::sync::{OwnedSemaphorePermit, RwLock, mpsc};
use tokio::time::timeout;
use wire::BatchBuilder;

use super::entry::{Entry, StoredMessageRef, stored_size};
use super::index::{Index, hash_of};
use super::log::{Log, StoredMessage, decode};
use super::room::Amounts;
use crate::rpc::{SchedulePosition, ScheduleResponse, TargetTopic};

/// The target size of a batch in the log. It is small, because reading one message reads its whole batch.
const BATCH_BYTES: usize = 16 * 1024;
const PAGE_BYTES: u64 = 1 << 20;
pub(super) const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// A batch in flight, and the offset after it.
type Write = (PendingAppend, Offset);

#[derive(Debug)]
pub(super) struct Shard {
    pub(super) log: Log,
    /// The start of the log when it was loaded.
    pub(super) start: Offset,
    pub(super) state: Mutex<State>,
    /// Mirrors `State::committed`. Set to the maximum value when the shard is stopped.
    pub(super) progress: RevisionCounter,
    /// Held for writing while compaction deletes records, and for reading between an index lookup and its disk read.
    pub(super) deleting: RwLock<()>,
    /// Held for writing while messages are copied to another log, because a cancellation in this log would not reach
    /// the copies.
    pub(super) transferring: RwLock<()>,
}

#[derive(Debug)]
pub(super) struct State {
    pub(super) index: Index,
    /// The offset of the next entry.
    pub(super) next: Offset,
    pub(super) committed: Offset,
    /// The number of disks that have the log up to `committed`.
    copies: u16,
    /// The size of the part of the log that compaction has not processed yet.
    pub(super) log_bytes: u64,
    /// `None` once the shard is closed.
    writes: Option<mpsc::UnboundedSender<Write>>,
}

/// The fields that distinguish a retry of a message from a different message with the same id.
struct Fingerprint {
    id: String,
    deliver_at: Timestamp,
    content: u64,
}

impl Shard {
    /// Replays a log that has no write in flight. The caller must pass the receiver to [`Self::commit`].
    pub(super) async fn load(
        log: Log,
    ) -> Result<(Arc<Self>, mpsc::UnboundedReceiver<Write>), String> {
        let replayed = log
            .stored
            .replay(Index::default(), |index, offset, record| {
                let (entry, size) = decode(record)?;
                index.apply(offset, &entry, size);
                Ok(())
            });
        let replayed = replayed.await?;
        let index = replayed.state;
        let bounds = replayed.offsets;
        let log_bytes = replayed.bytes;

        let (writes, receiver) = mpsc::unbounded_channel();
        let progress = RevisionCounter::default();
        progress.raise(bounds.end.get());
        let shard = Self {
            start: bounds.start,
            state: Mutex::new(State {
                index,
                next: bounds.end,
                committed: bounds.end,
                copies: log.stored.replica().map_or(1, Replica::committed_copies),
                log_bytes,
                writes: Some(writes),
            }),
            log,
            progress,
            deleting: RwLock::default(),
            transferring: RwLock::default(),
        };
        Ok((Arc::new(shard), receiver))
    }

    /// Tracks the commits of the writes. Returns when a write fails, or when the shard is closed and has no write in
    /// flight.
    pub(super) async fn commit(
        &self,
        mut writes: mpsc::UnboundedReceiver<Write>,
    ) -> Result<(), PublishError> {
        while let Some((append, end)) = writes.recv().await {
            let copies = append.committed().await?;
            let mut state = self.state.lock();
            state.committed = end;
            state.copies = copies;
            drop(state);
            self.progress.raise(end.get());
        }
        Ok(())
    }

    pub(super) async fn until_stopped(&self) {
        self.progress.reached(u64::MAX).await;
    }

    /// Rejects further writes.
    fn close(&self) {
        self.state.lock().writes = None;
    }

    pub(super) fn with_index<T>(&self, work: impl FnOnce(&mut Index) -> T) -> T {
        work(&mut self.state.lock().index)
    }

    /// Stores the messages that are neither waiting already nor among the `repeats`.
    ///
    /// `admit` runs under the shard's lock, and receives the number of new messages and the result of `room`. `room`
    /// runs just before that lock is taken, because `room` itself locks all shards.
    pub(super) async fn add(
        &self,
        target: &TargetTopic,
        messages: &[ScheduledMessage],
        repeats: &SortedSet<usize>,
        is_transfer: bool,
        room: impl Fn() -> Amounts,
        admit: impl Fn(u64, Amounts) -> Result<(), ScheduleError>,
    ) -> Result<ScheduleResponse, ScheduleError> {
        let bytes = messages.iter().map(ScheduledMessage::size).sum();
        let memory = Arc::new(self.log.node.budget.reserve_local(bytes).await?);

        let mut known = HashMap::new();
        let (originals, end) = loop {
            let unread = |index: &Index| -> Vec<Offset> {
                let ids = messages.iter().map(|message| message.id.as_str());
                let offsets = ids.flat_map(|id| index.offsets_of(target.id, id));
                offsets.filter(|at| !known.contains_key(at)).collect()
            };
            {
                let room = room();
                let mut state = self.state.lock();
                if unread(&state.index).is_empty() {
                    let (originals, entries) =
                        new_entries(&state.index, &known, target, messages, repeats, is_transfer)?;
                    admit(entries.len() as u64, room)?;
                    let end = if entries.is_empty() {
                        self.fence(&mut state, target.id)?
                    } else {
                        self.write(&mut state, &entries, Some(&memory))?
                    };
                    break (originals, end);
                }
            }

            let read = self.read(unread, u64::MAX, Fingerprint::of).await?;
            known.extend(read);
        };

        drop(memory);
        let copies = self.until_committed(end).await?;
        Ok(ScheduleResponse::Added { originals, copies })
    }

    pub(super) async fn list(
        &self,
        topic: TopicId,
        from: SchedulePosition,
        max: usize,
    ) -> Result<ScheduleResponse, PublishError> {
        let mut total = 0;
        let mut found = 0;
        let select = |index: &Index| {
            let page = index.in_order(topic, from).take(max.saturating_add(1));
            let mut offsets: Vec<Offset> = page.map(|(_, offset)| offset).collect();
            total = index.topic(topic).map_or(0, |it| it.messages());
            found = offsets.len();
            offsets.truncate(max);
            offsets
        };
        let keep = |it: StoredMessage| (it.sequence, it.message);
        let read = self.read(select, PAGE_BYTES, keep).await?;
        Ok(ScheduleResponse::Listed {
            has_more: found > read.len(),
            messages: read.into_iter().map(|(_, it)| it).collect(),
            total,
        })
    }

    pub(super) async fn cancel(&self, topic: TopicId, id: &str) -> Result<(), ScheduleError> {
        let _no_transfer = self.transferring.read().await;
        let select = |index: &Index| index.offsets_of(topic, id).collect();
        let read = self.read(select, u64::MAX, |it| it.reference()).await?;
        let read = read.into_iter().map(|(_, message)| message);
        let mut messages: Vec<StoredMessageRef> = read.filter(|it| it.id == id).collect();

        let (is_found, end) = {
            let mut state = self.state.lock();
            let read = messages.len();
            messages.retain(|it| state.index.offset_at(topic, it.position).is_some());
            let is_released = |message: &StoredMessageRef| {
                let topic = state.index.topic(topic);
                topic.is_some_and(|it| it.is_released(message.position))
            };
            if messages.iter().any(is_released) {
                return Err(ScheduleError::Delivering);
            }
            if read > 0 && messages.len() == read {
                let entry = Entry::Remove { topic, messages };
                (true, self.write(&mut state, &[entry], None)?)
            } else {
                (false, self.fence(&mut state, topic)?)
            }
        };

        self.until_committed(end).await?;
        is_found.then_some(()).ok_or(ScheduleError::Unknown)
    }

    /// Reads the messages at the offsets that `select` picks. See [`Log::read_messages`].
    pub(super) async fn read<T: Send + 'static>(
        &self,
        select: impl FnOnce(&Index) -> Vec<Offset>,
        max_bytes: u64,
        keep: fn(StoredMessage) -> T,
    ) -> Result<Vec<(Offset, T)>, PublishError> {
        let _no_deletion = self.deleting.read().await;
        let offsets = self.with_index(|index| select(index));
        let Some(last) = offsets.iter().max() else {
            return Ok(Vec::new());
        };
        if self.until_committed(last.saturating_add(1)).await.is_err() {
            return Err(PublishError::LeaderUnavailable(Outage::FollowersSilent));
        }
        let read = self.log.read_messages(offsets, max_bytes, keep).await;
        read.map_err(|error| {
            if !matches!(error, ReadError::Io(_)) {
                // The error is not an I/O error, so the message is missing or unreadable. Close the shard so that the
                // log is loaded again. That drops the lost messages from the index, so that they do not block other
                // messages.
                self.close();
            }
            PublishError::store_failed(error)
        })
    }

    /// Writes the entries that `plan` returns for the current index, and waits until they are committed.
    pub(super) async fn change(
        &self,
        plan: impl FnOnce(&Index) -> Vec<Entry>,
    ) -> Result<(), PublishError> {
        let end = {
            let mut state = self.state.lock();
            let entries = plan(&state.index);
            self.write(&mut state, &entries, None)?
        };
        self.until_committed(end).await.map(drop)
    }

    /// Returns the offset that must be committed before a response may rely on the index.
    ///
    /// In a replicated log, this appends an empty `Remove`. A deposed leader cannot commit that entry, so it never
    /// answers from its stale index.
    fn fence(&self, state: &mut State, topic: TopicId) -> Result<Offset, PublishError> {
        if self.log.is_local() {
            return Ok(state.next);
        }
        let messages = Vec::new();
        self.write(state, &[Entry::Remove { topic, messages }], None)
    }

    /// Appends entries and applies them to the index. Returns the new end of the log. A `Remove` is in the same batch
    /// as the entry before it, so a crash keeps both or neither.
    fn write(
        &self,
        state: &mut State,
        entries: &[Entry],
        memory: Option<&Arc<OwnedSemaphorePermit>>,
    ) -> Result<Offset, PublishError> {
        if entries.is_empty() {
            return Ok(state.next);
        }
        let writes = state.writes.clone().ok_or_else(deposed)?;
        self.log.check_writable()?;

        let now = self.log.node.time();
        let first = state.next;
        let mut builders = Vec::<BatchBuilder>::new();
        let mut sizes = Vec::new();
        for entry in entries {
            let value = entry.encode();
            let fits = |it: &BatchBuilder| {
                it.size() + value.len() <= BATCH_BYTES || matches!(entry, Entry::Remove { .. })
            };
            let mut builder = builders
                .pop_if(|it| fits(it))
                .unwrap_or_else(|| BatchBuilder::new(now));
            sizes.push(stored_size(&value));
            builder.push(&Record {
                value: Some(value),
                ..Record::default()
            })?;
            builders.push(builder);
        }

        let mut entries = entries.iter().zip(sizes);
        for batch in builders.into_iter().filter_map(BatchBuilder::build) {
            let header = batch.header();
            let at = state.next;
            let append = match self.log.stored.append(batch, Some(at), memory.cloned()) {
                Ok(append) => append,
                Err(error) if at == first => return Err(error),
                Err(error) => {
                    let why = Outage::Publish(Box::new(error));
                    return Err(PublishError::OutcomeUnknown(why));
                }
            };

            for (entry, size) in entries.by_ref().take(header.record_count as usize) {
                state.index.apply(state.next, entry, size);
                state.next = state.next.saturating_add(1);
            }
            state.log_bytes += header.size as u64;
            // If the receiver is gone, the shard is about to be stopped, and the caller of this write then gets an
            // error.
            let _ = writes.send((append, state.next));
        }

        Ok(state.next)
    }

    /// Waits until the log is committed up to `end`, and returns the number of disks that have it.
    async fn until_committed(&self, end: Offset) -> Result<u16, PublishError> {
        let is_in_time = timeout(COMMIT_TIMEOUT, self.progress.reached(end.get())).await;
        let state = self.state.lock();
        let why = match is_in_time {
            _ if state.committed >= end => return Ok(state.copies),
            Ok(()) => Outage::ScheduleWrite,
            Err(_) if self.log.is_local() => Outage::DiskTimeout,
            Err(_) => Outage::FollowersSilent,
        };
        Err(PublishError::OutcomeUnknown(why))
    }
}

impl Coordinator for Shard {
    fn is_current(&self) -> bool {
        self.log.stored.is_current()
    }

    fn stop(&self) {
        self.close();
        self.progress.raise(u64::MAX);
    }

    fn depose(&self) {
        self.close();
    }
}

/// Separates duplicates from new messages. Returns two lists: for each message, the delivery time of the message that
/// it duplicates, if any; and the entries for the new messages. `known` must cover all waiting messages that may have
/// one of the ids.
fn new_entries(
    index: &Index,
    known: &HashMap<Offset, Fingerprint>,
    target: &TargetTopic,
    messages: &[ScheduledMessage],
    repeats: &SortedSet<usize>,
    is_transfer: bool,
) -> Result<(Vec<Option<Timestamp>>, Vec<Entry>), ScheduleError> {
    let mut originals = Vec::with_capacity(messages.len());
    let mut entries = Vec::new();
    let mut added: HashMap<&str, &ScheduledMessage> = HashMap::new();
    for (at, message) in messages.iter().enumerate() {
        let waiting = index
            .offsets_of(target.id, &message.id)
            .filter_map(|offset| known.get(&offset))
            .filter(|it| it.id == message.id);
        let earlier = added.get(message.id.as_str());
        let same_id: Vec<(u64, Timestamp)> = (waiting.map(|it| (it.content, it.deliver_at)))
            .chain(earlier.map(|it| (content_hash(&it.record), it.deliver_at)))
            .collect();

        let original = same_id
            .iter()
            .find(|(content, _)| *content == content_hash(&message.record))
            .map(|(_, deliver_at)| *deliver_at)
            .or_else(|| repeats.contains(&at).then_some(message.deliver_at));
        originals.push(original);
        if original.is_some() {
            continue;
        }

        if !same_id.is_empty() && !is_transfer {
            return Err(ScheduleError::IdReused);
        }
        added.insert(&message.id, message);
        entries.push(Entry::Add {
            target: target.clone(),
            sequence: index.next_sequence() + entries.len() as u64,
            message: message.clone(),
        });
    }

    Ok((originals, entries))
}

impl Fingerprint {
    fn of(StoredMessage { message, .. }: StoredMessage) -> Self {
        Self {
            content: content_hash(&message.record),
            id: message.id,
            deliver_at: message.deliver_at,
        }
    }
}

/// Hashes a record's contents, without the parts that may differ in a retry: the timestamp, the trace context and the
/// order of the headers.
///
/// Returns 0 if the id came from an HTTP header, because such an id identifies the message regardless of its contents.
fn content_hash(record: &Record) -> u64 {
    if broker_api::has_foreign_id(record) {
        return 0;
    }
    let headers = (record.headers.iter()).filter(|it| !broker_api::is_trace_context(it));
    let headers = headers.map(|it| hash_of(&(&it.name, &it.value)));
    let headers = headers.fold(0, u64::wrapping_add);
    hash_of(&(&record.key, &record.value, headers))
}
