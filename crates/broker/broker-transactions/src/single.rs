//! Runs the whole transaction of one request, on the node that has received it.
//!
//! ```text
//! build batches ─► Begin ─► append to each partition, and stage the input ─► Finish ─► markers ─► receipts
//! ```

pub(crate) mod receipts;

use std::sync::Arc;

use broker_api::error::{Outage, TransactError, TransactionError};
use broker_api::{
    Acks, ConsumedInput, Receipt, TransactRequest, TransactResponse, TransactionContext,
};
use broker_groups::message::staged::TransactionRequest;
use broker_partitions::topic::Topic;
use broker_publish::chain::ChainAppend;
use broker_publish::transaction::NumberedBatch;
use futures_util::future::join;
use model::{PartitionIndex, Sequence};
use sorted::Order as _;
use tasks::try_join_all;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};
use transactions::limits::{HOLD_MAX, REQUEST_TIMEOUT};
use transactions::{BeginRequest, Error, ParticipantTarget, Reply, Request, TransactionalId};
use wire::transaction::Transaction;

use self::receipts::{decode_receipts, encode_receipts};
use crate::Transactions;
use crate::route::unavailable;

/// The batches of a request for one partition.
struct PartitionBatches {
    topic: Arc<Topic>,
    partition: PartitionIndex,
    batches: Vec<NumberedBatch>,
}

/// An attempt to run a transaction. Dropping it aborts the transaction, so that readers do not wait for a client that
/// has disconnected.
struct TransactionAttempt {
    service: Arc<Transactions>,
    id: TransactionalId,
    number: u64,
    is_finished: bool,
}

impl Transactions {
    /// Runs a request as one transaction.
    ///
    /// `topics` holds each topic that a message names, or the reason why the request is now invalid. A retry of a
    /// committed transaction gets its original receipts even if the request is now invalid, because the topics may have
    /// changed since the commit.
    pub async fn transact(
        self: &Arc<Self>,
        id: TransactionalId,
        request: TransactRequest,
        topics: Result<Vec<Arc<Topic>>, TransactError>,
    ) -> Result<TransactResponse, TransactError> {
        let digest = receipts::digest(&request);
        let (parts, refusal) = match async { self.parts_of(&request, topics?).await }.await {
            Ok(parts) => (parts, None),
            Err(error) if Self::coordinator_epochs(&self.node.catalog()).is_none() => {
                return Err(error);
            }
            Err(error) => (Vec::new(), Some(error)),
        };

        let TransactRequest {
            messages, input, ..
        } = request;
        drop(messages);
        let input = input.filter(|_| refusal.is_none());

        self.prepare().await?;
        let targets = targets_of(&parts, input.as_ref());
        let mut attempt = TransactionAttempt {
            service: Arc::clone(self),
            id: id.clone(),
            number: u64::from_ne_bytes(self.node.random_bytes()),
            is_finished: false,
        };
        let begin = BeginRequest {
            id: id.clone(),
            digest,
            attempt: attempt.number,
            targets,
        };

        let (producer, serial) = match self.begin(begin).await? {
            Reply::Begun(producer, serial) => (producer, serial),
            Reply::Committed(stored) => {
                attempt.is_finished = true;
                let receipts =
                    decode_receipts(&stored).ok_or(unavailable(Outage::UnexpectedOutcome))?;
                return Ok(TransactResponse {
                    receipts,
                    is_repeat: true,
                });
            }
            _ => return Err(unavailable(Outage::UnexpectedOutcome).into()),
        };
        if let Some(refusal) = refusal {
            let _aborted = attempt.finish(None).await;
            return Err(refusal);
        }

        let staged_by = Transaction {
            producer: producer.id,
            serial,
        };
        let transaction = TransactionContext {
            id,
            producer,
            enrols: false,
        };

        let writes = self.write(&transaction, parts, input.map(|it| (staged_by, it)));
        let written = timeout(REQUEST_TIMEOUT, writes).await;
        match written.unwrap_or_else(|_| Err(timed_out())) {
            Ok(receipts) => attempt.commit(receipts).await,
            Err(error) => {
                // Abort before responding, so that the client's next request does not conflict with the offset commits
                // or acks that this transaction has left pending.
                let _aborted = attempt.finish(None).await;
                Err(as_aborted(error))
            }
        }
    }

    async fn parts_of(
        &self,
        request: &TransactRequest,
        topics: Vec<Arc<Topic>>,
    ) -> Result<Vec<PartitionBatches>, TransactError> {
        let mut by_topic = sorted::SortedMap::<_, Vec<_>>::new();
        for (number, it) in request.messages.iter().enumerate() {
            by_topic
                .entry(&it.topic)
                .or_default()
                .push((number, it.partition, &it.record));
        }
        let mut parts = Vec::new();
        for topic in topics {
            let messages = by_topic.remove(&topic.name).unwrap_or_default();
            for (partition, batches) in self.publish.build_for_transaction(&topic, messages).await?
            {
                let topic = Arc::clone(&topic);
                parts.push(PartitionBatches {
                    topic,
                    partition,
                    batches,
                });
            }
        }
        Ok(parts)
    }

