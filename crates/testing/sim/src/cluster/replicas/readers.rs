//! Clients that read through random nodes, carrying their cursor from one node to the next.

use std::time::Duration;

use broker::{GapReason, PollRequest, PollResponse, ReadStart};
use model::{Offset, PartitionIndex, TopicName};
use sorted::SortedMap;

use super::check::{L2, L6};
use super::publishers::{Topic, batch_of};
use super::world::World;
use crate::check::{Violation, ensure};

/// The time for which a reader waits for new records.
pub(super) const POLL_WAIT: Duration = Duration::from_millis(300);

impl World {
    /// Reads the topic from the beginning, forever.
    pub(super) async fn read(self, topic: Topic) {
        let mut start = ReadStart::Earliest;
        let mut next = SortedMap::new();
        loop {
            if let Some(polled) = self.poll(&topic, &start).await {
                self.record_violation(self.seen(&topic, &polled, &mut next));
                start = ReadStart::Cursor(polled.cursor);
            }
            self.think(100).await;
            self.record_violation(self.check_ends(&topic, &next));
        }
    }

    /// Checks that no current leader reports an end before the positions that a reader has reached.
    fn check_ends(
        &self,
        topic: &Topic,
        reached: &SortedMap<PartitionIndex, Offset>,
    ) -> Result<(), Violation> {
        let catalog = self.catalog();
        let brokers = (0..self.machine_count()).filter_map(|machine| self.broker_on(machine));
        let described = brokers.filter_map(|(_, broker)| broker.topic(&topic.name).ok());
        for it in described.flat_map(|topic| topic.partitions) {
            let partition = topic.partition(it.index);
            let is_current = catalog
                .partition(partition)
                .is_some_and(|state| state.leader_epoch == it.leader_epoch);
            if let Some((held, at)) = it.held.zip(reached.get(&it.index)).filter(|_| is_current) {
                ensure(held.end >= *at, L2, || {
                    format!("{partition} ends at {}, but a reader is at {at}", held.end)
                })?;
            }
        }
        Ok(())
    }

    pub(super) async fn poll(&self, topic: &Topic, start: &ReadStart) -> Option<PollResponse> {
        let (machine, life, broker) = self.any_broker()?;
        let poll = poll_of(&topic.name, start.clone(), 50, POLL_WAIT);
        let polled = life.request(broker.poll(poll)).await?;
        if let Err(error) = &polled {
            let text = format!("a poll with a cursor failed on node {machine}: {error}");
            self.note(format_args!("{text}"));
            self.record_violation(ensure(error.code().is_transient(), L2, || text));
        }
        polled.ok()
    }

    /// Checks that polled records are ordered, skip only deleted offsets and match the history, then adds them to it.
    pub(super) fn seen(
        &self,
        topic: &Topic,
        polled: &PollResponse,
        next: &mut SortedMap<PartitionIndex, Offset>,
    ) -> Result<(), Violation> {
        let mut state = self.lock();
        for gap in &polled.gaps {
            let deleted = state.history.of(topic.partition(gap.partition)).deleted;
            let is_deleted = gap.reason == GapReason::Deleted && gap.to <= deleted;
            ensure(is_deleted, L6, || {
                format!("a reader got an unexpected gap: {gap:?}")
            })?;
            next.insert(gap.partition, gap.to);
        }
        for delivered in &polled.records {
            let index = delivered.partition;
            let at = delivered.offset;
            let partition = topic.partition(index);
            let after = at.saturating_add(1);
            let expected = next.insert(index, after).unwrap_or(at);
            ensure(at == expected, L2, || {
                format!("{partition}: a reader at {expected} was given {at}")
            })?;
            let Some((number, base)) = batch_of(&delivered.record, at) else {
                return Err(Violation::new(
                    L2,
                    format!("{partition}: the record at {at} was never published"),
                ));
            };
            let known = state.history.of(partition);
            known
                .learn(base, number, after)
                .map_err(|it| it.at(format!("{partition}, shown")))?;
        }
        state.check_replicas();
        Ok(())
    }
}

/// Returns a poll of all partitions of a topic.
pub(super) fn poll_of(
    topic: &TopicName,
    start: ReadStart,
    max_records: usize,
    wait: Duration,
) -> PollRequest {
    PollRequest {
        topic: topic.clone(),
        partitions: None,
        start,
        max_records,
        wait,
    }
}
