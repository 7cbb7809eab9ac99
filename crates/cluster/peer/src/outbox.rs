//! The write queue of a connection, and the task that drains it.
//!
//! Frames are written in order, except that a small response overtakes the large frames that are still queued.
//! Otherwise the acknowledgement of a publish would wait behind megabytes of responses to readers.

use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};
use std::task::Poll;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use model::limits;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::{Notify, OwnedSemaphorePermit, mpsc};
use tokio::task::{JoinHandle, unconstrained};
use tokio::time::{Instant, timeout};

use crate::DeliveryState;
use crate::activity::ConnectionActivity;
use crate::protocol::Frame;

/// Small frames are batched into writes of about this size.
const BATCH_BYTES: usize = 64 * 1024;
/// The number of frames that the writer takes from the queue at a time.
const BATCH_FRAMES: usize = 256;
/// Bodies up to this size are copied into the batch. Larger ones are written without a copy.
const COPIED_BYTES_MAX: usize = 16 * 1024;
/// The largest body that is copied into a batch on a very slow link. It is lower because TLS delivers only whole
/// records: the receiver can measure how long a body takes to arrive only if the frame's header arrives in an earlier
/// TLS record.
const COPIED_BYTES_MAX_WHEN_SLOW: usize = 1024;
/// Large bodies are written in chunks of this size, each with its own stall timeout.
const CHUNK_BYTES: usize = 256 * 1024;
/// Responses up to this size are always queued. The limit on calls in flight bounds their memory.
const SMALL_BYTES_MAX: usize = 4 * 1024;
const ITEM_BYTES: usize = size_of::<Item>();

/// The sending end of the write queue. It never blocks. Queued requests are bounded by their [`RequestTicket`]s. Queued
/// responses, whose size is not known in advance, are bounded by [`Self::offer`].
#[derive(Debug, Clone)]
pub(crate) struct Outbox {
    sender: mpsc::UnboundedSender<Item>,
    queue: Arc<Queue>,
}

/// Whether a small frame may overtake earlier frames.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FrameOrder {
    Kept,
    Free,
}

impl Outbox {
    pub(crate) fn new() -> (Self, OutboxReceiver) {
        let (sender, receiver) = mpsc::unbounded_channel();
        let queue = Arc::new(Queue::default());
        let outbox = Self {
            sender,
            queue: Arc::clone(&queue),
        };
        (outbox, OutboxReceiver { receiver, queue })
    }

    /// Queues a frame. Drops it if the connection is closed.
    pub(crate) fn push(&self, frame: Frame) {
        self.put(frame, None);
    }

    /// Queues a request. The writer skips it if the ticket is cancelled first.
    pub(crate) fn push_with(&self, frame: Frame, ticket: Arc<RequestTicket>) {
        self.put(frame, Some(ticket));
    }

    /// Queues a response. Returns `false` instead if the response is large and the queue is over its limit. This bounds
    /// the memory used for a peer that sends many requests and reads slowly.
    #[must_use]
    pub(crate) fn offer(&self, answer: Frame, order: FrameOrder) -> bool {
        let bytes = bytes_of(&answer);
        let is_small = bytes <= SMALL_BYTES_MAX;
        let has_place = |queued| {
            let is_taken = is_small || queued <= limits::PEER_ANSWER_BYTES_KEPT_MAX;
            is_taken.then_some(queued + bytes)
        };
        let queue = &self.queue.bytes;
        let is_taken = queue.try_update(Ordering::Relaxed, Ordering::Relaxed, has_place);
        if is_taken.is_ok() {
            self.send(answer, None, bytes, order);
        }
        is_taken.is_ok()
    }

    /// Returns whether the queue is so long that reading requests should pause.
    pub(crate) fn is_congested(&self) -> bool {
        self.queue.bytes.load(Ordering::Relaxed) > limits::PEER_ANSWER_BYTES_QUEUED_MAX
    }

    /// Waits until the writer has flushed some frames. Supports only one waiter.
    pub(crate) async fn drained(&self) {
        self.queue.drained.notified().await;
    }

    fn put(&self, frame: Frame, ticket: Option<Arc<RequestTicket>>) {
        let bytes = bytes_of(&frame);
        self.queue.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.send(frame, ticket, bytes, FrameOrder::Kept);
    }

