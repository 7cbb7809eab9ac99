//! Publishes an NDJSON body in chunks while it arrives, in bounded memory.
//!
//! One chunk is in flight while the next is read and parsed. Two chunks are never in flight at once: the broker may
//! accept parts of a large publish while other parts wait for memory, so the second chunk could overtake the first
//! within a partition.

use broker::{Acks, Publish, PublishError, PublishOutcome, Receipt};
use bytes::Bytes;
use http_api::{BulkReceipt, PartitionReceipt};
use listener::LimitError;
use listener_http::BodyReader;
use model::{ErrorCode, PartitionIndex, TopicName};
use sorted::SortedMap;
use system::panics::contain;
use tasks::join_all;
use tokio::task::{JoinError, JoinHandle};

use super::lines::{Chunk, LineBuffer};
use super::{PublishTarget, accepted};
use crate::door::Door;
use crate::error::HttpError;
use crate::reply::{self, Reply};

/// Size at which the pending chunk stops growing, and reading pauses until the chunk in flight is done.
const CHUNK_BYTES_MAX: usize = 1 << 20;
/// Number of bytes to collect before parsing, while a chunk is in flight.
const BLOCK_BYTES: usize = 128 * 1024;

/// Publishes lines in order, and responds once all are acknowledged. Stops at the first error, and reports how many
/// leading lines were acknowledged. If a chunk failed in part, some later lines may be stored too.
pub(super) async fn publish_lines(
    door: &Door,
    topic: TopicName,
    default: PublishTarget,
    acks: Acks,
    request_id: Option<Bytes>,
    reader: BodyReader<'_>,
) -> Reply {
    let mut pending = Chunk::new(1);
    pending.request_id = request_id;
    let mut bulk = BulkPublisher {
        door: door.clone(),
        topic,
        default,
        acks,
        pending,
        reader,
        in_flight: None,
        written: AckTotals::default(),
    };

    let read = bulk.read().await;
    bulk.reader.end();

    // Even if reading stopped at a bad line, publish the lines before it.
    match bulk.finish().await.and(read) {
        Ok(()) if acks == Acks::None => Ok(accepted(&bulk.topic, bulk.written.records)),
        Ok(()) => reply::ok(&bulk.written.receipt(&bulk.topic)),
        Err(refusal) => {
            let line = refusal.body().line;
            let refusal = if bulk.written.records > 0 && acks != Acks::None {
                after_stored_lines(refusal)
            } else {
                refusal
            };
            Err(refusal.at_line(line, bulk.written.lines))
        }
    }
}

struct BulkPublisher<'a> {
    door: Door,
    topic: TopicName,
    default: PublishTarget,
    acks: Acks,
    /// Parsed lines that are not yet being published.
    pending: Chunk,
    /// The body reader. It also holds the memory reservation for `pending` and for the unparsed bytes.
    reader: BodyReader<'a>,
    /// The task that publishes the previous chunk.
    in_flight: Option<JoinHandle<Result<AckTotals, HttpError>>>,
    written: AckTotals,
}

enum Event {
    /// More body bytes, or `None` at the end of the body.
    Piece(Option<Bytes>),
    Acknowledged,
}

impl BulkPublisher<'_> {
    async fn read(&mut self) -> Result<(), HttpError> {
        let mut buffer = LineBuffer::default();
        loop {
            match self.next_event().await? {
                Event::Piece(Some(piece)) => buffer.push(&piece),
                Event::Piece(None) => break,
                Event::Acknowledged => {}
            }
            // Parse at once if nothing is in flight, for low latency. Otherwise collect a larger block.
            if buffer.ready() >= BLOCK_BYTES || self.in_flight.is_none() {
                self.pending
                    .extend(&buffer.take(), &self.topic, self.default)?;
            }
            self.check_line(&buffer)?;
            if self.pending.size() >= CHUNK_BYTES_MAX {
                self.flush().await?;
            }
            self.start_if_idle();
        }
        self.pending
            .extend(&buffer.take_rest(), &self.topic, self.default)
    }

    async fn next_event(&mut self) -> Result<Event, HttpError> {
        let Some(in_flight) = &mut self.in_flight else {
            return Ok(Event::Piece(self.reader.next().await?));
        };
        let done = tokio::select! {
            biased;
            piece = self.reader.next() => return Ok(Event::Piece(piece?)),
            done = in_flight => done,
        };
        self.in_flight = None;
        self.written.add(done)?;
        Ok(Event::Acknowledged)
    }

    fn check_line(&self, buffer: &LineBuffer) -> Result<(), HttpError> {
        let max = self.door.limits().body_bytes_max;
        if buffer.unfinished() <= max {
            return Ok(());
        }
        let line = self.pending.next_line() + buffer.whole_lines();
        Err(HttpError::from(LimitError::BodyTooLarge(max)).at_line(Some(line), 0))
    }

    fn start_if_idle(&mut self) {
        if self.in_flight.is_none() && !self.pending.is_empty() {
            let chunk = self.pending.take();
            let door = self.door.clone();
            let mut memory = self.reader.serve(chunk.bytes);
            let topic = self.topic.clone();
            let acks = self.acks;
            self.in_flight = Some(tokio::spawn(contain(async move {
                door.budget().grow(&mut memory, chunk.record_bytes).await?;
                send(&door, &topic, acks, chunk).await
            })));
        }
    }

    async fn flush(&mut self) -> Result<(), HttpError> {
        match self.in_flight.take() {
            Some(in_flight) => self.written.add(in_flight.await),
            None => Ok(()),
        }
    }

    /// Publishes the pending lines, unless the previous chunk failed.
    async fn finish(&mut self) -> Result<(), HttpError> {
        self.flush().await?;
        if !self.written.has_failed {
            self.start_if_idle();
        }
        self.flush().await
    }
}

