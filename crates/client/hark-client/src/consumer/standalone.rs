//! The consumer without a group.

use std::time::Duration;

use wire::cursor::Cursor;
use wire::cursor::placeholder::is_unresolved;

use super::filtered::{FilteredConsumer, LastMessages};
use super::{
    ConsumerBuilder, Fetch, FetchRequest, FetchedBatches, MultiTopicConsumer, POLL_WAIT, Position,
    Start, record_gaps,
};
use crate::error::topic_name;
use crate::{Backoff, CallError, Client, Error, Gap, ReceivedMessage};

/// A consumer that reads all partitions of a topic, each in order, and stores no position on the server.
#[derive(Debug)]
pub struct Consumer(Source);

#[derive(Debug)]
enum Source {
    Batches(Box<BatchConsumer>),
    Filtered(Box<FilteredConsumer>),
}

#[derive(Debug)]
struct BatchConsumer {
    client: Client,
    retry_for: Duration,
    /// The request that `prefetch` sent, kept so that it can be retried after an error.
    request: FetchRequest,
    current: FetchedBatches,
    prefetch: Fetch,
    gaps: Vec<Gap>,
}

impl ConsumerBuilder {
    /// Starts a consumer without a group. It receives every message that is published after this call returns.
    ///
    /// With [`Start::Latest`] or [`Start::TimestampMs`], this waits until every partition has a leader.
    pub async fn subscribe(self) -> Result<Consumer, Error> {
        if self.filter.is_some() || self.last == Some(LastMessages::PerKey) {
            topic_name(&self.topic)?;
            return Consumer::filtered(Box::pin(self.subscribe_many()).await?).await;
        }
        let from = self.start_query(&Start::Latest);
        self.subscribe_at(Position::From(from)).await
    }

    /// Starts a consumer without a group at a position that [`Consumer::cursor`] has returned.
    pub async fn resume(self, cursor: &str) -> Result<Consumer, Error> {
        let has_snapshot = cursor
            .parse()
            .is_ok_and(|it: Cursor| it.snapshot().is_some());
        if self.filter.is_some() || has_snapshot {
            topic_name(&self.topic)?;
            return Consumer::filtered(Box::pin(self.resume_many(cursor)).await?).await;
        }
        self.subscribe_at(Position::After(cursor.to_owned())).await
    }

    async fn subscribe_at(self, position: Position) -> Result<Consumer, Error> {
        let Self {
            client, retry_for, ..
        } = self;
        let mut request = FetchRequest {
            topic: topic_name(&self.topic)?,
            partitions: None,
            position,
            wait: Duration::ZERO,
        };

        // The first fetch does not wait for records. It resolves the start position, so that messages published after this call
        // returns are not missed.
        let mut backoff = Backoff::lasting(retry_for);
        let mut current = loop {
            let mut fetch = request.clone().start(&client, retry_for, None);
            let fetched = fetch.response().await?;
            match check_resolved(&fetched.cursor()?) {
                Err(error) if backoff.pause(&error).await => {}
                result => break result.map(|()| fetched)?,
            }
        };
        client.discover_servers().await;

        request.position = Position::After(current.head.cursor.clone());
        request.wait = POLL_WAIT;
        let consumer = BatchConsumer {
            prefetch: request.clone().start(&client, retry_for, None),
            gaps: std::mem::take(&mut current.head.gaps),
            client,
            retry_for,
            request,
            current,
        };
        Ok(Consumer(Source::Batches(Box::new(consumer))))
    }
}

impl Consumer {
    /// Waits for the next message. Cancel safe: no message is lost if the future is dropped. May be called again after an
    /// error.
    pub async fn recv(&mut self) -> Result<ReceivedMessage, Error> {
        // Yield to the runtime now and then: with a backlog, `recv` would otherwise never wait.
        tokio::task::coop::consume_budget().await;
        match &mut self.0 {
            Source::Batches(consumer) => consumer.recv().await,
            Source::Filtered(consumer) => Box::pin(consumer.recv()).await,
        }
    }

    /// Returns the position after the last received message, for [`ConsumerBuilder::resume`].
    pub fn cursor(&self) -> Result<String, Error> {
        match &self.0 {
            Source::Batches(consumer) => Ok(consumer.current.cursor()?.encode()),
            Source::Filtered(consumer) => consumer.cursor(),
        }
    }

    /// Returns the offset ranges skipped since the last call, because their messages were deleted or damaged.
    pub fn take_gaps(&mut self) -> Vec<Gap> {
        match &mut self.0 {
            Source::Batches(consumer) => std::mem::take(&mut consumer.gaps),
            Source::Filtered(consumer) => consumer.take_gaps(),
        }
    }

    async fn filtered(polls: MultiTopicConsumer) -> Result<Self, Error> {
        let consumer = Box::pin(FilteredConsumer::new(polls)).await?;
        Ok(Self(Source::Filtered(Box::new(consumer))))
    }
}

impl BatchConsumer {
    async fn recv(&mut self) -> Result<ReceivedMessage, Error> {
        loop {
            if let Some(record) = self.current.next() {
                return record.map(ReceivedMessage::from_stored);
            }
            let response = self.prefetch.response().await;
            if let Ok(fetched) = &response {
                self.request.position = Position::After(fetched.head.cursor.clone());
            }
            let request = self.request.clone();
            self.prefetch = request.start(&self.client, self.retry_for, None);
            self.current = response?;
            record_gaps(&mut self.gaps, std::mem::take(&mut self.current.head.gaps));
        }
    }
}

/// Fails if a partition's end offset is unknown because its leader is down. Nodes up to release 0.4.0 would resolve
/// that position to the end at a later fetch, which would skip the messages published in between.
fn check_resolved(cursor: &Cursor) -> Result<(), CallError> {
    match cursor.positions().iter().find(|(_, at)| is_unresolved(*at)) {
        None => Ok(()),
        Some((partition, _)) => Err(CallError::leader_unavailable(format!(
            "cannot find the end of partition {partition}: its leader is down"
        ))),
    }
}
