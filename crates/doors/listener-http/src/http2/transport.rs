//! The socket as `h2` sees it: filtered, metered, and read a limited number of frames at a time (a "turn").
//!
//! Without this limit, `h2` reads all frames in the kernel buffer before it returns a request. After a stall of the
//! node there can be thousands of frames, and `h2`'s flood protection would then close the connection.

use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::task::{Context, Poll, ready};

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};

use super::filter::FrameFilter;
use crate::socket::Socket;

/// Number of frames that `h2` may read before the connection's task drains its queues and yields.
pub(super) const FRAMES_PER_TURN: usize = 256;
const READ_BYTES: usize = 32 * 1024;

pub(super) struct Transport {
    socket: Box<Socket>,
    filter: FrameFilter,
    input: BytesMut,
    meter: Arc<TrafficMeter>,
    is_write_blocked: bool,
}

/// Counters shared between the connection's task and its transport, which `h2` owns.
#[derive(Default)]
pub(super) struct TrafficMeter {
    frames_left: AtomicUsize,
    activity: AtomicU64,
    sent: AtomicU64,
    reads_promptly: AtomicBool,
}

impl TrafficMeter {
    pub(super) fn begin_turn(&self) {
        self.frames_left.store(FRAMES_PER_TURN, Relaxed);
    }

    /// Returns a counter that grows whenever the client sends data or unblocks a write by reading.
    pub(super) fn activity(&self) -> u64 {
        self.activity.load(Relaxed)
    }

    /// Marks the client as one that keeps reading its socket even while its application is not consuming, as gRPC
    /// libraries do.
    pub(super) fn expect_prompt_reads(&self) {
        self.reads_promptly.store(true, Relaxed);
    }

    /// Returns the number of bytes sent so far. Unread bytes delay a ping, so they extend its timeout. Returns 0 after
    /// [`Self::expect_prompt_reads`], because such a client leaves no bytes unread.
    pub(super) fn sent_to_slow_reader(&self) -> u64 {
        if self.reads_promptly.load(Relaxed) {
            0
        } else {
            self.sent.load(Relaxed)
        }
    }
}

impl Transport {
    pub(super) fn new(socket: Box<Socket>, meter: Arc<TrafficMeter>) -> Self {
        meter.begin_turn();
        Self {
            socket,
            filter: FrameFilter::default(),
            input: BytesMut::new(),
            meter,
            is_write_blocked: false,
        }
    }

    fn count_write(&mut self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let Poll::Ready(Ok(bytes)) = written {
            self.meter.sent.fetch_add(bytes as u64, Relaxed);
            let was_blocked = u64::from(self.is_write_blocked);
            self.meter.activity.fetch_add(was_blocked, Relaxed);
        }
        self.is_write_blocked = written.is_pending();
        written
    }
}

impl AsyncRead for Transport {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let filled = buf.filled().len();
        loop {
            let mut frames_left = this.meter.frames_left.load(Relaxed);
            this.filter.pass(&mut this.input, buf, &mut frames_left);
            this.meter.frames_left.store(frames_left, Relaxed);
            if buf.filled().len() > filled || buf.remaining() == 0 {
                return Poll::Ready(Ok(()));
            }
            if frames_left == 0 {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            this.input.reserve(READ_BYTES);
            let read = pin!(this.socket.read_buf(&mut this.input)).poll(cx);
            if this.input.is_empty() {
                // An idle connection keeps no buffer.
                this.input = BytesMut::new();
            }
            if ready!(read)? == 0 {
                return Poll::Ready(Ok(()));
            }
            this.meter.activity.fetch_add(1, Relaxed);
        }
    }
}

impl AsyncWrite for Transport {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.socket).poll_write(cx, buf);
        self.count_write(written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.socket).poll_write_vectored(cx, bufs);
        self.count_write(written)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
