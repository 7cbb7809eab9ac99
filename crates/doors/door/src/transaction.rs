//! Runs a transaction that a client submits in a single request: its messages, and optionally a group's commit or a
//! queue's acks.

use broker::{ConsumedInput, Receipt, TransactError, TransactMessage, TransactRequest};
use model::TopicName;

use crate::Door;

/// A message of a transaction, in the same form that the doors use for a publish.
#[derive(Debug)]
pub struct RequestedMessage {
    pub message: TransactMessage,
    /// True if the client gave the message an id, a delay or an acknowledgement level. A transaction refuses such a
    /// message.
    pub has_options: bool,
}

#[derive(Debug)]
pub struct TransactionReceipts {
    /// One for each message, in order.
    pub receipts: Vec<(TopicName, Receipt)>,
    pub is_repeat: bool,
}

impl Door {
    pub async fn transact(
        &self,
        id: String,
        messages: Vec<RequestedMessage>,
        input: Option<ConsumedInput>,
    ) -> Result<TransactionReceipts, TransactError> {
        if messages.iter().any(|it| it.has_options) {
            return Err(TransactError::MessageOptions);
        }
        let messages = Vec::from_iter(messages.into_iter().map(|it| it.message));
        let topics = Vec::from_iter(messages.iter().map(|it| it.topic.clone()));
        let transacted = self
            .client()
            .transact(TransactRequest {
                id,
                messages,
                input,
            })
            .await?;
        Ok(TransactionReceipts {
            receipts: topics.into_iter().zip(transacted.receipts).collect(),
            is_repeat: transacted.is_repeat,
        })
    }
}
