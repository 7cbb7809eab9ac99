//! Sends the requests of share groups to their coordinator, and dispatches them there. [`queues`](crate::queues) serves
//! them.

use broker_api::error::GroupError;
use broker_api::{
    ShareFetch, ShareFetchOutcome, ShareGateway, ShareGroupSummary, SharePosition, ShareProgress,
};
use broker_partitions::node::budget::ResponseMemory;
use broker_remote::version::VERSION_OF_LEASED_BATCHES;
use futures_util::future::BoxFuture;
use groups::GroupName;
use model::limits::{POLL_RECORDS_MAX, TAKE_RECORDS_MAX};
use model::{Offset, PartitionIndex};
use sorted::SortedMap;

use crate::Groups;
use crate::coordinator::Coordinator;
use crate::member::name;
use crate::message::queues::TakeId;
use crate::message::share::{ShareRequest, ShareResponse};
use crate::message::{GroupRequest, GroupResponse, wrong_response};
use crate::queues::QueueHost;

impl Groups {
    /// Sends a request to the group's coordinator, which may be this node.
    pub async fn call_share(&self, request: ShareRequest) -> Result<ShareResponse, GroupError> {
        name::<GroupName>(request.group())?;
        let request = GroupRequest::Share(Box::new(request));
        match self.call_group(request).await? {
            GroupResponse::Share(response) => Ok(*response),
            _ => Err(wrong_response()),
        }
    }

    pub async fn share_fetch(
        &self,
        mut fetch: ShareFetch,
    ) -> Result<ShareFetchOutcome, GroupError> {
        fetch.max_records = fetch.max_records.min(TAKE_RECORDS_MAX);
        let id = TakeId {
            random: u64::from_le_bytes(self.node.random_bytes()),
            retries: 0,
        };

        let catalog = self.node.catalog();
        let gateway = catalog.node(self.node.id()).map(|it| ShareGateway {
            node: it.id,
            incarnation: it.incarnation,
        });
        // During an upgrade, the coordinator may not support leased batches yet.
        let has_batches =
            (catalog.nodes_older_than(VERSION_OF_LEASED_BATCHES)).all(|it| it.is_edge());
        drop(catalog);

        let max_with_batch = std::mem::take(&mut fetch.max_with_batch);
        let request = if has_batches {
            ShareRequest::FetchBatches(fetch, id, gateway, max_with_batch)
        } else {
            ShareRequest::Fetch(fetch, id, gateway)
        };

        match self.call_share(request).await? {
            ShareResponse::Fetched(fetched) => Ok(fetched),
            ShareResponse::FetchedBatches(mut fetched, batches) => {
                let topics = fetched.topics.iter_mut().flatten().zip(batches);
                topics.for_each(|(topic, batches)| topic.batches = batches);
                Ok(fetched)
            }
            _ => Err(wrong_response()),
        }
    }

    /// Returns the share groups that this node coordinates. Every queue either is a share group or belongs to one.
    pub async fn local_share_groups(&self) -> Result<Vec<ShareGroupSummary>, GroupError> {
        let coordinators = self.loaded_coordinators().await?;
        let queues = coordinators.iter().flat_map(|it| it.queues.all());
        Ok(queues.filter_map(|it| it.share_summary()).collect())
    }

    /// Handles a request on this node, which is the group's coordinator.
    pub(crate) fn serve_share<'a>(
        &'a self,
        coordinator: &'a Coordinator,
        request: ShareRequest,
        memory: &'a mut ResponseMemory,
    ) -> BoxFuture<'a, Result<GroupResponse, GroupError>> {
        let queues = &self.queues;
        Box::pin(async move {
            let response = match request {
                ShareRequest::Fetch(fetch, id, gateway) => ShareResponse::Fetched(
                    queues
                        .fetch(coordinator, fetch, id, gateway, memory)
                        .await?,
                ),
                ShareRequest::FetchBatches(mut fetch, id, gateway, max_with_batch) => {
                    fetch.max_with_batch = max_with_batch.min(POLL_RECORDS_MAX);
                    let mut fetched = queues
                        .fetch(coordinator, fetch, id, gateway, memory)
                        .await?;
                    let topics = fetched.topics.iter_mut().flatten();
                    let batches = topics.map(|it| std::mem::take(&mut it.batches)).collect();
                    ShareResponse::FetchedBatches(fetched, batches)
                }
                ShareRequest::Heartbeat { group, beat } => ShareResponse::Assigned(
                    Box::pin(queues.heartbeat(coordinator, &group, beat)).await?,
                ),
                ShareRequest::Leave { group, member } => {
                    coordinator
                        .queues
                        .leave(&coordinator.queue(&group)?, &member);
                    ShareResponse::Done
                }
                ShareRequest::Describe { group } => {
                    ShareResponse::Described(coordinator.queue(&group)?.describe_members())
                }
                ShareRequest::Progress { group } => {
                    let hosts = coordinator.queues.of_group(&coordinator.queue(&group)?);
                    let mut all = Vec::new();
                    for host in hosts {
                        all.extend(Box::pin(self.share_progress_of(&host)).await);
                    }
                    ShareResponse::Progress(all)
                }
                ShareRequest::Seek {
                    group,
                    topic,
                    offsets,
                } => {
                    Box::pin(queues.seek(coordinator, &group, &topic, offsets)).await?;
                    ShareResponse::Done
                }
                ShareRequest::Forget { group, topic } => ShareResponse::Forgotten(
                    Box::pin(queues.forget(coordinator, &group, &topic)).await?,
                ),
                ShareRequest::Settings { group } => {
                    ShareResponse::Settings(coordinator.queue(&group)?.share_settings())
                }
                ShareRequest::Configure { group, change } => {
                    Box::pin(queues.configure_group(coordinator, &group, change)).await?;
                    ShareResponse::Done
                }
            };
            Ok(GroupResponse::Share(Box::new(response)))
        })
    }

    /// Returns a queue's progress, counting both open and unread messages. Returns `None` if the queue's topic does not
    /// exist.
    async fn share_progress_of(&self, host: &QueueHost) -> Option<ShareProgress> {
        let (chain, mut group, open) = host.share_progress()?;
        self.add_offsets_and_lags(std::slice::from_mut(&mut group))
            .await;
        let unread = group.commits.iter().chain(&group.uncommitted);
        let unread = SortedMap::from_iter(unread.map(|it| (it.partition, (it.offset, it.lag))));
        let position = |index| {
            let (next, lag) = unread
                .get(&index)
                .copied()
                .unwrap_or((Offset::ZERO, Some(0)));
            let (first, count) = open.get(&index).copied().unwrap_or((next, 0));
            SharePosition {
                start: first.min(next),
                lag: lag.map(|lag| lag + count),
            }
        };
        Some(ShareProgress {
            name: chain.current().name.clone(),
            id: chain.id(),
            partitions: (0..chain.partitions())
                .map(PartitionIndex)
                .map(position)
                .collect(),
        })
    }
}