    fn send(
        &self,
        frame: Frame,
        ticket: Option<Arc<RequestTicket>>,
        bytes: usize,
        order: FrameOrder,
    ) {
        // Sending fails only if the connection is closed, which the connection's loop reports.
        let _gone = self.sender.send(Item {
            frame,
            ticket,
            bytes,
            order,
        });
    }
}

#[derive(Debug)]
pub(crate) struct OutboxReceiver {
    receiver: mpsc::UnboundedReceiver<Item>,
    queue: Arc<Queue>,
}

impl OutboxReceiver {
    pub(crate) fn spawn<W>(
        self,
        io: W,
        activity: Arc<ConnectionActivity>,
        stall: Duration,
    ) -> WriterHandle
    where
        W: AsyncWrite + Unpin + Send + 'static,
    {
        WriterHandle(tokio::spawn(self.write_to(io, activity, stall)))
    }

    /// Writes queued frames until every [`Outbox`] is dropped, then shuts down the stream. Fails if a write blocks for
    /// `stall` and the peer reports no progress.
    async fn write_to<W>(
        mut self,
        io: W,
        activity: Arc<ConnectionActivity>,
        stall: Duration,
    ) -> io::Result<()>
    where
        W: AsyncWrite + Unpin,
    {
        let mut writer = FrameWriter {
            io,
            activity,
            stall,
            batch: BytesMut::new(),
            queue: self.queue,
            unflushed: 0,
        };

        // Invariant: between rounds, the backlog is either empty or begins with a large frame.
        let mut arrived = Vec::new();
        let mut backlog = VecDeque::new();
        loop {
            if (backlog.is_empty() || !self.receiver.is_empty())
                && self.receiver.recv_many(&mut arrived, BATCH_FRAMES).await == 0
            {
                break;
            }

            // Small frames overtake large ones, unless they must keep their order.
            for item in arrived.drain(..) {
                let must_wait =
                    item.is_large() || item.order == FrameOrder::Kept && !backlog.is_empty();
                if must_wait {
                    backlog.push_back(item);
                } else {
                    writer.write(item).await?;
                }
            }

            // Write at most one large frame, and the small ones behind it, before checking for new frames.
            let mut next = backlog.pop_front();
            while let Some(item) = next {
                writer.write(item).await?;
                next = backlog.pop_front_if(|it| !it.is_large());
            }

            writer.flush().await?;
            if backlog.is_empty() {
                backlog.shrink_to(BATCH_FRAMES);
            }
        }

        timeout(stall, writer.io.shutdown()).await?
    }
}

#[derive(Debug)]
pub(crate) struct WriterHandle(JoinHandle<io::Result<()>>);

impl WriterHandle {
    /// Waits for the task to exit, and returns the reason. Must not be called again after it returns.
    pub(crate) async fn ended(&mut self) -> String {
        match (&mut self.0).await {
            Ok(Ok(())) => "closed".to_owned(),
            Ok(Err(error)) => format!("cannot write: {error}"),
            Err(stopped) => stopped.to_string(),
        }
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.0.is_finished()
    }
}

impl Drop for WriterHandle {
    fn drop(&mut self) {
        self.0.abort();
    }
}

#[derive(Debug)]
struct Item {
    frame: Frame,
    ticket: Option<Arc<RequestTicket>>,
    bytes: usize,
    order: FrameOrder,
}

impl Item {
    const fn is_large(&self) -> bool {
        self.bytes > BATCH_BYTES
    }
}

#[derive(Debug, Default)]
struct Queue {
    bytes: AtomicUsize,
    drained: Notify,
}

fn bytes_of(frame: &Frame) -> usize {
    ITEM_BYTES + frame.wire_bytes()
}

struct FrameWriter<W> {
    io: W,
    activity: Arc<ConnectionActivity>,
    stall: Duration,
    batch: BytesMut,
    queue: Arc<Queue>,
    /// The bytes that are written but not flushed, and so still count as queued.
    unflushed: usize,
}

