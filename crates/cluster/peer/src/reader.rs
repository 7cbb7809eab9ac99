//! Reads frames from a byte stream, with backpressure and memory budgets.

mod transit;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::stream::{self, Stream};
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use self::transit::TransitMeter;
use crate::activity::ConnectionActivity;
use crate::outbox::Outbox;
use crate::protocol::{FRAME_HEADER_BYTES, Frame, FrameError, FrameHeader, Role};

const READ_BYTES: usize = 64 * 1024;
/// The buffer grows if it has less spare capacity than this, to avoid tiny reads.
const SPARE_BYTES_MIN: usize = 16 * 1024;
/// The most memory allocated for a frame before its body arrives. Beyond this, the buffer grows with the data.
const PREALLOCATED_BYTES_MAX: usize = 1024 * 1024;
/// Frames up to this size bypass the memory budgets, so that pings and cancels still pass when the budgets are
/// exhausted. Their bodies are copied, so that they do not pin the read buffer.
const SMALL_BYTES_MAX: usize = 4 * 1024;

#[derive(Debug)]
pub(crate) struct ReceivedFrame {
    pub(crate) frame: Frame,
    pub(crate) held: Option<BudgetPermits>,
}

/// A request's permits from the per-connection and the shared budget.
pub(crate) type BudgetPermits = [OwnedSemaphorePermit; 2];

pub(crate) struct ReadLimits {
    /// The connection's own byte budget. Acquired first, so that a connection at its limit holds none of the shared
    /// budget while it waits.
    pub(crate) own: Arc<Semaphore>,
    /// The byte budget shared with other connections. There is one for the control lane, and one for all other lanes.
    pub(crate) shared: Arc<Semaphore>,
    /// The maximum frame size, including the header.
    pub(crate) frame_bytes_max: usize,
}

#[derive(Debug, Error)]
pub(crate) enum ReadError {
    #[error("closed by the other side")]
    Ended,
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Frame(#[from] FrameError),
}

/// Returns a stream of frames that ends after the first error. `outbox` is the connection's write queue.
///
/// On the server side, `read_limits` is set. A frame then acquires its budget before its body is buffered, and reading
/// pauses while the write queue is congested.
///
/// The caller must poll the stream continuously: the semaphores are fair, so a waiter that is not polled blocks other
/// connections.
pub(crate) fn frames<R>(
    io: R,
    read_limits: Option<ReadLimits>,
    activity: Arc<ConnectionActivity>,
    outbox: Outbox,
) -> impl Stream<Item = Result<ReceivedFrame, ReadError>>
where
    R: AsyncRead + Unpin,
{
    let reader = FrameReader::new(io, read_limits, activity, outbox);
    stream::unfold(Some(reader), |reader| async {
        let mut reader = reader?;
        match reader.next().await {
            Ok(received) => Some((Ok(received), Some(reader))),
            Err(error) => Some((Err(error), None)),
        }
    })
}

struct FrameReader<R> {
    io: R,
    buffer: BytesMut,
    read_limits: Option<ReadLimits>,
    activity: Arc<ConnectionActivity>,
    outbox: Outbox,
    transit: TransitMeter,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    fn new(
        io: R,
        read_limits: Option<ReadLimits>,
        activity: Arc<ConnectionActivity>,
        outbox: Outbox,
    ) -> Self {
        let role = read_limits.as_ref().map_or(Role::Caller, |_| Role::Server);
        Self {
            io,
            buffer: BytesMut::new(),
            read_limits,
            transit: TransitMeter::new(Arc::clone(&activity), outbox.clone(), role),
            activity,
            outbox,
        }
    }

    async fn next(&mut self) -> Result<ReceivedFrame, ReadError> {
        let header = loop {
            match FrameHeader::decode(&self.buffer)? {
                Some(header) => break header,
                None => self.read_more(READ_BYTES).await?,
            }
        };

        let total = FRAME_HEADER_BYTES + header.body_bytes;
        let mut held = self.acquire_budget(total).await?;
        while self.buffer.len() < total {
            self.read_more(total - self.buffer.len()).await?;
        }

        let mut frame = self.buffer.split_to(total);
        let body = frame.split_off(FRAME_HEADER_BYTES);
        let body = if body.len() <= SMALL_BYTES_MAX {
            Bytes::copy_from_slice(&body)
        } else {
            body.freeze()
        };
        let frame = Frame::from_parts(header, body)?;

        if let Frame::Compressed { body, .. } = &frame {
            self.transit
                .on_compressed(body.payload_bytes().saturating_sub(header.body_bytes));
            // Release the old permits first. Two readers that wait for more permits while holding some could deadlock.
            drop(held);
            held = self
                .acquire_budget(FRAME_HEADER_BYTES + body.payload_bytes())
                .await?;
        }

        if self.buffer.is_empty() {
            self.transit.on_drained();
        }
        let frame = frame.expanded()?;
        Ok(ReceivedFrame { frame, held })
    }

    async fn acquire_budget(&mut self, bytes: usize) -> Result<Option<BudgetPermits>, FrameError> {
        let Some(read_limits) = &self.read_limits else {
            return Ok(None);
        };
        let permits = u32::try_from(bytes).map_err(|_| FrameError::Length(u32::MAX))?;
        if bytes > read_limits.frame_bytes_max {
            return Err(FrameError::Length(permits));
        }
        let is_small = bytes <= SMALL_BYTES_MAX;
        if is_small && !self.outbox.is_congested() {
            return Ok(None);
        }
        let _paused = self.activity.pause();
        while self.outbox.is_congested() {
            self.outbox.drained().await;
        }
        if is_small {
            return Ok(None);
        }
        let own = Arc::clone(&read_limits.own).acquire_many_owned(permits);
        let own = own.await.ok();
        let shared = Arc::clone(&read_limits.shared).acquire_many_owned(permits);
        let shared = shared.await.ok();
        // The semaphores are never closed.
        Ok(own.zip(shared).map(Into::into))
    }

    async fn read_more(&mut self, wanted: usize) -> Result<(), ReadError> {
        let spare = self.buffer.capacity() - self.buffer.len();
        if spare < wanted.min(SPARE_BYTES_MIN) {
            let believed = self.buffer.len().max(PREALLOCATED_BYTES_MAX);
            self.buffer.reserve(wanted.clamp(READ_BYTES, believed));
        }
        let in_frame_since = (!self.buffer.is_empty()).then(Instant::now);
        if in_frame_since.is_some() {
            self.activity.on_partial_frame();
        }
        let bytes = self.io.read_buf(&mut self.buffer).await?;
        self.activity.on_read();
        let waited = in_frame_since.map_or(Duration::ZERO, |it| it.elapsed());
        self.transit.on_read(bytes, waited);
        match bytes {
            0 => Err(ReadError::Ended),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests;
