//! Merges the single messages of concurrent publishers into one batch, which is forwarded, written and replicated once.
//!
//! A message is appended immediately if its partition has no merged batch in flight. Otherwise it joins the next batch,
//! which is appended when the one in flight is committed. That adds little latency, because syncs and replication
//! proceed in rounds anyway.

use std::sync::Arc;
use std::time::Duration;

use broker_api::error::PublishError;
use broker_api::{Acks, Publish, id_of};
use broker_partitions::replica::AppendOutcome;
use broker_partitions::topic::Topic;
use model::{PartitionId, Record, Timestamp};
use parking_lot::Mutex;
use sorted::{Entry as MapEntry, SortedMap};
use tokio::sync::oneshot;
use tokio::time::timeout;
use wire::BatchBuilder;
use wire::batch::HEADER_BYTES;

use super::PublishService;
use super::batches::{RecordPosition, size_at_most, unfit};
use super::check::{AppendOptions, CheckedPublish, PublishRoute};

const RECORD_BYTES_MAX: usize = 8 * 1024;
const BATCH_BYTES_MAX: usize = 64 * 1024;
/// The maximum time that the next batch waits for the batch in flight, which may be slow to commit.
const WAIT_MAX: Duration = Duration::from_millis(10);

/// The properties that the messages of one merged batch have in common.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct MergeKey {
    partition: PartitionId,
    /// True if the receipts wait for all in-sync replicas.
    needs_all_acks: bool,
}

/// The merge state ("lane") of each partition and acknowledgement level that has a batch in flight.
#[derive(Debug, Default)]
pub(crate) struct MergeLanes(Mutex<SortedMap<MergeKey, MergeLane>>);

#[derive(Debug)]
struct MergeLane {
    in_flight: usize,
    /// The batch that still takes messages, with the channel to the task that will append it.
    next: Option<(MergedBatch, oneshot::Sender<MergedBatch>)>,
}

#[derive(Debug)]
struct MergedBatch {
    builder: BatchBuilder,
    publishers: Vec<oneshot::Sender<AppendOutcome>>,
}

/// A guard that counts a batch as in flight until the guard is dropped.
struct LaneGuard<'a>(&'a MergeLanes, MergeKey);

enum MergeDecision<'a> {
    Alone(LaneGuard<'a>),
    Merged {
        index: u32,
        outcome: oneshot::Receiver<AppendOutcome>,
        /// Set only for the first message of a batch. Receives the batch when it is time to append it.
        due: Option<oneshot::Receiver<MergedBatch>>,
    },
}

/// Returns the record of a publish if it can be merged into one batch with the records of other publishes.
pub(super) fn mergeable<'a>(
    checked: &CheckedPublish<'_>,
    publish: &'a Publish,
) -> Option<&'a Record> {
    let [record] = publish.records.as_slice() else {
        return None;
    };
    let is_small =
        size_at_most(record) + HEADER_BYTES <= RECORD_BYTES_MAX.min(bytes_max(checked.topic));
    let is_forwarded_whole = matches!(checked.route, PublishRoute::OtherNode(_));
    (is_small && checked.acks != Acks::None && !is_forwarded_whole && id_of(record).is_none())
        .then_some(record)
}

impl PublishService {
    /// Appends a [`mergeable`] record. Returns the outcome of the merged batch, and the record's position in it.
    pub(super) async fn append_merged(
        &self,
        topic: &Arc<Topic>,
        checked: &CheckedPublish<'_>,
        publish: &Publish,
        record: &Record,
        now: Timestamp,
    ) -> Result<(AppendOutcome, RecordPosition), PublishError> {
        let index = checked.choose(publish.partition, record, &mut topic.spread())?;
        let key = MergeKey {
            partition: topic.partition_id(index),
            needs_all_acks: checked.options.acks == Acks::All,
        };
        let timestamp = record.timestamp.unwrap_or(now);
        let max = bytes_max(topic);
        let record = Record {
            timestamp: Some(timestamp),
            ..record.clone()
        };

        let (outcome, index) = match self.lanes.admit(key, &record, max)? {
            MergeDecision::Alone(_flight) => {
                let builder = builder_with(&record, max)?;
                let appended = self.append_built(topic, key.partition, builder, checked.options);
                (Box::pin(appended).await, 0)
            }
            MergeDecision::Merged {
                index,
                outcome,
                due,
            } => {
                if let Some((due, this)) = due.zip(self.this.upgrade()) {
                    let topic = Arc::clone(topic);
                    tasks::spawn(this.append_when_due(topic, key, due, checked.options));
                }
                let stopping = |_| Err(PublishError::stopping());
                (outcome.await.unwrap_or_else(stopping), index)
            }
        };

        Ok((outcome, RecordPosition::only(index, timestamp)))
    }

