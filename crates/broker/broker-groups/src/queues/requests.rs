//! Dispatches queue requests at the coordinator.

use std::sync::Arc;

use broker_api::deadline;
use broker_api::error::{GroupError, QueueError};
use broker_coordinator::Coordinator as _;
use broker_partitions::node::budget::ResponseMemory;
use model::limits::TAKE_RECORDS_MAX;

use super::{QueueHost, QueueService};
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
                let host = coordinator.queue(&answer.group)?;
                QueueResponse::Answered(host.answer(&answer.leases, answer.verdict).await?)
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
    /// Returns a queue that must exist.
    pub(crate) fn queue(&self, group: &str) -> Result<Arc<QueueHost>, GroupError> {
        let name = name(group)?;
        self.queues.get(&name).ok_or_else(|| {
            if self.machine.lock().coordinator.has_group(&name) {
                QueueError::NotQueue.into()
            } else if self.is_current() {
                GroupError::Unknown {
                    group: group.to_owned(),
                }
            } else {
                crate::error::stopping()
            }
        })
    }
}
