//! Resolves the topic and the start offsets of a read.

use std::future::pending;
use std::sync::Arc;

use broker_api::error::FetchError;
use broker_api::{
    ReadMode, ReadPositions, ReadRequest, ReadStart, UNRESOLVED_END, UNRESOLVED_START,
    is_unresolved,
};
use broker_partitions::replica::Replica;
use broker_partitions::topic::lookup::find_time;
use broker_partitions::topic::{Topic, complete_locally, partition_in};
use futures_util::future::{BoxFuture, join};
use model::{NodeId, Offset, PartitionIndex, TopicName};
use sorted::{Order as _, SortedMap};
use tokio::time::{Instant, sleep_until};
use wire::cursor::Cursor;

use super::scan::resolved;
use super::stored::unanswered;
use super::{ActiveRead, ReadPurpose, ReadService, Scan, ScanOutput};
use crate::rpc;

type Position = Result<Offset, FetchError>;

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
                        let (name, partitions) = (&request.topic, partitions.as_deref());
                        self.link_to_read(name, start, partitions, request.mode)
                            .await?
                    }
                };
                let partitions = partitions_asked(&topic, partitions.as_deref())?;
                let mut positions = match O::POLICY.reports_positions {
                    true => self.located(&topic, &partitions, start).await?,
                    false => self.positions(&topic, &partitions, start).await?,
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
                match O::POLICY.reports_positions {
                    true => (topic, positions.clone(), ReadPurpose::Exact),
                    false => (topic, each_once(positions.clone()), ReadPurpose::Cursor),
                }
            }
        };
        let mut scan = Scan::new(topic, positions, purpose, request.max_bytes.clone(), output);
        scan.reads_followers |= request.copy == Some(self.node.id());
        scan.isolation = request.isolation;
        Ok(ActiveRead::new(scan, until))
    }

    pub async fn resolve(
        &self,
        name: &TopicName,
        start: ReadStart,
        mode: ReadMode,
    ) -> Result<Cursor, FetchError> {
        self.resolve_for(name, start, mode, None).await
    }

    /// Like [`Self::resolve`], for a reader that may prefer the replicas of a node. These need no leader.
    pub async fn resolve_for(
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
        let topic = self.topic_to_read_from(name, &start, mode).await?;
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
        Ok(Cursor::new(topic.id, positions))
    }

    /// Returns the topic with this name, and waits for it if a publish would create it. A reader that arrives before
    /// its topic starts at the first record.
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

    /// Returns the topic in which `start` lies, which may be a predecessor. A cursor may belong to a just recreated
    /// topic that this node does not know yet.
    pub async fn topic_to_read_from(
        &self,
        name: &TopicName,
        start: &ReadStart,
        mode: ReadMode,
    ) -> Result<Arc<Topic>, FetchError> {
        self.link_to_read(name, start, None, mode).await
    }

    /// Like [`Self::topic_to_read_from`], for an offset in one of `partitions`.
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
        // A change is dated a little ahead, so the time may lie in a later link.
        while matches!(start, ReadStart::Time(_))
            && let Some(next) = Box::pin(self.next_unless_found(&link, start)).await
        {
            link = self.with_subscription(next, mode).await;
        }
        Ok(link)
    }

    /// Returns the successor of a closed link that has no record from `start` on.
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

    /// Returns the start offset of each partition. An explicit offset must be in range, and a partition that is absent
    /// from a cursor starts at the earliest record.
    ///
    /// The bounds of a remote partition stay [`UNRESOLVED_START`] or [`UNRESOLVED_END`] until the first fetch resolves them.
    pub async fn positions(
        &self,
        topic: &Arc<Topic>,
        partitions: &[PartitionIndex],
        start: &ReadStart,
    ) -> Result<Vec<(PartitionIndex, Offset)>, FetchError> {
        let is_local = |index: &PartitionIndex| topic.is_local(*index);
        match start {
            ReadStart::Time(_) => return self.located(topic, partitions, start).await,
            ReadStart::Offset(_) if !partitions.iter().all(is_local) => {
                return self.located(topic, partitions, start).await;
            }
            ReadStart::Cursor(cursor) => check_cursor(topic, cursor)?,
            _ => {}
        }
        let position = |index: &PartitionIndex| {
            let position = match (
                origin_log_end(topic, *index, start),
                partition_in(topic, *index)?.complete_replica(),
            ) {
                // This origin log has no records yet.
                (Some(Offset::ZERO), _) => UNRESOLVED_START,
                (Some(end), _) => end,
                (None, Some(partition)) => position_in(&partition, start)?,
                (None, None) => unresolved(*index, start),
            };
            Ok((*index, position))
        };
        partitions.iter().map(position).collect()
    }

    /// Returns concrete start offsets, querying the leaders.
    ///
    /// If a leader does not respond, an earliest position is omitted (which means the same in a cursor), a latest one
    /// becomes [`UNRESOLVED_END`], and an explicit offset is used unchecked. A timestamp needs all leaders.
    pub async fn located(
        &self,
        topic: &Arc<Topic>,
        partitions: &[PartitionIndex],
        start: &ReadStart,
    ) -> Result<Vec<(PartitionIndex, Offset)>, FetchError> {
        let found = self.positions_anywhere(topic, partitions, start).await?;
        known_positions(found, start)
    }

    /// Returns concrete start offsets, and fails unless all leaders respond.
    pub async fn all_positions(
        &self,
        topic: &Arc<Topic>,
        partitions: &[PartitionIndex],
        start: &ReadStart,
    ) -> Result<Vec<(PartitionIndex, Offset)>, FetchError> {
        let found = self.positions_anywhere(topic, partitions, start).await?;
        let sure = |(index, at): (_, Position)| Ok((index, at?));
        let positions = found.into_iter().map(sure);
        let mut positions = positions.collect::<Result<Vec<_>, FetchError>>()?;
        positions.retain(|(_, at)| !is_unresolved(*at));
        Ok(positions)
    }

    /// Like [`Self::all_positions`] for the latest position, but past open transactions.
    pub async fn high_watermarks(
        &self,
        topic: &Arc<Topic>,
        partitions: &[PartitionIndex],
    ) -> Result<Vec<(PartitionIndex, Offset)>, FetchError> {
        if !topic.needs_leaders() {
            return self
                .all_positions(topic, partitions, &ReadStart::Latest)
                .await;
        }
        let local = |index: &PartitionIndex| Some(topic.complete_replica(*index)?.end());
        let remote = partitions
            .iter()
            .filter(|it| local(it).is_none())
            .copied()
            .collect();
        let remote = rpc::extents(&self.remote, topic.id, remote).await;
        let end = |index: &PartitionIndex| {
            let end = local(index).or_else(|| Some(remote.get(index)?.as_ref().ok()?.end));
            Ok((
                *index,
                end.ok_or_else(|| FetchError::LeaderUnavailable(unanswered(topic, *index)))?,
            ))
        };
        partitions.iter().map(end).collect()
    }

    /// Queries the leaders of all partitions concurrently.
    pub(super) fn positions_anywhere<'a>(
        &'a self,
        topic: &'a Arc<Topic>,
        partitions: &'a [PartitionIndex],
        start: &'a ReadStart,
    ) -> BoxFuture<'a, Result<SortedMap<PartitionIndex, Position>, FetchError>> {
        Box::pin(async move {
            if let ReadStart::Cursor(cursor) = start {
                check_cursor(topic, cursor)?;
            }
            let mut found = SortedMap::new();
            let (mut local, mut remote) = (Vec::new(), Vec::new());
            for index in partitions {
                match (partition_in(topic, *index)?.complete_replica(), start) {
                    (Some(_), _) => local.push(*index),
                    (None, ReadStart::Cursor(cursor)) if let Some(at) = cursor.position(*index) => {
                        found.insert(*index, Ok(at));
                    }
                    // An origin log that has not reached this node yet.
                    (None, _) if topic.is_local(*index) => {
                        let end =
                            origin_log_end(topic, *index, start).filter(|end| *end > Offset::ZERO);
                        found.extend(end.map(|end| (*index, Ok(end))));
                    }
                    (None, _) => remote.push(*index),
                }
            }
            let remote_start = match start {
                ReadStart::Cursor(_) => &ReadStart::Earliest,
                other => other,
            };
            let (local, remote) = join(
                self.local_positions(topic, &local, start),
                rpc::resolve(&self.remote, topic.id, remote, remote_start),
            )
            .await;
            found.extend(local?);
            found.extend(remote);
            Ok(found)
        })
    }

    pub(crate) async fn local_positions(
        &self,
        topic: &Arc<Topic>,
        partitions: &[PartitionIndex],
        start: &ReadStart,
    ) -> Result<Vec<(PartitionIndex, Position)>, FetchError> {
        let ReadStart::Time(time) = *start else {
            let position = |index: &PartitionIndex| (*index, local_position(topic, *index, start));
            return Ok(partitions.iter().map(position).collect());
        };
        if partitions.is_empty() {
            return Ok(Vec::new());
        }
        let (topic, partitions) = (Arc::clone(topic), partitions.to_vec());
        self.node
            .on_disk(move |store| {
                let find =
                    |index| find_time(store, &topic, &*complete_locally(&topic, index)?, time);
                let find = |index: PartitionIndex| (index, find(index));
                partitions.into_iter().map(find).collect()
            })
            .await
    }
}

