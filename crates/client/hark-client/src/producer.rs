//! Idempotent publishing.
//!
//! Applications use [`Producer`]. It runs a [`Batcher`] and a [`BatchSender`] in a background task. Programs that track
//! whole batches, such as `hark pub`, drive those two themselves.

mod sender;
mod task;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime};

use envelope::Recipients;
use model::{PartitionIndex, Timestamp};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc, oneshot};

pub use self::sender::{Acks, BatchSender, DeliveryError, Notice, Retry};
use self::task::{QueuedMessage, Reply, WatchedTask};
use crate::batcher::Batcher;
use crate::error::topic_name;
use crate::{Client, Error, Message, Receipt};

const RETRY_DEFAULT: Duration = Duration::from_secs(60);
/// The maximum size of all unacknowledged messages.
const BUFFER_BYTES: u32 = 32 << 20;
/// The memory charged for each message in addition to its size.
const MESSAGE_OVERHEAD_BYTES: usize = 256;

/// The options of a [`Producer`]. Created by [`Client::producer`].
#[derive(Debug, Clone)]
#[must_use]
pub struct ProducerBuilder {
    client: Client,
    topic: String,
    acks: Option<Acks>,
    partition: Option<PartitionIndex>,
    recipients: Option<Recipients>,
    retry: Retry,
    notify: fn(Notice<'_>),
}

/// An idempotent producer for one topic. Clones share one queue.
///
/// Messages are batched and retried in the background. A retry never duplicates messages. It also keeps their order,
/// except in a gossip topic. If a batch fails permanently, all messages queued at that time fail too, so that none of
/// them overtakes the failed batch. The producer remains usable.
///
/// Queued messages are still sent after the producer is dropped, but only while the runtime runs: call
/// [`flush`](Self::flush) before the program exits. Otherwise the loss is reported on standard error.
#[derive(Debug, Clone)]
pub struct Producer {
    queue: mpsc::UnboundedSender<QueuedMessage>,
    /// One permit for each free byte of the buffer.
    buffer: Arc<Semaphore>,
    first_error: Arc<Mutex<Option<Error>>>,
}

/// A future that resolves to the receipt of a queued message. Dropping it does not cancel the message.
#[derive(Debug)]
pub struct PendingReceipt(oneshot::Receiver<Result<Receipt, Error>>);

impl Client {
    /// Starts to configure a producer for this topic.
    pub fn producer(&self, topic: &str) -> ProducerBuilder {
        ProducerBuilder {
            client: self.clone(),
            topic: topic.to_owned(),
            acks: None,
            partition: None,
            recipients: None,
            retry: Retry {
                time: RETRY_DEFAULT,
                is_explicit: false,
            },
            notify: |_| {},
        }
    }
}

impl ProducerBuilder {
    /// Sets how many replicas must store a message before it is acknowledged.
    pub fn acks(mut self, acks: Acks) -> Self {
        self.acks = Some(acks);
        self
    }

    /// Sends all messages to this partition. By default the key selects it, and messages without a key are spread over
    /// all partitions.
    pub const fn partition(mut self, partition: u32) -> Self {
        self.partition = Some(PartitionIndex(partition));
        self
    }

    /// Seals (encrypts) all payloads for these recipients.
    pub fn seal_for(mut self, recipients: Recipients) -> Self {
        self.recipients = Some(recipients);
        self
    }

    /// Sets how long a batch is retried. The default is one minute.
    pub const fn retry_for(mut self, time: Duration) -> Self {
        self.retry = Retry {
            time,
            is_explicit: true,
        };
        self
    }

    /// Sets a callback for events worth logging, such as the start of retries.
    pub const fn on_notice(mut self, notify: fn(Notice<'_>)) -> Self {
        self.notify = notify;
        self
    }

    /// Obtains a producer id and starts the producer. A missing topic is created, if the cluster allows that.
    pub async fn connect(mut self) -> Result<Producer, Error> {
        let parts = self.connect_parts().await?;
        // A server has responded, so the address is correct. Later reconnects therefore retry for the full period
        // instead of failing fast.
        self.retry.is_explicit = true;
        let (queue, queued) = mpsc::unbounded_channel();
        let producer = Producer {
            queue,
            buffer: Arc::new(Semaphore::new(BUFFER_BYTES as usize)),
            first_error: Arc::default(),
        };

        tasks::spawn(WatchedTask {
            topic: self.topic.clone(),
            buffer: Arc::clone(&producer.buffer),
            first_error: Arc::clone(&producer.first_error),
            task: Box::pin(task::run(self, parts, queued)),
        });
        Ok(producer)
    }

    /// Obtains a producer id like [`connect`](Self::connect), but leaves batching and sending to the caller.
    pub async fn connect_parts(&self) -> Result<(Batcher, BatchSender), Error> {
        let topic = topic_name(&self.topic)?;
        let acks = self.acks.clone();
        let sender = BatchSender::new(&self.client, &topic, acks, self.retry, self.notify).await?;
        let mut batcher = Batcher::new(sender.terms(), self.partition);
        if let Some(recipients) = &self.recipients {
            batcher.seal_for(recipients.clone());
        }
        Ok((batcher, sender))
    }
}

impl Producer {
    /// Publishes a message and waits for its receipt. If the future is dropped, the message may still be published.
    pub async fn send(&self, message: impl Into<Message>) -> Result<Receipt, Error> {
        self.enqueue(message).await.await
    }

    /// Queues a message without waiting for its receipt, which lets one task fill large batches. Waits only while the
    /// buffer of 32 MiB is full. If the future is dropped before it completes, the message is not queued.
    pub async fn enqueue(&self, message: impl Into<Message>) -> PendingReceipt {
        let Message { mut record, id } = message.into();
        record.timestamp = record.timestamp.or_else(now);
        let bytes = record.size() + id.as_ref().map_or(0, String::len) + MESSAGE_OVERHEAD_BYTES;
        let bytes = bytes.min(BUFFER_BYTES as usize) as u32;
        let permit = Arc::clone(&self.buffer).acquire_many_owned(bytes).await;
        let (receipt, pending) = oneshot::channel();
        let reply = Reply {
            receipt,
            timestamp: record.timestamp,
            first_error: Arc::clone(&self.first_error),
            _permit: permit.ok(),
        };
        if let Err(unsent) = self.queue.send(QueuedMessage { record, id, reply }) {
            unsent.0.reply.send(Err(Error::Stopped));
        }
        PendingReceipt(pending)
    }

    /// Waits until every queued message is acknowledged or has failed. Returns the first failure since the last flush.
    pub async fn flush(&self) -> Result<(), Error> {
        let _whole_buffer = self.buffer.acquire_many(BUFFER_BYTES).await;
        self.first_error.lock().take().map_or(Ok(()), Err)
    }
}

impl Future for PendingReceipt {
    type Output = Result<Receipt, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0)
            .poll(context)
            .map(|reply| reply.unwrap_or(Err(Error::Stopped)))
    }
}

fn now() -> Option<Timestamp> {
    let elapsed = SystemTime::UNIX_EPOCH.elapsed().ok()?;
    Timestamp::from_millis(elapsed.as_millis().try_into().ok()?)
}
