//! Publishes messages when they are due. Each topic has its own task, so an unavailable topic delays no other.
//!
//! A *round* takes a topic's earliest due messages through three durable steps: it records a [`Release`] with the
//! topic's end offsets, publishes the messages with their ids, and removes them. After the first step the messages can
//! no longer be cancelled. That step also stops a deposed leader from publishing, because it cannot commit the
//! `Release`.
//!
//! After a crash or a failed publish, the next round searches the topic from the recorded offsets, and publishes only
//! the missing messages. If the earlier publish is still in flight by then, the ids deduplicate it.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use broker_access::Permit;
use broker_api::error::{Outage, PublishError, ScheduleError, TopicError};
use broker_api::{Acks, Publish, ScheduledMessage};
use broker_partitions::metadata::provisional::AdoptionStage;
use broker_partitions::topic::Topic;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use model::limits::BATCH_BYTES_MAX;
use model::{ErrorCode, PartitionIndex, TopicId};
use seglog::Health;
use tasks::Backoff;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::sleep;

use super::Scheduler;
use super::accept::to_publish;
use super::entry::{Entry, Release};
use super::index::Index;
use super::log::StoredMessage;
use super::placement::by_partition;
use super::shard::Shard;
use crate::rpc::{SchedulePosition, TargetTopic};

const ROUND_MESSAGES: usize = 4096;
const ROUND_BYTES: u64 = 1 << 20;
/// The size of each pool of [`DeliveryMemoryPools`]. One round takes at most half of it.
const POOL_BYTES: u32 = 32 << 20;
/// The longest sleep while messages wait, so that a change of the clock is noticed.
const TICK: Duration = Duration::from_millis(250);
const RETRY_MIN: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(2);
/// The number of consecutive failures at which a warning is logged. A failover causes fewer.
const FAILURES_TO_WARN: u32 = 10;
/// The delay before the next attempt to deliver a message that its topic has refused.
const POSTPONEMENT: Duration = Duration::from_secs(60);

/// Limits the bytes of the rounds in progress. Retries have their own pool, because they may wait long for a timeout.
#[derive(Debug)]
pub(super) struct DeliveryMemoryPools {
    first_attempts: Semaphore,
    retries: Semaphore,
}

impl Scheduler {
    pub(super) async fn release_due(&self, shard: &Shard) -> Infallible {
        let mut tasks = FuturesUnordered::new();
        let mut progress = shard.progress.watcher();
        let mut applied = self.topics.applied.watcher();
        let mut checked_revision = None;
        loop {
            progress.mark_seen();
            applied.mark_seen();

            let revision = self.topics.applied.revision();
            let mut activated = Vec::new();
            if checked_revision.replace(revision) != Some(revision) {
                let mut changed = shard.with_index(|index| index.targets());
                changed.retain(|target| self.has_changed(shard, target));
                let activate = |it: &TargetTopic| shard.with_index(|index| index.activate(it.id));
                activated.extend(changed.iter().filter_map(activate));
            }

            let now = self.clock.earliest();
            let pause = {
                let mut state = shard.state.lock();
                activated.extend(std::iter::from_fn(|| state.index.activate_due(now?)));
                let is_drained =
                    shard.log.is_local() && state.index.is_empty() && state.committed == state.next;
                if is_drained {
                    self.set_holds_messages(false);
                }
                match (state.index.next_due(), now) {
                    (None, _) => Duration::MAX,
                    (Some(_), None) => TICK,
                    (Some(due), Some(now)) => TICK.min(Duration::from_millis(
                        due.as_millis().abs_diff(now.as_millis()),
                    )),
                }
            };

            tasks.extend(activated.into_iter().map(|it| self.serve_topic(shard, it)));
            tokio::select! {
                biased;
                Some(id) = tasks.next() => shard.with_index(|index| index.deactivate(id)),
                () = progress.changed() => {}
                () = applied.changed() => {}
                () = sleep(pause) => {}
            }
        }
    }

    /// Runs rounds until the topic has nothing left to do now.
    async fn serve_topic(&self, shard: &Shard, target: TargetTopic) -> TopicId {
        let mut failures = 0;
        let mut backoff = Backoff::new(RETRY_MIN, RETRY_MAX);
        loop {
            match Box::pin(self.step(shard, &target, failures > 0)).await {
                Ok(true) => {
                    failures = 0;
                    backoff.reset();
                }
                Ok(false) => break,
                Err(error) => {
                    failures += 1;
                    if failures == FAILURES_TO_WARN {
                        tracing::warn!(topic = %target.name, %error, "scheduled messages cannot be delivered yet; retrying");
                    }
                    sleep(backoff.next_delay()).await;
                }
            }
        }
        target.id
    }

