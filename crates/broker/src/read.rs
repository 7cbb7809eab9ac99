//! The one way to read: polls, streams, groups, stored batches and reads for other nodes.
//!
//! ```text
//! ReadRequest ─► start ─► wait ⟲ scan: memory, store or leader ─► stored ─► Batches
//!                                                              └► decode ─► Polled
//! ```
//!
//! A waiting read holds its positions, a waiter and a timer. Rare steps and steps that need the disk are boxed, so
//! that ten thousand waiting reads take little memory.

mod by_time;
mod confirm;
mod decode;
mod last;
mod output;
mod peer;
mod scan;
mod start;
mod stored;
mod unavailable;
mod wait;

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use futures_util::FutureExt as _;
use model::{NodeId, TopicId};
use tokio::sync::SetOnce;
use tokio::time::Instant;

pub(crate) use self::decode::Decoder;
pub(crate) use self::output::Output;
pub(crate) use self::scan::{Purpose, Scan};
pub(crate) use self::start::check_cursor;
use self::stored::Stored;
use self::wait::Interrupt;
pub(crate) use self::wait::{FIRST_ANSWER_WAIT_MAX, Read};
use crate::api::{Batches, Poll, Polled, Positions, ReadRequest, Start, deadline};
use crate::error::FetchError;
use crate::gossip::Gossip;
use crate::gossip::interest::is_quiet;
use crate::node::Node;
use crate::node::budget::AnswerMemory;
use crate::remote::Remote;
use crate::replicate::Replication;
use crate::topic::Topic;
use crate::topics::Topics;

/// Reads records for clients, groups and other nodes.
#[derive(Debug)]
pub(crate) struct Reading {
    pub(crate) node: Arc<Node>,
    pub(crate) remote: Remote,
    pub(crate) topics: Arc<Topics>,
    pub(crate) replication: Arc<Replication>,
    pub(crate) gossip: Arc<Gossip>,
}

/// What the reads of several topics share when they make one answer.
#[derive(Debug, Clone, Default)]
pub(crate) struct SharedAnswer {
    bytes: Arc<AtomicUsize>,
    is_due: Arc<SetOnce<()>>,
}

impl SharedAnswer {
    /// Makes all of the reads answer with what they have. Idempotent.
    pub(crate) fn end_waits(&self) {
        let _ = self.is_due.set(());
    }
}

impl Reading {
    /// Reads stored batches for one topic of an answer.
    pub(crate) async fn read(
        &self,
        mut request: ReadRequest,
        shared: SharedAnswer,
    ) -> Result<Batches, FetchError> {
        let output =
            |request: &ReadRequest| Stored::new(request.min_bytes, Arc::clone(&shared.bytes));
        let interrupt = pin!(shared.is_due.wait().map(|()| ()));
        let (until, known) = (deadline(request.wait), self.node.catalog());
        let Some(mut read) = self.run(&mut request, output, until, interrupt).await? else {
            return Ok(Batches::before_topic());
        };
        if !request.is_repeated {
            self.count_delivery(read.scan.output.size());
        }
        let mut parts = read.take_parts();
        for part in &mut parts {
            if let Err(error) = &mut part.batches {
                *error = Box::pin(self.confirm_range(&known, &request.topic, error.clone())).await;
            }
        }
        read.into_batches(parts, request.positions.cursor())
    }

    /// Reads one topic and decodes its batches.
    pub(crate) async fn poll(&self, mut request: ReadRequest) -> Result<Polled, FetchError> {
        let until = deadline(request.wait);
        // A quiet read stays on this node, because the other one would subscribe to the topic.
        if let Some(node) = request
            .copy
            .filter(|node| *node != self.node.id() && !is_quiet())
            && let Some(polled) = Box::pin(self.forward(node, &mut request, until)).await?
        {
            return Ok(polled);
        }
        let output = |request: &ReadRequest| Decoder::new(request.max_records, request.order);
        let never = pin!(pending().fuse());
        let Some(read) = self.run(&mut request, output, until, never).await? else {
            return Ok(Polled::before_topic());
        };
        if !request.is_repeated {
            self.count_delivery(read.scan.output.size());
        }
        Ok(read.into_polled(request.positions.cursor()))
    }

