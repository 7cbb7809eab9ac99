//! Reads a queue's topic ahead of its workers, and opens the messages.
//!
//! At the end of the topic, the reader waits in a long poll. A take (a worker's request for messages) with little or no
//! wait first asks the reader to *catch up* with non-waiting reads, so that it finds every record that was acknowledged
//! before it.

use std::time::Duration;

use broker_api::error::FetchError;
use broker_api::{Delivered, DuplicatePolicy, Gap, PartitionOutage, PollResponse};
use broker_partitions::node::tenants::on_behalf_of;
use broker_partitions::revision::RevisionCounter;
use broker_read::{WholeBatch, detached};
use model::limits::TAKE_RECORDS_MAX;
use model::{Instant, PartitionId, PartitionIndex, Record, TopicId, TopicName};
use queue::{Input, KeyHash, Message, ParkingPolicy};
use quota::Tenant;
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};
use wire::mqtt::check_name;
use wire::{Batch, Cursor};

use super::QueueHost;
use super::cache::{CacheEntry, RecordCache};
use super::host::HostState;
use super::key_filter::key_filter;
use super::records::QueueRead;

const READ_RECORDS_MIN: usize = 32;
const POLL_WAIT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
/// A queue keeps reading ahead for this long after its last take.
const WORKER_TIMEOUT: Duration = Duration::from_secs(10);
/// A queue counts as draining a backlog if its reads hit the record limit at least this often.
const DRAINING_INTERVAL: Duration = Duration::from_millis(100);
/// Records are cached only while the node's budget for queues has this much room.
const CACHE_HEADROOM_BYTES: usize = 4 << 20;

#[derive(Debug, Default)]
pub(super) struct ReaderSignals {
    wake: Notify,
    /// The number of catch-up requests that are complete.
    caught_up: RevisionCounter,
}

#[derive(Debug)]
pub(super) struct ReaderState {
    /// True while the reader waits until the queue wants more messages.
    is_idle: bool,
    /// The number of partitions that the current read leaves out, because they have too many open messages
    /// (`crowding.rs`).
    left_out: usize,
    /// The partitions to which the current read is limited, because share consumers are waiting for exactly these.
    /// Sorted, and empty if there are none.
    starved: Vec<PartitionIndex>,
    catch_ups: u64,
    /// The time at which the latest read ended, if that read hit the record limit.
    last_full_read: Option<Instant>,
    pub(super) running_takes: usize,
    /// The record count of the largest stored batch that the latest share fetch would accept whole. 0 after a take by a
    /// plain worker.
    pub(super) max_with_batch: usize,
    /// The time at which a take last began or ended, or at which the queue was loaded.
    pub(super) last_take: Instant,
    pub(super) has_had_take: bool,
    /// The ranges of lost messages that no worker has been informed of yet, each with the id that the topic had when it
    /// was found.
    pub(super) gaps: Vec<(TopicId, Gap)>,
    /// The partitions that the latest read could not reach, or the error if the whole read failed.
    pub(super) unavailable: Result<Vec<PartitionOutage>, FetchError>,
}

struct PlannedRead {
    tenant: Tenant,
    topic: TopicName,
    cursor: Cursor,
    /// The partitions to read, or `None` for all.
    partitions: Option<Vec<PartitionIndex>>,
    max_records: usize,
    batch_records_max: usize,
    /// The number of the latest catch-up request, if this read serves one. It also serves all earlier requests.
    catch_up: Option<u64>,
    parking: Option<ParkingPolicy>,
}

/// The result of a read. It is prepared outside the queue's lock, which all takes and answers need.
struct PreparedRead {
    messages: Vec<Message>,
    /// Copies of the messages' records for the cache, unless they are too large, memory is short, or they are in
    /// `batches`.
    records: Vec<Option<Record>>,
    /// Copies of whole stored batches for the cache.
    batches: Vec<(PartitionId, Box<Batch>)>,
    gaps: Vec<Gap>,
    unavailable: Vec<PartitionOutage>,
    cursor: Cursor,
}

