//! The kinds of quotas, and the values that an operator has set.

use core::fmt;

use thiserror::Error;
use wire::codec::{Coded, DecodeError, Format, Reader, Writer};

/// The value that exempts one user from a default quota.
pub const UNLIMITED: u64 = u64::MAX;

/// A kind of per-user limit. Catalogs and backups store a variant by its position, so new variants must be added last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Quota {
    Connections,
    /// Long polls that are waiting for records, and streaming reads.
    Readers,
    /// MQTT sessions that outlive their connections.
    Sessions,
    /// The subscriptions of connected MQTT clients.
    Subscriptions,
    RetainedNames,
    Groups,
    Queues,
    TransactionalIds,
    Topics,
    TransactionTimeoutMs,
    BytesInPerSecond,
    BytesOutPerSecond,
}

/// The quotas of one user, or the defaults.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Quotas([Option<u64>; Quota::COUNT]);

/// The reason why a user is refused more of a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum Shortage {
    #[error(
        "the user has reached its quota of {1} for {0}; an administrator can raise it with `hark quota set`"
    )]
    Quota(Quota, u64),
    #[error(
        "the node's budget for {0} is nearly used up, and the rest is kept for users who hold less; see `hark quota usage`"
    )]
    Budget(Quota),
}

impl Quota {
    pub const COUNT: usize = 12;
    pub const ALL: [Self; Self::COUNT] = [
        Self::Connections,
        Self::Readers,
        Self::Sessions,
        Self::Subscriptions,
        Self::RetainedNames,
        Self::Groups,
        Self::Queues,
        Self::TransactionalIds,
        Self::Topics,
        Self::TransactionTimeoutMs,
        Self::BytesInPerSecond,
        Self::BytesOutPerSecond,
    ];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Connections => "connections",
            Self::Readers => "readers",
            Self::Sessions => "sessions",
            Self::Subscriptions => "subscriptions",
            Self::RetainedNames => "retained_names",
            Self::Groups => "groups",
            Self::Queues => "queues",
            Self::TransactionalIds => "transactional_ids",
            Self::Topics => "topics",
            Self::TransactionTimeoutMs => "transaction_timeout_ms",
            Self::BytesInPerSecond => "bytes_in_per_second",
            Self::BytesOutPerSecond => "bytes_out_per_second",
        }
    }

    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.name() == name)
    }

    /// Returns the smallest valid value. Most counts may be zero, but no value may lock an administrator out.
    pub const fn minimum(self) -> u64 {
        match self {
            Self::BytesInPerSecond | Self::BytesOutPerSecond => 1024,
            Self::Connections | Self::TransactionTimeoutMs => 1,
            _ => 0,
        }
    }

    /// Returns this quota's element of an array that has one element per quota.
    #[expect(
        clippy::indexing_slicing,
        reason = "the array has an element for each variant"
    )]
    pub(crate) const fn of<T>(self, all: &[T; Self::COUNT]) -> &T {
        &all[self as usize]
    }
}

impl fmt::Display for Quota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl Quotas {
    pub const fn get(&self, quota: Quota) -> Option<u64> {
        *quota.of(&self.0)
    }

    pub fn set(&mut self, quota: Quota, value: Option<u64>) {
        if let Some(slot) = self.0.get_mut(quota as usize) {
            *slot = value;
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = (Quota, u64)> {
        let all = Quota::ALL.into_iter().zip(self.0);
        all.filter_map(|(quota, value)| Some((quota, value?)))
    }

    pub fn is_empty(&self) -> bool {
        self.iter().next().is_none()
    }

    /// Fills in the unset values from `defaults`.
    #[must_use]
    pub fn or(&self, defaults: &Self) -> Self {
        Self(Quota::ALL.map(|it| self.get(it).or_else(|| defaults.get(it))))
    }
}

impl<F: Format> Coded<F> for Quota {
    fn write(&self, to: &mut Writer<F>) {
        to.u8(*self as u8);
    }

    fn read(from: &mut Reader<'_, F>) -> Result<Self, DecodeError> {
        let tag = from.u8()?;
        let quota = Self::ALL.get(usize::from(tag)).copied();
        quota.ok_or_else(|| from.unknown("Quota", tag))
    }
}

/// Encoded as a list of (quota, value) pairs, sorted by quota.
impl<F: Format> Coded<F> for Quotas {
    fn write(&self, to: &mut Writer<F>) {
        to.put(&alloc::vec::Vec::from_iter(self.iter()));
    }

    fn read(from: &mut Reader<'_, F>) -> Result<Self, DecodeError> {
        let values: alloc::vec::Vec<(Quota, u64)> = from.get()?;
        let is_valid = values.is_sorted_by(|a, b| a.0 < b.0)
            && (values.iter()).all(|(quota, value)| *value >= quota.minimum());
        from.check(is_valid, "quotas")?;
        let mut quotas = Self::default();
        for (quota, value) in values {
            quotas.set(quota, Some(value));
        }
        Ok(quotas)
    }
}