impl<W: AsyncWrite + Unpin> FrameWriter<W> {
    async fn write(&mut self, item: Item) -> io::Result<()> {
        self.unflushed += item.bytes;
        self.write_frame(item).await?;
        if self.unflushed >= BATCH_BYTES {
            self.flush().await?;
        }
        Ok(())
    }

    async fn write_frame(&mut self, item: Item) -> io::Result<()> {
        if item.ticket.as_ref().is_some_and(|ticket| !ticket.begin()) {
            return Ok(());
        }
        let frame = if self.activity.link.should_compress() {
            item.frame.compressed()
        } else {
            item.frame
        };
        let (header, body) = frame.into_parts();
        self.batch.put_slice(&header);
        let copied_bytes_max = if self.activity.link.is_very_slow() {
            COPIED_BYTES_MAX_WHEN_SLOW
        } else {
            COPIED_BYTES_MAX
        };
        if body.len() <= copied_bytes_max {
            self.batch.put(body);
            return Ok(());
        }
        self.write_batch().await?;
        self.write_body(body).await
    }

    async fn flush(&mut self) -> io::Result<()> {
        if self.unflushed > 0 {
            self.write_batch().await?;
            step(&self.activity, self.stall, self.io.flush()).await?;
            let bytes = std::mem::take(&mut self.unflushed);
            self.queue.bytes.fetch_sub(bytes, Ordering::Relaxed);
            self.queue.drained.notify_one();
        }
        Ok(())
    }

    async fn write_batch(&mut self) -> io::Result<()> {
        let write = self.io.write_all(&self.batch);
        step(&self.activity, self.stall, write).await?;
        self.batch.clear();
        Ok(())
    }

    async fn write_body(&mut self, body: Bytes) -> io::Result<()> {
        for piece in body.chunks(CHUNK_BYTES) {
            step(&self.activity, self.stall, self.io.write_all(piece)).await?;
        }
        Ok(())
    }
}

/// Runs one write with a stall timeout. A write that blocks and then completes counts as activity of the peer, because
/// the peer must have read data. A write that completes immediately does not count, because the kernel buffers it even
/// if the peer is dead.
async fn step(
    activity: &ConnectionActivity,
    stall: Duration,
    step: impl Future<Output = io::Result<()>>,
) -> io::Result<()> {
    // Bypass tokio's cooperative budget, so that `Pending` always means backpressure from the peer.
    let mut step = std::pin::pin!(unconstrained(step));
    if let Poll::Ready(done) = poll_fn(|context| Poll::Ready(step.as_mut().poll(context))).await {
        return done;
    }
    loop {
        let blocked_at = Instant::now();
        match timeout(stall + activity.link.time_for_losses(), &mut step).await {
            Err(_) if activity.had_send_backlog(blocked_at) => {}
            done => return done?.inspect(|()| activity.touch()),
        }
    }
}

/// The state of a request: queued, being written, or cancelled. Holds the call's share of the connection's limits on
/// calls and bytes for as long as the caller waits or the frame is queued.
#[derive(Debug)]
pub(crate) struct RequestTicket {
    state: AtomicU8,
    _permits: Option<[OwnedSemaphorePermit; 2]>,
}

const QUEUED: u8 = 0;
const STARTED: u8 = 1;
const CANCELLED: u8 = 2;

impl RequestTicket {
    pub(crate) const fn new(permits: Option<[OwnedSemaphorePermit; 2]>) -> Self {
        Self {
            state: AtomicU8::new(QUEUED),
            _permits: permits,
        }
    }

    /// Cancels the request if it is still queued, and returns whether it may have arrived.
    pub(crate) fn cancel(&self) -> DeliveryState {
        match self.transition(CANCELLED) {
            STARTED => DeliveryState::Unknown,
            _ => DeliveryState::NotSent,
        }
    }

    fn begin(&self) -> bool {
        self.transition(STARTED) == QUEUED
    }

    /// Moves from `QUEUED` to `into`, if still queued. Returns the previous state.
    fn transition(&self, into: u8) -> u8 {
        let turned = self
            .state
            .compare_exchange(QUEUED, into, Ordering::AcqRel, Ordering::Acquire);
        turned.unwrap_or_else(|state| state)
    }
}

#[cfg(test)]
mod tests;
