//! Receives and decompresses request bodies. A slow upload fails when other clients need its memory.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum_core::body::Body;
use bytes::Bytes;
use compress::DecompressError;
use futures_util::stream;
use http_body_util::BodyExt;
use hyper::body::Body as _;
use listener::{BlockBuffer, Budget, LimitError};
use memory::{PoolFull, Reservation, UploadReservation};
use model::limits::HTTP_BODY_RATE_MIN;
use wire::Compression;

const PIECE_BYTES: usize = 64 * 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ContentCoding {
    Plain,
    Gzip,
}

/// Reads a request body in chunks, within the body timeout and the memory budget.
#[derive(Debug)]
pub struct BodyReader<'a> {
    body: Body,
    budget: &'a Budget,
    /// The reservation for received bytes that [`Self::serve`] has not yet handed to the caller.
    memory: UploadReservation,
    /// A chunk that was received but has no reservation yet.
    waiting: Option<Bytes>,
}

impl<'a> BodyReader<'a> {
    /// Returns the whole body and its memory reservation. `limit` applies before and after decompression.
    pub async fn whole(
        body: Body,
        coding: ContentCoding,
        budget: &'a Budget,
        limit: usize,
    ) -> Result<(Bytes, Reservation), LimitError> {
        let received = Self::new(body, budget).all(limit).await?;
        match coding {
            ContentCoding::Plain => Ok(received),
            ContentCoding::Gzip => gunzip(received, budget, limit).await,
        }
    }

    /// Creates a reader of decompressed chunks. A compressed body is received in full first.
    pub async fn pieces(
        body: Body,
        coding: ContentCoding,
        budget: &'a Budget,
    ) -> Result<Self, LimitError> {
        if coding == ContentCoding::Plain {
            return Ok(Self::new(body, budget));
        }
        let limit = budget.limits().body_bytes_max;
        let (bytes, memory) = Self::whole(body, coding, budget, limit).await?;
        let pieces = (0..bytes.len()).step_by(PIECE_BYTES).map(move |at| {
            // The closure owns the reservation, so the decompressed body stays in the budget until the stream is
            // dropped.
            let _memory = &memory;
            Ok::<_, Infallible>(bytes.slice(at..bytes.len().min(at + PIECE_BYTES)))
        });
        Ok(Self::new(Body::from_stream(stream::iter(pieces)), budget))
    }

    /// Creates a reader that returns the body as it arrives, without decompressing it.
    pub fn new(body: Body, budget: &'a Budget) -> Self {
        Self {
            body,
            memory: budget.upload(),
            budget,
            waiting: None,
        }
    }

    /// Returns the next chunk, or `None` at the end of the body. Cancel safe.
    pub async fn next(&mut self) -> Result<Option<Bytes>, LimitError> {
        if self.waiting.is_none() {
            self.waiting = self.next_piece().await?;
        }
        self.take_waiting().await
    }

    /// Like [`Self::next`], without the body timeout: a stream may be silent between its messages.
    pub async fn next_untimed(&mut self) -> Result<Option<Bytes>, LimitError> {
        if self.waiting.is_none() {
            self.waiting = self.next_piece_untimed().await?;
        }
        self.take_waiting().await
    }

    /// Completes when other clients need the memory that this reader holds.
    pub fn is_wanted(&self) -> impl Future<Output = ()> + Send {
        self.memory.is_wanted()
    }

    /// Drops the body, so that the connection sees at once that the rest will not be read.
    pub fn end(&mut self) {
        self.body = Body::empty();
    }

    /// Splits off the reservation for `bytes` bytes that the caller is about to process. This counts as progress, so
    /// for a while other clients cannot evict the rest of the upload as too slow.
    pub fn serve(&mut self, bytes: usize) -> Reservation {
        self.memory.serve(bytes)
    }

