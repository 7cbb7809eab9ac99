//! The coordinator's inputs.

use alloc::vec::Vec;
use core::time::Duration;

use model::{Timestamp, TopicId};
use wire::transaction::{Outcome, Serial};

use crate::{Participant, ParticipantTarget, Producer, TransactionalId, WriteId};

/// A request id, which the reply carries back. It must be unique among pending requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallId(pub u64);

#[derive(Debug, Clone)]
pub enum Input {
    /// A request, which gets exactly one reply. `time` is used only for display.
    Request {
        token: CallId,
        request: Request,
        time: Timestamp,
    },
    /// Reports that an [`Output::Mark`](crate::Output::Mark) is complete: every participant has the marker on disk.
    Marked(TransactionalId),
    /// This write and all earlier ones are on disk.
    Persisted(WriteId),
    /// Aborts the open transactions of these users, and forgets their other ids. An id whose transaction is still
    /// ending is kept until a later `UsersDeleted` input.
    UsersDeleted(sorted::SortedSet<alloc::string::String>),
    /// Fires the timers that are due. Every other input does this first, too.
    Tick,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Request {
    /// Gives the producer a new epoch, after aborting any open transaction (Kafka's `InitProducerId`). Returns
    /// [`Reply::Producer`](crate::Reply::Producer).
    ///
    /// If the producer sends its `current` id and epoch, the request is refused if another producer has taken over the
    /// transactional id.
    Init {
        id: TransactionalId,
        timeout: Duration,
        current: Option<Producer>,
    },
    /// Adds participants to the id's transaction, or verifies that it has them. Returns
    /// [`Reply::Enrolled`](crate::Reply::Enrolled).
    Enrol(EnrolRequest),
    /// Commits or aborts the open transaction. Returns the producer for the next transaction as soon as the outcome is
    /// on disk.
    End(EndRequest),
    /// Begins a single-request transaction. If the request is a retry of a committed one, returns the original receipts
    /// instead.
    Begin(BeginRequest),
    /// Commits the transaction of a single request if there are receipts, and otherwise aborts it. Returns
    /// [`Reply::Committed`](crate::Reply::Committed) or [`Error::Fenced`](crate::Error::Fenced) when all participants
    /// have their markers. Returns [`Error::Concurrent`](crate::Error::Concurrent) if the outcome is on disk, but the
    /// markers take too long.
    Finish {
        id: TransactionalId,
        attempt: u64,
        receipts: Option<Vec<u8>>,
    },
    /// Aborts the open transaction as its timeout would. Returns [`Reply::Producer`](crate::Reply::Producer).
    Abort(TransactionalId),
    /// Asks which of these participants belong to no unfinished transaction, and so will never get a marker. Returns
    /// [`Reply::Orphans`](crate::Reply::Orphans).
    Resolve(Vec<Participant>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BeginRequest {
    /// The transactional id, as built by [`TransactionalId::of_request`].
    pub id: TransactionalId,
    /// A hash of the request's contents.
    pub digest: [u8; 16],
    /// A random number that differs for each attempt by the client to send the request.
    pub attempt: u64,
    /// The participants, without duplicates.
    pub targets: Vec<ParticipantTarget>,
}

/// A request for permission to write to participants within a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EnrolRequest {
    pub id: TransactionalId,
    pub producer: Producer,
    pub participants: Vec<Participant>,
    pub enrolment: EnrolMode,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EnrolMode {
    /// Adds the participants, and begins a transaction unless one is open.
    Add,
    /// Checks that the open transaction already has the participants.
    ///
    /// `predecessors` are the ids that the topic had before a change of its mode or partition count. If the transaction
    /// has a partition under one of those ids, missing participants are added instead of refused, because the topic may
    /// have changed after the client added its partitions.
    Verify { predecessors: Vec<TopicId> },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndRequest {
    pub id: TransactionalId,
    pub producer: Producer,
    pub outcome: Outcome,
    pub protocol: EndProtocol,
}

/// The fencing method that keeps a delayed request from ending a later transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EndProtocol {
    /// The epoch does not change. The request ends the open transaction only if it names that transaction's serial.
    /// Otherwise it fails with `Error::Concurrent`, which carries the current serial.
    SameEpoch(Option<Serial>),
    /// Each transaction has an epoch of its own (KIP-890).
    NextEpoch,
}

impl Request {
    pub const fn is_commit(&self) -> bool {
        matches!(
            self,
            Self::End(EndRequest {
                outcome: Outcome::Commit,
                ..
            }) | Self::Finish {
                receipts: Some(_),
                ..
            }
        )
    }

    /// Returns false if the request must not be retried, or wait for a coordinator on another node.
    ///
    /// That applies to a producer's first `Init`. The producer may give up on it and send another. If the first one
    /// then took effect late, it would fence that same producer.
    pub const fn may_be_delayed(&self) -> bool {
        !matches!(self, Self::Init { current: None, .. })
    }

    /// Returns `None` for a request about several ids.
    pub const fn id(&self) -> Option<&TransactionalId> {
        match self {
            Self::Init { id, .. }
            | Self::Enrol(EnrolRequest { id, .. })
            | Self::End(EndRequest { id, .. })
            | Self::Begin(BeginRequest { id, .. })
            | Self::Finish { id, .. }
            | Self::Abort(id) => Some(id),
            Self::Resolve(_) => None,
        }
    }
}
