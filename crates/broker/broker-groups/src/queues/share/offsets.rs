//! Reports, moves and deletes a share group's progress in a topic.

use broker_api::error::{FetchError, GroupError, QueueError};
use broker_api::{GroupCommit, GroupDescription, ReadStart};
use broker_topics::chain::{Chain, ChainLog};
use model::{Offset, PartitionId, PartitionIndex, TopicName};
use queue::{Request, SeekRequest};
use sorted::{SortedMap, SortedSet};
use wire::Cursor;

use crate::coordinator::Coordinator;
use crate::queues::host::{HostState, stored_reply};
use crate::queues::{QueueHost, QueueService};

/// The first offset and the number of the unfinished open messages, by partition.
type OpenByPartition = SortedMap<PartitionIndex, (Offset, u64)>;

/// A partition of one link, with the offsets that a reader can have in it now.
struct BoundedLog {
    log: ChainLog,
    start: Offset,
    end: Offset,
}

impl QueueService {
    /// Moves a group to these offsets, or to the nearest ones that exist. Creates the group and its queue if necessary.
    pub(crate) async fn seek(
        &self,
        coordinator: &Coordinator,
        group: &str,
        topic: &TopicName,
        offsets: Vec<(PartitionIndex, Offset)>,
    ) -> Result<(), GroupError> {
        let current = self.topics.find_topic(topic).await;
        let chain = self.topics.chain(&current.map_err(FetchError::from)?);
        let main = self.main_queue(coordinator, group).await?;
        main.check_no_members()?;
        self.require_share_groups().await?;
        let host = self.queue_of_topic(coordinator, &main, topic, None).await?;
        let logs = self.bounded_logs(&chain).await?;
        let mut reply = host.update(|state| {
            let mut targets = host.unread_positions(state);
            targets.extend(offsets.iter().copied());
            let moved = SortedSet::from_iter(offsets.iter().map(|(index, _)| *index));
            let seek = plan_seek(&chain, &logs, &targets, &moved);
            (!state.queue.is_in_use()).then(|| host.submit_move(state, Request::Seek(seek)))
        });
        stored_reply(reply.as_mut().ok_or(QueueError::InUse)?)
            .await
            .map(drop)
    }

    /// Discards a group's progress in a topic. Returns false if the group has not started reading it.
    pub(crate) async fn forget(
        &self,
        coordinator: &Coordinator,
        group: &str,
        topic: &TopicName,
    ) -> Result<bool, GroupError> {
        let main = coordinator.queue(group)?;
        let _lock = main.group_lock.lock().await;
        main.check_no_members()?;
        let Some(host) = coordinator.queues.of_topic(&main, topic) else {
            return Ok(false);
        };
        if host.name != main.name {
            return self.delete(&host).await.map(|()| true);
        }
        host.call(Request::Unbind).await?;
        host.update(|state| {
            self.progress.define_queue(&host.name, None);
            self.progress.forget(&host.name);
            state.marks.clear();
            state.cache.clear();
            host.interrupt_reader();
        });
        Box::pin(self.exchange.publish()).await;
        Ok(true)
    }

    /// Returns the logs of all links, oldest first. Fails unless all their leaders respond.
    async fn bounded_logs(&self, chain: &Chain) -> Result<Vec<BoundedLog>, FetchError> {
        let mut logs = SortedMap::new();
        for index in (0..chain.partitions()).map(PartitionIndex) {
            match chain.logs(index) {
                Ok(found) => logs.extend(found.into_iter().map(|it| (it.id(), it))),
                Err(FetchError::Partition { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        let mut all = Vec::new();
        for link in chain.links() {
            let indexes = Vec::from_iter(link.indexes());
            let starts = self
                .read
                .all_positions(link, &indexes, &ReadStart::Earliest)
                .await?;
            let ends = self
                .read
                .all_positions(link, &indexes, &ReadStart::Latest)
                .await?;
            let ends = SortedMap::from_iter(ends);
            all.extend(starts.into_iter().filter_map(|(index, start)| {
                let log = logs.remove(&link.partition_id(index))?;
                let end = (*ends.get(&index)?).min(log.stop()).max(start);
                Some(BoundedLog { log, start, end })
            }));
        }
        Ok(all)
    }
}

impl QueueHost {
    pub(super) fn chain(&self) -> Option<Chain> {
        let topics = &self.services.topics;
        Some(topics.chain(&topics.by_name(&self.topic()?)?))
    }

    /// Returns the queue's topic, its description with the first unread offsets as commits, and its open messages.
    pub(crate) fn share_progress(&self) -> Option<(Chain, GroupDescription, OpenByPartition)> {
        let chain = self.chain()?;
        let state = self.state.lock();
        let mut group = self.describe_in(&state);
        let commit = |(index, at)| GroupCommit::new(chain.current().name.clone(), index, at);
        group.commits = self
            .unread_positions(&state)
            .into_iter()
            .map(commit)
            .collect();
        let mut open = OpenByPartition::new();
        for (id, (offset, count)) in state.queue.unfinished_by_partition() {
            // The others are redriven copies.
            if chain.links().iter().any(|it| it.id == id.topic) {
                let (first, sum) = open.entry(id.index).or_insert((offset, 0));
                (*first, *sum) = (offset.min(*first), *sum + count);
            }
        }
        Some((chain, group, open))
    }

    /// Returns the offset from which the queue will open messages, in each partition that has a position.
    fn unread_positions(&self, state: &HostState) -> SortedMap<PartitionIndex, Offset> {
        let mut positions = self.resolved_positions(state.queue.cursor());
        // The floors of a deleted topic say nothing about a new one of its name.
        let is_current =
            |(id, _): &(PartitionId, _)| self.services.topics.by_id(id.topic).is_some();
        for (id, floor) in state.queue.floors().filter(is_current) {
            let position = positions.entry(id.index).or_default();
            *position = floor.max(*position);
        }
        positions
    }
}

/// Puts the cursor into the oldest link that has a record at or after a target. A partition whose target lies in a later
/// link gets a floor there. One without a target is read from its start.
fn plan_seek(
    chain: &Chain,
    logs: &[BoundedLog],
    targets: &SortedMap<PartitionIndex, Offset>,
    moved: &SortedSet<PartitionIndex>,
) -> SeekRequest {
    let target = |it: &BoundedLog| targets.get(&it.log.index).copied().unwrap_or_default();
    // A partition that stays keeps a position before the start, so that the queue still counts the loss.
    let position =
        |it: &BoundedLog| match moved.contains(&it.log.index) || target(it) <= it.log.first {
            true => target(it).clamp(it.start, it.end),
            false => target(it).min(it.log.stop()),
        };
    let first = logs
        .iter()
        .position(|it| position(it) < it.end || it.log.end.is_none());
    let link = first
        .and_then(|at| logs.get(at))
        .map_or(chain.current().id, |it| it.log.topic.id);
    let own = logs.iter().filter(|it| it.log.topic.id == link);
    let later = logs.iter().skip(first.unwrap_or(logs.len()));
    let later = later.filter(|it| it.log.topic.id != link && position(it) > it.start);
    let in_link = |link| {
        moved.iter().map(move |index| PartitionId {
            topic: link,
            index: *index,
        })
    };
    SeekRequest {
        moved: chain.links().iter().flat_map(|it| in_link(it.id)).collect(),
        cursor: Cursor::new(link, own.map(|it| (it.log.index, position(it)))),
        floors: later.map(|it| (it.log.id(), position(it))).collect(),
    }
}
