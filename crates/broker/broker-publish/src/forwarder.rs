//! Forwards appends to remote leaders.
//!
//! Each partition has at most one call in flight. A call carries all batches that were queued during the previous call,
//! which preserves their order and reduces the number of calls.
//!
//! Every batch gets an outcome by its own deadline. A batch that expires in the queue was never sent, and is reported
//! as not written. A batch that was sent and got no response has an unknown outcome.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use broker_api::Acks;
use broker_api::error::{Outage, PublishError};
use broker_partitions::node::budget::PeerPermit;
use broker_partitions::node::counts::NodeCounters;
use broker_partitions::node::until_catalog_change;
use broker_partitions::replica::ids::marker::is_marked;
use broker_partitions::replica::{AppendOutcome, is_deposed};
use broker_remote::{RpcClient, RpcError, unexpected_response};
use catalog::Catalog;
use model::PartitionId;
use model::limits::PEER_APPEND_BYTES_MAX;
use parking_lot::Mutex;
use sorted::SortedMap;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};
use wire::Batch;

use crate::rpc::{Request, Response};

/// A batch is sent only if at least this much time remains until its deadline. With less time, the response would
/// arrive too late.
const CALL_TIMEOUT_MIN: Duration = Duration::from_secs(1);

/// The time that a call keeps waiting for a deposed leader's response, in addition to one round trip.
const DEPOSED_GRACE: Duration = Duration::from_millis(200);
/// The shorter grace period for batches that can be retried safely with the next leader.
const DEPOSED_GRACE_MIN: Duration = Duration::from_millis(10);

/// The delay before retrying a leaderless partition, unless the catalog changes first.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// The queues of batches for remote leaders. The tasks that drain the queues do not keep the node's store open.
#[derive(Debug, Clone)]
pub(crate) struct Forwarder {
    remote: RpcClient,
    counts: Arc<NodeCounters>,
    queues: Arc<AppendQueues>,
}

#[derive(Debug, Clone, Copy)]
struct AppendTarget {
    partition: PartitionId,
    acks: Acks,
}

/// The queued batches of each partition. An entry exists exactly while a task drains it.
#[derive(Debug, Default)]
struct AppendQueues(Mutex<SortedMap<PartitionId, VecDeque<QueuedBatch>>>);

#[derive(Debug, Default)]
struct AppendCall {
    queued: Vec<QueuedBatch>,
    acks: Acks,
    /// Batches that expired in the queue.
    late: Vec<QueuedBatch>,
}

#[derive(Debug)]
struct QueuedBatch {
    batch: Batch,
    acks: Acks,
    until: Instant,
    answer: oneshot::Sender<AppendOutcome>,
    /// The memory reserved for the batch, which is released once the outcome is known.
    _budget: PeerPermit,
}

impl Forwarder {
    pub(crate) fn new(remote: RpcClient, counts: Arc<NodeCounters>) -> Self {
        Self {
            remote,
            counts,
            queues: Arc::default(),
        }
    }

    /// Queues a batch before returning, so batches reach the log in the order of the calls to this function. Dropping
    /// the receiver does not cancel the append. `budget` is dropped once the outcome is known.
    pub(crate) fn append(
        &self,
        to: PartitionId,
        batch: Batch,
        acks: Acks,
        budget: PeerPermit,
        until: Instant,
    ) -> oneshot::Receiver<AppendOutcome> {
        let (answer, receiver) = oneshot::channel();
        let queued = QueuedBatch {
            batch,
            acks,
            until,
            answer,
            _budget: budget,
        };
        if self.queues.push(to, queued) {
            let this = self.clone();
            tasks::spawn(async move { this.drain_queue(to).await });
        }
        receiver
    }

    async fn drain_queue(&self, to: PartitionId) {
        while let Some(run) = self.queues.next_run(to) {
            for late in run.late {
                self.complete(late, Err(too_late()));
            }
            let until = run.queued.iter().map(|queued| queued.until).min();
            let Some(until) = until else { continue };
            let batches = run.queued.iter().map(|queued| queued.batch.clone());
            let to = AppendTarget {
                partition: to,
                acks: run.acks,
            };
            let outcomes = self.deliver(to, batches.collect(), until).await;
            for (queued, outcome) in run.queued.into_iter().zip(outcomes) {
                self.complete(queued, outcome);
            }
        }
    }

