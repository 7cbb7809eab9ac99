//! Buffers a request body between `h2` and the door that reads it.
//!
//! `h2` keeps about 250 bytes for each buffered frame, however small the frame is. So the connection's task moves all
//! data into a compact queue at once. The client's flow-control window reopens only when the door reads from that
//! queue.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use axum_core::body::Body;
use bytes::Bytes;
use h2::{FlowControl, RecvStream};
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use hyper::header::{CONTENT_LENGTH, HeaderMap};
use listener::{LINGER, PIECE_BYTES};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::requests::RequestGuard;

/// The receiving side of a request body. This future completes when the door has dropped the body and the client has
/// finished sending.
///
/// After the door has dropped the body, the future discards incoming data for about `LINGER` before it gives up. It
/// does not reset the stream at once, because some clients lose the response after a reset.
pub(super) struct Upload {
    stream: RecvStream,
    queue: Arc<Mutex<BodyBuffer>>,
    _guard: Arc<RequestGuard>,
}

/// The reading side of a request body, held by the door.
struct RequestBody {
    queue: Arc<Mutex<BodyBuffer>>,
    /// The unread part of `content-length`.
    length: Option<u64>,
}

struct BodyBuffer {
    pieces: VecDeque<Vec<u8>>,
    flow: FlowControl,
    end: Option<BodyEnd>,
    dropped: Option<Instant>,
    reader: Option<Waker>,
    receiver: Option<Waker>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum BodyEnd {
    Complete,
    Broken,
}

/// Returns both sides of a body. An empty body needs no [`Upload`].
pub(super) fn split(
    mut stream: RecvStream,
    headers: &HeaderMap,
    guard: &Arc<RequestGuard>,
) -> (Body, Option<Upload>) {
    if stream.is_end_stream() {
        return (Body::empty(), None);
    }
    let queue = Arc::new(Mutex::new(BodyBuffer {
        pieces: VecDeque::new(),
        flow: stream.flow_control().clone(),
        end: None,
        dropped: None,
        reader: None,
        receiver: None,
    }));
    let length = headers.get(CONTENT_LENGTH);
    let body = RequestBody {
        queue: Arc::clone(&queue),
        length: length.and_then(|it| it.to_str().ok()?.parse().ok()),
    };
    let upload = Upload {
        stream,
        queue,
        _guard: Arc::clone(guard),
    };
    (Body::new(body), Some(upload))
}

impl Upload {
    /// Stops receiving if the door dropped the body at least `LINGER` ago.
    pub(super) fn check_linger(&self) {
        let mut queue = self.queue.lock();
        if queue.dropped.is_some_and(|since| since.elapsed() >= LINGER) {
            queue.end = Some(BodyEnd::Broken);
            wake(&mut queue.receiver);
        }
    }
}

impl Future for Upload {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let this = self.get_mut();
        let mut queue = this.queue.lock();
        while queue.end.is_none()
            && let Poll::Ready(data) = this.stream.poll_data(cx)
        {
            match data {
                Some(Ok(data)) => queue.push(&data),
                Some(Err(_)) => queue.end = Some(BodyEnd::Broken),
                None => queue.end = Some(BodyEnd::Complete),
            }
            wake(&mut queue.reader);
        }
        if queue.dropped.is_some() {
            queue.discard();
            if queue.end.is_some() {
                return Poll::Ready(());
            }
        }
        queue.receiver = Some(cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        let mut queue = self.queue.lock();
        queue.end.get_or_insert(BodyEnd::Broken);
        wake(&mut queue.reader);
    }
}

impl BodyBuffer {
    fn push(&mut self, data: &[u8]) {
        match self.pieces.back_mut() {
            _ if data.is_empty() => {}
            Some(last) if last.len() + data.len() <= PIECE_BYTES => {
                // `Vec`'s own doubling could exceed `PIECE_BYTES`.
                last.reserve_exact((last.len() + data.len()).next_power_of_two() - last.len());
                last.extend_from_slice(data);
            }
            _ => self.pieces.push_back(data.to_vec()),
        }
    }

    /// Removes the next chunk, and releases that many bytes of the client's flow-control window.
    fn pop(&mut self) -> Option<Vec<u8>> {
        let piece = self.pieces.pop_front()?;
        // This fails only for a stream whose window no longer matters.
        let _ = self.flow.release_capacity(piece.len());
        Some(piece)
    }

    fn discard(&mut self) {
        while self.pop().is_some() {}
    }
}

impl HttpBody for RequestBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let this = self.get_mut();
        let mut queue = this.queue.lock();
        if let Some(piece) = queue.pop() {
            this.length = this.length.map(|it| it.saturating_sub(piece.len() as u64));
            return Poll::Ready(Some(Ok(Frame::data(piece.into()))));
        }
        match queue.end {
            Some(BodyEnd::Complete) => Poll::Ready(None),
            Some(BodyEnd::Broken) => Poll::Ready(Some(Err(io::ErrorKind::UnexpectedEof.into()))),
            None => {
                queue.reader = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        let queue = self.queue.lock();
        queue.pieces.is_empty() && queue.end == Some(BodyEnd::Complete)
    }

    fn size_hint(&self) -> SizeHint {
        self.length.map(SizeHint::with_exact).unwrap_or_default()
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        let mut queue = self.queue.lock();
        queue.dropped = Some(Instant::now());
        wake(&mut queue.receiver);
    }
}

fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}
