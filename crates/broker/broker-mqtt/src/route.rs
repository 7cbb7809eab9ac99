//! Routes a request to the coordinator of its session.

use std::time::Duration;

use broker_api::error::{Outage, TopicError};
use broker_coordinator::{FailoverDeadline, LOCAL_PARTITION, NoCoordinatorReason};
use broker_remote::version::VERSION_OF_MQTT;
use broker_remote::{PartitionEpoch, unexpected_response};
use futures_util::future::BoxFuture;
use model::PartitionIndex;
use mqtt::coordinator::{COORDINATORS, Reply, Request};
use mqtt::presence::ConnectionInfo;
use mqtt::{ClientId, ConnectionId};
use seglog::Health;
use tokio::time::timeout;

use crate::{Mqtt, SESSIONS, rpc};

/// The maximum time that a client's request waits for a leader, either of the session's log or of the request's topic.
pub(crate) const FAILOVER_TIMEOUT: Duration = Duration::from_secs(30);
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(100);
const LOAD_TIMEOUT: Duration = Duration::from_secs(4);
const CREATE_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for a coordinator's reply. A reply waits for the coordinator's write, which can block on a failed
/// replica that cannot be removed from the in-sync set.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the partition of `__hark_mqtt` that stores a client's session.
pub(crate) fn partition_of(client: &str) -> PartitionIndex {
    wire::partition_for_key(client.as_bytes(), COORDINATORS)
}

/// Returns the indexes of all logs that may have sessions: those of the cluster, then the local one.
pub(crate) fn all_logs() -> impl Iterator<Item = PartitionIndex> {
    (0..COORDINATORS)
        .map(PartitionIndex)
        .chain([LOCAL_PARTITION])
}

/// Returns the request that deletes a session. The request has no effect if a later connection has taken over the
/// session.
pub(crate) fn deletion(client: &ClientId, connection: ConnectionId) -> Request {
    Request::Delete {
        client: client.clone(),
        connection: Some(connection),
    }
}

impl Mqtt {
    pub(crate) fn has_log(&self, index: PartitionIndex) -> bool {
        match index {
            LOCAL_PARTITION => self.coordinators.has_local_log(),
            _ => SESSIONS.exists_in(&self.node.catalog()),
        }
    }

    /// Creates a coordinator's log unless it exists. After that, the cluster cannot be rolled back to a release without
    /// MQTT.
    pub(crate) async fn prepare(&self, index: PartitionIndex) -> Result<(), Outage> {
        let node = &*self.node;
        let remote = &self.remote;
        if self.has_log(index) {
            return Ok(());
        }
        let create = Box::pin(async {
            if index == LOCAL_PARTITION {
                return SESSIONS
                    .ensure_local_log(node, remote, VERSION_OF_MQTT)
                    .await;
            }
            let _creating = self.creating.lock().await;
            SESSIONS
                .ensure(node, remote, &self.topics, VERSION_OF_MQTT)
                .await
        });
        Ok(timeout(CREATE_TIMEOUT, create)
            .await
            .map_err(|_| Outage::NoMajority)??)
    }

    /// Sends a request to a session's coordinator, and retries while the coordinator fails over. Gives up at once if
    /// waiting cannot help.
    pub(crate) fn call(
        &self,
        index: PartitionIndex,
        request: Request,
    ) -> BoxFuture<'_, Result<Reply, Outage>> {
        Box::pin(async move {
            let failover = FailoverDeadline::lasting(FAILOVER_TIMEOUT);
            loop {
                let replied = self.call_once(index, request.clone()).await;
                if replied.is_ok() || !self.wait_to_retry(index, failover).await {
                    return replied;
                }
            }
        })
    }

    /// Waits before the retry of a failed request. Returns false at once if waiting cannot help: this node is cut off
    /// from the majority, or it has the only replica of the log and its disk is full.
    pub(crate) async fn wait_to_retry(
        &self,
        index: PartitionIndex,
        failover: FailoverDeadline,
    ) -> bool {
        let is_local = index == LOCAL_PARTITION;
        let is_alone = is_local || self.node.catalog().hubs().count() == 1;
        (is_local || self.node.cluster.has_majority())
            && !(is_alone && self.node.store.health() == Health::Full)
            && failover.wait(&self.node).await
    }

    /// Returns the leader epoch of a cluster coordinator's partition, if the partition has a leader.
    pub(crate) fn epoch_of(&self, index: PartitionIndex) -> Option<PartitionEpoch> {
        let location = SESSIONS.locate_partition(&self.node.catalog(), index);
        location.map(|it| it.partition)
    }

    pub(crate) fn call_once(
        &self,
        index: PartitionIndex,
        request: Request,
    ) -> BoxFuture<'_, Result<Reply, Outage>> {
        Box::pin(async move {
            let info = self.info_for(&request);
            if index == LOCAL_PARTITION {
                return self.serve(index, request, info.unwrap_or_default()).await;
            }

            let at = SESSIONS
                .locate_partition(&self.node.catalog(), index)
                .ok_or(Outage::NoLeader)?;
            if at.node == self.node.id() {
                return self.serve(index, request, info.unwrap_or_default()).await;
            }

            let coordinator = at.partition;
            let request = request.encode().into();
            let request = match info.filter(|_| self.knows_connection_info(at.node)) {
                Some(info) => rpc::Request::Annotated {
                    coordinator,
                    request,
                    info: info.encode().into(),
                },
                None => rpc::Request::Coordinator {
                    coordinator,
                    request,
                },
            };

            let limit = self.remote.request_timeout(at.node) + REPLY_TIMEOUT;
            let invalid = || unexpected_response(at.node).into_cause();
            match at.request(&self.remote, request, limit).await {
                Ok(rpc::Response::Replied(reply)) => Reply::decode(&reply).map_err(|_| invalid()),
                Ok(_) => Err(invalid()),
                Err(error) => Err(error.into_cause()),
            }
        })
    }

    /// Handles a request on this node, which is the coordinator.
    pub(crate) async fn serve(
        &self,
        index: PartitionIndex,
        request: Request,
        info: ConnectionInfo,
    ) -> Result<Reply, Outage> {
        if index != LOCAL_PARTITION {
            self.node.registration.check().map_err(TopicError::from)?;
        }
        // Report a full disk as the cause. A coordinator stops at a failed write, so a full disk makes it restart in a
        // loop.
        let not_running = || match self.node.store.health() {
            Health::Full => TopicError::Full.into(),
            _ => Outage::NoLeader,
        };
        let found = self
            .coordinators
            .wait_for(index, LOAD_TIMEOUT, &|| None)
            .await;
        let coordinator = found.map_err(|absence| match absence {
            NoCoordinatorReason::Stopping => Outage::Stopping,
            NoCoordinatorReason::Blocked(why) => why,
            NoCoordinatorReason::NotLeader | NoCoordinatorReason::StillLoading => not_running(),
        })?;
        let replied = timeout(REPLY_TIMEOUT, coordinator.call(request, info)).await;
        replied
            .map_err(|_| Outage::FollowersSilent)?
            .map_err(|_| not_running())
    }
}
