//! The messages between a queue's coordinator and the nodes that its clients connect to.

use broker_api::{
    Disposal, LeaseAnswer, LeaseResult, MessagePage, MessageQuery, NewQueue, QueueSettingsChange,
    Redriven, Take, Taken,
};
use broker_remote::codec::Rpc;
use model::{Offset, PartitionIndex};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QueueRequest {
    Take(Take, TakeId),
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
    /// Supported from version 17 on.
    Purge {
        group: String,
    },
    /// Supported from version 17 on.
    Dispose(Choice),
}

/// The messages that an operator redrives or discards, by their positions in the queue's topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Choice {
    pub group: String,
    pub disposal: Disposal,
    pub messages: Vec<(PartitionIndex, Offset)>,
    /// The cursor in the failed topic at which an earlier request has stopped searching.
    pub after: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChoiceOutcome {
    pub done: Redriven,
    /// The request that continues the search.
    pub rest: Option<Choice>,
}

/// Identifies a take across failovers, so that a retry gets the messages that were leased to an earlier attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TakeId {
    pub random: u64,
    pub retries: u32,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QueueResponse {
    Taken(Taken),
    Answered(Vec<LeaseResult>),
    Messages(MessagePage),
    Redriven(Redriven),
    Disposed(ChoiceOutcome),
}

impl QueueRequest {
    pub fn group(&self) -> &str {
        match self {
            Self::Take(Take { group, .. }, _)
            | Self::Answer(LeaseAnswer { group, .. })
            | Self::Create(NewQueue { name: group, .. })
            | Self::Configure { group, .. }
            | Self::Messages(MessageQuery { group, .. })
            | Self::Redrive { group, .. }
            | Self::Purge { group }
            | Self::Dispose(Choice { group, .. })
            | Self::Discard { group } => group,
        }
    }
}

wire::coded! { Rpc:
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
    }
    enum QueueResponse {
        1 => Taken(taken),
        2 => Answered(results),
        3 => Messages(page),
        4 => Redriven(redriven),
        5 => Disposed(outcome),
    }
    struct Choice { group, disposal, messages, after }
    struct ChoiceOutcome { done, rest }
    struct TakeId { random, retries }
}
