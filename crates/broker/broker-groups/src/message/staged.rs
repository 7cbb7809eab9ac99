//! The transaction requests for groups and queues that have no counterpart in Kafka's protocol. Supported from
//! inter-node protocol version 18 on.

use broker_api::ConsumedInput;
use broker_remote::codec::RpcFormat;
use groups::GroupName;
use wire::transaction::{Outcome, Transaction};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TransactionRequest {
    /// Stages a commit or acks.
    Stage(Transaction, ConsumedInput),
    /// Applies or discards the changes that a transaction has staged in a group or queue.
    End(Transaction, GroupName, Outcome),
}

impl TransactionRequest {
    pub fn group(&self) -> &str {
        match self {
            Self::Stage(_, input) => input.group(),
            Self::End(_, group, _) => group.as_str(),
        }
    }
}

wire::coded! { RpcFormat:
    enum TransactionRequest { 1 => Stage(transaction, input), 2 => End(transaction, group, outcome) }
}