    /// Runs one round, and returns false if there was nothing to do.
    async fn step(
        &self,
        shard: &Shard,
        target: &TargetTopic,
        is_retry: bool,
    ) -> Result<bool, ScheduleError> {
        let Some(topic) = self.current_topic(target).await? else {
            let discard = Entry::Discard { topic: target.id };
            let messages = shard.with_index(|it| it.topic(target.id).map_or(0, |it| it.messages()));
            shard.change(|_| vec![discard]).await?;
            let has_lost_messages =
                shard.log.is_local() && messages > 0 && !self.node.other_hubs().is_empty();
            if has_lost_messages {
                self.node.counts.discarded.add(messages);
                tracing::warn!(
                    topic = %target.name, messages,
                    "delayed messages that only this node had are lost: the topic was deleted"
                );
            }
            return Ok(false);
        };

        let bytes = shard.with_index(|index| {
            let topic = index.topic(target.id);
            topic.map_or(0, |it| it.bytes().min(ROUND_BYTES + it.largest))
        });
        let _memory = self.memory.reserve(bytes, is_retry).await;
        if self.release_round(shard, target, &topic).await? {
            return Ok(true);
        }

        if self.must_transfer(shard, target, &topic) {
            self.transfer_round(shard, target, &topic).await
        } else {
            Ok(false)
        }
    }

    async fn release_round(
        &self,
        shard: &Shard,
        target: &TargetTopic,
        topic: &Arc<Topic>,
    ) -> Result<bool, PublishError> {
        let unfinished = shard.with_index(|it| Some(it.topic(target.id)?.release.clone()?.0));
        let now = self.clock.earliest();
        let select = |index: &Index| match &unfinished {
            Some(release) => {
                let positions = release.positions.iter();
                let offsets = positions.filter_map(|it| index.offset_at(target.id, *it));
                offsets.collect()
            }
            None => {
                let all = index.in_order(target.id, SchedulePosition::default());
                let due = all.take_while(|(it, _)| now.is_some_and(|now| it.deliver_at <= now));
                due.take(ROUND_MESSAGES).map(|(_, at)| at).collect()
            }
        };

        let max_bytes = unfinished.as_ref().map_or(ROUND_BYTES, |_| u64::MAX);
        let read = shard.read(select, max_bytes, |it| it).await?;
        let mut messages: Vec<StoredMessage> = read.into_iter().map(|(_, it)| it).collect();
        if messages.is_empty() && unfinished.is_none() {
            return Ok(false);
        }

        // Do not begin a release if the local disk is too full for the publish. The messages could no longer be
        // cancelled, and each retry would write another `Release` into the disk headroom that is kept for internal
        // state.
        let is_stored_here =
            !topic.needs_leaders() || topic.indexes().any(|it| topic.led(it).is_some());
        if is_stored_here && self.node.health() == Health::Full {
            return Err(PublishError::Full);
        }

        let unreadable = |error| PublishError::LeaderUnavailable(Outage::from(error));
        let ends = self.ends_of(topic, &messages).await.map_err(unreadable)?;
        if let Some(release) = &unfinished {
            let delivered = self.take_delivered(topic, &release.ends, &mut messages);
            remove(shard, target, &delivered.await.map_err(unreadable)?).await?;
        }

        let begun = shard.change(|index| {
            // A message may have been cancelled since it was read.
            messages.retain(|it| index.offset_at(target.id, it.position()).is_some());
            let positions = messages.iter().map(StoredMessage::position).collect();
            let target = target.clone();
            let release = Release { positions, ends };
            vec![Entry::Release { target, release }]
        });
        begun.await?;

        let parts = by_partition(topic, messages)
            .into_iter()
            .map(|(index, part)| self.deliver(shard, target, topic, index, part));
        let outcomes = tasks::join_all(parts).await;
        outcomes.into_iter().try_for_each(|it| it).map(|()| true)
    }

    /// Publishes messages in order, and removes them. If the topic refuses one, bisects to find and postpone it.
    async fn deliver(
        &self,
        shard: &Shard,
        target: &TargetTopic,
        topic: &Arc<Topic>,
        partition: Option<PartitionIndex>,
        messages: Vec<StoredMessage>,
    ) -> Result<(), PublishError> {
        let mut parts = vec![messages];
        while let Some(mut part) = parts.pop() {
            let publish = Publish {
                topic: topic.name.clone(),
                partition,
                records: part.iter().map(|it| to_publish(&it.message)).collect(),
            };
            // Ignore the topic's size limit. The messages were checked when they were accepted, and the limit may have
            // been lowered since.
            let published = self.publish.publish_with_ids(
                topic,
                publish,
                Acks::Usual,
                BATCH_BYTES_MAX,
                Permit::Node,
            );
            let (mut receipts, refusal) = match published.await {
                Ok(published) => (published.receipts.into_iter(), published.refusal),
                Err(refusal) => (Vec::new().into_iter(), Some(refusal)),
            };

            let stored = part.extract_if(.., |_| receipts.next().flatten().is_some());
            let stored: Vec<StoredMessage> = stored.collect();
            remove(shard, target, &stored).await?;

            let Some(refusal) = refusal else { continue };
            if ![ErrorCode::MessageTooLarge, ErrorCode::IdReused].contains(&refusal.code()) {
                return Err(refusal);
            }
            match part.as_slice() {
                [] => {}
                [refused] => self.postpone(shard, target, refused, &refusal).await?,
                _ => {
                    let second = part.split_off(part.len() / 2);
                    parts.extend([second, part]);
                }
            }
        }

        Ok(())
    }

