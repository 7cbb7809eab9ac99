//! The `--count` limit, shared by all topics.

use std::cell::Cell;

use tokio::sync::Notify;

/// The remaining number of messages. The quota is used up when it reaches zero or the command aborts.
#[derive(Debug)]
pub struct Quota {
    left: Cell<Option<u64>>,
    is_given_up: Cell<bool>,
    ended: Notify,
}

impl Quota {
    pub const fn new(count: Option<u64>) -> Self {
        Self {
            left: Cell::new(count),
            is_given_up: Cell::new(false),
            ended: Notify::const_new(),
        }
    }

    /// Returns the number of messages still expected, or `None` if `--count` is not given or is already reached.
    pub fn left(&self) -> Option<u64> {
        self.left.get().filter(|left| *left > 0)
    }

    pub fn is_reached(&self) -> bool {
        self.left.get() == Some(0)
    }

    pub fn is_given_up(&self) -> bool {
        self.is_given_up.get()
    }

    pub fn is_used_up(&self) -> bool {
        self.is_reached() || self.is_given_up.get()
    }

    pub fn count_one(&self) {
        self.left.update(|it| it.map(|left| left.saturating_sub(1)));
        if self.is_used_up() {
            self.ended.notify_waiters();
        }
    }

    pub fn give_up(&self) {
        self.is_given_up.set(true);
        self.ended.notify_waiters();
    }

    pub async fn until_used_up(&self) {
        if !self.is_used_up() {
            self.ended.notified().await;
        }
    }

    /// Awaits a future. Returns `None` if the quota is used up first.
    pub async fn unless_used_up<T>(&self, waiting: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.until_used_up() => None,
            came = waiting => Some(came),
        }
    }
}