impl ReaderState {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            is_idle: false,
            left_out: 0,
            starved: Vec::new(),
            catch_ups: 0,
            last_full_read: None,
            running_takes: 0,
            max_with_batch: 0,
            last_take: now,
            has_had_take: false,
            gaps: Vec::new(),
            unavailable: Ok(Vec::new()),
        }
    }

    /// Returns true if workers take messages so fast that each read can stay in one partition without delaying the
    /// other partitions for long. Consecutive offsets are cheaper to read, store and send.
    pub(super) fn is_draining(&self, now: Instant) -> bool {
        self.last_full_read
            .is_some_and(|at| now.since(at) < DRAINING_INTERVAL)
    }

    pub(super) fn has_workers(&self, now: Instant) -> bool {
        self.running_takes > 0 || self.has_had_take && now.since(self.last_take) < WORKER_TIMEOUT
    }
}

impl QueueHost {
    pub(super) async fn read_ahead(&self) {
        loop {
            let wake = self.signals.reader.wake.notified();
            let Some(read) = self.update(|state| self.plan_read(state)) else {
                wake.await;
                continue;
            };

            let tenant = read.tenant.clone();
            let ahead = QueueRead {
                partitions: read.partitions.clone(),
                max_records: read.max_records,
                batch_records_max: read.batch_records_max,
                wait: read.catch_up.map_or(POLL_WAIT, |_| Duration::ZERO),
                duplicates: DuplicatePolicy::Primary,
            };
            let poll = self.poll(&read.topic, &read.cursor, ahead);
            let mut polled = tokio::select! {
                biased;
                polled = on_behalf_of(tenant.clone(), poll) => polled,
                () = wake, if read.catch_up.is_none() => continue,
            };
            if let Ok((polled, batches)) = &mut polled
                && read.partitions.is_some()
                && !complete_cursor(polled, &read.cursor)
            {
                batches.clear();
            }

            let must_pause = match &polled {
                Ok((response, _)) => read.catch_up.is_none() && response.cursor == read.cursor,
                Err(_) => true,
            };
            let found = polled.map(|(it, batches)| self.prepare(it, batches));
            let has_passed_over = found
                .as_ref()
                .is_ok_and(|it| it.messages.is_empty() && it.cursor != read.cursor);

            let parking = match read.parking {
                Some(parking) if self.may_park().await => parking,
                _ => ParkingPolicy::OFF,
            };
            self.update(|state| {
                state.queue.set_parking(parking);
                self.on_read(state, read, found);
            });

            if must_pause {
                drop(timeout(RETRY_INTERVAL, self.signals.reader.wake.notified()).await);
            } else if has_passed_over {
                // The queue of a shared MQTT subscription has to read and skip every message that does not match its
                // filter. The readers of one user yield one at a time, so that other tasks do not have to wait behind
                // all of them.
                let _first = self.services.idle_readers.enter(&tenant).await;
                yield_now().await;
            } else {
                yield_now().await;
            }
        }
    }

    /// Waits until the queue has ready messages, or has found that its topic has no more to read.
    pub(super) async fn catch_up(&self) {
        let request = self.update(|state| {
            state.reader.catch_ups += 1;
            self.interrupt_reader();
            state.reader.catch_ups
        });
        let caught_up = async {
            self.unpark_for_take().await;
            self.signals.reader.caught_up.reached(request).await;
        };
        tokio::select! {
            biased;
            () = caught_up => {}
            _ = self.signals.stopped.wait() => {}
            () = sleep(CATCH_UP_TIMEOUT) => {}
        }
    }

    /// Ends the reader's long poll, so that it plans its next read again.
    pub(super) fn interrupt_reader(&self) {
        self.signals.reader.wake.notify_one();
    }

    pub(super) fn wake_reader(&self, state: &mut HostState) {
        let left_out = || self.crowding(state).map_or(0, |it| it.crowded.len());
        let is_left_out = |it: &PartitionIndex| state.reader.starved.binary_search(it).is_err();
        let is_due = if state.reader.is_idle || !state.reader.starved.is_empty() {
            self.wanted(state, false) > 0 || self.starved(state).iter().any(is_left_out)
        } else {
            state.reader.left_out > 0 && left_out() < state.reader.left_out
        };
        if is_due {
            state.reader.is_idle = false;
            state.reader.left_out = 0;
            state.reader.starved.clear();
            self.interrupt_reader();
        }
    }

