//! The state of one transactional id.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::str::FromStr;
use core::time::Duration;

use model::{PartitionId, PartitionIndex, ProducerEpoch, ProducerId, Timestamp};
use thiserror::Error;
use wire::transaction::{Outcome, Serial};

use crate::limits::ID_BYTES_MAX;

/// The number of coordinators in a cluster.
pub const COORDINATORS: u32 = 32;

/// The prefix of a single request's id. The user and the client's request id follow it. No producer's transactional id
/// begins with this character.
const REQUEST_MARK: char = '\0';

/// The name that a producer keeps across restarts, or the id of a single request.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TransactionalId(pub(crate) Arc<str>);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error(
    "a transactional id has 1 to {ID_BYTES_MAX} bytes (the limit is fixed), does not begin with a zero byte, and contains no token or secret key"
)]
pub struct InvalidId;

/// The producer id and epoch of one incarnation of a transactional id. Each incarnation fences the earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Producer {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TransactionalIdState {
    pub producer: Producer,
    /// The id and epoch that the same client had before the last epoch bump. They are kept because the client may not
    /// have learned of the bump yet. `None` if no client may continue from an earlier epoch.
    pub previous: Option<Producer>,
    pub timeout: Duration,
    /// The number of the latest transaction.
    pub serial: Serial,
    pub phase: Phase,
    /// The start of the latest transaction, for display only.
    pub started: Timestamp,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// The producer has not begun a transaction.
    Empty,
    Open,
    /// The outcome is decided, and some participants may lack their markers.
    Ending(Outcome),
    Ended(Outcome),
}

/// A client's request that runs a whole transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SingleRequestTransaction {
    pub digest: [u8; 16],
    pub attempt: u64,
    /// The encoded receipts, which a retry of the request receives. Opaque to the coordinator, and empty until the
    /// commit.
    pub receipts: Vec<u8>,
}

/// A log, group or queue in a transaction, with the producer id under which it stores the transaction's data.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Participant {
    pub target: ParticipantTarget,
    pub producer: ProducerId,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum ParticipantTarget {
    Log(PartitionId),
    Group(Arc<str>),
}

/// Returns the coordinator of a transactional producer, which is encoded in the low bits of the producer id.
pub const fn coordinator_of(producer: ProducerId) -> PartitionIndex {
    PartitionIndex((producer.0 % COORDINATORS as u64) as u32)
}

/// Returns `id` with its low bits replaced, so that it maps to `coordinator`.
pub const fn routed_like(id: ProducerId, coordinator: PartitionIndex) -> ProducerId {
    ProducerId(id.0 - id.0 % COORDINATORS as u64 + coordinator.0 as u64)
}

impl TransactionalId {
    /// Returns the transactional id for a single request. Each user has a separate namespace of ids, and clients
    /// without a login share another.
    pub fn of_request(user: Option<&str>, id: &str) -> Result<Self, InvalidId> {
        let user = user.unwrap_or_default();
        let id = id.parse::<Self>()?;
        Ok(Self(
            alloc::format!("{REQUEST_MARK}{user}{REQUEST_MARK}{id}").into(),
        ))
    }

    pub fn is_of_request(&self) -> bool {
        self.0.starts_with(REQUEST_MARK)
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for TransactionalId {
    type Err = InvalidId;

    fn from_str(text: &str) -> Result<Self, InvalidId> {
        let is_valid = (1..=ID_BYTES_MAX).contains(&text.len()) && !text.starts_with(REQUEST_MARK);
        is_valid.then(|| Self(text.into())).ok_or(InvalidId)
    }
}

impl fmt::Display for TransactionalId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self
            .0
            .strip_prefix(REQUEST_MARK)
            .and_then(|it| it.split_once(REQUEST_MARK))
        {
            Some(("", id)) => write!(f, "request {id}"),
            Some((user, id)) => write!(f, "request {id} of {user}"),
            None => f.write_str(&self.0),
        }
    }
}

impl Phase {
    /// Returns true if the transaction has participants that wait for its outcome.
    pub const fn is_unfinished(self) -> bool {
        matches!(self, Self::Open | Self::Ending(_))
    }

    pub const fn outcome(self) -> Option<Outcome> {
        match self {
            Self::Ending(outcome) | Self::Ended(outcome) => Some(outcome),
            Self::Empty | Self::Open => None,
        }
    }

    /// Returns Kafka's name of the phase.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Open => "Ongoing",
            Self::Ending(Outcome::Commit) => "PrepareCommit",
            Self::Ending(Outcome::Abort) => "PrepareAbort",
            Self::Ended(Outcome::Commit) => "CompleteCommit",
            Self::Ended(Outcome::Abort) => "CompleteAbort",
        }
    }
}

impl SingleRequestTransaction {
    pub(crate) const fn bytes(&self) -> usize {
        2 * size_of::<Self>() + self.receipts.len()
    }
}

impl Participant {
    /// Estimates the participant's memory, assuming that the set that holds it uses half of its allocated capacity.
    pub(crate) fn bytes(&self) -> usize {
        let name = match &self.target {
            ParticipantTarget::Log(_) => 0,
            ParticipantTarget::Group(name) => name.len() + size_of::<Arc<str>>(),
        };
        2 * size_of::<Self>() + name
    }
}
