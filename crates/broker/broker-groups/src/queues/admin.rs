//! Creates, configures, describes, resets and deletes queues at their coordinator.

use std::sync::Arc;

use broker_api::error::{FetchError, GroupError, Outage, QueueError};
use broker_api::{
    BlockingMessage, GroupCommit, GroupDescription, GroupReset, LeaseRequest, NewQueue,
    QueueDescription, ReadMode, ReadStart, is_unresolved,
};
use broker_partitions::node::tenants::current_tenant;
use broker_remote::version::VERSION_OF_QUEUES;
use groups::GroupName;
use model::{Offset, PartitionIndex, TopicName};
use queue::{MessageNumber, Queue, Request, Settings, SettingsChange, ShareGroupConfig};
use quota::Quota;
use sorted::SortedMap;
use wire::Cursor;

use super::host::{HostState, PendingReply, stored_reply};
use super::key_filter::initial_settings;
use super::{QueueHost, QueueService};
use crate::coordinator::Coordinator;
use crate::error::stopping;
use crate::member::{name, new_name};

impl QueueService {
    /// Returns the queue that a take addresses. If necessary, creates the queue, or binds it to the take's topic.
    pub(super) async fn queue_of_take(
        &self,
        coordinator: &Coordinator,
        take: &LeaseRequest,
    ) -> Result<Arc<QueueHost>, GroupError> {
        if self.topics.by_name(&take.topic).is_none() {
            Box::pin(self.topics.find_expected(&take.topic)).await?;
        }
        if let Some(host) = coordinator.queues.get(&name(&take.group)?) {
            let is_own = host.state.lock().queue.topic().map(|it| *it == take.topic);
            match is_own {
                Some(true) => return Ok(host),
                Some(false) if self.was_mistyped(&host, take) => {
                    Box::pin(self.delete(&host)).await?;
                }
                Some(false) => return Err(QueueError::WrongTopic.into()),
                None => {}
            }
        }
        Box::pin(self.start_queue(coordinator, take)).await
    }

    /// Returns true if the queue was evidently created with a mistyped topic name, so that this take may replace it.
    /// Such a queue holds nothing but the name of a topic that has never existed.
    fn was_mistyped(&self, host: &QueueHost, take: &LeaseRequest) -> bool {
        let exists = |topic: &TopicName| self.topics.by_name(topic).is_some();
        let state = host.state.lock();
        let queue = &state.queue;
        let reader = &state.reader;
        let is_abandoned = reader.has_had_take && reader.running_takes == 0;
        let is_blank = queue.cursor().awaits_topic()
            && queue.next_number() == MessageNumber::default()
            && queue.sharing().is_none()
            && *queue.settings() == initial_settings(&take.group);
        is_abandoned && is_blank && exists(&take.topic) && !queue.topic().is_some_and(exists)
    }

    async fn start_queue(
        &self,
        coordinator: &Coordinator,
        take: &LeaseRequest,
    ) -> Result<Arc<QueueHost>, GroupError> {
        let group = new_name(&take.group)?;
        let shared = self.progress.queue(&group);
        if shared.as_ref().is_some_and(|it| it.0 != take.topic) {
            return Err(QueueError::WrongTopic.into());
        }
        if !coordinator.queues.is_fallback()
            && let Some(host) = self.adopt_from_fallback(coordinator, &group).await?
        {
            return Ok(host);
        }

        let (settings, start) = match (shared, self.topics.gossip_by_name(&take.topic)) {
            (Some((_, settings)), Some(topic)) => {
                (settings, self.start_at_fallback(&group, topic.id))
            }
            _ => {
                if coordinator.queues.is_fallback() {
                    self.check_unknown_to_fallback(&group, &take.start)?;
                }
                let start = self.resolve(&take.topic, take.start.clone()).await?;
                (initial_settings(&take.group), start)
            }
        };
        let host = self.add_queue(coordinator, group, settings, None).await?;
        host.bind(take.topic.clone(), start).await?;
        Ok(host)
    }

    pub(super) async fn require_version(&self, version: u8) -> Result<(), FetchError> {
        Ok(self.remote.require_version(version).await?)
    }

    pub(super) async fn resolve(
        &self,
        topic: &TopicName,
        start: ReadStart,
    ) -> Result<Cursor, FetchError> {
        self.read
            .resolve(topic, start, ReadMode::Subscribing, None)
            .await
    }

    /// Checks whether a fallback coordinator may create a queue. The risk is that the regular coordinator already has a
    /// group of that name.
    fn check_unknown_to_fallback(
        &self,
        group: &GroupName,
        start: &ReadStart,
    ) -> Result<(), GroupError> {
        let mut commits = SortedMap::new();
        self.progress.merge(group, None, &mut commits);
        if !commits.is_empty() && self.progress.queue(group).is_none() {
            return Err(QueueError::NotQueue.into());
        }
        // Allow only `Earliest`. A later start position would be gossiped as the queue's progress, which would make an
        // existing queue of this name skip messages.
        match start {
            ReadStart::Earliest => Ok(()),
            _ => Err(GroupError::CoordinatorUnavailable(Outage::NoMajority)),
        }
    }