    /// Returns the number of records to read. A queue without workers opens only one message, which is enough to report
    /// the age of the backlog.
    fn wanted(&self, state: &HostState, is_catching_up: bool) -> usize {
        let wanted = state.queue.wanted(is_catching_up);
        if wanted == 0 {
            return 0;
        }
        let room = match self.unreserved_room(state) {
            0 => self
                .crowding(state)
                .map_or_else(|| state.room(), |it| it.room),
            room => room,
        };
        let wanted = wanted.min(room);
        // Limit the read, so that it cannot fill the queue with the messages of one key before they can be parked.
        let wanted = wanted.min(state.room().div_ceil(2).max(READ_RECORDS_MIN));
        if is_catching_up || state.reader.has_workers(self.services.node.now()) {
            wanted
        } else {
            wanted.min((state.queue.counts().unfinished() == 0).into())
        }
    }

    /// Returns the partitions that must be read because takes are waiting for them, although the queue has enough
    /// messages from other partitions.
    fn starved(&self, state: &HostState) -> Vec<PartitionIndex> {
        let starved = state.queue.starved();
        let id = state.queue.cursor().topic();
        if starved.is_empty()
            || self.unreserved_room(state) == 0
            // If the topic has gained partitions, all its partitions must be read, to preserve the order of each key's
            // messages.
            || self.has_grown(id) && state.queue.settings().key_order
        {
            return Vec::new();
        }
        let topic = self.services.topics.by_id(id);
        let count = topic.map_or(0, |it| it.partition_count());
        starved.into_iter().filter(|it| it.0 < count).collect()
    }

    fn plan_read(&self, state: &mut HostState) -> Option<PlannedRead> {
        let topic = state.queue.cursor().topic();
        if self.services.node.catalog().is_deleted(topic) {
            self.handle(state, Input::TopicDeleted(topic));
        }

        let requested = state.reader.catch_ups;
        let catch_up = Some(requested).filter(|it| *it > self.signals.reader.caught_up.get());
        state.reader.starved = self.starved(state);
        let starved = Some(state.reader.starved.clone()).filter(|it| !it.is_empty());
        let max_records = match starved {
            Some(_) => self.unreserved_room(state).min(TAKE_RECORDS_MAX),
            None => self.wanted(state, catch_up.is_some()),
        };
        let Some(topic) = state.queue.topic().filter(|_| max_records > 0).cloned() else {
            state.reader.is_idle = true;
            self.end_catch_up(catch_up);
            return None;
        };

        let crowding = self.crowding(state);
        state.reader.is_idle = false;
        state.reader.left_out = crowding.as_ref().map_or(0, |it| it.crowded.len());
        Some(PlannedRead {
            tenant: state.tenant().clone(),
            topic,
            cursor: state.queue.cursor().clone(),
            partitions: starved.or_else(|| crowding.map(|it| it.others())),
            max_records,
            batch_records_max: self.batch_records_max(state, max_records),
            catch_up,
            parking: self.wanted_parking(state),
        })
    }

    /// Returns the record count of the largest batch that the next take will probably lease whole. The estimate matters
    /// because the records of a cached batch must be read again if the batch is not leased whole.
    fn batch_records_max(&self, state: &HostState, max_records: usize) -> usize {
        if max_records < TAKE_RECORDS_MAX
            || state.queue.settings().key_order
            || key_filter(self.name.as_str()).is_some()
            || !self.has_cache_room()
        {
            return 0;
        }
        let locks = state.queue.sharing().and_then(|it| it.max_locks);
        let max = (state.reader.max_with_batch).min(self.unreserved_room(state) / 4);
        locks.map_or(max, |it| max.min(it as usize))
    }

