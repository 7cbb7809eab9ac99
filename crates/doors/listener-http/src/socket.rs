//! A stream with HTTP's read timeouts, which depend on the connection's [`Phase`].
//!
//! A request head must be complete within the header timeout, counted from its first byte (for the first request, from
//! the start of the connection). The idle timeout applies between requests. While a request is handled there is no read
//! timeout, but the socket watches for a [disconnect](super::half_closed).

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use listener::{LazyTimer, Limits, Stream};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};

use crate::Protocol;
use crate::connection::{Connection, Phase};
use crate::half_closed::HalfCloseDetector;

pub(crate) struct Socket {
    stream: Stream,
    pub(crate) connection: Arc<Connection>,
    /// Bytes that were read ahead from the stream. The next read returns them first.
    ahead: Vec<u8>,
    /// The phase for which the read timer runs.
    timed: Phase,
    read_timer: LazyTimer,

    half_closed: HalfCloseDetector,
}

impl Socket {
    /// Creates a socket. It is boxed, because each nested future that takes it by value would otherwise reserve its
    /// full size.
    pub(crate) fn new(stream: Stream, connection: listener::Connection) -> Box<Self> {
        let mut read_timer = LazyTimer::default();
        let timeout = connection.listener.limits().header_timeout;
        read_timer.start(timeout.saturating_sub(connection.opened.elapsed()));

        Box::new(Self {
            stream,
            connection: Arc::new(Connection::new(connection)),
            ahead: Vec::new(),
            timed: Phase::Head,
            read_timer,

            half_closed: HalfCloseDetector::default(),
        })
    }

    /// Reads ahead until `decide` returns a value, without consuming the bytes. Returns `None` if the client
    /// disconnects, the read timeout expires, or the listener closes.
    pub(crate) async fn look_ahead<T>(&mut self, decide: impl Fn(&[u8]) -> Option<T>) -> Option<T> {
        loop {
            if let Some(decision) = decide(&self.ahead) {
                return Some(decision);
            }
            self.ahead.reserve(Protocol::BYTES_MAX);

            tokio::select! {
                biased;
                read = self.stream.read_buf(&mut self.ahead) => read.ok().filter(|it| *it > 0)?,
                _ = poll_fn(|cx| self.read_timer.poll(cx)) => return None,
                () = self.connection.closing() => return None,
            };
            self.begin_head();
        }
    }

    pub(crate) fn unread(&mut self, bytes: &[u8]) {
        self.ahead = [bytes, &self.ahead].concat();
    }

    /// Returns the stream without HTTP's timeouts, and the bytes that were received ahead.
    pub(crate) fn into_parts(self) -> (Stream, Vec<u8>) {
        (self.stream, self.ahead)
    }

    /// Switches an idle connection to the header timeout. Called when bytes arrive.
    fn begin_head(&mut self) {
        if self.timed == Phase::Idle {
            self.connection.enter(Phase::Head);
            self.sync_read_timer();
        }
    }

    fn limits(&self) -> &Limits {
        self.connection.listener.limits()
    }

    /// Starts or stops the read timer when the phase has changed since the last call.
    fn sync_read_timer(&mut self) {
        let phase = self.connection.phase();
        if phase == self.timed {
            return;
        }
        self.timed = phase;
        match phase {
            Phase::Head => self.read_timer.start(self.limits().header_timeout),
            Phase::Idle => self.read_timer.start(self.limits().idle_timeout),
            _ => self.read_timer.stop(),
        }
    }

    /// Returns an error once the read timeout has expired. While a write is blocked, the write timeout applies instead.
    fn poll_read_timeout(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while let Poll::Ready(result) = self.read_timer.poll(cx) {
            if !self.stream.is_write_blocked() {
                return Poll::Ready(result);
            }
            self.read_timer.start(self.limits().idle_timeout);
        }
        Poll::Pending
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        this.sync_read_timer();
        let filled = buf.filled().len();
        if !this.ahead.is_empty() {
            let count = this.ahead.len().min(buf.remaining());
            buf.put_slice(this.ahead.drain(..count).as_slice());
            // Fill the rest of the buffer from the stream in the same read. If the request head arrived in two reads,
            // hyper would double its buffer.
            if buf.remaining() > 0 {
                let _ = Pin::new(&mut this.stream).poll_read(cx, buf)?;
            }
            return Poll::Ready(Ok(()));
        }
        match Pin::new(&mut this.stream).poll_read(cx, buf) {
            Poll::Ready(result) => {
                if buf.filled().len() > filled {
                    this.begin_head();
                }
                Poll::Ready(result)
            }
            Poll::Pending => this.poll_read_timeout(cx),
        }
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        this.connection.set_flushed(false);
        if let Some(count) = this.half_closed.take_sent_ahead() {
            return Poll::Ready(Ok(count));
        }
        Pin::new(&mut this.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        this.connection.set_flushed(false);
        if let Some(count) = this.half_closed.take_sent_ahead() {
            return Poll::Ready(Ok(count));
        }
        Pin::new(&mut this.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    /// Flushes the output. Then, depending on the phase, it shuts the socket down, checks the idle timeout, or checks
    /// whether the client has disconnected.
    ///
    /// The idle timeout must start here, because after a response hyper does not read again until the socket is
    /// readable.
    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        this.sync_read_timer();
        let flushed = Pin::new(&mut this.stream).poll_flush(cx)?;
        this.connection.set_flushed(flushed.is_ready());
        ready!(flushed);
        if this.timed == Phase::Closing {
            return Pin::new(this).poll_shutdown(cx);
        }
        if this.timed == Phase::Idle {
            return match this.poll_read_timeout(cx) {
                Poll::Ready(silent) => Poll::Ready(silent),
                Poll::Pending => Poll::Ready(Ok(())),
            };
        }
        if matches!(
            this.timed,
            Phase::Serving | Phase::Waiting | Phase::Responding
        ) && let Poll::Ready(gone) =
            this.half_closed
                .poll_gone(cx, &mut this.stream, &this.connection)
        {
            return Poll::Ready(Err(gone));
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        this.connection.enter(Phase::Closing);
        Pin::new(&mut this.stream).poll_shutdown(cx)
    }
}
