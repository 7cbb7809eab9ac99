//! Resolves a start position to an offset in each partition, on this node or at the leaders.

use std::sync::Arc;

use broker_api::error::FetchError;
use broker_api::{ReadStart, UNRESOLVED_END, UNRESOLVED_START, is_unresolved};
use broker_partitions::replica::Replica;
use broker_partitions::topic::lookup::find_time;
use broker_partitions::topic::{Topic, complete_locally, partition_in};
use futures_util::future::{BoxFuture, join};
use model::{Offset, PartitionIndex};
use sorted::SortedMap;
use wire::cursor::placeholder::time_of_past_end;

use super::scan::resolved;
use super::stored::unanswered;
use super::{ReadService, check_cursor, rpc};

type Position = Result<Offset, FetchError>;

impl ReadService {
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
    /// If a leader does not respond, the result depends on the start position. An earliest position is omitted, because
    /// a cursor reads an omitted partition from its start. A latest position becomes a [placeholder](Self::end_at). An
    /// explicit offset is used unchecked. A timestamp has no fallback, and needs all leaders.
    pub async fn located(
        &self,
        topic: &Arc<Topic>,
        partitions: &[PartitionIndex],
        start: &ReadStart,
    ) -> Result<Vec<(PartitionIndex, Offset)>, FetchError> {
        let began = self.node.time();
        let found = self.positions_anywhere(topic, partitions, start).await?;
        known_positions(found, start, || {
            self.end_at(began).unwrap_or(UNRESOLVED_END)
        })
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

    /// Like [`Self::all_positions`] for the latest position, but does not stop at open transactions.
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
            let mut local = Vec::new();
            let mut remote = Vec::new();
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
            let mut positions = Vec::with_capacity(partitions.len());
            for index in partitions {
                positions.push((*index, self.local_position(topic, *index, start).await));
            }
            return Ok(positions);
        };
        if partitions.is_empty() {
            return Ok(Vec::new());
        }
        let topic = Arc::clone(topic);
        let partitions = partitions.to_vec();
        self.node
            .on_disk(move |store| {
                let find =
                    |index| find_time(store, &topic, &*complete_locally(&topic, index)?, time);
                let find = |index: PartitionIndex| (index, find(index));
                partitions.into_iter().map(find).collect()
            })
            .await
    }

    async fn local_position(
        &self,
        topic: &Arc<Topic>,
        index: PartitionIndex,
        start: &ReadStart,
    ) -> Position {
        if let Some(end) = origin_log_end(topic, index, start) {
            return Ok(end);
        }
        let replica = complete_locally(topic, index)?;
        let position = position_in(&replica, start)?;
        self.resolve_past_end(topic, replica, position).await
    }
}

/// Applies the fallbacks of [`ReadService::located`] to partitions whose leader did not respond.
fn known_positions(
    found: SortedMap<PartitionIndex, Position>,
    start: &ReadStart,
    unknown_end: impl Fn() -> Offset,
) -> Result<Vec<(PartitionIndex, Offset)>, FetchError> {
    let mut positions = Vec::with_capacity(found.len());
    let mut silent = None;
    for (index, at) in found {
        match (at, start) {
            (Ok(at), _) => positions.push((index, at)),
            (Err(FetchError::LeaderUnavailable(_)), ReadStart::Latest) => {
                positions.push((index, unknown_end()));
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

/// Resolves `Latest` in an origin log to its highest known end, because other nodes may have more of the log. Returns
/// `None` for other start positions.
fn origin_log_end(topic: &Topic, index: PartitionIndex, start: &ReadStart) -> Option<Offset> {
    topic
        .known_end(index)
        .filter(|_| *start == ReadStart::Latest)
}

/// Resolves a start position in a local replica. The caller resolves timestamps and past-end placeholders, because that
/// needs the disk.
fn position_in(local: &Replica, from: &ReadStart) -> Position {
    let partition = local.id.index;
    let start = local.start();
    let end = local.stable_end();
    match *from {
        ReadStart::Offset(wanted) if time_of_past_end(wanted).is_some() => Ok(wanted),
        // Clamp instead of failing: one offset applies to all origin logs of the topic, and their offset ranges are
        // unrelated.
        ReadStart::Offset(wanted) if local.is_origin_log() => Ok(wanted.clamp(start, end)),
        // For this partition the offset lies in a successor. The closed predecessor is read only because it contains
        // that offset in another partition, so start at its end.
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
