//! Fetches batches as they are stored and decodes them in the client, which costs the server much less than JSON.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use http_api::{BatchesAnswer, BatchesPart};
use memchr::memchr;
use model::{Delivered, Offset, PartitionIndex, TopicName};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinHandle;
use wire::Batch;
use wire::batch::Records;
use wire::cursor::Cursor;

use super::membership::parse_cursor;
use crate::{Backoff, CallError, Client, Error, Request};

/// The position of a consumer without a group.
#[derive(Debug, Clone)]
pub enum Position {
    /// A start position such as `latest`, which the server has not resolved yet.
    From(String),
    /// The cursor of the last response.
    After(String),
}

/// The parameters of a [`Fetch`].
#[derive(Debug, Clone)]
pub struct FetchRequest {
    /// The topic to read.
    pub topic: TopicName,
    /// The partition numbers, separated by commas, or `None` for all partitions.
    pub partitions: Option<String>,
    /// The position to read from.
    pub position: Position,
    /// The time for which the server may wait for new records.
    pub wait: Duration,
}

/// A fetch that runs in its own task, so that the caller can process the previous response meanwhile. Dropping this
/// handle cancels the fetch.
#[derive(Debug)]
pub struct Fetch(JoinHandle<Result<FetchedBatches, CallError>>);

/// The response to a fetch, and an iterator over its records. Batches are decompressed one at a time.
///
/// Iteration continues after [`Error::Undecodable`]. After any other error, each further call of `next` returns the
/// same error.
#[derive(Debug)]
pub struct FetchedBatches {
    /// The JSON line that precedes the batches. Its `batches` list shrinks during iteration.
    pub head: BatchesAnswer,
    unread: Bytes,
    /// The partition that is being read, and its remaining batches. Its field `from` is the next offset to read.
    part: Option<(BatchesPart, Bytes)>,
    /// The records of the batch being read, and its last offset.
    batch: Option<(Records, Offset)>,
    _permit: Option<OwnedSemaphorePermit>,
}

impl FetchRequest {
    /// Starts the fetch. If `limit` is given, the fetch first acquires a permit from it, and holds the permit until the
    /// response is dropped.
    pub fn start(
        self,
        client: &Client,
        retry_for: Duration,
        limit: Option<Arc<Semaphore>>,
    ) -> Fetch {
        let client = client.clone();
        Fetch(tokio::spawn(async move {
            let permit = match limit {
                Some(limit) => limit.acquire_owned().await.ok(),
                None => None,
            };
            let mut backoff = Backoff::lasting(retry_for);
            loop {
                match client.call_bytes(&self.build(&client)).await {
                    Err(error) if error.is_transient() && backoff.pause(&error).await => {}
                    result => return FetchedBatches::parse(result?, permit),
                }
            }
        }))
    }

    fn build(&self, client: &Client) -> Request {
        let topic = self.topic.as_str();
        let wait = client.poll_wait(self.wait);
        let request = Request::get(&["topics", topic, "batches"])
            .or_post(&["topics", topic, "fetch"])
            .query_opt("partition", self.partitions.as_ref());
        match &self.position {
            // Do not wait for records, so that the server responds at once with a cursor that has concrete start
            // offsets.
            Position::From(from) => request.query("from", from).query("timeout_ms", 0),
            Position::After(cursor) => request
                .query("cursor", cursor)
                .query("timeout_ms", wait.as_millis())
                .waits(wait),
        }
    }
}

impl Fetch {
    /// Waits for the response. Cancel safe. Must not be called again after it has returned.
    pub async fn response(&mut self) -> Result<FetchedBatches, CallError> {
        let joined = (&mut self.0).await;
        joined.unwrap_or_else(|error| Err(CallError::Lost(error.to_string())))
    }
}

impl Drop for Fetch {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl FetchedBatches {
    fn parse(mut body: Bytes, _permit: Option<OwnedSemaphorePermit>) -> Result<Self, CallError> {
        let line = memchr(b'\n', &body).ok_or_else(|| invalid("an answer without a first line"))?;
        let head = serde_json::from_slice(&body.split_to(line)).map_err(invalid)?;
        body.advance(1);
        Ok(Self {
            head,
            unread: body,
            part: None,
            batch: None,
            _permit,
        })
    }

    /// Returns the total size of the batches that the iterator has not reached yet.
    pub const fn unread_bytes(&self) -> usize {
        self.unread.len()
    }

    /// Returns the cursor that follows the last record yielded.
    pub(super) fn cursor(&self) -> Result<Cursor, CallError> {
        let mut cursor = parse_cursor(&self.head.cursor)?;
        let current = self.part.iter().map(|(part, _)| part);
        for part in current.chain(&self.head.batches).rev() {
            if let Some(next) = Offset::new(part.from) {
                cursor.set(PartitionIndex(part.partition), next);
            }
        }
        Ok(cursor)
    }

    fn next_record(&mut self) -> Result<Option<Delivered>, Error> {
        loop {
            let Some((part, batches)) = &mut self.part else {
                let Some(&part) = self.head.batches.first() else {
                    return Ok(None);
                };
                let size = usize::try_from(part.bytes).unwrap_or(usize::MAX);
                if size > self.unread.len() {
                    return Err(invalid("an answer that is shorter than it says").into());
                }
                self.head.batches.remove(0);
                self.part = Some((part, self.unread.split_to(size)));
                continue;
            };

            let Some((records, last)) = &mut self.batch else {
                if batches.is_empty() {
                    self.part = None;
                    continue;
                }
                let batch = Batch::parse_first(batches).map_err(invalid)?;
                batches.advance(batch.bytes().len());
                let last = batch.header().last_offset;
                let records = compress::records(&batch).map_err(|why| skip(part, last, why))?;
                self.batch = Some((records, last));
                continue;
            };

            match records.next() {
                // The server sends whole batches, so the first one may begin before the cursor.
                Some(Ok((offset, _))) if offset.get() < part.from => {}
                Some(Ok((offset, record))) => {
                    part.from = offset.get() + 1;
                    return Ok(Some(Delivered {
                        partition: PartitionIndex(part.partition),
                        offset,
                        record,
                    }));
                }
                Some(Err(why)) => {
                    let error = skip(part, *last, why);
                    self.batch = None;
                    return Err(error);
                }
                None => self.batch = None,
            }
        }
    }
}

impl Iterator for FetchedBatches {
    type Item = Result<Delivered, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_record().transpose()
    }
}

/// Moves the read position in `part` past an undecodable batch that ends at offset `last`, and returns the error that
/// reports it.
fn skip(part: &mut BatchesPart, last: Offset, why: impl ToString) -> Error {
    part.from = part.from.max(last.get() + 1);
    Error::Undecodable {
        partition: part.partition,
        last_offset: last.get(),
        reason: why.to_string(),
    }
}

fn invalid(why: impl ToString) -> CallError {
    CallError::InvalidResponse(why.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fetch_response_is_split_into_its_json_head_and_the_batch_bytes() {
        let body =
            b"{\"batches\":[{\"partition\":1,\"from\":2,\"bytes\":3}],\"cursor\":\"c\"}\n\nab";
        let FetchedBatches { head, unread, .. } =
            FetchedBatches::parse(Bytes::from_static(body), None).unwrap();
        assert_eq!((head.cursor.as_str(), head.batches[0].bytes), ("c", 3));
        assert_eq!(unread, "\nab");
        for bad in ["", "{}", "{}\n", "x\n"] {
            assert!(
                FetchedBatches::parse(Bytes::from(bad), None).is_err(),
                "{bad:?}"
            );
        }
    }
}
