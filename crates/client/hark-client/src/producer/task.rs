//! The background task of a [`Producer`](super::Producer).

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use http_api::BatchReceipt;
use model::{Record, Timestamp};
use parking_lot::Mutex;
use sorted::SortedMap;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

use super::{BUFFER_BYTES, BatchSender, DeliveryError, ProducerBuilder};
use crate::batcher::{Batcher, ClosedBatch};
use crate::{Error, ErrorCode, Receipt};

const IN_FLIGHT_MAX: usize = 16;

#[derive(Debug)]
pub(super) struct QueuedMessage {
    pub record: Record,
    pub id: Option<String>,
    pub reply: Reply,
}

#[derive(Debug)]
pub(super) struct Reply {
    pub receipt: oneshot::Sender<Result<Receipt, Error>>,
    pub timestamp: Option<Timestamp>,
    pub first_error: Arc<Mutex<Option<Error>>>,
    /// The message's share of the buffer. It is released only after the result has been sent, because `flush` takes an
    /// entirely free buffer to mean that all results are known.
    pub _permit: Option<OwnedSemaphorePermit>,
}

/// The task with the state that it needs to report a loss, if the runtime shuts down while messages are unacknowledged.
pub(super) struct WatchedTask {
    pub topic: String,
    pub buffer: Arc<Semaphore>,
    pub first_error: Arc<Mutex<Option<Error>>>,
    pub task: BoxFuture<'static, ()>,
}

impl Future for WatchedTask {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        self.task.as_mut().poll(context)
    }
}

impl Drop for WatchedTask {
    #[expect(
        clippy::print_stderr,
        reason = "the program is exiting, and may have no call left that could fail"
    )]
    fn drop(&mut self) {
        // This runs before the task's messages are dropped, which frees their shares of the buffer.
        if self.buffer.available_permits() < BUFFER_BYTES as usize {
            self.first_error.lock().get_or_insert(Error::Stopped);
            eprintln!(
                "hark: messages for '{}' are unconfirmed, because the runtime has shut down; flush their producer earlier",
                self.topic
            );
        }
    }
}

/// The unacknowledged messages of one producer id.
struct Session {
    batcher: Batcher,
    replies: SortedMap<u64, Reply>,
    last_number: u64,
    /// The batches that were refused because the topic has changed its mode or partitions. They are queued again once
    /// no other batch is in flight.
    refused: Vec<ClosedBatch>,
    /// The messages of failed batches. No batch is sent after the first failure.
    failed: Vec<(Reply, Error)>,
}

/// Publishes queued messages until all producer handles are dropped.
pub(super) async fn run(
    options: ProducerBuilder,
    parts: (Batcher, BatchSender),
    mut queue: mpsc::UnboundedReceiver<QueuedMessage>,
) {
    let mut parts = Some(parts);
    while let Some(first) = queue.recv().await {
        let connected = match parts.take() {
            Some(parts) => Ok(parts),
            // A failed batch leaves a gap in the sequence numbers, so the next message needs a new producer id.
            None => options.connect_parts().await,
        };

        let (mut failed, mut unsent) = match connected {
            Ok((batcher, sender)) => {
                let mut session = Session {
                    batcher,
                    replies: SortedMap::new(),
                    last_number: 0,
                    refused: Vec::new(),
                    failed: Vec::new(),
                };
                session.push(first);
                session.run(&sender.reporting_changes(), &mut queue).await;
                (
                    session.failed,
                    Vec::from_iter(session.replies.into_values()),
                )
            }
            Err(error) => (vec![(first.reply, not_sent(&error))], Vec::new()),
        };

        let Some(cause) = failed.first().map(|(_, error)| not_sent(error)) else {
            return;
        };

        // Drain the queue before reporting any error. Otherwise a message that the application sends in reaction to an
        // error would be failed too.
        while let Ok(queued) = queue.try_recv() {
            unsent.push(queued.reply);
        }
        failed.extend(unsent.into_iter().map(|reply| (reply, cause.clone())));

        for (reply, error) in failed {
            reply.send(Err(error));
        }
    }
}

