//! Finds the topic of a read, and opens the read at its start.

use std::future::pending;
use std::sync::Arc;

use broker_api::error::{FetchError, Outage};
use broker_api::{
    ReadMode, ReadPositions, ReadRequest, ReadStart, UNRESOLVED_START, is_unresolved,
};
use broker_partitions::topic::{Topic, partition_in};
use futures_util::future::BoxFuture;
use links::prelude::*;
use model::{NodeId, Offset, PartitionIndex, TopicName};
use sorted::Order as _;
use tokio::time::{Instant, sleep_until};
use wire::cursor::Cursor;

use super::{ActiveRead, ReadPurpose, ReadService, Scan, ScanOutput};

impl ReadService {
    pub(super) async fn open_read<O: ScanOutput>(
        &self,
        request: &ReadRequest,
        topic: Option<Arc<Topic>>,
        mut output: O,
        until: Instant,
    ) -> Result<Box<ActiveRead<O>>, FetchError> {
        let (topic, positions, purpose) = match &request.positions {
            ReadPositions::Start { start, partitions } => {
                let topic = match topic {
                    Some(topic) => topic,
                    None => {
                        let name = &request.topic;
                        let partitions = partitions.as_deref();
                        self.link_to_read(name, start, partitions, request.mode)
                            .await?
                    }
                };

                let partitions = partitions_asked(&topic, partitions.as_deref())?;
                let mut positions = if O::POLICY.reports_positions {
                    self.located(&topic, &partitions, start).await?
                } else {
                    self.positions(&topic, &partitions, start).await?
                };
                if positions.len() < partitions.len() {
                    positions.extend(partitions.iter().map(|index| (*index, UNRESOLVED_START)));
                    positions = each_once(positions);
                }
                (topic, positions, ReadPurpose::Cursor)
            }
            ReadPositions::Exact(positions) => {
                let topic = self.topic_to_read(&request.topic, request.mode).await?;
                for (slot, (index, _)) in positions.iter().enumerate() {
                    if let Err(error) = partition_in(&topic, *index) {
                        output.fail(slot, error)?;
                    }
                }

                if O::POLICY.reports_positions {
                    (topic, positions.clone(), ReadPurpose::Exact)
                } else {
                    (topic, each_once(positions.clone()), ReadPurpose::Cursor)
                }
            }
        };

        let mut scan = Scan::new(topic, positions, purpose, request.max_bytes.clone(), output);
        scan.reads_followers |= request.copy == Some(self.node.id());
        scan.isolation = request.isolation;
        scan.duplicates = request.duplicates;
        Ok(ActiveRead::new(scan, until))
    }

    /// Resolves a start to a cursor. Partitions that have an in-sync replica on the node `prefer` do not need their leader.
    pub async fn resolve(
        &self,
        name: &TopicName,
        mut start: ReadStart,
        mode: ReadMode,
        prefer: Option<NodeId>,
    ) -> Result<Cursor, FetchError> {
        let now = Instant::now();
        if self
            .expect(name, &mut start, now, pending())
            .await?
            .is_none()
        {
            return Ok(Cursor::awaiting());
        }

        let topic = self.link_to_read(name, &start, None, mode).await?;
        let partitions: Vec<_> = topic.indexes().collect();
        let is_in_sync = |index: &PartitionIndex| {
            let partition = topic.partition(*index).zip(prefer);
            partition.is_some_and(|(it, node)| it.agreed().isr.contains(&node))
        };
        let positions = match self.located(&topic, &partitions, &start).await {
            // A partition that is absent from a cursor is read from its start.
            Err(FetchError::LeaderUnavailable(_))
                if !matches!(start, ReadStart::Time(_)) && partitions.iter().any(is_in_sync) =>
            {
                Vec::new()
            }
            located => located?,
        };

        let snapshot = match &start {
            ReadStart::Cursor(cursor) => cursor.snapshot().cloned(),
            _ => None,
        };
        Ok(Cursor::new(topic.id, positions).with_snapshot(snapshot))
    }

