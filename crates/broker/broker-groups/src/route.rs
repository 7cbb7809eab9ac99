//! Routes group requests from any node to the group's coordinator.
//!
//! The coordinator is the leader of the `__groups` partition that the group's name hashes to. That topic is created
//! together with the first group.

use std::sync::Arc;
use std::time::Duration;

use broker_api::environment::ProposeError;
use broker_api::error::{FetchError, GroupError, Outage};
use broker_coordinator::{CoordinatorLocation, FailoverDeadline};
use broker_partitions::node::budget::ResponseMemory;
use broker_remote::version::VERSION_OF_REQUEST_ORDER;
use broker_remote::{PartitionEpoch, RpcError, no_leader, unexpected_response};
use futures_util::future::BoxFuture;
use model::{LeaderEpoch, NodeId, PartitionIndex};
use sorted::SortedSet;
use tokio::time::{Instant, timeout};

use super::coordinator::Coordinator;
use super::error::is_failover;
use super::order::RequestOrder;
use super::{FALLBACK_PARTITION, GROUPS, Groups, legacy_log};
use crate::message::{GroupRequest, GroupResponse, wrong_response};
use crate::rpc::{Request, Response};

/// Upper limit on the timeout of a request to a remote coordinator, not counting a poll's own wait.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(10);
const CREATE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum time that a request is retried after its coordinator fails.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(5);