    pub(super) async fn create_queue(
        &self,
        coordinator: &Coordinator,
        new: NewQueue,
    ) -> Result<Arc<QueueHost>, GroupError> {
        let topic = new.topic.as_ref().map(|(topic, _)| topic);
        let settings = initial_settings(&new.name).changed(&new.settings, topic)?;
        self.check_failed_topic(settings.failed_topic.as_ref())?;
        let mut requests = Vec::new();
        if let Some((topic, start)) = new.topic {
            let start = self.resolve(&topic, start).await?;
            requests.push(Request::Bind { topic, start });
        }
        let group = new_name(&new.name)?;
        if coordinator.queues.get(&group).is_none() {
            let cursor = self.end_of(settings.failed_topic.as_ref()).await?;
            requests.push(skip_copies(cursor));
        }
        let host = self
            .add_queue(coordinator, group, settings.clone(), None)
            .await?;
        if *host.state.lock().queue.settings() != settings {
            return Err(QueueError::Exists.into());
        }
        requests.push(Request::Configure(SettingsChange::default()));
        host.call_all(requests).await.map(|()| host)
    }

    pub(super) async fn add_queue(
        &self,
        coordinator: &Coordinator,
        group: GroupName,
        settings: Settings,
        sharing: Option<ShareGroupConfig>,
    ) -> Result<Arc<QueueHost>, GroupError> {
        let queues = &coordinator.queues;
        if let Some(host) = queues.get(&group) {
            return Ok(host);
        }
        if coordinator.machine.lock().coordinator.has_group(&group) {
            return Err(QueueError::NotQueue.into());
        }
        if !queues.is_fallback() {
            self.require_version(VERSION_OF_QUEUES).await?;
        }

        // Check again under the lock that guards the creation of consumer groups, so that no name is used for both a
        // queue and a group.
        let machine = coordinator.machine.lock();
        if machine.coordinator.has_group(&group) {
            return Err(QueueError::NotQueue.into());
        }

        let _creation = self.usage.creation.lock();
        let tenant = current_tenant();
        let budget = self.usage.queue_budget();
        if let Err(shortage) = tenant.check_count(Quota::Queues, budget)
            && queues.get(&group).is_none()
        {
            return Err(match budget.free {
                0 => QueueError::TooManyQueues.into(),
                _ => GroupError::Quota(shortage.to_string()),
            });
        }

        if self.progress.queue(&group).is_none() {
            // Discard any offsets that an expired consumer group of this name has left, so that they are not mistaken
            // for this queue's gossiped progress.
            self.progress.forget(&group);
        }
        let queue = Queue::new(queues.log.clock.now(), queues.new_id(), settings);
        queues
            .add(group, queue.with_sharing(sharing), tenant)
            .ok_or_else(stopping)
    }

    pub(crate) async fn reset(
        &self,
        host: &QueueHost,
        reset: &GroupReset,
    ) -> Result<GroupDescription, GroupError> {
        let topic = &reset.topic;
        let start = &reset.start;
        if reset.partition.is_some() {
            return Err(QueueError::PartitionReset.into());
        }
        if host.topic().is_some_and(|it| it != *topic) {
            return Err(QueueError::WrongTopic.into());
        }

        let found = self.topics.find_topic(topic).await;
        found.map_err(FetchError::from)?;
        let start = self.resolve(topic, start.clone()).await?;

        if reset.is_dry_run {
            let mut described = host.describe();
            let positions = host.resolved_positions(&start).into_iter();
            described.commits = positions
                .map(|(index, at)| GroupCommit::new(topic.clone(), index, at))
                .collect();
            if let Some(queue) = &mut described.queue {
                (queue.open, queue.oldest, queue.blocker, queue.is_full) = Default::default();
            }
            return Ok(described);
        }

        host.check_no_members()?;
        let bind = Request::Bind {
            topic: topic.clone(),
            start: start.clone(),
        };
        host.call(bind).await?;
        let mut reply = host.update(|state| host.submit_move(state, Request::Reset(start)));
        stored_reply(&mut reply).await?;
        Box::pin(self.exchange.publish(&host.name)).await;
        Ok(host.describe())
    }

    /// Discards all messages that are neither leased nor failed, and continues at the end of the topic.
    pub(super) async fn purge(&self, host: &QueueHost) -> Result<GroupDescription, GroupError> {
        let topic = host.topic();
        if topic.is_some() {
            let end = self.end_of(topic.as_ref()).await?;
            host.call(Request::Purge(end)).await?;
            host.interrupt_reader();
        }
        Ok(host.describe())
    }

