//! A watch channel that wakes receivers in creation order.
//!
//! tokio's channel wakes them in a random order that cannot be seeded, which would make simulations nondeterministic.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use openraft::async_runtime::watch::{RecvError, SendError};
use openraft::async_runtime::{self, WatchReceiver, WatchSender};
use openraft::{OptionalSend, OptionalSync};
use parking_lot::{Mutex, RecursiveRwLock, RecursiveRwLockReadGuard};
use sorted::SortedMap;

#[derive(Debug)]
pub(crate) struct Watch;

#[derive(Debug)]
pub(crate) struct Sender<T>(Arc<Channel<T>>);

#[derive(Debug)]
pub(crate) struct Receiver<T> {
    shared: Arc<Channel<T>>,
    id: u64,
    seen: u64,
}

#[derive(Debug)]
struct Channel<T> {
    value: RecursiveRwLock<T>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    version: u64,
    senders: usize,
    receivers: usize,
    next_id: u64,
    /// The wakers of the waiting receivers, by receiver id.
    waiting: SortedMap<u64, Waker>,
}

impl<T> Sender<T> {
    pub(crate) fn new(value: T) -> Self {
        let state = State {
            version: 0,
            senders: 1,
            receivers: 0,
            next_id: 0,
            waiting: SortedMap::new(),
        };
        Self(Arc::new(Channel {
            value: RecursiveRwLock::new(value),
            state: Mutex::new(state),
        }))
    }

    pub(crate) fn borrow(&self) -> RecursiveRwLockReadGuard<'_, T> {
        self.0.value.read()
    }

    /// Replaces the value, even if there are no receivers.
    pub(crate) fn send_replace(&self, value: T) {
        *self.0.value.write() = value;
        self.0.notify();
    }

    pub(crate) fn subscribe(&self) -> Receiver<T> {
        Receiver::new(self.0.clone())
    }
}

impl async_runtime::Watch for Watch {
    type Sender<T: OptionalSend + OptionalSync> = Sender<T>;
    type Receiver<T: OptionalSend + OptionalSync> = Receiver<T>;
    type Ref<'a, T: OptionalSend + 'a> = RecursiveRwLockReadGuard<'a, T>;

    fn channel<T: OptionalSend + OptionalSync>(init: T) -> (Sender<T>, Receiver<T>) {
        let sender = Sender::new(init);
        let receiver = sender.subscribe();
        (sender, receiver)
    }
}

impl<T: OptionalSend + OptionalSync> WatchSender<Watch, T> for Sender<T> {
    fn send(&self, value: T) -> Result<(), SendError<T>> {
        if self.0.state.lock().receivers == 0 {
            return Err(SendError(value));
        }
        self.send_replace(value);
        Ok(())
    }

    fn send_if_modified<F>(&self, modify: F) -> bool
    where
        F: FnOnce(&mut T) -> bool,
    {
        let modified = modify(&mut self.0.value.write());
        if modified {
            self.0.notify();
        }
        modified
    }

    fn borrow_watched(&self) -> RecursiveRwLockReadGuard<'_, T> {
        self.borrow()
    }

    fn subscribe(&self) -> Receiver<T> {
        self.subscribe()
    }
}

impl<T: OptionalSend + OptionalSync> WatchReceiver<Watch, T> for Receiver<T> {
    async fn changed(&mut self) -> Result<(), RecvError> {
        poll_fn(|context| self.poll_changed(context)).await
    }

    fn borrow_watched(&self) -> RecursiveRwLockReadGuard<'_, T> {
        self.shared.value.read()
    }

    fn borrow_and_update(&mut self) -> RecursiveRwLockReadGuard<'_, T> {
        // Read the version before the value, so that a concurrent update is seen twice instead of being missed.
        self.seen = self.shared.state.lock().version;
        self.shared.value.read()
    }
}

impl<T> Channel<T> {
    fn notify(&self) {
        let waiting = {
            let mut state = self.state.lock();
            state.version += 1;
            std::mem::take(&mut state.waiting)
        };
        waiting.into_values().for_each(Waker::wake);
    }
}

impl<T> Receiver<T> {
    fn new(shared: Arc<Channel<T>>) -> Self {
        let mut state = shared.state.lock();
        state.receivers += 1;
        state.next_id += 1;
        let id = state.next_id;
        let seen = state.version;
        drop(state);
        Self { shared, id, seen }
    }

    pub(crate) async fn wait_for(&mut self, is_it: impl Fn(&T) -> bool) -> Result<(), RecvError> {
        loop {
            self.seen = self.shared.state.lock().version;
            if is_it(&self.shared.value.read()) {
                return Ok(());
            }
            poll_fn(|context| self.poll_changed(context)).await?;
        }
    }

    fn poll_changed(&mut self, context: &Context<'_>) -> Poll<Result<(), RecvError>> {
        let mut state = self.shared.state.lock();
        if state.version != self.seen {
            self.seen = state.version;
            return Poll::Ready(Ok(()));
        }
        if state.senders == 0 {
            return Poll::Ready(Err(RecvError(())));
        }
        state.waiting.insert(self.id, context.waker().clone());
        Poll::Pending
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        self.0.state.lock().senders += 1;
        Self(self.0.clone())
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        let waiting = {
            let mut state = self.0.state.lock();
            state.senders -= 1;
            if state.senders > 0 {
                return;
            }
            std::mem::take(&mut state.waiting)
        };
        waiting.into_values().for_each(Waker::wake);
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        let mut clone = Self::new(self.shared.clone());
        clone.seen = self.seen;
        clone
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        let mut state = self.shared.state.lock();
        state.receivers -= 1;
        state.waiting.remove(&self.id);
    }
}