/// Applies the fallbacks of [`ReadService::located`] to partitions whose leader did not respond.
fn known_positions(
    found: SortedMap<PartitionIndex, Position>,
    start: &ReadStart,
) -> Result<Vec<(PartitionIndex, Offset)>, FetchError> {
    let mut positions = Vec::with_capacity(found.len());
    let mut silent = None;
    for (index, at) in found {
        match (at, start) {
            (Ok(at), _) => positions.push((index, at)),
            (Err(FetchError::LeaderUnavailable(_)), ReadStart::Latest) => {
                positions.push((index, UNRESOLVED_END));
            }
            (Err(FetchError::LeaderUnavailable(_)), ReadStart::Offset(at)) => {
                positions.push((index, *at));
            }
            (
                Err(error @ FetchError::LeaderUnavailable(_)),
                ReadStart::Earliest | ReadStart::Cursor(_),
            ) => {
                silent = Some(error);
            }
            (Err(error), _) => return Err(error),
        }
    }
    match silent {
        Some(error) if positions.is_empty() => Err(error),
        _ => Ok(positions),
    }
}

/// Returns the requested partitions, or all, sorted and deduplicated. An unknown partition is an error, except in a
/// superseded topic, which may have had fewer.
fn partitions_asked(
    topic: &Topic,
    asked: Option<&[PartitionIndex]>,
) -> Result<Vec<PartitionIndex>, FetchError> {
    let Some(asked) = asked else {
        return Ok(topic.indexes().collect());
    };
    let mut partitions = asked.to_vec();
    if topic.is_superseded() {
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
    let last = cursor.positions().last();
    if let (Some((PartitionIndex(last), _)), Some(topic)) = (last, topic.as_gossip()) {
        // The node that issued the cursor may know more origin logs.
        topic.grow(last + 1);
    }
    let has_partitions = last.is_none_or(|(index, _)| topic.partition(*index).is_some());
    if cursor.topic() == topic.id && has_partitions {
        Ok(())
    } else {
        Err(FetchError::ForeignCursor)
    }
}

fn local_position(topic: &Topic, index: PartitionIndex, start: &ReadStart) -> Position {
    match origin_log_end(topic, index, start) {
        Some(end) => Ok(end),
        None => position_in(&*complete_locally(topic, index)?, start),
    }
}

/// Resolves `Latest` in an origin log, which may be longer on other nodes.
fn origin_log_end(topic: &Topic, index: PartitionIndex, start: &ReadStart) -> Option<Offset> {
    topic
        .known_end(index)
        .filter(|_| *start == ReadStart::Latest)
}

/// Resolves a start position in a local replica. The caller handles timestamps, which need the disk.
fn position_in(local: &Replica, from: &ReadStart) -> Position {
    let (partition, start, end) = (local.id.index, local.start(), local.stable_end());
    match *from {
        // The origin logs of one topic have unrelated offset ranges.
        ReadStart::Offset(wanted) if local.is_origin_log() => Ok(wanted.clamp(start, end)),
        // The offset lies in a successor, but another partition has it here.
        ReadStart::Offset(wanted) if wanted > local.end() && local.is_closed() => Ok(local.end()),
        ReadStart::Offset(wanted) if !(start..=end.max(local.synced_end())).contains(&wanted) => {
            Err(FetchError::OutOfRange {
                partition,
                wanted,
                start,
                end,
            })
        }
        _ => Ok(resolved(unresolved(partition, from), start, end)),
    }
}

/// Returns the offset or placeholder for a start position, without knowing the log bounds.
fn unresolved(index: PartitionIndex, start: &ReadStart) -> Offset {
    match start {
        ReadStart::Latest => UNRESOLVED_END,
        ReadStart::Cursor(cursor) => cursor.position(index).unwrap_or(UNRESOLVED_START),
        ReadStart::Offset(at) => *at,
        ReadStart::Earliest | ReadStart::Time(_) => UNRESOLVED_START,
    }
}