    pub(super) async fn delete(&self, host: &QueueHost) -> Result<(), GroupError> {
        host.call(Request::Delete).await?;
        self.progress.define_queue(&host.name, None);
        self.progress.forget(&host.name);
        Box::pin(self.exchange.publish(&host.name)).await;
        Ok(())
    }
}

impl QueueHost {
    pub(super) async fn configure(&self, change: SettingsChange) -> Result<(), GroupError> {
        let _lock = self.failed_lock.lock().await;
        let (topic, before) =
            self.update(|state| (state.queue.topic().cloned(), state.queue.settings().clone()));
        let after = before.changed(&change, topic.as_ref())?;
        let mut requests = vec![Request::Configure(change)];
        if after.failed_topic != before.failed_topic {
            self.services
                .check_failed_topic(after.failed_topic.as_ref())?;
            // Refuse to change the failed topic while it holds copies. A redrive reads only the current failed topic,
            // so those copies would become unreachable.
            let exists = |it| self.services.topics.by_name(&it).is_some();
            if self.state.lock().queue.totals().in_failed_topic > 0
                && before.failed_topic.is_some_and(exists)
            {
                return Err(QueueError::FailedTopicInUse.into());
            }
            let end = self.services.end_of(after.failed_topic.as_ref()).await?;
            requests.push(skip_copies(end));
        }
        self.call_all(requests).await
    }

    /// Submits a request that may rewind the queue. Forgets the queue's gossiped offsets (its marks), which would
    /// otherwise move it forward again. The caller must publish that before it responds.
    pub(super) fn submit_move(&self, state: &mut HostState, request: Request) -> PendingReply {
        self.services.progress.forget(&self.name);
        state.marks.clear();
        state.unshared = None;
        self.interrupt_reader();
        self.submit(state, request).1
    }

    /// Submits requests that are stored in one write.
    async fn call_all(&self, requests: Vec<Request>) -> Result<(), GroupError> {
        let replies: Vec<_> = self.update(|state| {
            let submit = |request| self.submit(state, request).1;
            requests.into_iter().map(submit).collect()
        });
        for mut reply in replies {
            stored_reply(&mut reply).await?;
        }
        Ok(())
    }

    /// Returns the offset that a cursor has reached in each partition.
    ///
    /// A cursor in a successor topic implies that all predecessors are finished. So a partition that the cursor omits
    /// is at the offset at which the successor begins.
    pub(super) fn resolved_positions(&self, cursor: &Cursor) -> SortedMap<PartitionIndex, Offset> {
        let known = cursor
            .positions()
            .iter()
            .filter(|(_, at)| !is_unresolved(*at));
        let mut positions = SortedMap::from_iter(known.copied());
        let topics = &self.services.topics;
        if let Some(topic) = topics.by_id(cursor.topic()) {
            for (index, first) in topics.chain(&topic).implied_positions() {
                let position = positions.entry(index).or_default();
                *position = first.max(*position);
            }
        }
        positions
    }

    /// Describes the queue as a group whose members are its share consumers, and whose commits are the queue's cursor.
    pub(crate) fn describe(&self) -> GroupDescription {
        self.describe_in(&self.state.lock())
    }

    pub(super) fn describe_in(&self, state: &HostState) -> GroupDescription {
        let summary = state.queue.summary();
        let positions = self.resolved_positions(state.queue.cursor()).into_iter();
        let commits = positions.filter_map(|(partition, offset)| {
            Some(GroupCommit::new(summary.topic.clone()?, partition, offset))
        });
        let has_workers =
            summary.waiting_takes + summary.open.leased > 0 || !state.members.is_empty();

        GroupDescription {
            name: self.name.as_str().to_owned(),
            state: if has_workers { "stable" } else { "empty" },
            generation: 0,
            members: self.listed_members(state),
            commits: commits.collect(),
            uncommitted: Vec::new(),
            committed: None,
            queue: Some(Box::new(QueueDescription {
                topic: summary.topic,
                settings: summary.settings,
                open: summary.open,
                totals: summary.totals,
                waiting_takes: summary.waiting_takes,
                idle: self.services.node.now().since(state.reader.last_take),
                oldest: summary.oldest,
                is_full: state.room() == 0 || self.crowding(state).is_some(),
                blocker: summary.blocker.map(|it| BlockingMessage {
                    partition: it.message.partition.index,
                    offset: it.message.offset,
                    blocked: it.blocked,
                }),
                copy_error: state.copy_error.clone(),
            })),
        }
    }
}

/// Returns the request that makes redrives ignore the records that a new failed topic already contains.
const fn skip_copies(cursor: Cursor) -> Request {
    Request::RedriveCopies {
        messages: Vec::new(),
        cursor,
        is_at_end: true,
    }
}
