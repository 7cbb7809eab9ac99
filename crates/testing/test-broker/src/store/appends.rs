//! The appends of a [`FaultyStore`]. They go straight to the engine unless a fault is active or earlier ones are queued.

use std::collections::VecDeque;
use std::sync::{Arc, Weak, mpsc};
use std::{fmt, mem, thread};

use model::PartitionId;
use parking_lot::{Condvar, Mutex, MutexGuard};
use seglog::{AppendDone, AppendError, Appender, Health, Store};
use tokio::runtime::Handle;
use wire::Batch;

use super::FaultyStore;
use crate::clock::ClockGuard;

pub(super) struct AppendQueue {
    engine: Arc<dyn Store>,
    runtime: Handle,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    queue: VecDeque<(PartitionId, Batch, AppendDone)>,
    is_held: bool,
    /// The number of appends that may complete although they are held.
    passes: usize,
    failure: Option<AppendError>,
    /// True while a thread completes queued appends.
    is_draining: bool,
    /// True while the callbacks of failed appends run. A store refuses new appends during that time.
    is_failing: bool,
    /// The guard that all direct appends in flight share.
    in_flight: Weak<ClockGuard>,
}

impl<S: Store> FaultyStore<S> {
    /// Queues all further appends. Time passes while they wait.
    pub fn hold(&self) {
        self.appends.state.lock().is_held = true;
    }

    pub fn release(&self) {
        let mut state = self.appends.state.lock();
        state.is_held = false;
        self.appends.start_draining(&mut state);
    }

    /// Releases the held appends, and waits for them.
    pub(super) fn finish_appends(&self) {
        self.appends.change(|state| state.is_held = false);
    }

    /// Completes the next `count` held appends, and waits for them.
    pub fn let_through(&self, count: usize) {
        self.appends.change(|state| state.passes = count);
    }

    /// Fails queued and further appends through their callbacks. `None` ends that.
    pub fn fail_with(&self, failure: Option<AppendError>) {
        self.appends.change(|state| state.failure = failure);
    }

    pub fn queued(&self) -> usize {
        self.appends.state.lock().queue.len()
    }
}

impl<S: Store> Appender for FaultyStore<S> {
    fn append(&self, id: PartitionId, batch: Batch, done: AppendDone) -> Result<(), AppendError> {
        let mut state = self.appends.state.lock();
        match &*self.health.lock() {
            _ if state.is_failing => return Err(AppendError::Full),
            Health::Full if state.failure.is_none() => return Err(AppendError::Full),
            Health::Failed(why) => return Err(AppendError::Stopped(why.clone())),
            _ => {}
        }
        if state.is_held || state.is_draining || state.failure.is_some() {
            state.queue.push_back((id, batch, done));
            self.appends.start_draining(&mut state);
            return Ok(());
        }
        let runtime = self.appends.runtime.clone();
        let shared = state.in_flight.upgrade();
        let guard = shared.unwrap_or_else(|| Arc::new(ClockGuard::new(&runtime)));
        state.in_flight = Arc::downgrade(&guard);
        drop(state);
        let done = move |result| {
            // Outside the runtime, tokio's `Instant` reads the real clock.
            let _context = runtime.enter();
            done(result);
            drop(guard);
        };
        self.engine.append(id, batch, Box::new(done))
    }
}

impl AppendQueue {
    pub(super) fn new(engine: Arc<dyn Store>) -> Arc<Self> {
        Arc::new(Self {
            engine,
            runtime: Handle::current(),
            state: Mutex::default(),
            changed: Condvar::new(),
        })
    }

    /// Changes the faults, and waits until the appends that are queued now have completed or are held.
    fn change(self: &Arc<Self>, change: impl FnOnce(&mut State)) {
        let mut state = self.state.lock();
        change(&mut state);
        self.start_draining(&mut state);
        self.changed.wait_while(&mut state, |it| it.is_draining);
    }

    fn start_draining(self: &Arc<Self>, state: &mut State) {
        if state.has_work() && !mem::replace(&mut state.is_draining, true) {
            let this = Arc::clone(self);
            let guard = ClockGuard::new(&self.runtime);
            thread::spawn(move || {
                this.drain();
                drop(guard);
            });
        }
    }

    /// Completes queued appends in order, after the direct ones. Calls `done` without the lock.
    fn drain(&self) {
        let _context = self.runtime.enter();
        while self.state.lock().in_flight.strong_count() > 0 {
            thread::yield_now();
        }
        let mut state = self.state.lock();
        while state.has_work() {
            if let Some(error) = state.failure.clone() {
                let failed = mem::take(&mut state.queue);
                state.is_failing = true;
                MutexGuard::unlocked(&mut state, || {
                    for (_, _, done) in failed {
                        done(Err(error.clone()));
                    }
                });
                state.is_failing = false;
            } else if let Some((id, batch, done)) = state.queue.pop_front() {
                state.passes = state.passes.saturating_sub(1);
                MutexGuard::unlocked(&mut state, || done(self.append_and_wait(id, batch)));
            }
        }
        state.is_draining = false;
        self.changed.notify_all();
    }

    fn append_and_wait(&self, id: PartitionId, batch: Batch) -> Result<(), AppendError> {
        let (sender, result) = mpsc::channel();
        let done = move |result| sender.send(result).unwrap();
        self.engine.append(id, batch, Box::new(done))?;
        result.recv().unwrap()
    }
}

impl State {
    fn has_work(&self) -> bool {
        !self.queue.is_empty() && (!self.is_held || self.passes > 0 || self.failure.is_some())
    }
}

impl fmt::Debug for AppendQueue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AppendQueue").finish_non_exhaustive()
    }
}