    /// Reschedules a message that its topic has refused, so that it is not lost and does not block later messages.
    async fn postpone(
        &self,
        shard: &Shard,
        target: &TargetTopic,
        refused: &StoredMessage,
        error: &PublishError,
    ) -> Result<(), PublishError> {
        tracing::warn!(topic = %target.name, %error, "a scheduled message was refused by its topic; trying again in a minute");
        let now = self.clock.earliest().unwrap_or(refused.message.deliver_at);
        let message = ScheduledMessage {
            deliver_at: now.after(POSTPONEMENT),
            ..refused.message.clone()
        };
        let entries = |index: &Index| {
            let add = Entry::Add {
                target: target.clone(),
                sequence: index.next_sequence(),
                message,
            };
            vec![add, removal(target, std::slice::from_ref(refused))]
        };
        shard.change(entries).await
    }

    /// Moves a topic's earliest messages out of the local log, normally to `__scheduled`; see [`Self::must_transfer`].
    /// Returns false if there were none.
    async fn transfer_round(
        &self,
        shard: &Shard,
        target: &TargetTopic,
        topic: &Topic,
    ) -> Result<bool, ScheduleError> {
        let _no_cancellations = shard.transferring.write().await;
        let select = |index: &Index| {
            let first = index.in_order(target.id, SchedulePosition::default());
            first.take(ROUND_MESSAGES).map(|(_, at)| at).collect()
        };
        let read = shard.read(select, ROUND_BYTES, |it| it).await?;
        let stored: Vec<StoredMessage> = read.into_iter().map(|(_, it)| it).collect();
        if stored.is_empty() {
            return Ok(false);
        }
        let messages = stored.iter().map(|it| it.message.clone()).collect();
        let to = self.target_of(topic);
        let is_local = self.stays_local(topic);
        self.store(&to, messages, is_local, true).await?;
        remove(shard, target, &stored).await?;
        Ok(true)
    }

    /// Returns the topic that a target's messages go to, or `None` if it was deleted.
    async fn current_topic(&self, target: &TargetTopic) -> Result<Option<Arc<Topic>>, TopicError> {
        if !self.node.catalog().is_deleted(target.id) {
            let topic = self.topics.by_name(&target.name);
            let topic = topic.filter(|topic| self.target_of(topic).id == target.id);
            let not_open = TopicError::Unavailable(Outage::TopicNotOpen);
            return topic.map(Some).ok_or(not_open);
        }
        // The id counts as deleted, but it may belong to a provisional topic: a gossip topic that was created without a
        // majority. If the cluster gave that name to another topic, the messages go to that topic instead of being
        // discarded.
        let id = target.id;
        let stage = self.node.metadata.run(move |db| db.provisional_stage(id));
        let Some(AdoptionStage::Open | AdoptionStage::Merged) = stage.await? else {
            return Ok(None);
        };
        let topic = self.topics.topic_to_publish(&target.name, Permit::Node);
        topic.await.map(Some)
    }

    /// Returns true if a topic's messages must be discarded or moved to another log now, even if none of them is due.
    fn has_changed(&self, shard: &Shard, target: &TargetTopic) -> bool {
        let topic = self.topics.by_name(&target.name);
        self.node.catalog().is_deleted(target.id)
            || topic.is_some_and(|topic| self.must_transfer(shard, target, &topic))
    }

    /// Returns true if the local log must give up a target's messages: the node is drained, the topic has left gossip
    /// mode, or it was merged into another.
    fn must_transfer(&self, shard: &Shard, target: &TargetTopic, topic: &Topic) -> bool {
        shard.log.is_local() && (!self.stays_local(topic) || self.target_of(topic) != *target)
    }

    fn stays_local(&self, topic: &Topic) -> bool {
        self.topics.is_provisional(topic.id)
            || !topic.needs_leaders() && !self.gossip.is_leaving_cluster()
    }
}

impl DeliveryMemoryPools {
    async fn reserve(&self, bytes: u64, is_retry: bool) -> Option<SemaphorePermit<'_>> {
        let pool = if is_retry {
            &self.retries
        } else {
            &self.first_attempts
        };
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        let permits = bytes.clamp(POOL_BYTES / 1024, POOL_BYTES / 2);
        pool.acquire_many(permits).await.ok()
    }
}

impl Default for DeliveryMemoryPools {
    fn default() -> Self {
        Self {
            first_attempts: Semaphore::new(POOL_BYTES as usize),
            retries: Semaphore::new(POOL_BYTES as usize),
        }
    }
}

async fn remove(
    shard: &Shard,
    target: &TargetTopic,
    messages: &[StoredMessage],
) -> Result<(), PublishError> {
    match messages {
        [] => Ok(()),
        _ => shard.change(|_| vec![removal(target, messages)]).await,
    }
}

fn removal(target: &TargetTopic, messages: &[StoredMessage]) -> Entry {
    Entry::Remove {
        topic: target.id,
        messages: messages.iter().map(StoredMessage::reference).collect(),
    }
}
