//! A WebSocket connection as a stream of bytes. It holds a buffer only while the socket has not accepted a whole frame.

use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, Bytes};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use listener::Stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::frame::{self, FrameKind, HEAD_BYTES_MAX};
use super::{BinaryDecoder, InputEnd};
use crate::socket::Socket;

/// The largest payload of a sent frame, and so the most that is buffered for a client that does not read.
const PAYLOAD_BYTES_MAX: usize = 16 * 1024;

/// Close codes (RFC 6455, section 7.4.1).
const NORMAL: u16 = 1000;
const PROTOCOL_ERROR: u16 = 1002;
const UNSUPPORTED_DATA: u16 = 1003;

/// The payload of a connection's binary frames, in both directions. It has no read timeout.
///
/// Reading also writes the responses to pings, so the same task must do both the reading and the writing. A close frame
/// ends the input. A text frame or an invalid frame causes a read error. Writes need a flush, and shutdown sends the
/// close frame.
#[derive(Debug)]
pub struct BinaryStream {
    stream: Stream,
    /// Input that arrived together with the upgrade request.
    ahead: Bytes,
    decoder: BinaryDecoder,
    /// The part of a frame that the socket has not accepted yet.
    unsent: Bytes,
    is_closed: bool,
}

impl BinaryStream {
    /// Waits until the 101 response is sent, and frees HTTP's buffers. Returns `None` if the client disconnects first.
    pub async fn after(upgrade: OnUpgrade) -> Option<Self> {
        let upgraded = upgrade.await.ok()?;
        let parts = upgraded.downcast::<TokioIo<Box<Socket>>>().ok()?;
        let mut socket = parts.io.into_inner();
        socket.unread(&parts.read_buf);
        let (stream, ahead) = socket.into_parts();
        Some(Self {
            stream,
            ahead: ahead.into(),
            decoder: BinaryDecoder::default(),
            unsent: Bytes::new(),
            is_closed: false,
        })
    }

    fn poll_input(&mut self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.ahead.is_empty() {
            return Pin::new(&mut self.stream).poll_read(cx, buf);
        }
        // Once `split_to` has taken the last byte, `ahead` no longer refers to the buffer, which frees it.
        buf.put_slice(&self.ahead.split_to(self.ahead.len().min(buf.remaining())));
        Poll::Ready(Ok(()))
    }

    /// Writes the rest of the current frame, and the response to a ping.
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            while !self.unsent.is_empty() {
                match ready!(Pin::new(&mut self.stream).poll_write(cx, &self.unsent))? {
                    0 => return Poll::Ready(Err(ErrorKind::WriteZero.into())),
                    count => self.unsent.advance(count),
                }
            }
            self.unsent = Bytes::new();
            match self.decoder.take_ping() {
                Some(ping) if !self.is_closed => self.unsent = framed(FrameKind::Pong, &ping),
                _ => return Poll::Ready(Ok(())),
            }
        }
    }
}

impl AsyncRead for BinaryStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let start = buf.filled().len();
        loop {
            let invalid = |why| Poll::Ready(Err(io::Error::new(ErrorKind::InvalidData, why)));
            match self.decoder.end() {
                Some(InputEnd::CloseFrame) => return Poll::Ready(Ok(())),
                Some(InputEnd::TextFrame) => return invalid("WebSocket frames must be binary"),
                Some(InputEnd::InvalidFrame) => return invalid("a WebSocket frame is invalid"),
                None => {}
            }
            // Send any pending pong. Ignore `Pending`, so that a full socket does not block reading.
            let _ = self.as_mut().poll_flush(cx)?;
            ready!(self.poll_input(cx, buf))?;
            let received = buf.filled_mut().get_mut(start..).unwrap_or_default();
            if received.is_empty() {
                return Poll::Ready(Ok(()));
            }
            let decoded = self.decoder.decode(received);
            buf.set_filled(start + decoded);
            if decoded > 0 {
                return Poll::Ready(Ok(()));
            }
        }
    }
}

impl AsyncWrite for BinaryStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.is_closed {
            return Poll::Ready(Err(ErrorKind::BrokenPipe.into()));
        }
        ready!(self.poll_send(cx))?;
        let payload = buf.get(..PAYLOAD_BYTES_MAX).unwrap_or(buf);
        if !payload.is_empty() {
            self.unsent = framed(FrameKind::Binary, payload);
            let _ = self.poll_send(cx)?;
        }
        Poll::Ready(Ok(payload.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(cx))?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.is_closed {
            ready!(self.poll_send(cx))?;
            let code = match self.decoder.end() {
                None | Some(InputEnd::CloseFrame) => NORMAL,
                Some(InputEnd::TextFrame) => UNSUPPORTED_DATA,
                Some(InputEnd::InvalidFrame) => PROTOCOL_ERROR,
            };
            self.unsent = framed(FrameKind::Close, &code.to_be_bytes());
            self.is_closed = true;
        }
        ready!(self.poll_send(cx))?;
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

fn framed(kind: FrameKind, payload: &[u8]) -> Bytes {
    let mut bytes = Vec::with_capacity(HEAD_BYTES_MAX + payload.len());
    frame::write(&mut bytes, kind, true, payload);
    bytes.into()
}
