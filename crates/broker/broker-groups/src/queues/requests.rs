//! Dispatches queue requests at the coordinator.

use std::sync::Arc;

use broker_api::deadline;
use broker_api::error::{GroupError, QueueError};
use broker_coordinator::Coordinator as _;
use broker_partitions::node::budget::ResponseMemory;
use groups::GroupName;
use model::limits::TAKE_RECORDS_MAX;
use queue::LeaseError;

use super::{QueueHost, QueueService, is_fallback_lease};
use crate::coordinator::Coordinator;
use crate::member::name;
use crate::message::GroupResponse;
use crate::message::queues::{QueueRequest, QueueResponse};

impl QueueService {
    /// Handles a request on this node, which is the queue's coordinator.
    pub(crate) async fn serve(
        &self,
        coordinator: &Coordinator,
        request: QueueRequest,
        memory: &mut ResponseMemory,
    ) -> Result<GroupResponse, GroupError> {
        let response = match request {
            QueueRequest::Take(take, id) => {
                let until = deadline(take.wait);
                let host = self.queue_of_take(coordinator, &take).await?;
                if self.topics.gossip_by_name(&take.topic).is_some() {
                    Box::pin(self.exchange.pull_from_returned_nodes()).await;
                }
                QueueResponse::Taken(host.take(&take, id, until, memory).await?)
            }
            QueueRequest::Answer(answer) => {
                let leases = &answer.leases;
                QueueResponse::Answered(match coordinator.queue_of(&answer.group, leases)? {
                    Some(host) => host.answer(leases, answer.verdict).await?,
                    None => vec![Err(LeaseError::Foreign); leases.len()],
                })
            }
            QueueRequest::Create(new) => {
                let host = Box::pin(self.create_queue(coordinator, new)).await?;
                return Ok(GroupResponse::Described(host.describe()));
            }
            QueueRequest::Configure { group, change } => {
                let host = coordinator.queue(&group)?;
                Box::pin(host.configure(change)).await?;
                return Ok(GroupResponse::Described(host.describe()));
            }
            QueueRequest::Purge { group } => {
                let host = coordinator.queue(&group)?;
                return Ok(GroupResponse::Described(Box::pin(self.purge(&host)).await?));
            }
            QueueRequest::Messages(mut query) => {
                query.max = query.max.clamp(1, TAKE_RECORDS_MAX);
                let host = coordinator.queue(&query.group)?;
                QueueResponse::Messages(Box::pin(host.list(&query)).await?)
            }
            QueueRequest::IdleWorkers { group } => {
                QueueResponse::IdleWorkers(coordinator.queue(&group)?.idle_workers())
            }
            QueueRequest::Redrive { group, max } => {
                QueueResponse::Redriven(Box::pin(coordinator.queue(&group)?.redrive(max)).await?)
            }
            QueueRequest::Dispose(choice) => {
                let host = coordinator.queue(&choice.group)?;
                QueueResponse::Disposed(Box::pin(host.dispose(choice)).await?)
            }
            QueueRequest::Discard { group } => QueueResponse::Redriven(
                Box::pin(coordinator.queue(&group)?.discard_failed()).await?,
            ),
        };

        Ok(GroupResponse::Queue(Box::new(response)))
    }
}

impl Coordinator {
    /// Returns the queue with this name. Fails if there is none, or if the name is that of a consumer group.
    pub(crate) fn queue(&self, group: &str) -> Result<Arc<QueueHost>, GroupError> {
        let name = name(group)?;
        if let Some(host) = self.queues.get(&name) {
            return Ok(host);
        }
        self.check_group_exists(&name)?;
        Err(QueueError::NotQueue.into())
    }

    /// Returns the queue that `leases` belong to. Returns `None` if a fallback coordinator issued them for a queue that
    /// this coordinator does not have yet. The queue is then created here by the worker's next take, not by this call.
    pub(crate) fn queue_of(
        &self,
        group: &str,
        leases: &[String],
    ) -> Result<Option<Arc<QueueHost>>, GroupError> {
        match self.queue(group) {
            Err(GroupError::Unknown { .. }) if leases.iter().any(|it| is_fallback_lease(it)) => {
                Ok(None)
            }
            queue => queue.map(Some),
        }
    }

    pub(crate) fn check_group_exists(&self, group: &GroupName) -> Result<(), GroupError> {
        if self.machine.lock().coordinator.has_group(group) {
            Ok(())
        } else if self.is_current() {
            let group = group.to_string();
            Err(GroupError::Unknown { group })
        } else {
            Err(crate::error::stopping())
        }
    }
}
