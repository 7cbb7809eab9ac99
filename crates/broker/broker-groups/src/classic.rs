//! Serves *classic* members: clients that join, sync and send heartbeats in separate requests, and fetch records
//! directly instead of through the coordinator. *Reconciling* members (KIP-848) manage their membership with heartbeats
//! alone, but commit and fetch offsets in the same way.
//!
//! The requests of these members reach the state machine almost unchanged. They never use a fallback coordinator, so
//! without the regular coordinator they can neither join nor commit.

mod holds;
mod offsets;
mod reconcile;
mod staged;

use std::time::Duration;

use broker_api::ClassicGroupError;
use broker_api::error::{GroupError, Outage};
use groups::consumer_protocol::{
    TopicPartitions, decode_assignment, encode_assignment, encode_subscription,
};
use groups::{
    Assignment, Description, Error, GroupName, GroupReply, InstanceId, JoinRequest, MemberFence,
    MemberSubscription, Request, Summary, SyncReply,
};
use model::PartitionId;
use sorted::SortedSet;
use tokio::time::{Instant, sleep};

use super::Groups;
use super::coordinator::Coordinator;
use super::error::stopping;
use super::member::new_name;
use crate::message::classic::{ClassicRequest, ClassicResponse};
use crate::message::{GroupRequest, GroupResponse};

/// The maximum time that a sync request waits for other members to commit the records that they hold. It is below the
/// usual session and request timeouts of clients. On timeout, the member joins again.
const HANDOVER_WAIT_MAX: Duration = Duration::from_secs(3);
const HANDOVER_CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// The assignor name that a group's description reports if the group has no classic member.
const SERVER_ASSIGNOR: &str = "sticky";

type ClassicResult = Result<ClassicResponse, ClassicGroupError>;

impl Groups {
    /// Sends a request to the group's coordinator, which may be this node.
    pub async fn call_classic(&self, request: ClassicRequest) -> ClassicResult {
        let request = GroupRequest::Classic(Box::new(request));
        match self.call_group(request).await? {
            GroupResponse::Classic(response) => match *response {
                ClassicResponse::Refused(error) => Err(error.into()),
                response => Ok(response),
            },
            _ => Err(unexpected_answer()),
        }
    }

    /// Returns the groups that this node coordinates. Fails while some of them are still being restored.
    pub async fn local_summaries(&self) -> Result<Vec<Summary>, GroupError> {
        let mut all = Vec::new();
        for coordinator in self.loaded_coordinators().await? {
            match coordinator.call_now(Request::List) {
                Some(Ok(GroupReply::List(groups))) => all.extend(groups),
                _ => return Err(stopping()),
            }
        }
        Ok(all)
    }

    /// Handles a request on this node, which is the group's coordinator.
    pub(super) async fn serve_classic(
        &self,
        coordinator: &Coordinator,
        request: ClassicRequest,
    ) -> Result<ClassicResponse, GroupError> {
        let served = match request {
            ClassicRequest::Join(join) => coordinator.join_classic(join).await,
            ClassicRequest::Sync(sync) => self.sync_classic(coordinator, sync).await,
            ClassicRequest::Heartbeat { group, fence } => {
                let alive = coordinator.ask_now(Request::Heartbeat { group, fence });
                alive.map(|_| ClassicResponse::Alive)
            }
            ClassicRequest::Reconcile(heartbeat) => self.reconcile(coordinator, heartbeat).await,
            ClassicRequest::Rematch(rematch) => coordinator.rematch(rematch).await,
            ClassicRequest::DescribeTargets(group) => coordinator.targets(&group),
            ClassicRequest::Timings(group, changes) => coordinator.timings(group, changes).await,
            ClassicRequest::Leave(leave) => coordinator.leave_classic(leave),
            ClassicRequest::Commit {
                group,
                fence,
                offsets,
            } => {
                let failures = self.commit_offsets(coordinator, &group, fence, offsets);
                failures.await.map(ClassicResponse::Failures)
            }
            ClassicRequest::FetchOffsets { group, partitions } => {
                let offsets = self.fetch_offsets(coordinator, &group, partitions);
                offsets.map(ClassicResponse::Offsets)
            }
            ClassicRequest::FetchStableOffsets { group, partitions } => {
                // Look up the unstable partitions (those with staged offsets) before the offsets, so that a transaction
                // which ends between the two lookups is not missed.
                let unstable = self.unstable_partitions(coordinator, &group);
                let offsets = self.fetch_offsets(coordinator, &group, partitions);
                offsets.map(|offsets| ClassicResponse::StableOffsets { offsets, unstable })
            }
            ClassicRequest::Stage {
                group,
                fence,
                transaction,
                offsets,
            } => {
                let failures = self.stage_offsets(coordinator, group, fence, transaction, offsets);
                failures.await.map(ClassicResponse::Failures)
            }
            ClassicRequest::DeleteOffsets { group, partitions } => {
                let failures = self.delete_offsets(coordinator, &group, partitions);
                failures.await.map(ClassicResponse::Failures)
            }
            ClassicRequest::Describe(group) => {
                let described = coordinator.description(&group);
                described.map(|group| ClassicResponse::Described(self.encoded(group)))
            }
        };

        match served {
            Ok(response) => Ok(response),
            Err(ClassicGroupError::Refused(error)) => Ok(ClassicResponse::Refused(error)),
            Err(ClassicGroupError::Failed(error)) => Err(error),
        }
    }

