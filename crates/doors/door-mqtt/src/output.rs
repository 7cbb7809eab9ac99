//! Buffers the packets for a client. A large payload is written from the copy that all its subscribers share.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BytesMut};
use mqtt::SharedMessage;
use tokio::io::AsyncWrite;
use tokio::time::Instant;

/// The buffer accepts no more packets once it has reached this size. A payload of at least this size is not copied into
/// the buffer.
const BUFFER_BYTES: usize = 8 << 10;

#[derive(Debug, Default)]
pub(crate) struct Output {
    /// The encoded packets. Nothing may be added while a `payload` is waiting behind them.
    pub(crate) buffer: BytesMut,
    /// The message whose payload is sent after the buffer, and the number of payload bytes that have been written so
    /// far.
    payload: Option<(Arc<SharedMessage>, usize)>,
    /// A lower limit than [`BUFFER_BYTES`], for a client with a rate limit.
    pub(crate) step: Option<usize>,
    needs_flush: bool,
    blocked_since: Option<Instant>,
}

impl Output {
    pub(crate) fn has_room(&self) -> bool {
        let max = self.step.map_or(BUFFER_BYTES, |it| it.min(BUFFER_BYTES));
        self.payload.is_none() && self.buffer.len() < max
    }

    /// Returns the time at which writing became blocked, or `None` if all output has been written.
    pub(crate) const fn blocked_since(&self) -> Option<Instant> {
        self.blocked_since
    }

    pub(crate) const fn has_large_payload(&self) -> bool {
        self.payload.is_some()
    }

    pub(crate) fn add_payload(&mut self, entry: Arc<SharedMessage>) {
        if entry.message.payload.len() < BUFFER_BYTES {
            self.buffer.extend_from_slice(&entry.message.payload);
        } else {
            self.payload = Some((entry, 0));
        }
    }

    /// Writes and flushes all bytes.
    pub(crate) fn poll_write(
        &mut self,
        cx: &mut Context<'_>,
        stream: &mut (impl AsyncWrite + Unpin),
    ) -> Poll<io::Result<()>> {
        let written = self.write_all(cx, stream);
        self.blocked_since = written
            .is_pending()
            .then(|| self.blocked_since.unwrap_or_else(Instant::now));
        written
    }

    fn write_all(
        &mut self,
        cx: &mut Context<'_>,
        stream: &mut (impl AsyncWrite + Unpin),
    ) -> Poll<io::Result<()>> {
        let mut write = |bytes: &[u8]| match ready!(Pin::new(&mut *stream).poll_write(cx, bytes)) {
            Ok(0) => Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
            written => Poll::Ready(written),
        };

        while !self.buffer.is_empty() {
            self.needs_flush = true;
            let written = ready!(write(&self.buffer))?;
            self.buffer.advance(written);
        }
        self.buffer = BytesMut::new();

        while let Some((entry, written)) = &mut self.payload {
            match entry
                .message
                .payload
                .get(*written..)
                .filter(|it| !it.is_empty())
            {
                Some(rest) => *written += ready!(write(rest))?,
                None => self.payload = None,
            }
        }

        if self.needs_flush {
            ready!(Pin::new(stream).poll_flush(cx))?;
            self.needs_flush = false;
        }
        Poll::Ready(Ok(()))
    }

    pub(crate) async fn write(&mut self, stream: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        poll_fn(|cx| self.poll_write(cx, stream)).await
    }
}
