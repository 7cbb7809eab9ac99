//! How many messages are still wanted, of all topics together.

use std::cell::Cell;
use std::pin::pin;

use tokio::sync::Notify;

/// It is used up when `--count` messages have come, or when the command gives up.
#[derive(Debug)]
pub(super) struct Quota {
    left: Cell<Option<u64>>,
    is_given_up: Cell<bool>,
    ended: Notify,
}

impl Quota {
    pub(super) const fn new(count: Option<u64>) -> Self {
        Self {
            left: Cell::new(count),
            is_given_up: Cell::new(false),
            ended: Notify::const_new(),
        }
    }

    /// How many messages are still wanted; `None` without a count, or when all have come.
    pub(super) fn left(&self) -> Option<u64> {
        self.left.get().filter(|left| *left > 0)
    }

    /// Whether all messages that were wanted have come.
    pub(super) fn is_reached(&self) -> bool {
        self.left.get() == Some(0)
    }

    pub(super) fn is_given_up(&self) -> bool {
        self.is_given_up.get()
    }

    pub(super) fn is_used_up(&self) -> bool {
        self.is_reached() || self.is_given_up.get()
    }

    pub(super) fn count_one(&self) {
        self.left.update(|it| it.map(|left| left.saturating_sub(1)));
        if self.is_used_up() {
            self.ended.notify_waiters();
        }
    }

    /// Nothing more is wanted of any topic.
    pub(super) fn give_up(&self) {
        self.is_given_up.set(true);
        self.ended.notify_waiters();
    }

    /// Waits for something, unless nothing more is wanted meanwhile.
    pub(super) async fn unless_used_up<T>(&self, waiting: impl Future<Output = T>) -> Option<T> {
        let ended = pin!(self.ended.notified());
        if self.is_used_up() {
            return None;
        }
        tokio::select! {
            biased;
            () = ended => None,
            came = waiting => Some(came),
        }
    }
}