/// Returns the error for a message that was never sent because of `cause`.
fn not_sent(cause: &Error) -> Error {
    match cause.clone() {
        Error::Call(error) | Error::DeliveryError(DeliveryError { error, .. }) => DeliveryError {
            error,
            is_outcome_unknown: false,
        }
        .into(),
        other => other,
    }
}

fn is_about_id(failure: &DeliveryError) -> bool {
    use ErrorCode::{IdReused, InvalidRequest};
    matches!(failure.error.code(), Some(IdReused | InvalidRequest))
}

impl Session {
    /// Sends batches until one fails or the queue is closed and empty.
    async fn run(
        &mut self,
        sender: &BatchSender,
        queue: &mut mpsc::UnboundedReceiver<QueuedMessage>,
    ) {
        let mut in_flight = FuturesUnordered::new();
        let mut is_open = true;
        let mut received = Vec::new();

        loop {
            let must_follow_change =
                self.failed.is_empty() && !self.refused.is_empty() && in_flight.is_empty();
            if must_follow_change {
                self.follow_change(sender).await;
            }

            while self.failed.is_empty()
                && self.refused.is_empty()
                && in_flight.len() < IN_FLIGHT_MAX
                && let Some(batch) = self.batcher.next(true)
            {
                in_flight.push(async move { (sender.deliver(&batch).await, batch) });
            }

            tokio::select! {
                biased;
                Some((result, batch)) = in_flight.next() => match result {
                    Err(failure) if failure.is_topic_change() => self.refused.push(batch),
                    result => self.complete(&batch, result),
                },
                count = queue.recv_many(&mut received, 4096), if is_open && self.failed.is_empty() => {
                    is_open = count > 0;
                    received.drain(..).for_each(|queued| self.push(queued));
                }
                else => return,
            }

            if !self.failed.is_empty() {
                sender.stop();
            }
        }
    }

    async fn follow_change(&mut self, sender: &BatchSender) {
        let refused = std::mem::take(&mut self.refused);
        if let Err(error) = sender.follow_change(&mut self.batcher, refused).await {
            let error = not_sent(&error.into());
            let replies = std::mem::take(&mut self.replies);
            self.failed
                .extend(replies.into_values().map(|reply| (reply, error.clone())));
        }
    }

    fn push(&mut self, QueuedMessage { record, id, reply }: QueuedMessage) {
        self.last_number += 1;
        let pushed = match id {
            Some(id) => self.batcher.push_with_id(self.last_number, &record, &id),
            None => self.batcher.push(self.last_number, &record),
        };
        match pushed {
            Ok(()) => drop(self.replies.insert(self.last_number, reply)),
            Err(error) => reply.send(Err(error.into())),
        }
    }

    fn complete(&mut self, batch: &ClosedBatch, result: Result<BatchReceipt, DeliveryError>) {
        self.batcher.done(batch);
        let numbers = batch.lines.runs().flat_map(|(first, last)| first..=last);
        let replies = numbers.filter_map(|number| self.replies.remove(&number));

        match result {
            Ok(acknowledged) => {
                self.batcher.follow_growth(&acknowledged);
                let receipt = acknowledged.receipt;
                for (offset, reply) in (receipt.offset..).zip(replies) {
                    // A batch's receipt has only the batch's newest timestamp. So if the batch has several messages,
                    // use each message's own timestamp.
                    let own = reply.timestamp.filter(|_| batch.lines.count() > 1);
                    let timestamp = own.map_or(receipt.timestamp, Timestamp::as_millis);
                    reply.send(Ok(Receipt {
                        offset,
                        timestamp,
                        ..receipt.clone()
                    }));
                }
            }
            // The server rejected only this message, which leaves no gap in the sequence numbers.
            Err(failure) if batch.has_id && is_about_id(&failure) => {
                replies.for_each(|reply| reply.send(Err(failure.clone().into())));
            }
            Err(failure) => {
                self.failed
                    .extend(replies.map(|reply| (reply, failure.clone().into())));
            }
        }
    }
}

impl Reply {
    pub(super) fn send(self, result: Result<Receipt, Error>) {
        if let Err(error) = &result {
            self.first_error.lock().get_or_insert_with(|| error.clone());
        }
        // The application may have dropped the pending receipt.
        let _ = self.receipt.send(result);
    }
}