    /// Like [`Self::resolve`], but fails unless the position is known in all partitions.
    pub fn resolve_all<'a>(
        &'a self,
        name: &'a TopicName,
        start: ReadStart,
        mode: ReadMode,
    ) -> BoxFuture<'a, Result<Cursor, FetchError>> {
        Box::pin(async move {
            let cursor = self.resolve(name, start, mode, None).await?;
            if cursor.positions().iter().any(|(_, at)| is_unresolved(*at)) {
                Err(FetchError::LeaderUnavailable(Outage::LeaderTimeout))
            } else {
                Ok(cursor)
            }
        })
    }

    /// Returns the topic with this name. If it does not exist but a publish would create it, waits for it. A reader
    /// that arrives before its topic exists starts at the first record.
    pub(super) async fn expect(
        &self,
        name: &TopicName,
        start: &mut ReadStart,
        until: Instant,
        interrupt: impl Future<Output = ()>,
    ) -> Result<Option<Arc<Topic>>, FetchError> {
        if let ReadStart::Cursor(cursor) = start
            && (cursor.awaits_topic()
                || self.topics.would_create(name) && self.topics.has_no_topic(cursor))
        {
            *start = ReadStart::Earliest;
        }
        if let Some(topic) = self.topics.by_name(name) {
            return Ok(Some(topic));
        }
        if let ReadStart::Cursor(cursor) = start {
            // Without a majority the cursor's topic may exist elsewhere, and the reader must keep its position.
            Box::pin(self.topics.refresh_if_unknown(cursor.topic())).await?;
        }
        if let Some(topic) = Box::pin(self.topics.find_expected(name)).await? {
            return Ok(Some(topic));
        }
        *start = ReadStart::Earliest;
        tokio::select! {
            biased;
            () = self.topics.until_created(name) => {}
            () = interrupt => {}
            () = sleep_until(until) => {}
        }
        Ok(self.topics.by_name(name))
    }

    pub async fn topic_to_read(
        &self,
        name: &TopicName,
        mode: ReadMode,
    ) -> Result<Arc<Topic>, FetchError> {
        let topic = match self.topics.by_name(name) {
            Some(topic) => topic,
            None => Box::pin(self.topics.find_topic(name)).await?,
        };
        Ok(self.with_subscription(topic, mode).await)
    }

    /// Returns the topic or predecessor in which `start` lies. An offset is looked up in `partitions`.
    ///
    /// Refreshes the catalog if needed, because a cursor may belong to a recreated topic that this node does not know
    /// yet.
    pub async fn link_to_read(
        &self,
        name: &TopicName,
        start: &ReadStart,
        partitions: Option<&[PartitionIndex]>,
        mode: ReadMode,
    ) -> Result<Arc<Topic>, FetchError> {
        if let ReadStart::Cursor(cursor) = start {
            self.topics.refresh_for(cursor).await?;
        }
        let topic = self.topic_to_read(name, mode).await?;
        let Some(before) = self.predecessor_at(&topic, start, partitions).await else {
            return Ok(topic);
        };
        let mut link = self.with_subscription(before, mode).await;
        // The timestamp of a change of mode or partition count lies slightly in the future, so the first record at the
        // requested time may be in a successor.
        while matches!(start, ReadStart::Time(_))
            && let Some(next) = Box::pin(self.next_unless_found(&link, start)).await
        {
            link = self.with_subscription(next, mode).await;
        }
        Ok(link)
    }

    /// Returns the successor of `link`, if `link` is closed and has no record from `start` on.
    async fn next_unless_found(&self, link: &Arc<Topic>, start: &ReadStart) -> Option<Arc<Topic>> {
        self.topics.succession(link)?;
        let partitions = Vec::from_iter(link.indexes());
        let mut positions = self.located(link, &partitions, start).await.ok()?;
        positions.extend(partitions.iter().map(|index| (*index, UNRESOLVED_START)));
        let next = self.topics.next_after(link, &each_once(positions))?;
        self.topics.by_id(next)
    }

    /// Subscribes this node to a gossip topic that is about to be read, unless the read is passive.
    pub(super) async fn with_subscription(&self, topic: Arc<Topic>, mode: ReadMode) -> Arc<Topic> {
        if mode == ReadMode::Subscribing
            && let Some(topic) = topic.as_gossip()
        {
            self.gossip.prepare_read(&topic).await;
        }
        topic
    }
}

/// Returns the requested partitions, or all partitions if none are requested, sorted and deduplicated. An unknown
/// partition is an error. In a superseded topic it is ignored instead, because that topic may have had fewer
/// partitions.
fn partitions_asked(
    topic: &Topic,
    asked: Option<&[PartitionIndex]>,
) -> Result<Vec<PartitionIndex>, FetchError> {
    let Some(asked) = asked else {
        return Ok(topic.indexes().collect());
    };
    let mut partitions = asked.to_vec();
    if topic.is_closed() {
        partitions.retain(|index| partition_in(topic, *index).is_ok());
    }
    for index in &partitions {
        partition_in(topic, *index)?;
    }
    partitions.order();
    partitions.dedup();
    Ok(partitions)
}

fn each_once(mut positions: Vec<(PartitionIndex, Offset)>) -> Vec<(PartitionIndex, Offset)> {
    positions.order_by_key(|(index, _)| *index);
    positions.dedup_by_key(|(index, _)| *index);
    positions
}

/// Rejects a cursor that belongs to another topic, or that names partitions which this topic never had.
pub fn check_cursor(topic: &Arc<Topic>, cursor: &Cursor) -> Result<(), FetchError> {
    if cursor.topic() != topic.id {
        return Err(FetchError::ForeignCursor);
    }

    let last = cursor.positions().last();
    if let (Some((PartitionIndex(last), _)), Some(topic)) = (last, topic.as_gossip()) {
        // The node that issued the cursor may know more origin logs.
        topic.grow(last + 1);
    }
    if last.is_none_or(|(index, _)| topic.partition(*index).is_some()) {
        Ok(())
    } else {
        Err(FetchError::ForeignCursor)
    }
}
