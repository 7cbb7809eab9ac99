//! A socket that knows how long its client may be silent.
//!
//! Reading: a head must be whole within a time counted from its first byte (of the first head: from
//! the start of the connection); between requests the idle time holds; while a request is served
//! nothing is expected, but for the [end](super::half_closed) of the client. Writing: a client that
//! takes nothing for a time is given up.
//!
//! Closing: a close with unread input would make the kernel reset the connection, which can destroy
//! the answer on its way (the usual end of a request whose body was refused). So the rest of the
//! input is read and thrown away for a while first.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use listener::{Limits, Stream, Timer};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};

use crate::Protocol;
use crate::connection::{Connection, Phase};
use crate::half_closed::HalfClosed;

pub(crate) struct Socket {
    stream: Stream,
    pub(crate) connection: Arc<Connection>,
    /// Bytes that were looked at, and are still to be read.
    ahead: Vec<u8>,
    /// The phase for which the read timer runs.
    timed: Phase,
    read_timer: Timer,

    half_closed: HalfClosed,
}

impl Socket {
    /// Boxed, because the task of a connection would hold several copies.
    pub(crate) fn new(stream: Stream, connection: listener::Connection) -> Box<Self> {
        let mut read_timer = Timer::default();
        read_timer.start(connection.listener.limits().header_timeout);

        Box::new(Self {
            stream,
            connection: Arc::new(Connection::new(connection)),
            ahead: Vec::new(),
            timed: Phase::Head,
            read_timer,

            half_closed: HalfClosed::default(),
        })
    }

    /// Receives the first bytes until `decide` has an answer; they can still be read afterwards. `None` if the client leaves,
    /// its time for a head runs out, or the listener closes.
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
                () = self.connection.listener.closing() => return None,
            };
            self.begin_head();
        }
    }

    /// Lets these bytes be read next.
    pub(crate) fn unread(&mut self, bytes: &[u8]) {
        self.ahead = [bytes, &self.ahead].concat();
    }

    /// Bytes have arrived. Between two requests they begin a head.
    fn begin_head(&mut self) {
        if self.timed == Phase::Idle {
            self.connection.enter(Phase::Head);
            self.follow_phase();
        }
    }

    fn limits(&self) -> &Limits {
        self.connection.listener.limits()
    }

    /// Starts or stops the read timer when the phase has changed since the last call.
    fn follow_phase(&mut self) {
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

    /// An error once the client has been silent for too long. One that still takes an answer is not
    /// silent: the write timer watches it.
    fn poll_silence(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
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
        this.follow_phase();
        let filled = buf.filled().len();
        if !this.ahead.is_empty() {
            let count = this.ahead.len().min(buf.remaining());
            buf.put_slice(this.ahead.drain(..count).as_slice());
            // The rest of the head comes in the same read, or hyper would double its buffer.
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
            Poll::Pending => this.poll_silence(cx),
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
        Pin::new(&mut this.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        this.connection.set_flushed(false);
        Pin::new(&mut this.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    /// The last thing that hyper does after an answer: it does not read again before there is
    /// something to read. So the idle time begins here.
    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        this.follow_phase();
        let flushed = Pin::new(&mut this.stream).poll_flush(cx)?;
        this.connection.set_flushed(flushed.is_ready());
        ready!(flushed);
        if this.timed == Phase::Closing {
            return Pin::new(this).poll_shutdown(cx);
        }
        if this.timed == Phase::Idle {
            return match this.poll_silence(cx) {
                Poll::Ready(silent) => Poll::Ready(silent),
                Poll::Pending => Poll::Ready(Ok(())),
            };
        }
        if matches!(
            this.timed,
            Phase::Serving | Phase::Waiting | Phase::Answering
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