    async fn sync_classic(
        &self,
        coordinator: &Coordinator,
        sync: groups::SyncRequest,
    ) -> ClassicResult {
        let group = sync.group.clone();
        let fence = sync.fence.clone();
        let answer = coordinator.call(Request::Sync(sync)).await;
        let GroupReply::Synced(synced) = answer.ok_or_else(stopping)?? else {
            return Err(unexpected_answer());
        };
        if let Some(partitions) = synced.assignment.partitions() {
            coordinator
                .await_handover(group.clone(), fence.clone(), partitions)
                .await?;
        }
        let assignment = self.encoded_assignment(synced.assignment);
        if let Assignment::Opaque(bytes) = &assignment {
            let assigned = decode_assignment(bytes).unwrap_or_default();
            Box::pin(self.hold_records(coordinator, group, fence, assigned)).await?;
        }
        Ok(ClassicResponse::Synced(SyncReply {
            assignment,
            ..synced
        }))
    }

    /// Converts a description to the form that Kafka's admin clients expect. Subscriptions and assignments that the
    /// coordinator keeps as lists are encoded in Kafka's consumer protocol.
    fn encoded(&self, mut group: Description) -> Description {
        for member in &mut group.members {
            let mut topics = std::mem::take(&mut member.topics);
            if let Some(partitions) = member.assignment.partitions()
                && member.metadata.is_empty()
            {
                // A member that still reads a topic's predecessor (its logs from before a change of mode or partitions)
                // is subscribed to an internal name. Replace such names with the names that clients know.
                topics.retain(|name| !name.is_internal());
                topics.extend(self.in_chains(partitions).into_keys());
                member.metadata = encode_subscription(&topics);
                group.protocol.get_or_insert_with(|| SERVER_ASSIGNOR.into());
            }
            member.assignment = self.encoded_assignment(std::mem::take(&mut member.assignment));
        }
        group
    }

    fn encoded_assignment(&self, assignment: Assignment) -> Assignment {
        match assignment.partitions() {
            Some(partitions) => Assignment::Opaque(encode_assignment(&self.in_chains(partitions))),
            None => assignment,
        }
    }

    /// Groups sorted partitions by topic name. The partitions of a predecessor are listed under the name of the current
    /// topic.
    fn in_chains(&self, partitions: &[PartitionId]) -> TopicPartitions {
        let mut all = TopicPartitions::new();
        for share in partitions.chunk_by(|a, b| a.topic == b.topic) {
            if let Some(topic) = share.first().and_then(|it| self.topics.by_id(it.topic)) {
                let indexes: &mut SortedSet<_> = all.entry(topic.name.clone()).or_default();
                indexes.extend(share.iter().map(|it| it.index));
            }
        }
        all
    }
}

impl Coordinator {
    async fn join_classic(&self, join: JoinRequest) -> ClassicResult {
        new_name::<GroupName>(join.group.as_str())?;
        if let Some(instance) = &join.instance {
            new_name::<InstanceId>(instance.as_str())?;
        }
        if matches!(join.subscription, MemberSubscription::ByServer { .. }) {
            return Err(Error::InconsistentProtocol.into());
        }
        let group = join.group.clone();
        let answer = self.request(Request::Join(join));
        self.slots.notify(&group);
        match answer.await.map_err(|_| stopping())?? {
            GroupReply::Joined(mut joined) => {
                // Omit the partitions from the join response. A classic member gets them in its sync response.
                joined.partitions = None;
                Ok(ClassicResponse::Joined(joined))
            }
            _ => Err(unexpected_answer()),
        }
    }

    fn leave_classic(&self, leave: groups::LeaveRequest) -> ClassicResult {
        let group = leave.group.clone();
        let GroupReply::Left(results) = self.ask_now(Request::Leave(leave))? else {
            return Err(unexpected_answer());
        };
        self.slots.notify(&group);
        let errors = results.into_iter().map(|(_, result)| result.err());
        Ok(ClassicResponse::Left(errors.collect()))
    }

    /// Waits until the members that read through the coordinator have committed the records that they received from
    /// `partitions`. The classic member fetches the group's commits next, so it would otherwise get those records
    /// again.
    async fn await_handover(
        &self,
        group: GroupName,
        fence: MemberFence,
        partitions: &[PartitionId],
    ) -> Result<(), ClassicGroupError> {
        let until = Instant::now() + HANDOVER_WAIT_MAX;
        let reader = fence.member.as_str().parse().map_err(Error::InvalidName)?;
        while !self.hand_over(&group, partitions, &reader) {
            if Instant::now() >= until {
                return Err(Error::RebalanceInProgress.into());
            }
            sleep(HANDOVER_CHECK_INTERVAL).await;
            let group = group.clone();
            let fence = fence.clone();
            self.ask_now(Request::Heartbeat { group, fence })?;
        }
        Ok(())
    }

    pub(super) fn description(&self, group: &GroupName) -> Result<Description, ClassicGroupError> {
        match self.ask_now(Request::Describe(group.clone()))? {
            GroupReply::Description(description) => Ok(description),
            _ => Err(unexpected_answer()),
        }
    }

    pub(super) fn ask_now(&self, request: Request) -> Result<GroupReply, ClassicGroupError> {
        Ok(self.call_now(request).ok_or_else(stopping)??)
    }
}

pub const fn unexpected_answer() -> ClassicGroupError {
    let why = Outage::UnexpectedGroupResponse;
    ClassicGroupError::Failed(GroupError::CoordinatorUnavailable(why))
}
