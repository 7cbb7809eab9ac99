//! A client's byte stream, plain or TLS, with a write timeout and a lingering close.
//!
//! Closing a socket with unread input makes the kernel reset the connection, which can destroy a response in flight. So
//! shutdown first reads and discards the remaining input for a while.

use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::os::fd::AsFd as _;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::FutureExt as _;
use model::limits::HTTP_BODY_BYTES_MAX;
use quota::Quota;
use tokio::io::{AsyncBufRead as _, AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::Sleep;

use crate::pacing::Pacer;
use crate::proxy_protocol::is_header_next;
use crate::transport::{Io, Transport};
use crate::{Activity, LazyTimer, Listener};

/// Limits on how long a closing connection discards input, and on how many bytes. Discarding is needed because many
/// clients read an error response only after they have sent their whole request.
pub const LINGER: Duration = Duration::from_secs(2);
const LINGER_BYTES_MAX: usize = 2 * HTTP_BODY_BYTES_MAX;
const LINGER_READ_BYTES: usize = 4096;

/// The byte stream of an accepted connection. A write fails once the client has read nothing for the write timeout.
#[derive(Debug)]
pub struct Stream {
    transport: Transport,
    listener: Listener,
    activity: Arc<Activity>,
    write_timer: LazyTimer,
    reads: Pacer,
    writes: Pacer,
    linger: Option<Box<LingeringClose>>,
}

#[derive(Debug)]
struct LingeringClose {
    timer: Pin<Box<Sleep>>,
    bytes: usize,
}

impl Stream {
    pub(crate) fn new(transport: Transport, listener: Listener, activity: Arc<Activity>) -> Self {
        // Limit the socket's unsent bytes. Otherwise the kernel buffers megabytes for a slow client. Bytes in flight do
        // not count towards this limit.
        let unsent = u32::try_from(listener.limits().memory.unsent).unwrap_or(u32::MAX);
        if let Some(tcp) = transport.tcp() {
            system::os::NATIVE.limit_unsent(tcp.as_fd(), unsent);
        }
        Self {
            transport,
            listener,
            activity,
            write_timer: LazyTimer::default(),
            reads: Pacer::new(Quota::BytesInPerSecond),
            writes: Pacer::new(Quota::BytesOutPerSecond),
            linger: None,
        }
    }

    /// Returns the underlying socket, for socket options and pending errors. A connection in memory has none.
    pub fn tcp(&self) -> Option<&TcpStream> {
        self.transport.tcp()
    }

    /// Returns the address to which the client connected, or `None` if the connection has failed.
    pub fn local_address(&self) -> Option<SocketAddr> {
        #[cfg(feature = "testing")]
        if let Transport::Memory(pipe) = &self.transport {
            return Some(pipe.1);
        }
        self.tcp()?.local_addr().ok()
    }

    /// Returns the host name that the client sent in its TLS handshake (SNI).
    pub fn server_name(&self) -> Option<&str> {
        self.transport.tls()?.server_name()
    }

    pub const fn is_write_blocked(&self) -> bool {
        self.write_timer.is_running()
    }

    /// Writes without starting the write timeout. Use it for bytes that the caller discards if the socket is full.
    pub fn poll_write_untimed(
        &mut self,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.transport.io().poll_write(cx, bytes)
    }

    /// Completes once the client has closed its sending side. Consumes no input.
    pub fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match ready!(self.poll_peek(cx)) {
            Ok(Some(_)) => Poll::Pending,
            // Treat `UnexpectedEof` as a normal end, because many clients close without sending a TLS `close_notify`.
            Err(error) if error.kind() != ErrorKind::UnexpectedEof => Poll::Ready(Err(error)),
            _ => Poll::Ready(Ok(())),
        }
    }

    /// Returns the next byte without consuming it, or `None` at the end of the input.
    pub(crate) async fn peek(&mut self) -> io::Result<Option<u8>> {
        poll_fn(|cx| self.poll_peek(cx)).await
    }

    /// Returns true if the input begins with a PROXY protocol header that the listener did not accept.
    pub(crate) fn has_proxy_header(&self) -> bool {
        matches!(&self.transport, Transport::Plain(tcp) if is_header_next(tcp))
    }

    /// Returns true if the connection does not use TLS, and its next unread bytes have already arrived and equal
    /// `expected`.
    pub(crate) fn has_next(&self, expected: &[u8]) -> bool {
        let mut next = vec![0; expected.len()];
        matches!(&self.transport, Transport::Plain(tcp) if tcp.peek(&mut next).now_or_never().is_some())
            && next == expected
    }

    fn poll_peek(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Option<u8>>> {
        match &mut self.transport {
            Transport::Plain(tcp) => {
                let mut byte = [0];
                let mut buf = ReadBuf::new(&mut byte);
                ready!(tcp.poll_peek(cx, &mut buf))?;
                Poll::Ready(Ok(buf.filled().first().copied()))
            }
            Transport::Tls(stream) => {
                let unread = Pin::new(&mut **stream).poll_fill_buf(cx);
                unread.map_ok(|unread| unread.first().copied())
            }
            #[cfg(feature = "testing")]
            Transport::Memory(pipe) => {
                let unread = Pin::new(&mut pipe.0).poll_fill_buf(cx);
                unread.map_ok(|unread| unread.first().copied())
            }
        }
    }

    fn poll_write_step(&mut self, cx: &mut Context<'_>) -> Poll<Option<usize>> {
        self.writes.poll_step(cx, &self.activity)
    }

    fn count_sent(&mut self, written: &Poll<io::Result<usize>>) {
        if let Poll::Ready(Ok(bytes)) = written {
            self.activity.sent.fetch_add(*bytes as u64, Relaxed);
            self.writes.count(&self.activity, *bytes);
        }
    }

    fn with_timeout<T: Default>(
        &mut self,
        cx: &mut Context<'_>,
        written: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.write_timer.stop();
            return written;
        }
        let time = self.listener.limits().write_timeout;
        if !self.write_timer.is_running() {
            self.write_timer.start(time);
        }
        let stalled = ready!(self.write_timer.poll(cx));
        self.write_timer.stop();
        let client = self.activity.client;
        tracing::info!(%client, seconds = time.as_secs(), "disconnecting a client that stopped reading its response");
        self.listener.count_cut_off();
        Poll::Ready(stalled.map(|()| T::default()))
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = buf.filled().len();
        match ready!(this.reads.poll_step(cx, &this.activity)) {
            None => ready!(this.transport.io().poll_read(cx, buf))?,
            Some(step) => {
                let step = step.min(buf.remaining());
                let mut part = ReadBuf::new(buf.initialize_unfilled_to(step));
                ready!(this.transport.io().poll_read(cx, &mut part))?;
                let bytes = part.filled().len();
                buf.advance(bytes);
            }
        }
        let bytes = buf.filled().len() - before;
        this.activity.received.fetch_add(bytes as u64, Relaxed);
        this.reads.count(&this.activity, bytes);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let step = ready!(self.poll_write_step(cx));
        let buf = step.and_then(|it| buf.get(..it)).unwrap_or(buf);
        let written = self.transport.io().poll_write(cx, buf);
        self.count_sent(&written);
        self.with_timeout(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if ready!(self.poll_write_step(cx)).is_some() {
            let first = bufs.iter().find(|it| !it.is_empty());
            return self.poll_write(cx, first.map_or(&[][..], |it| &**it));
        }
        let written = self.transport.io().poll_write_vectored(cx, bufs);
        self.count_sent(&written);
        self.with_timeout(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.transport.has_unsent() {
            return Poll::Ready(Ok(()));
        }
        let flushed = self.transport.io().poll_flush(cx);
        self.with_timeout(cx, flushed)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.linger.is_none() {
            let closed = this.transport.io().poll_shutdown(cx);
            ready!(this.with_timeout(cx, closed))?;
        }
        let linger = this
            .linger
            .get_or_insert_with(|| Box::new(LingeringClose::new()));
        linger.poll(cx, this.transport.raw_io()).map(Ok)
    }
}

/// Closes the sending side of a socket that has no [`Stream`], and then discards its input for a while.
pub(crate) async fn linger(mut tcp: TcpStream) {
    let _ = tcp.shutdown().await;
    let mut linger = LingeringClose::new();
    poll_fn(|cx| linger.poll(cx, Pin::new(&mut tcp))).await;
}

impl LingeringClose {
    fn new() -> Self {
        Self {
            timer: Box::pin(tokio::time::sleep(LINGER)),
            bytes: 0,
        }
    }

    /// Reads and discards input until it ends, fails, or exceeds the linger limits.
    fn poll(&mut self, cx: &mut Context<'_>, mut input: Pin<&mut dyn Io>) -> Poll<()> {
        let mut scratch = [0_u8; LINGER_READ_BYTES];
        while self.bytes < LINGER_BYTES_MAX && self.timer.as_mut().poll(cx).is_pending() {
            let mut buf = ReadBuf::new(&mut scratch);
            match ready!(input.as_mut().poll_read(cx, &mut buf)) {
                Ok(()) if !buf.filled().is_empty() => self.bytes += buf.filled().len(),
                _ => break,
            }
        }
        Poll::Ready(())
    }
}
