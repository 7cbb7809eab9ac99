//! The messages between a queue's coordinator and the nodes that its clients connect to.

use broker_api::{
    Disposal, LeaseAnswer, LeaseRequest, LeaseResponse, LeaseResult, MessagePage, MessageQuery,
    NewQueue, QueueSettingsChange, RedriveOutcome,
};
use broker_remote::codec::RpcFormat;
use model::{Offset, PartitionIndex};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QueueRequest {
    Take(LeaseRequest, TakeId),
    Answer(LeaseAnswer),
    Create(NewQueue),
    Configure {
        group: String,
        change: QueueSettingsChange,
    },
    Messages(MessageQuery),
    Redrive {
        group: String,
        max: u64,
    },
    Discard {
        group: String,
    },
    /// Supported from inter-node protocol version 17 on.
    Purge {
        group: String,
    },
    /// Supported from inter-node protocol version 17 on.
    Dispose(DisposalRequest),
    /// Supported from inter-node protocol version 22 on.
    IdleWorkers {
        group: String,
    },
}

/// The messages that an operator redrives or discards, by their positions in the queue's topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DisposalRequest {
    pub group: String,
    pub disposal: Disposal,
    pub messages: Vec<(PartitionIndex, Offset)>,
    /// The cursor in the failed topic at which an earlier request stopped searching. The search resumes there.
    pub after: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DisposalOutcome {
    pub done: RedriveOutcome,
    /// The request that continues the search of the failed topic for the remaining messages. `None` if the search is
    /// complete.
    pub rest: Option<DisposalRequest>,
}

/// Identifies a take (a worker's request for messages) across failovers, so that a retry gets the messages that were
/// leased to an earlier attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TakeId {
    pub random: u64,
    pub retries: u32,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QueueResponse {
    Taken(LeaseResponse),
    Answered(Vec<LeaseResult>),
    Messages(MessagePage),
    Redriven(RedriveOutcome),
    Disposed(DisposalOutcome),
    IdleWorkers(Vec<String>),
}

impl QueueRequest {
    pub fn group(&self) -> &str {
        match self {
            Self::Take(LeaseRequest { group, .. }, _)
            | Self::Answer(LeaseAnswer { group, .. })
            | Self::Create(NewQueue { name: group, .. })
            | Self::Configure { group, .. }
            | Self::Messages(MessageQuery { group, .. })
            | Self::Redrive { group, .. }
            | Self::Purge { group }
            | Self::IdleWorkers { group }
            | Self::Dispose(DisposalRequest { group, .. })
            | Self::Discard { group } => group,
        }
    }
}

wire::coded! { RpcFormat:
    enum QueueRequest {
        1 => Take(take, id),
        2 => Answer(answer),
        3 => Create(new),
        4 => Configure { group, change },
        5 => Messages(query),
        6 => Redrive { group, max },
        7 => Discard { group },
        8 => Purge { group },
        9 => Dispose(choice),
        10 => IdleWorkers { group },
    }
    enum QueueResponse {
        1 => Taken(taken),
        2 => Answered(results),
        3 => Messages(page),
        4 => Redriven(redriven),
        5 => Disposed(outcome),
        6 => IdleWorkers(names),
    }
    struct DisposalRequest { group, disposal, messages, after }
    struct DisposalOutcome { done, rest }
    struct TakeId { random, retries }
}