    async fn append_when_due(
        self: Arc<Self>,
        topic: Arc<Topic>,
        key: MergeKey,
        mut due: oneshot::Receiver<MergedBatch>,
        options: AppendOptions,
    ) {
        let merged = match timeout(WAIT_MAX, &mut due).await {
            Ok(merged) => merged.ok(),
            Err(_) => self.lanes.take_overdue(key, &mut due),
        };
        let Some(merged) = merged else { return };
        let mut publishers = merged.publishers;
        let flight = LaneGuard(&self.lanes, key);

        // Cancel the append once all publishers have cancelled, so that batches do not pile up on a stalled partition.
        let cancelled = async {
            for publisher in &mut publishers {
                publisher.closed().await;
            }
        };
        let outcome = tokio::select! {
            biased;
            () = cancelled => return,
            outcome = self.append_built(&topic, key.partition, merged.builder, options) => outcome,
        };
        drop(flight);

        if !matches!(outcome, Ok(_) | Err(PublishError::Superseded)) {
            // The append has already counted one failure, so count only the other publishers.
            let others = publishers.len().saturating_sub(1);
            self.node.counts.publishes_failed.add(others as u64);
        }

        for publisher in publishers {
            let _ = publisher.send(outcome.clone());
        }
    }

    async fn append_built(
        &self,
        topic: &Topic,
        id: PartitionId,
        builder: BatchBuilder,
        options: AppendOptions,
    ) -> AppendOutcome {
        let batch = builder.build().ok_or(PublishError::Empty)?;
        let partition = topic
            .partition(id.index)
            .ok_or_else(PublishError::stopping)?;
        let outcome = self.append_and_wait(topic, partition, batch, options).await;
        outcome.map_err(|error| self.with_root_cause(error, topic))
    }
}

impl MergeLanes {
    fn admit(
        &self,
        key: MergeKey,
        record: &Record,
        max: usize,
    ) -> Result<MergeDecision<'_>, PublishError> {
        let mut lanes = self.0.lock();
        let lane = match lanes.entry(key) {
            MapEntry::Occupied(lane) => lane.into_mut(),
            MapEntry::Vacant(place) => {
                place.insert(MergeLane {
                    in_flight: 1,
                    next: None,
                });
                return Ok(MergeDecision::Alone(LaneGuard(self, key)));
            }
        };

        let (publisher, outcome) = oneshot::channel();
        let (index, due) = match &mut lane.next {
            Some((next, _)) if next.builder.size() + size_at_most(record) <= max => {
                let index = next.builder.record_count();
                next.builder.push(record).map_err(|it| unfit(it, max))?;
                next.publishers.push(publisher);
                (index, None)
            }
            _ => {
                let next = MergedBatch {
                    builder: builder_with(record, max)?,
                    publishers: vec![publisher],
                };
                lane.send_next();
                let (task, due) = oneshot::channel();
                lane.next = Some((next, task));
                (0, Some(due))
            }
        };

        Ok(MergeDecision::Merged {
            index,
            outcome,
            due,
        })
    }

    fn take_overdue(
        &self,
        key: MergeKey,
        due: &mut oneshot::Receiver<MergedBatch>,
    ) -> Option<MergedBatch> {
        let mut lanes = self.0.lock();
        // If the batch has not been sent on `due` yet, it is still the lane's next batch, so send it now.
        due.try_recv().ok().or_else(|| {
            lanes.get_mut(&key)?.send_next();
            due.try_recv().ok()
        })
    }
}

impl MergeLane {
    fn send_next(&mut self) {
        if let Some((merged, task)) = self.next.take() {
            self.in_flight += usize::from(task.send(merged).is_ok());
        }
    }
}

impl Drop for LaneGuard<'_> {
    fn drop(&mut self) {
        let Self(lanes, key) = self;
        if let MapEntry::Occupied(mut lane) = lanes.0.lock().entry(*key) {
            lane.get_mut().in_flight -= 1;
            lane.get_mut().send_next();
            if lane.get().in_flight == 0 {
                lane.remove();
            }
        }
    }
}

fn builder_with(record: &Record, max: usize) -> Result<BatchBuilder, PublishError> {
    let mut builder = BatchBuilder::with_capacity(Timestamp::default(), size_at_most(record), max);
    builder.push(record).map_err(|error| unfit(error, max))?;
    Ok(builder)
}

fn bytes_max(topic: &Topic) -> usize {
    topic.max_message_bytes().min(BATCH_BYTES_MAX)
}