    pub(crate) fn count_delivery(&self, (records, bytes): (usize, usize)) {
        self.node.counts.records_delivered.add(records as u64);
        self.node.counts.bytes_delivered.add(bytes as u64);
    }

    /// Reads by the topic's name, which passes to another topic when that is created again or changes its mode.
    /// `None` if the topic does not exist yet.
    async fn run<O: Output>(
        &self,
        request: &mut ReadRequest,
        output: impl Fn(&ReadRequest) -> O,
        mut until: Instant,
        mut interrupt: Interrupt<'_>,
    ) -> Result<Option<Box<Read<O>>>, FetchError> {
        let mut successor = None;
        loop {
            let mut named = None;
            if let Positions::Start { start, .. } = &mut request.positions {
                named = self
                    .expect(&request.topic, start, until, &mut interrupt)
                    .await?;
                if named.is_none() {
                    return Ok(None);
                }
            }
            let known = self.node.catalog();
            let read = async {
                let read =
                    Box::pin(self.open_read(request, successor.take(), output(request), until))
                        .await?;
                self.wait(read, &mut AnswerMemory::default(), interrupt.as_mut())
                    .await
            };
            match read.await {
                Ok(read) => {
                    let may_move_on = named.is_some() && read.scan.output.is_empty();
                    let next = self
                        .topics
                        .next_after(&read.scan.topic, &read.scan.positions);
                    let Some(next) = next.filter(|_| may_move_on) else {
                        return Ok(Some(read));
                    };
                    successor =
                        Some(Box::pin(self.move_on(request, &read.scan.topic, next)).await?);
                    if O::DECODES {
                        // A stream needs the new cursor at once, even if the successor has no records yet.
                        until = Instant::now();
                    }
                }
                Err(error) if named.is_some_and(|topic| self.may_return(&topic, &error)) => {
                    request.positions.rewind();
                }
                Err(error) => {
                    return Err(Box::pin(self.confirm_range(&known, &request.topic, error)).await);
                }
            }
        }
    }

    /// Whether a read failed because its topic was deleted, and a publish would create it again.
    fn may_return(&self, topic: &Topic, error: &FetchError) -> bool {
        matches!(error, FetchError::UnknownTopic(_))
            && topic.is_deleted()
            && self.topics.would_create(&topic.name)
    }

    /// Points a request at the start of the topic that follows a finished one.
    async fn move_on(
        &self,
        request: &mut ReadRequest,
        finished: &Topic,
        next: TopicId,
    ) -> Result<Arc<Topic>, FetchError> {
        self.topics.look_for(next).await?;
        let gone = || FetchError::UnknownTopic(finished.name.to_string());
        let next = self.topics.by_id(next).ok_or_else(gone)?;
        match finished.places_keys() && next.places_keys() {
            true => request.positions.rewind(),
            // Partition numbers mean something else there.
            false => request.positions = Start::Earliest.into(),
        }
        Ok(self.with_subscription(next).await)
    }

    /// Lets another node read from its copies. `None` if this node must read instead.
    async fn forward(
        &self,
        node: NodeId,
        request: &mut ReadRequest,
        until: Instant,
    ) -> Result<Option<Polled>, FetchError> {
        let Positions::Start { start, partitions } = &mut request.positions else {
            return Ok(None);
        };
        let Some(topic) = self.expect(&request.topic, start, until, pending()).await? else {
            return Ok(None);
        };
        let known = self.node.catalog();
        let poll = Poll {
            topic: request.topic.clone(),
            partitions: partitions.clone(),
            start: start.clone(),
            max_records: request.max_records,
            wait: until.saturating_duration_since(Instant::now()),
        };
        match self.remote.poll(node, poll).await {
            None => Ok(None),
            Some(Ok(polled)) => Ok(Some(self.with_away_from(node, partitions.take(), polled))),
            Some(Err(error)) if self.may_return(&topic, &error) => {
                *start = Start::Earliest;
                Ok(None)
            }
            Some(Err(error)) => Err(self.confirm_range(&known, &request.topic, error).await),
        }
    }
}
