//! An open message, and its delivery status.

use alloc::sync::Arc;
use core::num::NonZeroU64;
use core::time::Duration;

use model::{Offset, PartitionId, Timestamp, mix};

use crate::ShareGateway;

/// The reference counts of an `Arc`, and the allocator's overhead.
const ARC_BYTES: usize = 32;

/// A message's sequence number, assigned in the order in which the queue opened the messages.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct MessageNumber(pub u64);

/// The hash of a message's key. It is stored, so the hash function must never change. A collision is harmless: the
/// messages of the two keys merely wait for each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyHash(pub(crate) NonZeroU64);

/// The location of a record, with the few facts about it that scheduling needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Message {
    pub partition: PartitionId,
    pub offset: Offset,
    pub key: Option<KeyHash>,
    pub bytes: u32,
    pub timestamp: Timestamp,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum MessageState {
    #[default]
    Ready,
    /// Held back until the earlier messages with the same key are done or have failed.
    Blocked,
    Leased,
    /// In the delay before a retry.
    Waiting,
    Failed,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Status {
    pub(crate) state: MessageState,
    pub(crate) attempts: u32,
    /// The serial of the latest lease (see `Lease::serial`), or 0 if the message was never delivered.
    pub(crate) serial: u32,
    /// The full duration of the current lease or retry delay. In a stored record, a retry delay has only its remaining time.
    pub(crate) period_ms: u32,
    /// The worker and the take request that got the latest lease.
    pub(crate) holder: Option<Arc<Holder>>,
    /// True if the latest lease ended without an answer from the worker.
    pub(crate) has_expired: bool,
    /// The reason for the latest failed attempt.
    pub(crate) reason: Option<Arc<str>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Holder {
    pub(crate) consumer: Arc<str>,
    /// The sum of the take's id and its retry count. A retried take thus finds the leases of its earlier attempts in a
    /// range that starts at its id.
    pub(crate) take: u64,
    pub(crate) gateway: Option<ShareGateway>,
    /// The user that holds the lease. It is not encoded: the host stores it [beside the
    /// record](crate::Record::lease_users).
    pub(crate) user: Option<Arc<str>>,
}

impl MessageNumber {
    #[must_use]
    #[inline]
    pub const fn after(self, count: usize) -> Self {
        Self(self.0.saturating_add(count as u64))
    }

    /// Returns the distance from `earlier` to this number, or 0 if `earlier` is not lower.
    pub(crate) fn since(self, earlier: Self) -> usize {
        usize::try_from(self.0.saturating_sub(earlier.0)).unwrap_or(usize::MAX)
    }
}

impl KeyHash {
    pub fn of(key: &[u8]) -> Self {
        let word = |chunk: &[u8]| chunk.iter().fold(0, |it, byte| it << 8 | u64::from(*byte));
        let hash = key
            .chunks(8)
            .fold(mix(key.len() as u64), |hash, chunk| mix(hash ^ word(chunk)));
        Self(NonZeroU64::new(hash).unwrap_or(NonZeroU64::MIN))
    }
}

impl MessageState {
    pub const ALL: [Self; 5] = [
        Self::Ready,
        Self::Blocked,
        Self::Leased,
        Self::Waiting,
        Self::Failed,
    ];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::Blocked => "blocked",
            Self::Leased => "leased",
            Self::Waiting => "waiting",
            Self::Failed => "failed",
        }
    }
}

impl Status {
    /// Returns the heap memory of the holder and the reason. Messages may share them, so a sum is an upper bound.
    pub(crate) fn heap_bytes(&self) -> usize {
        let holder = |it: &Holder| 2 * ARC_BYTES + size_of::<Holder>() + it.consumer.len();
        let reason = |it: &str| ARC_BYTES + it.len();
        self.holder.as_deref().map_or(0, holder) + self.reason.as_deref().map_or(0, reason)
    }

    pub(crate) fn take(&self) -> u64 {
        self.holder.as_ref().map_or(0, |it| it.take)
    }

    pub(crate) fn gateway(&self) -> Option<ShareGateway> {
        self.holder.as_ref()?.gateway
    }

    pub(crate) fn with_gateway(mut self, gateway: Option<ShareGateway>) -> Self {
        if let Some(holder) = &mut self.holder {
            Arc::make_mut(holder).gateway = gateway;
        }
        self
    }

    pub(crate) fn user(&self) -> Option<&Arc<str>> {
        self.holder.as_ref()?.user.as_ref()
    }

    pub(crate) fn set_user(&mut self, user: Option<Arc<str>>) {
        if let Some(holder) = &mut self.holder {
            Arc::make_mut(holder).user = user;
        }
    }

    pub(crate) fn period(&self) -> Duration {
        Duration::from_millis(self.period_ms.into())
    }

    pub(crate) fn set_period(&mut self, period: Duration) {
        self.period_ms = u32::try_from(period.as_millis()).unwrap_or(u32::MAX);
    }
}