    /// Sends the outcome, and counts failures to reach the leader. The leader counts its own rejections.
    fn complete(&self, queued: QueuedBatch, outcome: AppendOutcome) {
        if let Err(PublishError::LeaderUnavailable(_) | PublishError::OutcomeUnknown(_)) = outcome {
            self.counts.publishes_failed.add(1);
        }
        let _ = queued.answer.send(outcome);
    }

    /// Returns one outcome per batch. Batches rejected during a leadership transfer are retried with the next leader.
    async fn deliver(
        &self,
        to: AppendTarget,
        batches: Vec<Batch>,
        until: Instant,
    ) -> Vec<AppendOutcome> {
        let mut outcomes = self.deliver_once(to, batches.clone(), until).await;
        loop {
            let pairs = batches.iter().zip(&outcomes);
            let again: Vec<Batch> = pairs
                .filter(|(_, outcome)| was_deposed(outcome))
                .map(|(batch, _)| batch.clone())
                .collect();
            if again.is_empty() || !self.may_await_leader(to.partition, until) {
                return outcomes;
            }
            self.wait_for_catalog_change().await;
            let mut next = self.deliver_once(to, again, until).await.into_iter();
            for outcome in outcomes.iter_mut().filter(|outcome| was_deposed(outcome)) {
                if let Some(next) = next.next() {
                    *outcome = next;
                }
            }
        }
    }

    async fn deliver_once(
        &self,
        to: AppendTarget,
        batches: Vec<Batch>,
        until: Instant,
    ) -> Vec<AppendOutcome> {
        let count = batches.len();
        let mut outcomes = match self.call_leader(to, &batches, until).await {
            Ok(outcomes) => outcomes,
            Err(RpcError::Moved(why) | RpcError::Unavailable(why)) => {
                return vec![Err(PublishError::LeaderUnavailable(why)); count];
            }
            Err(RpcError::Unknown(why)) => vec![Err(PublishError::OutcomeUnknown(why)); count],
        };
        self.resolve_unknown(to, &batches, &mut outcomes, until)
            .await;
        outcomes
    }

    /// Retries batches of unknown outcome if they have a producer id or a message id, which lets the leader deduplicate
    /// them. The outcome of other batches stays unknown.
    async fn resolve_unknown(
        &self,
        to: AppendTarget,
        batches: &[Batch],
        outcomes: &mut [AppendOutcome],
        until: Instant,
    ) {
        let is_unknown =
            |outcome: &AppendOutcome| matches!(outcome, Err(PublishError::OutcomeUnknown(_)));
        let pairs = batches.iter().zip(outcomes);
        let (again, unknown): (Vec<Batch>, Vec<&mut AppendOutcome>) = pairs
            .filter(|(batch, outcome)| is_idempotent(batch) && is_unknown(outcome))
            .map(|(batch, outcome)| (batch.clone(), outcome))
            .unzip();
        if again.is_empty() {
            return;
        }
        // Only a successful retry resolves the unknown outcome. After an error, the first attempt may still have
        // succeeded. That holds even for a rejection, because the leader remembers only a producer's last few batches.
        let found = self.retry_idempotent(to, &again, until).await;
        for (outcome, found) in unknown.into_iter().zip(found) {
            if found.is_ok() {
                *outcome = found;
            }
        }
    }

    /// Calls the leader, and follows leader changes. For a replicated partition, waits for a failover, which is safe
    /// because nothing was written yet.
    async fn call_leader(
        &self,
        to: AppendTarget,
        batches: &[Batch],
        until: Instant,
    ) -> Result<Vec<AppendOutcome>, RpcError> {
        let mut answer = self.call_append(to, batches.to_vec(), until).await;
        if let Err(RpcError::Moved(_)) = answer {
            self.refresh_until(until).await;
            answer = self.call_append(to, batches.to_vec(), until).await;
        }
        while let Err(RpcError::Moved(_) | RpcError::Unavailable(_)) = &answer
            && self.may_await_leader(to.partition, until)
        {
            self.wait_for_catalog_change().await;
            answer = self.call_append(to, batches.to_vec(), until).await;
        }
        answer
    }

    async fn wait_for_catalog_change(&self) {
        until_catalog_change(&*self.remote.cluster, RETRY_DELAY).await;
    }