    async fn all(mut self, limit: usize) -> Result<(Bytes, Reservation), LimitError> {
        let announced = usize::try_from(self.body.size_hint().lower()).unwrap_or(usize::MAX);
        if announced > limit {
            return Err(LimitError::BodyTooLarge(limit));
        }
        // The body holds memory while it arrives, so its total time is limited too.
        let slowest = Duration::from_secs((limit / HTTP_BODY_RATE_MIN) as u64);
        let total_timeout = self.budget.limits().body_timeout.saturating_add(slowest);
        let read = self.gather(announced, limit);
        let whole = tokio::time::timeout(total_timeout, read).await;
        Ok((
            whole.map_err(|_| LimitError::BodyTimeout)??,
            self.memory.finish(),
        ))
    }

    async fn gather(&mut self, announced: usize, limit: usize) -> Result<Bytes, LimitError> {
        let Some(first) = self.next_piece().await? else {
            return Ok(Bytes::new());
        };
        if first.len() >= announced && self.body.is_end_stream() {
            self.grow(first.len()).await?;
            return Ok(first);
        }
        let mut whole = BlockBuffer::default();
        let mut next = Some(first);
        while let Some(piece) = next {
            if whole.len() + piece.len() > limit {
                return Err(LimitError::BodyTooLarge(limit));
            }
            whole.push(&piece, |_| ());
            drop(piece);
            self.grow(whole.held().saturating_sub(self.memory.bytes()))
                .await?;
            next = self.next_piece().await?;
        }
        Ok(whole.into_bytes())
    }

    async fn take_waiting(&mut self) -> Result<Option<Bytes>, LimitError> {
        let bytes = self.waiting.as_ref().map_or(0, Bytes::len);
        self.grow(bytes).await?;
        Ok(self.waiting.take())
    }

    async fn grow(&mut self, bytes: usize) -> Result<(), LimitError> {
        let timeout = self.budget.limits().memory_timeout;
        let grown = self.memory.grow(bytes, timeout).await;
        grown.map_err(|PoolFull| self.budget.exhausted())
    }

    async fn next_piece(&mut self) -> Result<Option<Bytes>, LimitError> {
        let timeout = self.budget.limits().body_timeout;
        let piece = tokio::time::timeout(timeout, self.next_piece_untimed()).await;
        piece.map_err(|_| LimitError::BodyTimeout)?
    }

    async fn next_piece_untimed(&mut self) -> Result<Option<Bytes>, LimitError> {
        loop {
            let frame = tokio::select! {
                biased;
                frame = self.body.frame() => frame,
                () = self.memory.is_wanted() => return Err(LimitError::TooSlow),
            };
            match frame {
                None => return Ok(None),
                Some(Err(_)) => return Err(LimitError::BodyBroken),
                Some(Ok(frame)) => {
                    if let Ok(data) = frame.into_data() {
                        return Ok(Some(data));
                    }
                }
            }
        }
    }
}

/// Decompresses gzip to at most `limit` bytes. Exchanges the input's memory reservation for the output's.
pub async fn gunzip(
    packed: (Bytes, Reservation),
    budget: &Budget,
    limit: usize,
) -> Result<(Bytes, Reservation), LimitError> {
    // The gzip trailer states the uncompressed size. Use it only as a hint, because it covers only the last gzip member
    // and may be wrong.
    let stated = packed
        .0
        .last_chunk()
        .map_or(0, |it| u32::from_le_bytes(*it));
    let mut max = limit.min(PIECE_BYTES.max(stated as usize));
    let packed = Arc::new(packed);

    loop {
        let mut memory = budget.reserve(max).await?;
        let packed = Arc::clone(&packed);
        let unpack = move || compress::decompress(Compression::Gzip, &packed.0, max);
        let unpacked = budget.decompress(unpack).await.map_err(|error| {
            tracing::error!(%error, "a body could not be decompressed");
            LimitError::DecompressionFailed
        })?;

        match unpacked {
            Ok(bytes) => {
                memory.shrink_to(bytes.len());
                return Ok((bytes, memory));
            }
            Err(DecompressError::TooLarge { .. }) if max < limit => max = limit,
            Err(DecompressError::TooLarge { .. }) => return Err(LimitError::ExpandsTooMuch(limit)),
            Err(DecompressError::Corrupt { .. }) => return Err(LimitError::InvalidGzip),
        }
    }
}
