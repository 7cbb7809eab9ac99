//! Receives packets within the node's memory budget for requests. An idle connection has no buffer.

use std::future::poll_fn;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Poll, ready};

use bytes::BytesMut;
use listener::{Budget, LimitError};
use memory::{Reservation, UploadReservation};
use tokio::io::{AsyncRead, ReadBuf};

use crate::fault::{BUSY, ProtocolFault, TOO_LARGE};
use crate::frame::FixedHeader;

const READ_BYTES: usize = 8 << 10;
/// The number of bytes that need no memory reservation, both for a partly received packet and for the packets that wait
/// to be handled. The connection limit bounds this memory.
const UNCOUNTED_BYTES: usize = 2 << 10;
/// A connection stops reading once its unhandled packets take this much memory.
const QUEUE_BYTES_MAX: usize = 1 << 20;
const QUEUE_STEP_BYTES: usize = 16 << 10;

#[derive(Debug)]
pub(crate) struct Input {
    pub(crate) buffer: BytesMut,
    packet_bytes_max: usize,
    budget: Arc<Budget>,
    /// The reservation for a packet that has arrived in part.
    upload: UploadReservation,
    /// The reservation for the packets that the session has not handled yet.
    queue: Reservation,
}

#[derive(Debug)]
pub(crate) enum ReadError {
    Gone,
    Fault(ProtocolFault),
}

impl Input {
    pub(crate) fn new(budget: Arc<Budget>, buffer: BytesMut, packet_bytes_max: usize) -> Self {
        Self {
            buffer,
            packet_bytes_max,
            upload: budget.upload(),
            budget,
            queue: Reservation::default(),
        }
    }

    /// Returns the next packet's frame if the buffer has all of it. The caller must remove the packet.
    pub(crate) fn next_frame(&mut self) -> Result<Option<FixedHeader>, ProtocolFault> {
        let Some(frame) = FixedHeader::parse(&self.buffer)? else {
            if self.buffer.is_empty() {
                self.buffer = BytesMut::new();
            }
            return Ok(None);
        };
        if frame.bytes > self.packet_bytes_max {
            let size = frame.bytes;
            let max = self.packet_bytes_max;
            return Err(ProtocolFault::new(
                TOO_LARGE,
                format_args!("a packet of {size} bytes exceeds the limit of {max}"),
            ));
        }
        if frame.bytes <= self.buffer.len() && self.upload.bytes() > 0 {
            self.queue.add(self.upload.serve(usize::MAX));
        }
        Ok(Some(frame).filter(|it| it.bytes <= self.buffer.len()))
    }

    /// Resizes the reservation to cover the `queued` bytes of the session's unhandled packets. Returns true if the
    /// session may be given another packet.
    pub(crate) fn has_room(&mut self, queued: usize) -> bool {
        if queued <= UNCOUNTED_BYTES {
            self.queue.shrink_to(0);
            return true;
        }
        self.queue.shrink_to(queued + QUEUE_STEP_BYTES);
        if queued > self.queue.bytes() {
            let pool = &self.budget.memory().requests;
            let lacking = queued - self.queue.bytes();
            // The packets have already been received, so reserve their memory even if none is free. In that case the
            // connection stops reading until they are handled.
            let more = pool.take_now(lacking + QUEUE_STEP_BYTES);
            self.queue
                .add(more.unwrap_or_else(|| pool.take_anyway(lacking)));
        }
        queued < self.queue.bytes().min(QUEUE_BYTES_MAX)
    }

    /// Receives more bytes. Cancel safe.
    pub(crate) async fn fill(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
    ) -> Result<(), ReadError> {
        let busy = |why: LimitError| ReadError::Fault(ProtocolFault::new(BUSY, why));

        // Reserve twice the buffer's length, because its capacity may be that large.
        let lacking =
            (2 * self.buffer.len()).saturating_sub(2 * UNCOUNTED_BYTES + self.upload.bytes());
        if lacking > 0 {
            let grow = Box::pin(
                self.upload
                    .grow(lacking, self.budget.limits().memory_timeout),
            );
            grow.await.map_err(|_| busy(self.budget.exhausted()))?;
        }

        let buffer = &mut self.buffer;
        let read = poll_fn(|cx| {
            let mut scratch = [MaybeUninit::uninit(); READ_BYTES];
            let mut bytes = ReadBuf::uninit(&mut scratch);
            if ready!(Pin::new(&mut *stream).poll_read(cx, &mut bytes)).is_err()
                || bytes.filled().is_empty()
            {
                return Poll::Ready(Err(ReadError::Gone));
            }

            // Reserve five extra bytes, the maximum size of a fixed header. Without them, the codec would reallocate
            // the buffer after each packet to make room for the next header.
            buffer.reserve(bytes.filled().len() + 5);
            buffer.extend_from_slice(bytes.filled());
            Poll::Ready(Ok(()))
        });

        tokio::select! {
            biased;
            read = read => read,
            () = self.upload.is_wanted() => Err(busy(LimitError::TooSlow)),
        }
    }
}
