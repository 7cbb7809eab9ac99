//! The readers that wait in a topic. A new batch wakes only those that read its partition.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use model::PartitionIndex;
use parking_lot::Mutex;
use sorted::SortedMap;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;
use tokio::task::yield_now;

use crate::node::counts::NodeCounters;
use crate::revision::RevisionCounter;

/// The maximum number of waiters that the notifying thread wakes itself. Larger numbers are woken by a task, so that
/// the store's thread is not delayed.
const WAKE_INLINE_MAX: usize = 8;
/// The number of waiters that the task wakes before it yields. Each waiter has a response to write, and a publisher
/// must not queue behind ten thousand of them.
const WAKE_AT_ONCE: usize = 32;

#[derive(Debug)]
pub struct Waiters {
    /// Counts every change of the topic and of its replicas, for tasks that wait for something other than records.
    pub changes: RevisionCounter,
    state: Mutex<State>,
    waiting: AtomicUsize,
    counts: Arc<NodeCounters>,
    runtime: Handle,
}

/// A registered reader. It misses no notification until it is dropped.
#[derive(Debug)]
pub struct Waiter {
    /// The `Waiters` of each topic that the reader waits in, with the reader's id there.
    registered: Vec<(Arc<Waiters>, u64)>,
    events: Vec<Event>,
    signal: Arc<Notify>,
}

#[derive(Debug, Default)]
struct State {
    next_id: u64,
    signals: SortedMap<(Event, u64), Arc<Notify>>,
    /// The events that the wake-up task has yet to deliver, or `None` while no such task runs. Each event maps to the
    /// value of `next_id` when it occurred, and is delivered only to waiters with lower ids.
    due: Option<SortedMap<Event, u64>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Topic,
    AnyPartition,
    Partition(PartitionIndex),
}

impl Waiters {
    pub fn new(runtime: Handle, counts: Arc<NodeCounters>) -> Self {
        Self {
            changes: RevisionCounter::default(),
            state: Mutex::default(),
            waiting: AtomicUsize::new(0),
            counts,
            runtime,
        }
    }

    /// Returns true if no reader is waiting. If the caller has just made a record visible, a result of true guarantees
    /// that no waiter has missed that record.
    pub fn is_empty(&self) -> bool {
        self.waiting.load(Ordering::SeqCst) == 0
    }

    /// Registers a reader of these partitions. The reader must check for records again before it sleeps.
    pub fn wait_for(
        self: &Arc<Self>,
        partitions: impl IntoIterator<Item = PartitionIndex>,
    ) -> Waiter {
        let events = partitions.into_iter().map(Event::Partition);
        Waiter::register([self], events.chain([Event::Topic]).collect())
    }

    pub fn notify(self: &Arc<Self>, partition: PartitionIndex) {
        self.deliver(&[Event::AnyPartition, Event::Partition(partition)]);
    }

    /// Wakes all readers, because the topic itself has changed.
    pub fn notify_all(self: &Arc<Self>) {
        self.deliver(&[Event::Topic]);
    }

    /// Adds a reader's signal for these events, and returns the reader's id.
    fn add_signal(&self, events: &[Event], signal: &Arc<Notify>) -> u64 {
        self.waiting.fetch_add(1, Ordering::SeqCst);
        let mut state = self.state.lock();
        let id = state.next_id;
        state.next_id += 1;
        for event in events {
            state.signals.insert((*event, id), Arc::clone(signal));
        }
        id
    }

    fn remove_signal(&self, events: &[Event], id: u64) {
        self.waiting.fetch_sub(1, Ordering::SeqCst);
        let mut state = self.state.lock();
        for event in events {
            state.signals.remove(&(*event, id));
        }
    }

    fn deliver(self: &Arc<Self>, events: &[Event]) {
        self.changes.advance();
        if self.is_empty() {
            return;
        }
        let mut state = self.state.lock();
        let below = state.next_id;
        let signals = events.iter().flat_map(|it| state.signals_of(*it, 0..below));
        let signals: Vec<_> = signals.take(WAKE_INLINE_MAX + 1).collect();
        if signals.len() <= WAKE_INLINE_MAX {
            drop(state);
            return signals.iter().for_each(|(_, it)| it.notify_one());
        }
        let has_task = state.due.is_some();
        let due = state.due.get_or_insert_default();
        due.extend(events.iter().map(|event| (*event, below)));
        drop(state);
        if !has_task {
            self.runtime.spawn(Arc::clone(self).deliver_due());
        }
    }

    async fn deliver_due(self: Arc<Self>) {
        while let Some(due) = self.take_due() {
            for (event, below) in due {
                let mut next = 0;
                while let Some(last) = self.wake_some(event, next..below) {
                    next = last + 1;
                    yield_now().await;
                }
            }
        }
    }

    fn take_due(&self) -> Option<SortedMap<Event, u64>> {
        let mut state = self.state.lock();
        state.due.take_if(|due| due.is_empty());
        state.due.as_mut().map(std::mem::take)
    }

