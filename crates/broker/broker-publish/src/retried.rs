//! Finds the late batches of a closed origin log (those after its final offset) that their producers have sent again to
//! another node.
//!
//! A producer whose node stops responding retries its last batches on another node. The first node may have stored them
//! anyway. If that node has also missed a change of mode, it republishes its late batches, and must leave out the
//! retried ones to avoid storing them twice.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use broker_api::error::PublishError;
use broker_partitions::log_reader::{BatchVisibility, LogReader};
use broker_partitions::topic::{GossipTopic, Topic};
use links::prelude::*;
use model::limits::{PRODUCER_BATCHES_REMEMBERED, PRODUCERS_PER_PARTITION_MAX};
use model::{Offset, PartitionId, PartitionIndex, ProducerEpoch, ProducerId, Sequence};
use sorted::{SortedMap, SortedSet};
use wire::Batch;

use super::PublishService;
use super::rpc::{Request, Response};
use super::successor::derived_id;

/// The base sequence and the offset of each producer's last batches. Only those batches can have gone unacknowledged.
type LastBatches = SortedMap<(ProducerId, ProducerEpoch), VecDeque<(Sequence, Offset)>>;

/// The producers of an origin log whose batches a successor may have.
#[derive(Debug, Clone)]
pub struct LateProducers {
    pub(crate) log: PartitionId,
    /// The producer ids, sorted.
    pub(crate) ids: Vec<ProducerId>,
}

/// A range of sequence numbers, `first..next`, that a successor has stored. `producer` has the id that the producer
/// uses in the origin log, which may differ from its id in the successor.
#[derive(Debug, Clone, Copy)]
pub struct StoredRun {
    pub(crate) producer: (ProducerId, ProducerEpoch),
    pub(crate) first: Sequence,
    pub(crate) next: Sequence,
}

impl PublishService {
    /// Returns the base offsets of the batches among `offsets` that another origin log or the successor has.
    pub(crate) async fn find_retried(
        &self,
        topic: &GossipTopic,
        log: PartitionId,
        offsets: Range<Offset>,
    ) -> Result<SortedSet<Offset>, PublishError> {
        let read = self.node.try_on_disk(move |store| {
            let mut last = LastBatches::new();
            let reader = LogReader::new(store, log, offsets, BatchVisibility::Published);
            reader.replay(|batch| note(&mut last, batch)).map(|()| last)
        });
        let last = read.await.map_err(PublishError::store_failed)?;
        let Some(after) = self.topics.succession(topic).filter(|_| !last.is_empty()) else {
            return Ok(SortedSet::new());
        };

        // Look in the topic's other origin logs first.
        let is_in_other_log = |at: &Offset| {
            let others = topic.gossip.duplicates.other_copies((log.index, *at));
            others.iter().any(|it| {
                let span = self.topics.span(topic, it.log);
                span.is_final() && it.offset < span.limit()
            })
        };
        let offsets = last.values().flatten().map(|(_, at)| *at);
        let mut retried = SortedSet::from_iter(offsets.filter(is_in_other_log));

        // Then ask the successor, if it is in leader mode.
        let next = self.topics.by_id(after.next);
        let Some(next) = next.filter(|it| it.needs_leaders()) else {
            return Ok(retried);
        };

        let ids = last.keys().map(|(id, _)| *id).collect();
        for run in self.stored_runs(&next, LateProducers { log, ids }).await? {
            let batches = last.get(&run.producer).into_iter().flatten();
            let stored =
                batches.filter(|(base, _)| !run.first.is_after(*base) && run.next.is_after(*base));
            retried.extend(stored.map(|(_, at)| *at));
        }
        Ok(retried)
    }

    async fn stored_runs(
        &self,
        next: &Arc<Topic>,
        late: LateProducers,
    ) -> Result<Vec<StoredRun>, PublishError> {
        let (local, others): (Vec<_>, Vec<_>) =
            next.indexes().partition(|it| next.led(*it).is_some());
        let request = |partitions| Request::StoredRuns {
            topic: next.id,
            partitions,
            late: late.clone(),
        };
        let read = |response| match response {
            Response::StoredRuns(runs) => Some(runs),
            _ => None,
        };
        let results = self
            .remote
            .request_leaders(next.id, others, None, request, read);
        let mut runs = Vec::new();
        for (_, result) in results.await {
            runs.extend(result.map_err(|it| PublishError::LeaderUnavailable(it.into_cause()))?);
        }
        runs.extend(local_runs(next, &local, &late));
        Ok(runs)
    }
}

/// Returns the ranges of sequence numbers that the `late` producers have stored, in those `partitions` of the successor
/// that this node leads.
pub(crate) fn local_runs(
    next: &Topic,
    partitions: &[PartitionIndex],
    late: &LateProducers,
) -> Vec<StoredRun> {
    let in_origin = |index| PartitionId { index, ..late.log };
    // A client that addressed the predecessor has its own producer id in the origin log, and a derived one in the successor.
    let addressed = [PartitionIndex(0), late.log.index].map(in_origin);
    let derived = late
        .ids
        .iter()
        .flat_map(|id| addressed.map(|it| (derived_id(it, *id), *id)));
    let derived = SortedMap::from_iter(derived);
    let mut runs = Vec::new();
    for replica in partitions.iter().filter_map(|it| next.led(*it)) {
        for run in replica.sequence_runs() {
            // For a Kafka client it is the reverse: the origin log has the derived producer id.
            let of_kafka = Some(derived_id(in_origin(replica.id.index), run.id));
            let of_kafka = of_kafka.filter(|id| late.ids.binary_search(id).is_ok());
            let id = of_kafka.or_else(|| derived.get(&run.id).copied());
            runs.extend(id.map(|id| StoredRun {
                producer: (id, run.epoch),
                first: run.first,
                next: run.next,
            }));
        }
    }
    runs
}

fn note(last: &mut LastBatches, batch: &Batch) {
    let header = batch.header();
    let Some(producer) = header.producer else {
        return;
    };
    let key = (producer.id, producer.epoch);
    if last.len() < PRODUCERS_PER_PARTITION_MAX || last.contains_key(&key) {
        let batches = last.entry(key).or_default();
        if batches.len() == PRODUCER_BATCHES_REMEMBERED {
            batches.pop_front();
        }
        batches.push_back((producer.base_sequence, header.base_offset));
    }
}