impl Groups {
    /// Sends a request to the group's coordinator, which may be this node.
    ///
    /// If the coordinator fails and can be replaced, retries with the next coordinator. That is safe because group
    /// requests are idempotent; [`GroupRequest::may_be_retried`] has the exception.
    pub fn call_group(
        &self,
        request: GroupRequest,
    ) -> BoxFuture<'_, Result<GroupResponse, GroupError>> {
        self.call_in_order(request, self.next_order())
    }

    /// Numbers a client's request. A request that may join is numbered before its future is first polled, because a door
    /// then checks whether the client has abandoned it. So it either precedes the client's leave, or is found abandoned.
    pub fn next_order(&self) -> RequestOrder {
        self.requests.next()
    }

    /// Like [`Self::call_group`], for a request that this node numbered when it received it.
    pub fn call_in_order(
        &self,
        mut request: GroupRequest,
        order: RequestOrder,
    ) -> BoxFuture<'_, Result<GroupResponse, GroupError>> {
        Box::pin(async move {
            self.check_not_blocked(&request)?;
            self.gossip.note_group_request();

            // The deadline for retries counts from the first failure, which may come late in a long poll.
            let mut failover = None;
            loop {
                let started = Instant::now();
                let answer = tokio::select! {
                    biased;
                    answer = Box::pin(self.call_group_once(&request, order)) => answer,
                    // Switch to the fallback coordinator: the regular one may never get its writes committed.
                    () = self.until_fallback_needed(&request) => continue,
                };

                let has_replacement = || {
                    self.has_next_coordinator(request.group())
                        || self.fallback_for(&request).is_some()
                };
                match &answer {
                    Err(error)
                        if is_failover(error) && request.may_be_retried() && has_replacement() => {}
                    Err(GroupError::NotMember { .. } | GroupError::Unknown { .. })
                        if failover.is_some() && request.is_removal() =>
                    {
                        return Ok(GroupResponse::Done);
                    }
                    _ => return answer,
                }

                let failover =
                    failover.get_or_insert_with(|| FailoverDeadline::lasting(FAILOVER_TIMEOUT));
                if !failover.wait_after(started, &self.node).await {
                    return answer;
                }
                request.prepare_retry(started.elapsed());
            }
        })
    }

    async fn call_group_once(
        &self,
        request: &GroupRequest,
        order: RequestOrder,
    ) -> Result<GroupResponse, GroupError> {
        if matches!(request, GroupRequest::Describe { .. })
            && let Some(node) = self.fallback_node(request.group())
            && let Ok(Ok(described)) = self
                .call_coordinator(self.fallback_location(node), request, order)
                .await
        {
            return Ok(described);
        }
        let Some(coordinator) = self.coordinator(request).await? else {
            super::check_name(request.group())?;
            return Err(request.error_without_groups());
        };
        let mut answer = self.call_coordinator(coordinator, request, order).await;
        if matches!(answer, Err(RpcError::Moved(_))) {
            let Some(next) = self.coordinator(request).await? else {
                return Err(request.error_without_groups());
            };
            answer = self.call_coordinator(next, request, order).await;
        }
        answer.unwrap_or_else(|error| Err(unavailable(error)))
    }

    async fn call_coordinator(
        &self,
        location: CoordinatorLocation,
        request: &GroupRequest,
        order: RequestOrder,
    ) -> Result<Result<GroupResponse, GroupError>, RpcError> {
        if location.node != self.node.id() {
            return Box::pin(self.call_remote_coordinator(location, request.clone(), order)).await;
        }
        let index = location.partition.index;
        let memory = &mut ResponseMemory::default();
        Ok(self
            .serve_group(index, request.clone(), Some(order), memory)
            .await)
    }

    /// Creates `__groups` unless it exists, so that `group` and all other groups have a coordinator.
    pub async fn prepare_coordinators(&self, group: &str) -> Result<(), GroupError> {
        if self.regular_coordinator(group).is_none() {
            Box::pin(self.first_coordinator(group, true)).await?;
        }
        Ok(())
    }

    /// Returns the node that coordinates a group.
    pub fn coordinator_node(&self, group: &str) -> Result<NodeId, GroupError> {
        if let Some(node) = GROUPS.guess_coordinator(&self.node, group.as_bytes()) {
            return Ok(node);
        }
        let location = self.regular_coordinator(group).unwrap_or(Err(no_leader()));
        let node = location.map_err(unavailable)?.node;
        // The clients of an edge node know no other node, so the edge node names itself and forwards their requests.
        Ok(if self.node.cluster.is_edge() {
            self.node.id()
        } else {
            node
        })
    }

    /// Returns the nodes that may hold a group's state: its coordinator, and the fallback coordinator if it needs one.
    pub(super) fn coordinator_nodes(&self, group: &str) -> SortedSet<NodeId> {
        let regular = self.regular_coordinator(group).and_then(Result::ok);
        let regular = regular.map(|location| location.node);
        SortedSet::from_iter(regular.into_iter().chain(self.fallback_node(group)))
    }

    /// Returns this node's running coordinators that may have a group, the fallback coordinator first.
    pub(super) fn running_coordinators_of(
        &self,
        group: &str,
    ) -> impl Iterator<Item = Arc<Coordinator>> {
        let regular = GROUPS.partition_of(&self.node.catalog(), group.as_bytes());
        let indexes = [FALLBACK_PARTITION].into_iter().chain(regular);
        indexes.filter_map(|index| self.coordinators.get(index))
    }

    fn has_next_coordinator(&self, group: &str) -> bool {
        let catalog = self.node.catalog();
        let state = GROUPS.state_of(&catalog, group.as_bytes());
        state.is_some_and(|state| state.replicas.len() > 1)
    }

    /// Handles a request on this node, which is the group's coordinator. A poll reserves `memory` before reading.
    pub async fn serve_group(
        &self,
        index: PartitionIndex,
        request: GroupRequest,
        order: Option<RequestOrder>,
        memory: &mut ResponseMemory,
    ) -> Result<GroupResponse, GroupError> {
        let groups = self.coordinator_for(index, &request).await?;

        Ok(match request.in_full() {
            GroupRequest::Poll(_) | GroupRequest::PollAfter(..) | GroupRequest::Reset { .. } => {
                return Err(wrong_response());
            }
            GroupRequest::Queue(request) => {
                Box::pin(self.queues.serve(&groups, *request, memory)).await?
            }
            GroupRequest::Share(request) => self.serve_share(&groups, *request, memory).await?,
            GroupRequest::PollWith(mut poll, mut options) => {
                let polled = self.answer_poll(&groups, &mut poll, &mut options, order, memory);
                self.poll_response(polled.await?)
            }
            GroupRequest::PollTopics(poll) => {
                Box::pin(self.answer_topics_poll(&groups, &poll, None, order, memory)).await?
            }
            GroupRequest::PollPatterns(poll, patterns) => {
                Box::pin(self.answer_topics_poll(&groups, &poll, Some(&patterns), order, memory))
                    .await?
            }
            GroupRequest::CommitTopics(commit) => {
                Box::pin(self.commit_topics(&groups, commit)).await?;
                GroupResponse::Done
            }
            GroupRequest::Commit(commit) => {
                Box::pin(self.commit(&groups, commit)).await?;
                GroupResponse::Done
            }
            GroupRequest::Subscribe(subscribe) => {
                Box::pin(self.group_subscribe(&groups, subscribe, None, order)).await?
            }
            GroupRequest::SubscribeToPatterns(subscribe, patterns) => {
                Box::pin(self.group_subscribe(&groups, subscribe, Some(&patterns), order)).await?
            }
            GroupRequest::Unsubscribe { group, consumer } => {
                Box::pin(groups.unsubscribe(&group, &consumer, order)).await?;
                GroupResponse::Done
            }
            GroupRequest::Describe { group } => {
                GroupResponse::Described(self.group(&groups, &group)?)
            }
            GroupRequest::ResetWith(reset) => {
                GroupResponse::Described(Box::pin(self.reset_group(&groups, &reset)).await?)
            }
            GroupRequest::Delete { group } => {
                Box::pin(self.delete_group(&groups, &group)).await?;
                GroupResponse::Done
            }
            GroupRequest::Transaction(request) => {
                Box::pin(self.serve_transaction(&groups, *request)).await?;
                GroupResponse::Done
            }
            GroupRequest::Classic(request) => {
                let response = Box::pin(self.serve_classic(&groups, *request)).await?;
                GroupResponse::Classic(Box::new(response))
            }
        })
    }

    async fn coordinator_for(
        &self,
        index: PartitionIndex,
        request: &GroupRequest,
    ) -> Result<Arc<Coordinator>, GroupError> {
        let groups = if index == FALLBACK_PARTITION {
            self.local_fallback(request.group()).await?
        } else {
            if !matches!(request, GroupRequest::Describe { .. }) {
                self.node.registration.check()?;
            }
            self.local_coordinator(index).await?
        };
        groups.check_kind(request)?;
        Ok(groups)
    }

    /// Creates `__groups` if it does not exist. If this node has groups from an earlier release, it becomes the leader
    /// of all partitions.
    pub fn create_groups_topic(&self) -> BoxFuture<'_, Result<(), ProposeError>> {
        Box::pin(async move {
            let cluster = &self.node.cluster;
            if GROUPS.exists_in(&cluster.catalog()) {
                return Ok(());
            }
            let sole_leader = self.has_legacy_groups().then(|| cluster.me());
            let places = match sole_leader {
                Some(_) => None,
                // If no placement is available now, replicas are added later.
                None => {
                    let places = self.topics.places(GROUPS.id, GROUPS.partitions, None).await;
                    places.ok().flatten()
                }
            };
            if !GROUPS.create(&self.node, places, sole_leader).await? {
                if sole_leader.is_some() {
                    tracing::error!(
                        "the cluster already has groups; this node's earlier groups stay on disk but are not served"
                    );
                }
                self.remote.refresh().await;
            }
            Ok(())
        })
    }

    pub fn has_legacy_groups(&self) -> bool {
        let bounds = self.node.store.bounds(legacy_log());
        bounds.is_ok_and(|bounds| bounds.start < bounds.end)
    }

    /// Locates the request's coordinator. Returns `None` if `__groups` does not exist and the request creates no group.
    async fn coordinator(
        &self,
        request: &GroupRequest,
    ) -> Result<Option<CoordinatorLocation>, GroupError> {
        if let Some(node) = self.fallback_for(request) {
            return Ok(Some(self.fallback_location(node)));
        }
        match self.regular_coordinator(request.group()) {
            Some(known) => known.map(Some).map_err(unavailable),
            None => {
                let first = self.first_coordinator(request.group(), request.may_create_group());
                Box::pin(first).await
            }
        }
    }

    /// Locates the coordinator when the local catalog lacks `__groups`, and creates the topic if `may_create`.
    async fn first_coordinator(
        &self,
        group: &str,
        may_create: bool,
    ) -> Result<Option<CoordinatorLocation>, GroupError> {
        self.topics.refresh().await.map_err(FetchError::from)?;
        if let Some(known) = self.regular_coordinator(group) {
            return known.map(Some).map_err(unavailable);
        }
        if !may_create {
            return Ok(None);
        }
        let created = timeout(CREATE_TIMEOUT, self.create_groups_topic()).await;
        let why = match created {
            Ok(Ok(())) => Outage::CoordinatorUnknown,
            Ok(Err(error)) => error.into(),
            Err(_) => Outage::NoMajority,
        };
        let known = self.regular_coordinator(group);
        let known = known.unwrap_or(Err(RpcError::Unavailable(why)));
        known.map(Some).map_err(unavailable)
    }

    fn fallback_location(&self, node: NodeId) -> CoordinatorLocation {
        let index = FALLBACK_PARTITION;
        let epoch = LeaderEpoch(0);
        CoordinatorLocation {
            node,
            partition: PartitionEpoch { index, epoch },
            revision: 0,
        }
    }

    fn regular_coordinator(&self, group: &str) -> Option<Result<CoordinatorLocation, RpcError>> {
        let catalog = self.node.cluster.catalog();
        let location = GROUPS.locate(&catalog, group.as_bytes());
        GROUPS
            .exists_in(&catalog)
            .then(|| location.ok_or_else(no_leader))
    }

    async fn call_remote_coordinator(
        &self,
        location: CoordinatorLocation,
        request: GroupRequest,
        order: RequestOrder,
    ) -> Result<Result<GroupResponse, GroupError>, RpcError> {
        let node = location.node;
        let coordinator = location.partition;
        let max_wait =
            request.wait() + COORDINATOR_TIMEOUT.min(self.remote.request_timeout(node) * 2);
        let request = match self.remote.user_for(node) {
            user if self.remote.supports(node, VERSION_OF_REQUEST_ORDER) => Request::OrderedGroup {
                user,
                order,
                coordinator,
                request,
            },
            Some(user) => Request::GroupFor {
                user,
                coordinator,
                request,
            },
            None => Request::Group {
                coordinator,
                request,
            },
        };
        match location.request(&self.remote, request, max_wait).await? {
            Response::Group(answer) => Ok(Ok(*answer)),
            Response::GroupFailed(error) => Ok(Err(error)),
            _ => Err(unexpected_response(node)),
        }
    }
}

fn unavailable(error: RpcError) -> GroupError {
    GroupError::CoordinatorUnavailable(error.into_cause())
}
