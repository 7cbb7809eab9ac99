//! Validates queue requests on the client's node, and dispatches them at the coordinator.

use std::sync::Arc;

use broker_api::error::{GroupError, QueueError};
use broker_api::free_oversized;
use broker_api::{
    LeaseAnswer, LeaseResult, MessagePage, MessageQuery, QueueDescription, Redriven, Take, Taken,
    deadline,
};
use broker_partitions::node::budget::ResponseMemory;
use broker_remote::message::groups::wrong_response;
use broker_remote::message::queues::{QueueRequest, QueueResponse, TakeId};
use broker_remote::message::{GroupRequest, GroupResponse};
use groups::{GroupName, InstanceId};
use model::limits::{REASON_BYTES_MAX, TAKE_RECORDS_MAX};
use queue::{Verdict, check_delay, check_lease};

use super::{QueueHost, random};
use crate::Groups;
use crate::coordinator::Coordinator;
use crate::member::{name, new_name};

impl Groups {
    pub async fn take_for_client(&self, mut take: Take) -> Result<Taken, GroupError> {
        if !take.consumer.is_empty() {
            new_name::<InstanceId>(&take.consumer)?;
        }
        take.lease.map_or(Ok(()), check_lease)?;
        limit_leases(&mut take.acks)?;
        take.max_records = take.max_records.clamp(1, TAKE_RECORDS_MAX);
        let id = TakeId {
            random: random(&self.node),
            retries: 0,
        };
        match self.call_queue(QueueRequest::Take(take, id)).await? {
            QueueResponse::Taken(taken) => Ok(taken),
            _ => Err(wrong_response()),
        }
    }

    pub(crate) async fn answer_for_client(
        &self,
        mut answer: LeaseAnswer,
    ) -> Result<Vec<LeaseResult>, GroupError> {
        limit_leases(&mut answer.leases)?;
        match &mut answer.verdict {
            Verdict::Ack => {}
            Verdict::Extend { lease } => lease.map_or(Ok(()), check_lease)?,
            Verdict::Nack { delay, reason, .. } => {
                delay.map_or(Ok(()), check_delay)?;
                limit_reason(reason);
            }
            Verdict::Reject { reason } => limit_reason(reason),
        }
        match self.call_queue(QueueRequest::Answer(answer)).await? {
            QueueResponse::Answered(results) => Ok(results),
            _ => Err(wrong_response()),
        }
    }

    pub async fn messages_for_client(
        &self,
        query: MessageQuery,
    ) -> Result<MessagePage, GroupError> {
        match self.call_queue(QueueRequest::Messages(query)).await? {
            QueueResponse::Messages(page) => Ok(page),
            _ => Err(wrong_response()),
        }
    }

    pub async fn redrive_for_client(&self, request: QueueRequest) -> Result<Redriven, GroupError> {
        match self.call_queue(request).await? {
            QueueResponse::Redriven(redriven) => Ok(redriven),
            _ => Err(wrong_response()),
        }
    }

    /// Describes a queue without its lags. Returns `None` for a consumer group.
    pub async fn queue_description(
        &self,
        group: &str,
    ) -> Result<Option<Box<QueueDescription>>, GroupError> {
        name::<GroupName>(group)?;
        let group = group.to_owned();
        let response = self.call_group(GroupRequest::Describe { group }).await?;
        Ok(response.described()?.queue)
    }

    async fn call_queue(&self, request: QueueRequest) -> Result<QueueResponse, GroupError> {
        name::<GroupName>(request.group())?;
        match self
            .call_group(GroupRequest::Queue(Box::new(request)))
            .await?
        {
            GroupResponse::Queue(response) => Ok(*response),
            _ => Err(wrong_response()),
        }
    }

    /// Handles a request on this node, which is the queue's coordinator.
    pub(crate) async fn serve_queue(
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
                    Box::pin(self.pull_from_returned_nodes()).await;
                }
                QueueResponse::Taken(host.take(&take, id, until, memory).await?)
            }
            QueueRequest::Answer(LeaseAnswer {
                group,
                leases,
                verdict,
            }) => QueueResponse::Answered(
                existing(coordinator, &group)?
                    .answer(&leases, verdict)
                    .await?,
            ),
            QueueRequest::Create(new) => {
                let host = Box::pin(self.create_queue(coordinator, new)).await?;
                return Ok(GroupResponse::Described(host.describe()));
            }
            QueueRequest::Configure { group, change } => {
                let host = existing(coordinator, &group)?;
                Box::pin(host.configure(change)).await?;
                return Ok(GroupResponse::Described(host.describe()));
            }
            QueueRequest::Messages(mut query) => {
                query.max = query.max.clamp(1, TAKE_RECORDS_MAX);
                QueueResponse::Messages(
                    Box::pin(existing(coordinator, &query.group)?.list(&query)).await?,
                )
            }
            QueueRequest::Redrive { group, max } => QueueResponse::Redriven(
                Box::pin(existing(coordinator, &group)?.redrive(max)).await?,
            ),
            QueueRequest::Discard { group } => QueueResponse::Redriven(
                Box::pin(existing(coordinator, &group)?.discard_failed()).await?,
            ),
        };
        Ok(GroupResponse::Queue(Box::new(response)))
    }
}

fn existing(coordinator: &Coordinator, group: &str) -> Result<Arc<QueueHost>, GroupError> {
    let name = name(group)?;
    coordinator.queues.get(&name).ok_or_else(|| {
        if coordinator.machine.lock().coordinator.has_group(&name) {
            QueueError::NotQueue.into()
        } else if coordinator.is_current() {
            GroupError::Unknown {
                group: group.to_owned(),
            }
        } else {
            crate::error::stopping()
        }
    })
}

fn limit_leases(leases: &mut [String]) -> Result<(), QueueError> {
    if leases.len() > TAKE_RECORDS_MAX {
        return Err(QueueError::TooManyLeases);
    }
    free_oversized(leases);
    Ok(())
}

/// Truncates a reason instead of refusing it: a worker that sends a stack trace must still be able to answer.
fn limit_reason(reason: &mut Option<Arc<str>>) {
    if let Some(text) = reason {
        *text = text
            .split_at(text.floor_char_boundary(REASON_BYTES_MAX))
            .0
            .into();
    }
}
