//! Routes a request to the node that holds its log, and creates the logs on first use.

use std::time::Duration;

use broker_api::error::{Outage, PublishError, ScheduleError, TopicError};
use broker_api::{SCHEDULED_PAGE_MAX, ScheduleReceipt, ScheduledMessage};
use broker_coordinator::FailoverDeadline;
use broker_partitions::topic::Topic;
use broker_remote::RpcError;
use broker_remote::version::VERSION_OF_QUEUES;
use model::{NodeId, TopicId};
use seglog::Health;
use sorted::SortedSet;
use tokio::time::timeout;

use super::shard::COMMIT_TIMEOUT;
use super::{SCHEDULED, Scheduler};
use crate::rpc::{
    Request, Response, ScheduleLog, ScheduleOperation, ScheduleRequest, ScheduleResponse,
    TargetTopic,
};

const CREATE_TIMEOUT: Duration = Duration::from_secs(10);
/// The time for which a request is retried while the leader of its log is changing.
pub(super) const FAILOVER_TIMEOUT: Duration = Duration::from_secs(5);

impl Scheduler {
    pub(super) fn target_of(&self, topic: &Topic) -> TargetTopic {
        let first = self.node.catalog().ids_of(topic.id).first().copied();
        TargetTopic {
            id: first.unwrap_or(topic.id),
            name: topic.name.clone(),
        }
    }

    /// Adds messages to the local log or to `__scheduled`.
    pub(super) async fn store(
        &self,
        target: &TargetTopic,
        messages: Vec<ScheduledMessage>,
        is_local: bool,
        is_transfer: bool,
    ) -> Result<Vec<ScheduleReceipt>, ScheduleError> {
        let asked: Vec<_> = messages
            .iter()
            .map(|it| (it.id.clone(), it.deliver_at))
            .collect();
        let operation = ScheduleOperation::Add {
            messages,
            is_transfer,
        };

        let response = if is_local {
            SCHEDULED
                .ensure_local_log(&self.node, &self.remote, VERSION_OF_QUEUES)
                .await?;
            let me = self.node.id();
            self.call(me, ScheduleLog::Local, target, operation).await?
        } else {
            let create =
                SCHEDULED.ensure(&self.node, &self.remote, &self.topics, VERSION_OF_QUEUES);
            let created = timeout(CREATE_TIMEOUT, create).await;
            created.unwrap_or(Err(TopicError::Unavailable(Outage::NoMajority)))?;
            let called = self.call_leader(target, &operation, FAILOVER_TIMEOUT);
            called.await?
        };

        let ScheduleResponse::Added { originals, copies } = response else {
            return Err(PublishError::OutcomeUnknown(Outage::UnexpectedOutcome).into());
        };
        let receipts = asked
            .into_iter()
            .zip(originals)
            .map(|((id, deliver_at), original)| ScheduleReceipt {
                id,
                deliver_at: original.unwrap_or(deliver_at),
                copies,
                duplicate: original.is_some(),
            });
        Ok(receipts.collect())
    }

    /// Calls the leader of the target's partition of `__scheduled`, and retries for `retry_for` if it is unavailable.
    pub(super) async fn call_leader(
        &self,
        target: &TargetTopic,
        operation: &ScheduleOperation,
        retry_for: Duration,
    ) -> Result<ScheduleResponse, ScheduleError> {
        let failover = FailoverDeadline::lasting(retry_for);
        let mut unknown_outcome = None;
        loop {
            let location = SCHEDULED.locate(&self.node.cluster.catalog(), target.id.as_bytes());
            let called = match location {
                Some(at) => {
                    let log = ScheduleLog::Replicated(at.partition.index);
                    self.call(at.node, log, target, operation.clone()).await
                }
                None => Err(PublishError::LeaderUnavailable(Outage::NoLeader).into()),
            };
            match &called {
                Err(ScheduleError::Publish(PublishError::LeaderUnavailable(_))) => {}
                Err(error @ ScheduleError::Publish(PublishError::OutcomeUnknown(_)))
                    if operation.is_repeatable() =>
                {
                    unknown_outcome = Some(error.clone());
                }
                _ => return called.map_err(|error| unknown_outcome.unwrap_or(error)),
            }
            if !failover.wait(&self.node).await {
                return called.map_err(|error| unknown_outcome.unwrap_or(error));
            }
        }
    }

