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
    /// All participants have the marker of an [`Output::Mark`](crate::Output::Mark) on disk.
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
    /// Starts a new incarnation of the producer, after aborting the open transaction. A producer that names its `current`
    /// incarnation is refused if another producer has taken over the id. Returns
    /// [`Reply::Producer`](crate::Reply::Producer).
    Init {
        id: TransactionalId,
        timeout: Duration,
        current: Option<Producer>,
    },
    /// Returns [`Reply::Enrolled`](crate::Reply::Enrolled).
    Enrol(EnrolRequest),
    /// Commits or aborts the open transaction. Returns the producer for the next transaction as soon as the outcome is
    /// on disk.
    End(EndRequest),
    /// Begins a single-request transaction. If the request is a retry of a committed one, returns the original receipts
    /// instead.
    Begin(BeginRequest),
    /// Commits the transaction of a single request if there are receipts, and otherwise aborts it. Returns
    /// [`Reply::Committed`](crate::Reply::Committed) or [`Error::Fenced`](crate::Error::Fenced) when all participants have
    /// their markers. Returns [`Error::Concurrent`](crate::Error::Concurrent) if the outcome is on disk, but the markers
    /// take too long.
    Finish {
        id: TransactionalId,
        attempt: u64,
        receipts: Option<Vec<u8>>,
    },
    /// Aborts the open transaction as its timeout would. Returns [`Reply::Producer`](crate::Reply::Producer).
    Abort(TransactionalId),
    /// Asks which of these participants will never get a marker. Returns [`Reply::Orphans`](crate::Reply::Orphans).
    Resolve(Vec<Participant>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BeginRequest {
    /// From [`TransactionalId::of_request`].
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
    /// Checks that the open transaction already has the participants. A log of one of the `predecessors` also counts,
    /// because the topic may have been replaced since the client added it.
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
    /// The epoch does not change. The request is valid only for the transaction with this serial, which the sender has
    /// learned earlier.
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

    /// Returns false if the request does harm when it takes effect late. A producer may have abandoned its first `Init`
    /// and sent another, and the late one would fence that producer. So it must never wait for its coordinator.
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