    /// Begins the transaction. Waits for any earlier attempt with the same id, which ends at the latest when it times
    /// out.
    async fn begin(&self, begin: BeginRequest) -> Result<Reply, TransactError> {
        let until = Instant::now() + REQUEST_TIMEOUT + HOLD_MAX;
        loop {
            match self.call(Request::Begin(begin.clone())).await {
                Err(TransactionError::Refused(Error::Concurrent(_))) if Instant::now() < until => {}
                replied => return Ok(replied?),
            }
        }
    }

    /// Returns a receipt for each message, in order.
    async fn write(
        &self,
        transaction: &TransactionContext,
        parts: Vec<PartitionBatches>,
        input: Option<(Transaction, ConsumedInput)>,
    ) -> Result<Vec<Receipt>, TransactError> {
        let stage = async {
            let Some((by, input)) = input else {
                return Ok(());
            };
            let request = TransactionRequest::Stage(by, input);
            self.groups.call_for_transaction(request).await
        };
        let append = |part| self.append_part(transaction, part);
        let appends = try_join_all(parts.into_iter().map(append));
        let (staged, appended) = join(Box::pin(stage), appends).await;
        staged?;
        let mut receipts = Vec::from_iter(appended?.into_iter().flatten());
        receipts.order_by_key(|(number, _)| *number);
        Ok(receipts.into_iter().map(|(_, receipt)| receipt).collect())
    }

    async fn append_part(
        &self,
        transaction: &TransactionContext,
        part: PartitionBatches,
    ) -> Result<Vec<(usize, Receipt)>, TransactionError> {
        let mut receipts = Vec::new();
        let placed = Notify::new();
        let uses_append_time = part.topic.timestamp_rules().uses_append_time;
        for (batch, messages) in part.batches {
            let producer = wire::batch::Producer {
                id: transaction.producer.id,
                epoch: transaction.producer.epoch,
                base_sequence: Sequence::ZERO.wrapping_add(receipts.len() as u32),
            };
            let append = ChainAppend {
                partition: part.partition,
                batch: batch.produced_by(producer).in_transaction(),
                acks: Acks::Usual,
                replication_timeout: REQUEST_TIMEOUT,
                placed: &placed,
            };
            let appended = Box::pin(self.append(&part.topic, append, transaction)).await?;
            let first = appended.ok_or(unavailable(Outage::UnexpectedOutcome))?;

            for (index, (number, timestamp)) in (0..).zip(messages) {
                let receipt = Receipt {
                    offset: first.offset.saturating_add(index),
                    timestamp: if uses_append_time {
                        first.timestamp
                    } else {
                        timestamp
                    },
                    duplicate: false,
                    ..first.clone()
                };
                receipts.push((number, receipt));
            }
        }

        Ok(receipts)
    }
}

impl TransactionAttempt {
    async fn commit(mut self, receipts: Vec<Receipt>) -> Result<TransactResponse, TransactError> {
        match self.finish(Some(encode_receipts(&receipts))).await {
            // `Concurrent` counts as success too: the commit is on disk, and only its markers are still being written.
            Ok(_) | Err(TransactionError::Refused(Error::Concurrent(_))) => Ok(TransactResponse {
                receipts,
                is_repeat: false,
            }),
            Err(TransactionError::CoordinatorUnavailable(why)) => {
                Err(TransactError::OutcomeUnknown(why))
            }
            Err(_) => Err(timed_out()),
        }
    }

    async fn finish(&mut self, receipts: Option<Vec<u8>>) -> Result<Reply, TransactionError> {
        let finished = self.service.call(self.finish_request(receipts)).await;
        self.is_finished = !matches!(finished, Err(TransactionError::CoordinatorUnavailable(_)));
        finished
    }

    fn finish_request(&self, receipts: Option<Vec<u8>>) -> Request {
        let id = self.id.clone();
        let attempt = self.number;
        Request::Finish {
            id,
            attempt,
            receipts,
        }
    }
}

impl Drop for TransactionAttempt {
    fn drop(&mut self) {
        if !self.is_finished && !self.service.node.is_closed() {
            let service = Arc::clone(&self.service);
            let abort = self.finish_request(None);
            if let Ok(runtime) = tokio::runtime::Handle::try_current() {
                runtime.spawn(async move { drop(service.call(abort).await) });
            }
        }
    }
}

fn targets_of(parts: &[PartitionBatches], input: Option<&ConsumedInput>) -> Vec<ParticipantTarget> {
    let logs = parts
        .iter()
        .map(|it| ParticipantTarget::Log(it.topic.partition_id(it.partition)));
    let group = input.map(|it| ParticipantTarget::Group(it.group().into()));
    logs.chain(group).collect()
}

fn timed_out() -> TransactError {
    TransactError::Aborted(
        format!("it took more than {} seconds", REQUEST_TIMEOUT.as_secs()).into(),
    )
}

/// Converts errors that would report an unknown outcome or a fatal failure into retriable ones. The transaction was
/// aborted, so a retry is safe.
fn as_aborted(error: TransactError) -> TransactError {
    use model::ErrorCode::{OutOfOrderSequence, OutcomeUnknown, ProducerFenced};
    match error.code() {
        ProducerFenced | OutOfOrderSequence => timed_out(),
        OutcomeUnknown => TransactError::Aborted("a partition did not confirm its records".into()),
        _ => error,
    }
}