    pub(super) async fn call(
        &self,
        node: NodeId,
        log: ScheduleLog,
        target: &TargetTopic,
        operation: ScheduleOperation,
    ) -> Result<ScheduleResponse, ScheduleError> {
        let bytes = operation.bytes();
        let revision = self.node.cluster.catalog().revision();
        let is_read = matches!(operation, ScheduleOperation::List { .. });
        let request = ScheduleRequest {
            log,
            target: target.clone(),
            operation,
        };

        if node == self.node.id() {
            return self.serve(request).await;
        }

        let _memory = self.node.budget.reserve_remote(node, bytes).await?;
        let limit = if is_read {
            self.remote.request_timeout(node)
        } else {
            COMMIT_TIMEOUT
        };

        let request = Request::Scheduled(request);
        let error = match self.remote.request(node, revision, request, limit).await {
            Ok(Response::Scheduled(outcome)) => return outcome,
            Err(error) => error,
        };
        Err(ScheduleError::Publish(match error {
            RpcError::Unknown(why) if !is_read => PublishError::OutcomeUnknown(why),
            error => PublishError::LeaderUnavailable(error.into_cause()),
        }))
    }

    /// Handles a request for a log of this node.
    pub(crate) async fn serve(
        &self,
        request: ScheduleRequest,
    ) -> Result<ScheduleResponse, ScheduleError> {
        let log = request.log;
        let target = request.target;
        let operation = request.operation;
        if log == ScheduleLog::Local && !self.shards.has_local_log() {
            return of_empty_log(&operation);
        }

        let bytes = operation.bytes() as u64;
        let shard = self.shard(log).await?;
        match operation {
            ScheduleOperation::Add {
                messages,
                is_transfer,
            } => {
                let repeats = if is_transfer {
                    SortedSet::new()
                } else {
                    Box::pin(self.find_repeats(&target, &messages)).await
                };
                let room = || self.room(&target, [messages.len() as u64, bytes]);
                let admit = |count, room| {
                    if count > 0 && self.node.health() == Health::Full {
                        return Err(PublishError::Full.into());
                    }
                    if count > 0 && !is_transfer {
                        self.check_room([count, bytes], room)?;
                    }
                    self.check_drain(log, target.id)
                };
                shard
                    .add(&target, &messages, &repeats, is_transfer, room, admit)
                    .await
            }
            ScheduleOperation::List { from, max } => {
                let max = SCHEDULED_PAGE_MAX.min(max as usize);
                Ok(shard.list(target.id, from, max).await?)
            }
            ScheduleOperation::Cancel { id } => {
                shard.cancel(target.id, &id).await?;
                Ok(ScheduleResponse::Cancelled)
            }
        }
    }

    /// Rejects a write to the local log while this node forwards its publishes, for example because it is being
    /// drained.
    ///
    /// The flag that marks the log as holding messages is set before the check. So either a concurrent drain sees the
    /// flag and waits, or this check sees the drain.
    fn check_drain(&self, log: ScheduleLog, topic: TopicId) -> Result<(), ScheduleError> {
        if log != ScheduleLog::Local {
            return Ok(());
        }
        let was_set = self.set_holds_messages(true);
        if self.gossip.forwards_publishes(topic) {
            self.set_holds_messages(was_set);
            return Err(PublishError::LeaderUnavailable(Outage::Drained).into());
        }
        Ok(())
    }
}

/// Returns the response of a log that has not been created.
pub(super) fn of_empty_log(
    operation: &ScheduleOperation,
) -> Result<ScheduleResponse, ScheduleError> {
    match operation {
        ScheduleOperation::Add { .. } => Err(PublishError::stopping().into()),
        ScheduleOperation::List { .. } => Ok(ScheduleResponse::Listed {
            messages: Vec::new(),
            total: 0,
            has_more: false,
        }),
        ScheduleOperation::Cancel { .. } => Err(ScheduleError::Unknown),
    }
}