    /// Wakes up to [`WAKE_AT_ONCE`] of the waiters for `event` whose ids are in `ids`. Returns the id of the last one
    /// woken.
    fn wake_some(&self, event: Event, ids: Range<u64>) -> Option<u64> {
        let state = self.state.lock();
        let signals: Vec<_> = state.signals_of(event, ids).take(WAKE_AT_ONCE).collect();
        drop(state);
        signals.iter().for_each(|(_, it)| it.notify_one());
        signals.last().map(|(id, _)| *id)
    }
}

impl State {
    fn signals_of(
        &self,
        event: Event,
        ids: Range<u64>,
    ) -> impl Iterator<Item = (u64, Arc<Notify>)> {
        let signals = self.signals.range((event, ids.start)..(event, ids.end));
        signals.map(|((_, id), signal)| (*id, Arc::clone(signal)))
    }
}

impl Waiter {
    /// Registers a reader that any batch or change in its topics wakes. It must check for records again before it sleeps.
    pub fn in_topics<'a>(topics: impl IntoIterator<Item = &'a Arc<Waiters>>) -> Self {
        Self::register(topics, vec![Event::AnyPartition, Event::Topic])
    }

    fn register<'a>(
        topics: impl IntoIterator<Item = &'a Arc<Waiters>>,
        events: Vec<Event>,
    ) -> Self {
        let signal = Arc::new(Notify::new());
        let add = |it: &Arc<Waiters>| (Arc::clone(it), it.add_signal(&events, &signal));
        let registered = Vec::from_iter(topics.into_iter().map(add));
        registered
            .first()
            .inspect(|(it, _)| it.counts.polls_waiting.add(1));
        Self {
            registered,
            events,
            signal,
        }
    }

    /// Completes once a notification has arrived since the previous wait completed.
    pub fn notified(&self) -> Notified<'_> {
        self.signal.notified()
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.registered
            .first()
            .inspect(|(it, _)| it.counts.polls_waiting.subtract(1));
        for (waiters, id) in &self.registered {
            waiters.remove_signal(&self.events, *id);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc;
    use tokio::task::JoinSet;

    use super::*;

    const FOLLOWERS: usize = 1000;

    fn woken(woken: &AtomicUsize) -> usize {
        woken.load(Ordering::SeqCst)
    }

    /// A publish passes through several tasks, and queues behind the woken readers at each step.
    #[tokio::test(start_paused = true)]
    async fn other_tasks_run_while_a_thousand_readers_are_woken() {
        let waiters = Arc::new(Waiters::new(Handle::current(), Arc::default()));
        let count = Arc::new(AtomicUsize::new(0));
        let mut followers = JoinSet::new();
        for _ in 0..FOLLOWERS {
            let waiters = Arc::clone(&waiters);
            let count = Arc::clone(&count);
            followers.spawn(async move {
                Waiter::in_topics([&waiters]).notified().await;
                count.fetch_add(1, Ordering::SeqCst);
            });
        }
        while waiters.waiting.load(Ordering::SeqCst) < FOLLOWERS {
            yield_now().await;
        }
        let (first, mut inbox) = mpsc::channel(1);
        for _ in 0..4 {
            let (next, next_inbox) = mpsc::channel(1);
            let mut inbox = std::mem::replace(&mut inbox, next_inbox);
            tokio::spawn(async move {
                inbox.recv().await;
                next.send(()).await
            });
        }
        waiters.notify(PartitionIndex(0));
        while woken(&count) == 0 {
            yield_now().await;
        }
        first.send(()).await.unwrap();
        inbox.recv().await;
        let before = woken(&count);
        assert!(before < FOLLOWERS / 2, "{before} were woken before");
        while followers.join_next().await.is_some() {}
        assert_eq!(woken(&count), FOLLOWERS);
    }

    /// Notifications that arrive while the task is waking readers still reach every reader.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn notifications_during_a_wake_up_reach_every_reader() {
        let waiters = Arc::new(Waiters::new(Handle::current(), Arc::default()));
        let sent = Arc::new(AtomicUsize::new(0));
        let mut followers = JoinSet::new();
        for _ in 0..100 {
            let waiters = Arc::clone(&waiters);
            let sent = Arc::clone(&sent);
            followers.spawn(async move {
                loop {
                    let waiter = waiters.wait_for([PartitionIndex(0)]);
                    if sent.load(Ordering::SeqCst) == 500 {
                        return;
                    }
                    waiter.notified().await;
                }
            });
        }
        for _ in 0..500 {
            sent.fetch_add(1, Ordering::SeqCst);
            waiters.notify(PartitionIndex(0));
            yield_now().await;
        }
        let all = async { while followers.join_next().await.is_some() {} };
        let in_time = tokio::time::timeout(std::time::Duration::from_secs(20), all);
        in_time.await.unwrap();
    }
}
