//! Serves takes (a worker's requests to lease messages) and answers (such as acks and nacks) at the coordinator.

use std::sync::Arc;
use std::time::Duration;

use broker_api::error::GroupError;
use broker_api::{
    Delivered, DeliverySize, LeaseRequest, LeaseResponse, LeaseResult, LeasedBatch, LeasedRecord,
};
use broker_partitions::node::budget::ResponseMemory;
use model::Record;
use queue::{
    CallId, GrantedLease, Input, Lease, LeaseError, PartitionSelection, QueueReply, Request,
    Verdict,
};
use tokio::time::{Instant, timeout_at};

use super::QueueHost;
use super::cache::{CacheEntry, is_granted};
use super::host::{HostState, PendingReply, converted, stored_reply, undelivered};
use super::records::RecordLookup;
use crate::message::queues::TakeId;
use crate::message::wrong_response;

/// A take whose wait is shorter than this first lets the reader catch up with the topic, so that it does not miss a
/// recently published message.
const SHORT_WAIT: Duration = Duration::from_secs(1);
const RECORD_OVERHEAD_BYTES: usize = 128;

/// A take in progress. When dropped, it gives back the leases that it has not handed to its caller.
pub(super) struct RunningTake<'a> {
    host: &'a QueueHost,
    pub(super) waiting: Option<(CallId, PendingReply)>,
    pub(super) grants: Vec<GrantedLease>,
}

/// An ack or other answer that was submitted to the queue, and whose reply waits for the disk.
struct PendingSettlement {
    /// One result per lease, in request order. It holds the error for a lease that did not parse.
    parsed: Vec<LeaseResult>,
    reply: PendingReply,
}

impl QueueHost {
    pub(super) async fn take(
        &self,
        take: &LeaseRequest,
        id: TakeId,
        until: Instant,
        memory: &mut ResponseMemory,
    ) -> Result<LeaseResponse, GroupError> {
        let (mut running, must_catch_up) = self.begin_take(take);
        if must_catch_up {
            self.catch_up().await;
        }

        let request = queue::TakeRequest {
            id: id.random,
            retries: id.retries,
            consumer: Arc::from(take.consumer.as_str()),
            max: take.max_records,
            lease: take.lease,
            selection: None,
            gateway: None,
            user: self.services.usage.holders.current(),
        };
        let acks = self.update(|state| {
            let acks = (!take.acks.is_empty())
                .then(|| self.submit_answer(state, &take.acks, Verdict::Ack));
            running.waiting = Some(self.submit(state, Request::Take(request.clone())));
            acks
        });

        let mut taken = LeaseResponse::default();
        if let Some(acks) = acks {
            taken.acks = acks.results().await?;
        }

        loop {
            running.receive(until).await?;
            let has_grants = !running.grants.is_empty();
            (taken.records, _) = running.deliver(None, memory).await;

            // If the records of the leased messages turned out to be gone, continue past the deadline, because other
            // messages may be ready behind them.
            let end = if has_grants {
                until + SHORT_WAIT
            } else {
                until
            };
            if !taken.records.is_empty() || Instant::now() >= end {
                return self.finish_take(taken);
            }

            memory.release();
            if Instant::now() >= until {
                self.catch_up().await;
            }
            running.waiting =
                Some(self.update(|state| self.submit(state, Request::Take(request.clone()))));
        }
    }

    pub(super) async fn answer(
        &self,
        leases: &[String],
        verdict: Verdict,
    ) -> Result<Vec<LeaseResult>, GroupError> {
        let pending = self.update(|state| self.submit_answer(state, leases, verdict));
        pending.results().await
    }

    /// Registers a take. Also returns whether the reader must catch up, because it may not have read all records that
    /// the take should get.
    fn begin_take(&self, take: &LeaseRequest) -> (RunningTake<'_>, bool) {
        self.update(|state| {
            let is_first = !state.reader.has_workers(self.services.node.now());
            let running = self.register_take(state);
            state.reader.max_with_batch = 0;
            let must_catch_up = !take.skips_catch_up
                && (is_first || take.wait < SHORT_WAIT)
                && state.queue.deliverable() < take.max_records;
            (running, must_catch_up)
        })
    }

    /// Counts a take as running until the returned guard is dropped. The guard must be dropped outside the queue's
    /// lock.
    pub(super) fn register_take(&self, state: &mut HostState) -> RunningTake<'_> {
        self.adopt_marks(state);
        state.reader.running_takes += 1;
        state.reader.last_take = self.services.node.now();
        state.reader.has_had_take = true;
        RunningTake {
            host: self,
            waiting: None,
            grants: Vec::new(),
        }
    }

    fn finish_take(&self, mut taken: LeaseResponse) -> Result<LeaseResponse, GroupError> {
        let mut state = self.state.lock();
        match &state.reader.unavailable {
            Ok(unavailable) => taken.unavailable.clone_from(unavailable),
            Err(error) if taken.records.is_empty() && taken.acks.is_empty() => {
                return Err(error.clone().into());
            }
            Err(_) => {}
        }
        if taken.records.is_empty() && taken.unavailable.is_empty() {
            taken.unavailable = self.services.read.missing_for(state.queue.cursor());
        }
        taken.gaps = self.take_gaps(&mut state);
        let topic = state
            .queue
            .topic()
            .and_then(|it| self.services.topics.by_name(it));
        drop(state);
        let sizes = taken.records.iter().map(|it| it.delivered.record.size());
        let size = DeliverySize::of_records(sizes);
        self.services.read.count_delivery(topic.as_deref(), size);
        Ok(taken)
    }

    fn submit_answer(
        &self,
        state: &mut HostState,
        leases: &[String],
        verdict: Verdict,
    ) -> PendingSettlement {
        let parsed: Vec<Result<Lease, LeaseError>> = leases.iter().map(|it| it.parse()).collect();
        let leases = parsed.iter().flatten().copied().collect();
        PendingSettlement {
            parsed: parsed.into_iter().map(|it| it.map(drop)).collect(),
            reply: self.submit(state, Request::Answer { leases, verdict }).1,
        }
    }
}