    fn prepare(&self, mut polled: PollResponse, whole: Vec<WholeBatch>) -> PreparedRead {
        if let Some(filter) = key_filter(self.name.as_str()) {
            // Apply the filter before `check_name`, because the filter rejects most keys by their first bytes.
            let matches = |key: &[u8]| {
                str::from_utf8(key).is_ok_and(|it| filter.matches(it) && check_name(it).is_ok())
            };
            polled
                .records
                .retain(|it| it.record.key.as_deref().is_some_and(matches));
        }

        let topic = polled.cursor.topic();
        let all = polled.records.iter();
        let may_cache = self.may_cache();
        let copy = |it: &Delivered| may_cache(&it.record).then(|| detached(&it.record));
        let mut records = Vec::with_capacity(all.len());
        let mut batches = Vec::new();
        for WholeBatch {
            first,
            partition: index,
            batch,
        } in whole
        {
            records.extend(all.clone().take(first).skip(records.len()).map(copy));
            records.resize_with(first + batch.header().record_count as usize, || None);
            batches.push((PartitionId { topic, index }, Box::new(batch)));
        }
        records.extend(all.clone().skip(records.len()).map(copy));

        PreparedRead {
            messages: all.map(|it| message(topic, it)).collect(),
            records,
            batches,
            gaps: polled.gaps,
            unavailable: polled.unavailable,
            cursor: polled.cursor,
        }
    }

    /// Returns a predicate that tells which records of one read may be cached.
    pub(super) fn may_cache(&self) -> impl Fn(&Record) -> bool {
        let has_room = self.has_cache_room();
        move |record| has_room && RecordCache::fits(record)
    }

    fn has_cache_room(&self) -> bool {
        self.services.node.budget.queues.unreserved() > CACHE_HEADROOM_BYTES
    }

    fn on_read(
        &self,
        state: &mut HostState,
        read: PlannedRead,
        found: Result<PreparedRead, FetchError>,
    ) {
        let found = match found {
            Ok(found) => found,
            Err(error) => {
                tracing::debug!(queue = %self.name, %error, "a queue could not read its topic; retrying");
                state.reader.unavailable = Err(error);
                return self.end_catch_up(read.catch_up);
            }
        };
        state.reader.unavailable = Ok(found.unavailable);
        if *state.queue.cursor() != read.cursor {
            return;
        }
        let is_full = found.messages.len() >= TAKE_RECORDS_MAX;
        state.reader.last_full_read = is_full.then(|| self.services.node.now());
        self.on_unread_gaps(state, found.gaps);

        let first = state.queue.next_number();
        let is_at_end = read.cursor == found.cursor;
        let has_entered_link = read.cursor.topic() != found.cursor.topic();
        if has_entered_link {
            let passed = read.cursor.topic();
            state.first_passed_link.get_or_insert(passed);
        }
        let input = Input::Found {
            from: read.cursor,
            to: found.cursor,
            messages: found.messages.clone(),
        };
        self.handle(state, input);
        if has_entered_link {
            self.skip_to_marks(state);
        }
        self.skip_shared_ranges(state);

        // Match records by position, because not all were opened: some messages were parked, or are already done.
        let mut records = found.messages.iter().zip(found.records);
        for (number, opened) in state.queue.positions_since(first) {
            if let Some((_, Some(record))) = records.find(|(it, _)| *it == opened) {
                state.cache.insert(number, CacheEntry::Record(record));
            }
        }
        for (partition, batch) in found.batches {
            let header = batch.header();
            let count = header.record_count as usize;
            if let Some(first) = state.queue.mark_batch(partition, header.base_offset, count) {
                state.cache.insert(first, CacheEntry::Batch(batch));
            }
        }
        if is_at_end || state.queue.deliverable() > 0 {
            self.end_catch_up(read.catch_up);
        }
    }

    fn end_catch_up(&self, requests: Option<u64>) {
        if let Some(requests) = requests {
            self.signals.reader.caught_up.raise(requests);
        }
    }
}

/// After a read of only some partitions, adds the positions of the other partitions to the cursor. If the topic was
/// recreated in the meantime, discards the read and returns false.
fn complete_cursor(polled: &mut PollResponse, before: &Cursor) -> bool {
    let after = std::mem::replace(&mut polled.cursor, before.clone());
    if after.topic() != before.topic() {
        polled.records = Vec::new();
        polled.gaps = Vec::new();
        return false;
    }
    for (index, position) in after.positions() {
        polled.cursor.set(*index, *position);
    }
    true
}

pub(super) fn message(topic: TopicId, delivered: &Delivered) -> Message {
    let index = delivered.partition;
    let record = &delivered.record;
    Message {
        partition: PartitionId { topic, index },
        offset: delivered.offset,
        key: record.key.as_deref().map(KeyHash::of),
        bytes: u32::try_from(record.size()).unwrap_or(u32::MAX),
        timestamp: record.timestamp.unwrap_or_default(),
    }
}