    /// Returns true if another remote node may become the leader, and there is time left to call it. If this node
    /// becomes the leader, the caller appends the batch itself.
    fn may_await_leader(&self, partition: PartitionId, until: Instant) -> bool {
        let catalog = self.remote.cluster.catalog();
        let state = catalog.partition(partition);
        let may_move = state
            .is_some_and(|it| it.replicas.len() > 1 && it.leader != Some(self.remote.cluster.me()));
        // A failover needs a majority.
        may_move && self.remote.cluster.has_majority() && Instant::now() + CALL_TIMEOUT_MIN < until
    }

    /// Resends idempotent batches to learn their outcome, waiting for a failover if one is possible. Returns an empty
    /// list if no leader responded.
    async fn retry_idempotent(
        &self,
        to: AppendTarget,
        batches: &[Batch],
        until: Instant,
    ) -> Vec<AppendOutcome> {
        loop {
            self.refresh_until(until).await;
            let outcomes = self.call_leader(to, batches, until).await;
            match outcomes {
                Ok(outcomes) if !outcomes.iter().any(was_deposed) => return outcomes,
                _ if !self.may_await_leader(to.partition, until) => return Vec::new(),
                _ => self.wait_for_catalog_change().await,
            }
        }
    }

    async fn call_append(
        &self,
        to: AppendTarget,
        batches: Vec<Batch>,
        until: Instant,
    ) -> Result<Vec<AppendOutcome>, RpcError> {
        let PartitionId { topic, index } = to.partition;
        let (leader, partition, revision) = self.remote.leader(topic, index)?;
        let limit = until.saturating_duration_since(Instant::now());
        if limit.is_zero() {
            return Err(RpcError::Unavailable(Outage::DeadlinePassed));
        }

        let grace = if batches.iter().all(is_idempotent) {
            DEPOSED_GRACE_MIN
        } else {
            DEPOSED_GRACE
        };
        let count = batches.len();
        let request = Request::Append {
            topic,
            partition,
            batches,
            acks: to.acks,
        };

        // A deposed leader may never respond, so it gets only a grace period once the leader epoch has changed.
        let deposed = async {
            let mut changes = self.remote.cluster.changes();
            let has_new_epoch = |catalog: &Arc<Catalog>| {
                let state = catalog.partition(to.partition);
                state.is_none_or(|state| state.leader_epoch != partition.epoch)
            };
            let _ = changes.wait_for(has_new_epoch).await;
            sleep(grace + self.remote.cluster.round_trip(leader)).await;
        };

        let response = tokio::select! {
            biased;
            response = self.remote.request(leader, revision, request, limit) => response?,
            () = deposed => return Err(RpcError::Unknown(Outage::OldLeaderSilent)),
        };

        match response {
            Response::Receipts(outcomes) if outcomes.len() == count => Ok(outcomes),
            _ => Err(unexpected_response(leader)),
        }
    }

    async fn refresh_until(&self, until: Instant) {
        let _ = timeout_at(until, self.remote.refresh()).await;
    }
}

impl AppendQueues {
    /// Queues a batch. Returns true if the caller must spawn a task to drain the queue.
    fn push(&self, to: PartitionId, queued: QueuedBatch) -> bool {
        let mut queues = self.0.lock();
        let is_new = !queues.contains_key(&to);
        queues.entry(to).or_default().push_back(queued);
        is_new
    }

    /// Dequeues the batches for the next call. Removes the queue and returns `None` if it is empty.
    fn next_run(&self, of: PartitionId) -> Option<AppendCall> {
        let mut queues = self.0.lock();
        let queue = queues.get_mut(&of)?;
        if queue.is_empty() {
            queues.remove(&of);
            return None;
        }
        let too_late = Instant::now() + CALL_TIMEOUT_MIN;
        let mut bytes = 0;
        let mut run = AppendCall::default();
        while let Some(next) = queue.pop_front() {
            if next.until < too_late {
                run.late.push(next);
                continue;
            }
            bytes += next.batch.bytes().len();
            let is_full = bytes > PEER_APPEND_BYTES_MAX || next.acks != run.acks;
            if is_full && !run.queued.is_empty() {
                queue.push_front(next);
                break;
            }
            run.acks = next.acks;
            run.queued.push(next);
        }
        Some(run)
    }
}

pub(crate) fn is_idempotent(batch: &Batch) -> bool {
    batch.header().producer.is_some() || is_marked(batch)
}

fn was_deposed(outcome: &AppendOutcome) -> bool {
    outcome.as_ref().is_err_and(is_deposed)
}

pub(crate) const fn too_late() -> PublishError {
    PublishError::LeaderUnavailable(Outage::QueueTimeout)
}
