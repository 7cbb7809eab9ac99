//! Reports, moves and deletes a share group's progress in a topic.

use broker_api::error::{FetchError, GroupError, QueueError};
use broker_api::{GroupCommit, GroupDescription};
use broker_remote::version::VERSION_OF_SHARE_GROUPS;
use broker_topics::chain::Chain;
use model::{Offset, PartitionId, PartitionIndex, TopicName};
use queue::Request;
use sorted::{SortedMap, SortedSet};

use crate::coordinator::Coordinator;
use crate::queues::host::{HostState, stored_reply};
use crate::queues::{QueueHost, QueueService};

/// For each partition, the first offset among its unfinished open messages, and the number of those messages.
type OpenByPartition = SortedMap<PartitionIndex, (Offset, u64)>;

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
        self.require_version(VERSION_OF_SHARE_GROUPS).await?;
        let host = self.queue_of_topic(coordinator, &main, topic, None).await?;
        let logs = self.read.bounds(&chain).await?;
        let mut reply = host.update(|state| {
            let mut targets = host.unread_positions(state);
            targets.extend(offsets.iter().copied());
            let moved = SortedSet::from_iter(offsets.iter().map(|(index, _)| *index));
            let seek = logs.plan_seek(&targets, &moved);
            (!state.queue.is_in_use()).then(|| host.submit_move(state, Request::Seek(seek)))
        });
        stored_reply(reply.as_mut().ok_or(QueueError::InUse)?).await?;
        Box::pin(self.exchange.publish(&host.name)).await;
        Ok(())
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
            state.unshared = None;
            state.cache.clear();
            host.interrupt_reader();
        });
        Box::pin(self.exchange.publish(&host.name)).await;
        Ok(true)
    }
}

impl QueueHost {
    pub(in crate::queues) fn chain(&self) -> Option<Chain> {
        let topics = &self.services.topics;
        Some(topics.chain(&topics.by_name(&self.topic()?)?))
    }

    /// Returns the queue's topic, its description and its open messages. The commits in the description are the first
    /// unread offsets.
    pub(crate) fn share_progress(&self) -> Option<(Chain, GroupDescription, OpenByPartition)> {
        let chain = self.chain()?;
        let state = self.state.lock();
        let mut group = self.describe_in(&state);
        let commit = |(index, at)| GroupCommit::new(chain.current().name.clone(), index, at);
        let unread = self.unread_positions(&state);
        group.commits = unread.into_iter().map(commit).collect();
        let mut open = OpenByPartition::new();
        for (id, (offset, count)) in state.queue.unfinished_by_partition() {
            // Skip the messages that are in neither the topic nor a predecessor. They were redriven from the failed
            // topic.
            if chain.contains(id.topic) {
                let (first, sum) = open.entry(id.index).or_insert((offset, 0));
                *first = offset.min(*first);
                *sum += count;
            }
        }
        Some((chain, group, open))
    }

    /// Returns the offset from which the queue will open messages, in each partition that has a position.
    fn unread_positions(&self, state: &HostState) -> SortedMap<PartitionIndex, Offset> {
        let mut positions = self.resolved_positions(state.queue.cursor());
        // A floor is the offset at which the queue will start in a partition of a successor topic. Ignore those of a
        // deleted topic, which do not apply to a new topic of the same name.
        let is_current =
            |(id, _): &(PartitionId, _)| self.services.topics.by_id(id.topic).is_some();
        for (id, floor) in state.queue.floors().filter(is_current) {
            let position = positions.entry(id.index).or_default();
            *position = floor.max(*position);
        }
        positions
    }
}