impl PendingSettlement {
    async fn results(mut self) -> Result<Vec<LeaseResult>, GroupError> {
        let QueueReply::Answered(results) = stored_reply(&mut self.reply).await? else {
            return Err(wrong_response());
        };
        let valid = self.parsed.iter_mut().filter(|it| it.is_ok());
        valid.zip(results).for_each(|(slot, result)| *slot = result);
        Ok(self.parsed)
    }
}

impl RunningTake<'_> {
    /// Waits for leases until `until`. If leases were granted by then, keeps waiting until they are on disk.
    pub(super) async fn receive(&mut self, until: Instant) -> Result<(), GroupError> {
        let Some((token, reply)) = &mut self.waiting else {
            return Ok(());
        };
        let answer = match timeout_at(until, &mut *reply).await {
            Ok(received) => converted(received),
            Err(_) => {
                self.host.feed(Input::EndWait(*token));
                stored_reply(reply).await
            }
        };
        if let QueueReply::Leased(grants) = answer? {
            self.waiting = None;
            self.grants = grants;
        }
        Ok(())
    }

    /// Attaches the records to the leases. Closes the messages whose records are gone, and defers those whose records
    /// are unreadable. Whole batches are returned only to a take with a `selection`.
    pub(super) async fn deliver(
        &mut self,
        selection: Option<&PartitionSelection>,
        memory: &mut ResponseMemory,
    ) -> (Vec<LeasedRecord>, Vec<LeasedBatch>) {
        let host = self.host;
        if self.grants.is_empty() {
            return (Vec::new(), Vec::new());
        }

        let sizes = self.grants.iter().map(|it| it.message.bytes as usize);
        let bytes = sizes.sum::<usize>() + self.grants.len() * RECORD_OVERHEAD_BYTES;
        memory.take(&host.services.node.budget, bytes).await;

        let (singles, batches) = self.take_cached(selection);
        let misses = singles.iter().filter(|(_, record)| record.is_none());
        let misses: Vec<_> = misses.map(|(grant, _)| grant.message).collect();
        let mut read = if misses.is_empty() {
            Vec::new().into_iter()
        } else {
            Box::pin(host.look_up(&misses)).await.into_iter()
        };
        self.grants = Vec::new();

        let mut records = Vec::with_capacity(singles.len());
        let mut missing = Vec::new();
        let mut unreadable = Vec::new();
        for (grant, cached) in singles {
            let partition = grant.message.partition.index;
            let offset = grant.message.offset;
            let cached = cached.map(|record| {
                RecordLookup::Found(Delivered {
                    partition,
                    offset,
                    record,
                })
            });
            match cached.or_else(|| read.next()) {
                Some(RecordLookup::Found(delivered)) => records.push(LeasedRecord {
                    delivered,
                    lease: grant.lease,
                    duration: grant.duration,
                    attempt: grant.attempt,
                }),
                Some(RecordLookup::Missing) => missing.push(grant.lease),
                Some(RecordLookup::Unavailable) | None => unreadable.push(grant),
            }
        }

        if !missing.is_empty() || !unreadable.is_empty() {
            host.update(|state| {
                host.handle(state, Input::Missing(missing));
                host.pass_over(state, unreadable.iter().map(|it| it.message));
                host.handle(state, undelivered(&unreadable));
            });
        }
        (records, batches)
    }

    /// Removes the leased records from the cache. Returns the leases that are not part of a whole batch, each with its
    /// record if that was cached, and the whole batches.
    fn take_cached(
        &self,
        selection: Option<&PartitionSelection>,
    ) -> (Vec<(GrantedLease, Option<Record>)>, Vec<LeasedBatch>) {
        let selection = selection.filter(|it| it.max_with_batch > 0);
        let cache = &mut self.host.state.lock().cache;

        let mut singles = Vec::new();
        let mut batches = Vec::new();
        let mut done = 0;
        while let Some(rest @ [grant, ..]) = self.grants.get(done..) {
            let partition = grant.message.partition.index;
            match cache.take(grant.lease.number) {
                Some(CacheEntry::Batch(batch))
                    if selection.is_some_and(|it| it.partitions.contains(&partition))
                        && is_granted(&batch, rest) =>
                {
                    done += batch.header().record_count as usize;
                    batches.push(LeasedBatch {
                        partition,
                        batch: *batch,
                        lease: grant.lease,
                        duration: grant.duration,
                        attempt: grant.attempt,
                    });
                    continue;
                }
                Some(CacheEntry::Record(record)) => singles.push((*grant, Some(record))),
                Some(CacheEntry::Batch(_)) | None => singles.push((*grant, None)),
            }
            done += 1;
        }

        (singles, batches)
    }
}

impl Drop for RunningTake<'_> {
    fn drop(&mut self) {
        let host = self.host;
        host.update(|state| {
            state.reader.running_takes -= 1;
            state.reader.last_take = host.services.node.now();
            if let Some((token, mut reply)) = self.waiting.take() {
                host.handle(state, Input::EndWait(token));
                if let Ok(Ok(QueueReply::Leased(grants))) = reply.try_recv() {
                    self.grants = grants;
                }
            }
            host.handle(state, undelivered(&self.grants));
        });
    }
}
