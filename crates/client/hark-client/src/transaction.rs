//! Transactions, which publish messages to several topics and commit the input that they came from, atomically.

use std::time::Duration;

use http_api::{PublishRequest, TransactAck, TransactCommit, TransactRequest};

use crate::batcher::line_of;
use crate::scheduled::random_id;
use crate::{Backoff, Client, Error, Lease, Message, Request, Transacted};

/// The default retry period, which covers a failover.
const RETRY_FOR: Duration = Duration::from_secs(60);
/// The maximum retry period. It is shorter than the five minutes during which the server recognizes a retry as a
/// duplicate.
const RETRY_FOR_MAX: Duration = Duration::from_secs(240);

/// Up to 10,000 messages for topics in leader mode. Readers get all of them, or none.
///
/// Run it with [`Client::transact`]. To commit or acknowledge its input messages in the same transaction, use
/// [`GroupConsumer::transact`](crate::GroupConsumer::transact) or [`Worker::transact`](crate::Worker::transact).
#[derive(Debug, Clone)]
#[must_use]
pub struct Transaction {
    request: TransactRequest,
    retry_for: Duration,
}

impl Transaction {
    /// Creates an empty transaction with a random id.
    pub fn new() -> Self {
        Self::with_id(random_id())
    }

    /// Creates an empty transaction with this id. Running a transaction with the same id again within five minutes has
    /// no effect.
    pub fn with_id(id: impl Into<String>) -> Self {
        let request = TransactRequest {
            id: id.into(),
            messages: Vec::new(),
            commit: None,
            ack: None,
        };
        Self {
            request,
            retry_for: RETRY_FOR,
        }
    }

    /// Adds a message, which must not have an id.
    pub fn send(&mut self, topic: &str, message: impl Into<Message>) -> &mut Self {
        self.push(topic, None, message.into())
    }

    /// Adds a message for a specific partition.
    pub fn send_to(
        &mut self,
        topic: &str,
        partition: u32,
        message: impl Into<Message>,
    ) -> &mut Self {
        self.push(topic, Some(partition), message.into())
    }

    /// Sets how long an outage may last before the transaction fails: 60 seconds by default, and at most 4 minutes.
    pub fn retry_for(&mut self, period: Duration) -> &mut Self {
        self.retry_for = period.min(RETRY_FOR_MAX);
        self
    }

    fn push(
        &mut self,
        topic: &str,
        partition: Option<u32>,
        Message { record, id }: Message,
    ) -> &mut Self {
        let line = line_of(&record, None);
        self.request.messages.push(PublishRequest {
            topic: topic.to_owned(),
            message: line.message.map(Into::into),
            key: line.key.map(Into::into),
            id,
            headers: line.headers,
            partition,
            timestamp: line.timestamp,
            message_encoding: line.message_encoding,
            key_encoding: line.key_encoding,
            ..PublishRequest::default()
        });
        self
    }

    pub(crate) fn committing(mut self, commit: Option<TransactCommit>) -> Self {
        self.request.commit = commit;
        self
    }

    pub(crate) fn acknowledging(mut self, queue: &str, leases: &[Lease]) -> Self {
        self.request.ack = (!leases.is_empty()).then(|| TransactAck {
            group: queue.to_owned(),
            leases: leases.iter().map(|it| it.id.clone()).collect(),
        });
        self
    }
}

impl Default for Transaction {
    fn default() -> Self {
        Self::new()
    }
}

impl Client {
    /// Commits a transaction, and returns once its messages can be read. The request is retried during an outage, and
    /// takes effect only once. If the outage outlasts the retry period, the outcome is unknown: run a clone of the
    /// transaction to find it out.
    pub async fn transact(
        &self,
        Transaction { request, retry_for }: Transaction,
    ) -> Result<Transacted, Error> {
        if request.messages.is_empty() && request.commit.is_none() && request.ack.is_none() {
            return Ok(Transacted {
                id: request.id,
                receipts: Vec::new(),
                duplicate: false,
            });
        }
        let request = Request::post(&["transactions"]).json(&request).harmless();
        Ok(self
            .call_with(&request, Backoff::lasting(retry_for))
            .await?)
    }
}
