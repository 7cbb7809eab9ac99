//! The messages between a queue's coordinator and the nodes that its clients connect to.

use broker_api::{
    LeaseAnswer, LeaseResult, MessagePage, MessageQuery, NewQueue, QueueSettingsChange, Redriven,
    Take, Taken,
};
use broker_remote::codec::Rpc;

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
    }
    enum QueueResponse {
        1 => Taken(taken),
        2 => Answered(results),
        3 => Messages(page),
        4 => Redriven(redriven),
    }
    struct TakeId { random, retries }
}