async fn send(
    door: &Door,
    topic: &TopicName,
    acks: Acks,
    chunk: Chunk,
) -> Result<AckTotals, HttpError> {
    let mut done = AckTotals {
        lines: chunk.next_line() - 1,
        records: chunk.records.values().map(|it| it.len() as u64).sum(),
        scheduled: chunk.delayed.len() as u64,
        ..AckTotals::default()
    };

    let largest_line = chunk.largest_line();
    let publishes = chunk.records.into_iter().map(|(partition, records)| {
        let publish = Publish {
            topic: topic.clone(),
            partition,
            records,
        };
        let id_lines = chunk.id_lines.get(&partition);
        async move {
            let refused = |error| refusal(error, largest_line);
            let Some(id_lines) = id_lines else {
                return door.client().publish(publish, acks).await.map_err(refused);
            };
            let published = door.client().publish_each(publish, acks).await;
            receipts_with_ids(published.map_err(refused)?, id_lines)
        }
    });
    let outcomes = join_all(publishes).await;

    let is_any_stored = outcomes.iter().flatten().any(|it| !it.is_empty());
    let partial = |refusal| {
        if is_any_stored {
            after_stored_lines(refusal)
        } else {
            refusal
        }
    };
    for outcome in outcomes {
        for receipt in &outcome.map_err(partial)? {
            done.duplicates += u64::from(receipt.duplicate);
            extend(&mut done.ranges, &range(receipt));
        }
    }

    if done.scheduled > 0 {
        let scheduled = door.client().schedule(topic, chunk.delayed, acks).await;
        let receipts = scheduled.map_err(|error| partial(refusal(error, largest_line)))?;
        done.records += done.scheduled;
        done.duplicates += receipts.iter().filter(|it| it.duplicate).count() as u64;
    }

    Ok(done)
}

/// Returns the receipts of a publish whose records have ids. A reused id is reported as an error of its line. It is not
/// reported as a partial failure, because the client would then retry, and the retry can never succeed.
fn receipts_with_ids(
    PublishOutcome { receipts, refusal }: PublishOutcome,
    id_lines: &[(usize, u64)],
) -> Result<Vec<Receipt>, HttpError> {
    let Some(error) = refusal else {
        return Ok(receipts.into_iter().flatten().collect());
    };
    let is_reused = error == PublishError::IdReused;
    let mut lines = id_lines.iter();
    let first = lines.find(|(at, _)| is_reused && receipts.get(*at) == Some(&None));
    let refusal = HttpError::from(error).at_line(first.map(|(_, line)| *line), 0);
    Err(if receipts.iter().any(Option::is_some) {
        after_stored_lines(refusal)
    } else {
        refusal
    })
}

/// Adds a remark that other lines of the request were stored, so the client knows that a retry would duplicate messages.
fn after_stored_lines(refusal: HttpError) -> HttpError {
    const REMARK: &str = "; other lines of this request were stored";
    refusal.with_message(|text| format!("{}{REMARK}", text.trim_end_matches(REMARK)))
}

/// Converts a publish error. For `MessageTooLarge`, names the line of the chunk's largest record.
fn refusal(error: impl Into<HttpError>, largest_line: u64) -> HttpError {
    let error: HttpError = error.into();
    let line = (error.code() == ErrorCode::MessageTooLarge).then_some(largest_line);
    error.at_line(line, 0)
}

/// The totals of one acknowledged chunk, or of all so far.
#[derive(Default)]
struct AckTotals {
    /// The number of leading lines that are acknowledged.
    lines: u64,
    records: u64,
    duplicates: u64,
    scheduled: u64,
    has_failed: bool,
    ranges: SortedMap<PartitionIndex, PartitionReceipt>,
}

impl AckTotals {
    fn add(&mut self, done: Result<Result<Self, HttpError>, JoinError>) -> Result<(), HttpError> {
        let done = done.unwrap_or_else(|error| {
            tracing::error!(%error, "a publish task failed");
            Err(HttpError::internal("the publish task failed"))
        });
        let done = done.inspect_err(|_| self.has_failed = true)?;
        self.lines = done.lines;
        self.records += done.records;
        self.duplicates += done.duplicates;
        self.scheduled += done.scheduled;
        for range in done.ranges.values() {
            extend(&mut self.ranges, range);
        }
        Ok(())
    }

    fn receipt(self, topic: &TopicName) -> BulkReceipt {
        BulkReceipt {
            topic: topic.to_string(),
            count: self.scheduled + self.ranges.values().map(|it| it.count).sum::<u64>(),
            scheduled: (self.scheduled > 0).then_some(self.scheduled),
            duplicates: (self.duplicates > 0).then_some(self.duplicates),
            partitions: self.ranges.into_values().collect(),
            version: None,
        }
    }
}

const fn range(receipt: &Receipt) -> PartitionReceipt {
    PartitionReceipt {
        partition: receipt.partition.0,
        count: 1,
        first_offset: receipt.offset.get(),
        last_offset: receipt.offset.get(),
    }
}

fn extend(ranges: &mut SortedMap<PartitionIndex, PartitionReceipt>, more: &PartitionReceipt) {
    let range = ranges
        .entry(PartitionIndex(more.partition))
        .or_insert(PartitionReceipt { count: 0, ..*more });
    range.count += more.count;
    range.first_offset = range.first_offset.min(more.first_offset);
    range.last_offset = range.last_offset.max(more.last_offset);
}
