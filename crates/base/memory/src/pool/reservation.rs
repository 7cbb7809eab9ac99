//! Reserved memory, which counts towards its pool and its user until it is dropped.

use std::sync::atomic::Ordering::Relaxed;

use super::Pool;

/// A memory reservation, released on drop. The default is empty.
#[derive(Debug, Default)]
pub struct Reservation {
    pool: Option<Pool>,
    bytes: usize,
}

impl Reservation {
    /// Creates a reservation of bytes that are already counted in the pool's total, and charges them to the handle's
    /// user.
    pub(super) fn new(pool: &Pool, bytes: usize) -> Self {
        pool.add_held(bytes);
        Self {
            pool: Some(pool.clone()),
            bytes,
        }
    }

    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Merges a reservation from the same pool. Its bytes pass to this reservation's user.
    pub fn add(&mut self, mut more: Self) {
        let bytes = std::mem::take(&mut more.bytes);
        match (&self.pool, &more.pool) {
            _ if self.bytes == 0 => self.pool = more.pool.take(),
            (Some(own), Some(other)) if own.id() != other.id() => {
                other.add_held(bytes.wrapping_neg());
                own.add_held(bytes);
            }
            _ => {}
        }
        self.bytes += bytes;
    }

    #[must_use]
    pub fn split(&mut self, bytes: usize) -> Self {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        Self {
            pool: self.pool.clone(),
            bytes,
        }
    }

    pub fn shrink_to(&mut self, bytes: usize) {
        drop(self.split(self.bytes.saturating_sub(bytes)));
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if let Some(pool) = &self.pool
            && self.bytes > 0
        {
            pool.0.pool.bytes.fetch_sub(self.bytes, Relaxed);
            pool.add_held(self.bytes.wrapping_neg());
            pool.wake_waiters();
        }
    }
}
