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
use std::os::fd::AsFd as _;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use model::limits::HTTP_BODY_BYTES_MAX;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep};

use crate::connection::{Connection, Phase};
use crate::half_closed::HalfClosed;
use crate::stream::Stream;
use crate::{Limits, Protocol};

/// How long, and how much, a closing connection still listens: many clients read why a body was refused only once they have
/// sent all of it.
pub(crate) const LINGER: Duration = Duration::from_secs(2);
const LINGER_BYTES_MAX: usize = 2 * HTTP_BODY_BYTES_MAX;
const LINGER_READ_BYTES: usize = 4096;

pub(crate) struct Socket {
    stream: Stream,
    pub(crate) connection: Arc<Connection>,
    /// Bytes that were looked at, and are still to be read.
    ahead: Vec<u8>,
    /// The phase for which the read timer runs.
    timed: Phase,
    read_timer: Timer,
    write_timer: Timer,
    linger: Option<Linger>,
    half_closed: HalfClosed,
}

struct Linger {
    timer: Pin<Box<Sleep>>,
    bytes: usize,
}

impl Socket {
    /// Boxed, because the task of a connection would hold several copies.
    pub(crate) fn new(mut stream: Stream, mut connection: Connection) -> Box<Self> {
        connection.is_encrypted = stream.is_encrypted();
        connection.certificate = stream.certificate();
        // The system would buffer megabytes for a slow client. Bytes in flight do not count.
        let unsent = u32::try_from(connection.listener.limits().memory.unsent).unwrap_or(u32::MAX);
        system::os::NATIVE.limit_unsent(stream.tcp().as_fd(), unsent);
        let mut read_timer = Timer::default();
        read_timer.start(connection.listener.limits().header_timeout);
        let write_timer = Timer::default();
        Box::new(Self {
            stream,
            connection: Arc::new(connection),
            ahead: Vec::new(),
            timed: Phase::Head,
            read_timer,
            write_timer,
            linger: None,
            half_closed: HalfClosed::default(),
        })
    }

    /// Receives the first bytes until `decide` has an answer; they can still be read afterwards. `None` if the client leaves,
    /// its time for a head runs out, or the listener closes.
    pub(crate) async fn look_ahead<T>(&mut self, decide: fn(&[u8]) -> Option<T>) -> Option<T> {
        loop {
            if let Some(decision) = decide(&self.ahead) {
                return Some(decision);
            }
            self.ahead.reserve(Protocol::BYTES_MAX);
            let mut stream = self.stream.io();
            tokio::select! {
                biased;
                read = stream.read_buf(&mut self.ahead) => read.ok().filter(|it| *it > 0)?,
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
            if !self.write_timer.is_running() {
                return Poll::Ready(result);
            }
            self.read_timer.start(self.limits().idle_timeout);
        }
        Poll::Pending
    }

    /// Hands on what TLS has buffered.
    fn poll_unsent(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.stream.has_unsent() {
            return Poll::Ready(Ok(()));
        }
        let flushed = self.stream.io().poll_flush(cx);
        self.or_stalled(cx, flushed)
    }
}

/// Closes a connection that has no [`Socket`].
pub(crate) async fn linger(mut tcp: TcpStream) {
    let (_, mut linger) = (tcp.shutdown().await, Linger::new());
    poll_fn(|cx| linger.poll(cx, &mut tcp)).await;
}

impl Linger {
    fn new() -> Self {
        Self {
            timer: Box::pin(tokio::time::sleep(LINGER)),
            bytes: 0,
        }
    }

    /// Reads and drops what still comes. Errors are an end like any other here.
    fn poll(&mut self, cx: &mut Context<'_>, tcp: &mut TcpStream) -> Poll<()> {
        let mut scratch = [0_u8; LINGER_READ_BYTES];
        while self.bytes < LINGER_BYTES_MAX && self.timer.as_mut().poll(cx).is_pending() {
            let mut buf = ReadBuf::new(&mut scratch);
            match ready!(Pin::new(&mut *tcp).poll_read(cx, &mut buf)) {
                Ok(()) if !buf.filled().is_empty() => self.bytes += buf.filled().len(),
                _ => break,
            }
        }
        Poll::Ready(())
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
                let _ = this.stream.io().poll_read(cx, buf)?;
            }
            return Poll::Ready(Ok(()));
        }
        match this.stream.io().poll_read(cx, buf) {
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
        let written = this.stream.io().poll_write(cx, buf);
        this.or_stalled(cx, written)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = this.stream.io().poll_write_vectored(cx, bufs);
        this.or_stalled(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    /// The last thing that hyper does after an answer: it does not read again before there is
    /// something to read. So the idle time begins here.
    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        this.follow_phase();
        ready!(this.poll_unsent(cx))?;
        this.connection.set_flushed(true);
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
        if this.linger.is_none() {
            this.connection.enter(Phase::Closing);
            let closed = this.stream.io().poll_shutdown(cx);
            ready!(this.or_stalled(cx, closed))?;
        }
        let linger = this.linger.get_or_insert_with(Linger::new);
        linger.poll(cx, this.stream.tcp()).map(Ok)
    }
}

impl Socket {
    fn or_stalled<T: Default>(
        &mut self,
        cx: &mut Context<'_>,
        written: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        self.connection.set_flushed(false);
        if written.is_ready() {
            self.write_timer.stop();
            return written;
        }
        if !self.write_timer.is_running() {
            self.write_timer.start(self.limits().write_timeout);
        }
        let stalled = ready!(self.write_timer.poll(cx));
        self.write_timer.stop();
        let (client, time) = (self.connection.client, self.limits().write_timeout);
        tracing::info!(%client, seconds = time.as_secs(), "a client that took nothing of its answer is disconnected");
        self.connection.listener.count_cut_off();
        Poll::Ready(stalled.map(|()| T::default()))
    }
}

/// A timer that takes memory only while it runs.
#[derive(Default)]
struct Timer(Option<Pin<Box<Sleep>>>);

impl Timer {
    fn start(&mut self, time: Duration) {
        match &mut self.0 {
            Some(sleep) => sleep.as_mut().reset(Instant::now() + time),
            None => self.0 = Some(Box::pin(tokio::time::sleep(time))),
        }
    }

    fn stop(&mut self) {
        self.0 = None;
    }

    const fn is_running(&self) -> bool {
        self.0.is_some()
    }

    /// An error once the time is over.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.0 {
            Some(sleep) => sleep
                .as_mut()
                .poll(cx)
                .map(|()| Err(io::ErrorKind::TimedOut.into())),
            None => Poll::Pending,
        }
    }
}
