//! Reads a queue's topic ahead of its workers, and opens the messages.
//!
//! At the end of the topic the reader waits in a long poll. A take that does not wait asks it to *catch up* first, with
//! reads that do not wait either, so that the take finds every record that was acknowledged before it.

use std::time::Duration;

use broker_api::error::FetchError;
use broker_api::{Delivered, Gap, Polled, Unavailable};
use broker_partitions::revision::Revision;
use broker_read::detached;
use model::{Instant, PartitionId, Record, TopicId, TopicName};
use queue::{Input, KeyHash, Message};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use wire::Cursor;

use super::QueueHost;
use super::host::HostState;

const POLL_WAIT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
/// The time after its last take for which a queue keeps reading ahead.
const WORKER_TIMEOUT: Duration = Duration::from_secs(10);
const GAPS_MAX: usize = 100;
/// Records are cached only while the node's budget for queues has this much room.
const CACHE_HEADROOM_BYTES: usize = 16 << 20;

#[derive(Debug, Default)]
pub(super) struct ReaderSignals {
    wake: Notify,
    /// The number of catch-up requests that are complete.
    caught_up: Revision,
}

#[derive(Debug)]
pub(super) struct ReaderState {
    /// True while the reader waits until the queue wants more messages.
    is_idle: bool,
    catch_ups: u64,
    pub(super) running_takes: usize,
    /// The time at which a take last began or ended, or at which the queue was loaded.
    pub(super) last_take: Instant,
    pub(super) has_had_take: bool,
    /// Gaps that no worker has received yet.
    pub(super) gaps: Vec<Gap>,
    /// The outcome of the latest read.
    pub(super) unavailable: Result<Vec<Unavailable>, FetchError>,
}

struct PlannedRead {
    topic: TopicName,
    cursor: Cursor,
    max_records: usize,
    /// The catch-up requests that this read serves, if any.
    catch_up: Option<u64>,
}

/// The result of a read. It is prepared outside the queue's lock, which all takes and answers need.
struct Found {
    messages: Vec<Message>,
    /// Copies of the messages' records for the cache, or none if memory is short.
    records: Vec<Record>,
    gaps: Vec<Gap>,
    unavailable: Vec<Unavailable>,
    cursor: Cursor,
}

impl ReaderState {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            is_idle: false,
            catch_ups: 0,
            running_takes: 0,
            last_take: now,
            has_had_take: false,
            gaps: Vec::new(),
            unavailable: Ok(Vec::new()),
        }
    }

    pub(super) fn has_workers(&self, now: Instant) -> bool {
        self.running_takes > 0 || self.has_had_take && now.since(self.last_take) < WORKER_TIMEOUT
    }

    pub(super) fn add_gaps(&mut self, gaps: impl IntoIterator<Item = Gap>) {
        self.gaps.extend(gaps);
        self.gaps.truncate(GAPS_MAX);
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
            let wait = read.catch_up.map_or(POLL_WAIT, |_| Duration::ZERO);
            let polled = tokio::select! {
                biased;
                polled = self.poll(&read.topic, &read.cursor, None, read.max_records, wait) => polled,
                () = wake, if read.catch_up.is_none() => continue,
            };
            let must_pause = polled.is_err()
                || read.catch_up.is_none()
                    && polled.as_ref().is_ok_and(|it| it.cursor == read.cursor);
            let found = polled.map(|it| self.prepare(it));
            self.update(|state| self.on_read(state, read, found));
            match must_pause {
                true => drop(timeout(RETRY_INTERVAL, self.signals.reader.wake.notified()).await),
                false => tokio::task::yield_now().await,
            }
        }
    }

    /// Waits until the queue has ready messages, or has found that its topic offers none.
    pub(super) async fn catch_up(&self) {
        let request = self.update(|state| {
            state.reader.catch_ups += 1;
            self.interrupt_reader();
            state.reader.catch_ups
        });
        tokio::select! {
            biased;
            () = self.signals.reader.caught_up.reached(request) => {}
            _ = self.signals.stopped.wait() => {}
            () = sleep(CATCH_UP_TIMEOUT) => {}
        }
    }

    /// Ends the reader's long poll, so that it plans its next read afresh.
    pub(super) fn interrupt_reader(&self) {
        self.signals.reader.wake.notify_one();
    }

    pub(super) fn wake_reader(&self, state: &mut HostState) {
        if state.reader.is_idle && self.wanted(state, false) > 0 {
            state.reader.is_idle = false;
            self.interrupt_reader();
        }
    }

    /// Returns the number of records to read. Without workers a queue opens only one, which shows the backlog's age.
    fn wanted(&self, state: &HostState, is_catching_up: bool) -> usize {
        let wanted = state.queue.wanted(is_catching_up).min(self.room(state));
        match is_catching_up || state.reader.has_workers(self.services.node.now()) {
            true => wanted,
            false => wanted.min((state.queue.counts().unfinished() == 0).into()),
        }
    }

    fn plan_read(&self, state: &mut HostState) -> Option<PlannedRead> {
        let topic = state.queue.cursor().topic();
        if self.services.node.catalog().is_deleted(topic) {
            self.handle(state, Input::TopicDeleted(topic));
        }
        let requested = state.reader.catch_ups;
        let catch_up = Some(requested).filter(|it| *it > self.signals.reader.caught_up.get());
        let max_records = self.wanted(state, catch_up.is_some());
        let Some(topic) = state.queue.topic().filter(|_| max_records > 0).cloned() else {
            state.reader.is_idle = true;
            self.end_catch_up(catch_up);
            return None;
        };
        state.reader.is_idle = false;
        let cursor = state.queue.cursor().clone();
        Some(PlannedRead {
            topic,
            cursor,
            max_records,
            catch_up,
        })
    }

    fn prepare(&self, polled: Polled) -> Found {
        let (topic, records) = (polled.cursor.topic(), polled.records.iter());
        Found {
            messages: records.clone().map(|it| message(topic, it)).collect(),
            records: match self.free_bytes() > CACHE_HEADROOM_BYTES {
                true => records.map(|it| detached(&it.record)).collect(),
                false => Vec::new(),
            },
            gaps: polled.gaps,
            unavailable: polled.unavailable,
            cursor: polled.cursor,
        }
    }

    fn on_read(&self, state: &mut HostState, read: PlannedRead, found: Result<Found, FetchError>) {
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
        state.reader.add_gaps(found.gaps);
        for (number, record) in state.queue.next_numbers().zip(found.records) {
            state.cache.insert(number, record);
        }
        let (from, to, messages) = (read.cursor, found.cursor, found.messages);
        let is_at_end = from == to;
        self.handle(state, Input::Found { from, to, messages });
        if is_at_end || state.queue.counts().ready > 0 {
            self.end_catch_up(read.catch_up);
        }
    }

    fn end_catch_up(&self, requests: Option<u64>) {
        if let Some(requests) = requests {
            self.signals.reader.caught_up.raise(requests);
        }
    }
}

pub(super) fn message(topic: TopicId, delivered: &Delivered) -> Message {
    let (index, record) = (delivered.partition, &delivered.record);
    Message {
        partition: PartitionId { topic, index },
        offset: delivered.offset,
        key: record.key.as_deref().map(KeyHash::of),
        bytes: u32::try_from(record.size()).unwrap_or(u32::MAX),
        timestamp: record.timestamp.unwrap_or_default(),
    }
}
