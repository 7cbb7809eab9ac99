//! The body of a request, between its DATA frames and the door that reads it.
//!
//! The library keeps about 250 bytes for each buffered frame, however small. So the connection's task moves all data into
//! a compact queue at once. The client's window opens only when the door reads that queue.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use axum_core::body::Body;
use bytes::Bytes;
use h2::{FlowControl, RecvStream};
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use hyper::header::{CONTENT_LENGTH, HeaderMap};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::requests::Ticket;
use crate::PIECE_BYTES;
use crate::socket::LINGER;

/// The connection's side of a body. As a future, it receives until the door has dropped the body and the client has
/// finished sending. Unread data is discarded for a while, because some clients lose the response if their stream is reset.
pub(super) struct Upload {
    stream: RecvStream,
    queue: Arc<Mutex<Queue>>,
    _ticket: Arc<Ticket>,
}

/// The door's side of a body.
struct RequestBody {
    queue: Arc<Mutex<Queue>>,
    /// The unread part of `content-length`.
    length: Option<u64>,
}

struct Queue {
    pieces: VecDeque<Vec<u8>>,
    flow: FlowControl,
    /// The size of all queues of the connection.
    total: Arc<AtomicUsize>,
    end: Option<End>,
    /// The time of the last read, of the first unread data, or at which the door dropped the body.
    since: Instant,
    is_dropped: bool,
    reader: Option<Waker>,
    receiver: Option<Waker>,
    evict: Option<oneshot::Sender<()>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Complete,
    Broken,
}

/// Returns both sides of a body, and a channel that reports its eviction. An empty body needs no [`Upload`].
pub(super) fn split(
    mut stream: RecvStream,
    headers: &HeaderMap,
    ticket: &Arc<Ticket>,
) -> (Body, Option<Upload>, oneshot::Receiver<()>) {
    let (evict, evicted) = oneshot::channel();
    if stream.is_end_stream() {
        return (Body::empty(), None, evicted);
    }
    let queue = Arc::new(Mutex::new(Queue {
        pieces: VecDeque::new(),
        flow: stream.flow_control().clone(),
        total: Arc::clone(&ticket.queued_bytes),
        end: None,
        since: Instant::now(),
        is_dropped: false,
        reader: None,
        receiver: None,
        evict: Some(evict),
    }));
    let length = headers.get(CONTENT_LENGTH);
    let body = RequestBody {
        queue: Arc::clone(&queue),
        length: length.and_then(|it| it.to_str().ok()?.parse().ok()),
    };
    let upload = Upload {
        stream,
        queue,
        _ticket: Arc::clone(ticket),
    };
    (Body::new(body), Some(upload), evicted)
}

impl Upload {
    /// Returns the size of the queue if the door has not read from it for this time, and otherwise 0.
    pub(super) fn stalled_bytes(&self, time: Duration) -> usize {
        let queue = self.queue.lock();
        match queue.since.elapsed() >= time {
            true => queue.pieces.iter().map(Vec::len).sum(),
            false => 0,
        }
    }

    /// Discards the queue, and has the request's task reset the stream.
    pub(super) fn evict(&self) {
        let mut queue = self.queue.lock();
        if let Some(evict) = queue.evict.take() {
            // The response may be complete already.
            let _ = evict.send(());
        }
        queue.discard();
        queue.end = Some(End::Broken);
        wake(&mut queue.reader);
    }

    /// Stops receiving a body that the door dropped long enough ago.
    pub(super) fn check_linger(&self) {
        let mut queue = self.queue.lock();
        if queue.is_dropped && queue.since.elapsed() >= LINGER {
            queue.end = Some(End::Broken);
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
                Some(Err(_)) => queue.end = Some(End::Broken),
                None => queue.end = Some(End::Complete),
            }
            wake(&mut queue.reader);
        }
        if queue.is_dropped {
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
        queue.end.get_or_insert(End::Broken);
        wake(&mut queue.reader);
    }
}

impl Queue {
    fn push(&mut self, data: &[u8]) {
        self.total.fetch_add(data.len(), Ordering::Relaxed);
        match self.pieces.back_mut() {
            _ if data.is_empty() => {}
            Some(last) if last.len() + data.len() <= PIECE_BYTES => {
                // Plain doubling could exceed the size of a piece.
                last.reserve_exact((last.len() + data.len()).next_power_of_two() - last.len());
                last.extend_from_slice(data);
            }
            None if !self.is_dropped => {
                self.since = Instant::now();
                self.pieces.push_back(data.to_vec());
            }
            _ => self.pieces.push_back(data.to_vec()),
        }
    }

    /// Takes the next piece, and lets the client send as much again.
    fn pop(&mut self) -> Option<Vec<u8>> {
        let piece = self.pieces.pop_front()?;
        self.total.fetch_sub(piece.len(), Ordering::Relaxed);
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
            queue.since = Instant::now();
            this.length = this.length.map(|it| it.saturating_sub(piece.len() as u64));
            return Poll::Ready(Some(Ok(Frame::data(piece.into()))));
        }
        match queue.end {
            Some(End::Complete) => Poll::Ready(None),
            Some(End::Broken) => Poll::Ready(Some(Err(io::ErrorKind::UnexpectedEof.into()))),
            None => {
                queue.reader = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        let queue = self.queue.lock();
        queue.pieces.is_empty() && queue.end == Some(End::Complete)
    }

    fn size_hint(&self) -> SizeHint {
        self.length.map(SizeHint::with_exact).unwrap_or_default()
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        let mut queue = self.queue.lock();
        (queue.is_dropped, queue.since) = (true, Instant::now());
        wake(&mut queue.receiver);
    }
}

fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}
