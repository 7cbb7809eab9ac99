//! Routes requests from any node to the coordinator of their transactional id.

use std::sync::Arc;
use std::time::Duration;

use broker_api::error::{Outage, TopicError, TransactionError};
use broker_coordinator::{CoordinatorLocation, FailoverDeadline, NoCoordinatorReason};
use broker_remote::version::VERSION_OF_TRANSACTIONS;
use broker_remote::{RpcError, unexpected_response};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use model::{NodeId, PartitionIndex};
use seglog::Health;
use tokio::time::timeout;
use transactions::{Error, Reply, Request, TransactionalId};

use crate::coordinator::Coordinator;
use crate::{TRANSACTIONS, Transactions, rpc};

/// The time for which a request is retried while its coordinator fails over.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(5);
const LOAD_TIMEOUT: Duration = Duration::from_secs(4);
const CREATE_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for a coordinator's reply. The coordinator's write may be waiting for a replica that cannot be dropped
/// from the in-sync set.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

impl Transactions {
    /// Returns the node to which a client should send the requests of an id. Before the cluster's first transaction,
    /// returns this node.
    pub fn coordinator_node(&self, id: &TransactionalId) -> Result<NodeId, TransactionError> {
        let catalog = self.node.catalog();
        // An edge node names itself as the coordinator and forwards the requests, because its clients know no other
        // node.
        if !TRANSACTIONS.exists_in(&catalog) || self.node.cluster.is_edge() {
            return Ok(self.node.id());
        }
        let key = id.as_str().as_bytes();
        TRANSACTIONS
            .guess_coordinator(&self.node, key)
            .or_else(|| Some(TRANSACTIONS.locate(&catalog, key)?.node))
            .ok_or(unavailable(Outage::NoLeader))
    }

    /// Returns true if this node is cut off from the majority, so that the id may have a coordinator that this node
    /// cannot discover.
    pub fn is_cut_off_from(&self, id: &str) -> bool {
        TRANSACTIONS.is_cut_off(&self.node, id.as_bytes())
    }

    /// Creates `__transactions` unless it exists, and returns true if it was missing. Afterwards the cluster can no
    /// longer be rolled back to an earlier release.
    pub async fn prepare(&self) -> Result<bool, TransactionError> {
        if TRANSACTIONS.exists_in(&self.node.catalog()) {
            return Ok(false);
        }
        let create = TRANSACTIONS.ensure(
            &self.node,
            &self.remote,
            &self.topics,
            VERSION_OF_TRANSACTIONS,
        );
        let created = timeout(CREATE_TIMEOUT, Box::pin(create)).await;
        created
            .map_err(|_| unavailable(Outage::NoMajority))?
            .map_err(|error| {
                tracing::warn!(%error, "transactions cannot begin yet");
                unavailable(error.into())
            })?;
        Ok(true)
    }

    /// Sends a request to the coordinator of its id, which may be this node.
    pub fn call(&self, request: Request) -> BoxFuture<'_, Result<Reply, TransactionError>> {
        Box::pin(async move {
            let id = request.id().ok_or(Error::UnknownProducer)?;
            let index = self.index_of(id).await?.ok_or(Error::UnknownProducer)?;
            self.call_at(index, &request).await
        })
    }

    /// Returns the partition of `__transactions` that coordinates an id, or `None` if that topic does not exist yet.
    pub(crate) async fn index_of(
        &self,
        id: &TransactionalId,
    ) -> Result<Option<PartitionIndex>, TransactionError> {
        let index = || TRANSACTIONS.partition_of(&self.node.catalog(), id.as_str().as_bytes());
        if index().is_none() {
            self.topics
                .refresh()
                .await
                .map_err(|it| unavailable(it.into()))?;
        }
        Ok(index())
    }

    pub(crate) async fn call_at(
        &self,
        index: PartitionIndex,
        request: &Request,
    ) -> Result<Reply, TransactionError> {
        let failover = FailoverDeadline::lasting(FAILOVER_TIMEOUT);
        loop {
            let replied = match self.locate(index) {
                Ok(it) if it.node == self.node.id() => self.serve(index, request.clone()).await,
                Ok(it) => Box::pin(self.call_remote(it, request.clone())).await,
                Err(error) => Err(error),
            };
            let is_unavailable =
                matches!(replied, Err(TransactionError::CoordinatorUnavailable(_)));
            let may_retry = is_unavailable && request.may_be_delayed();
            if !may_retry || !failover.wait(&self.node).await {
                return replied;
            }
        }
    }

    pub(crate) fn locate(
        &self,
        index: PartitionIndex,
    ) -> Result<CoordinatorLocation, TransactionError> {
        let location = TRANSACTIONS.locate_partition(&self.node.catalog(), index);
        location.ok_or(unavailable(Outage::NoLeader))
    }

    /// Handles a request that another node has forwarded. Its client may have abandoned it, and connected to this node.
    pub(crate) async fn serve_forwarded(
        &self,
        index: PartitionIndex,
        request: Request,
    ) -> Result<Reply, TransactionError> {
        let would_wait = || self.local_coordinator(index).now_or_never().is_none();
        if !request.may_be_delayed() && would_wait() {
            return Err(unavailable(self.why_not_running()));
        }
        self.serve(index, request).await
    }

    /// Handles a request on this node, which is the coordinator.
    pub(crate) async fn serve(
        &self,
        index: PartitionIndex,
        request: Request,
    ) -> Result<Reply, TransactionError> {
        let coordinator = self.local_coordinator(index).await?;
        let replied = timeout(REPLY_TIMEOUT, coordinator.call(request, &self.pauses)).await;
        let replied = replied.map_err(|_| unavailable(Outage::FollowersSilent))?;
        let replied = replied.ok_or_else(|| unavailable(self.why_not_running()))?;
        // These errors are fatal for clients, so confirm leadership before returning one. A deposed coordinator has
        // stale state, and could refuse a request that is valid at the new coordinator.
        let is_final = matches!(
            replied,
            Err(Error::Fenced | Error::UnknownProducer | Error::InvalidState | Error::NotOpen)
        );
        if is_final && !Box::pin(coordinator.log.is_confirmed()).await {
            return Err(unavailable(Outage::EpochUnconfirmed));
        }
        Ok(replied?)
    }

    pub(crate) async fn local_coordinator(
        &self,
        index: PartitionIndex,
    ) -> Result<Arc<Coordinator>, TransactionError> {
        self.node
            .registration
            .check()
            .map_err(|it| unavailable(TopicError::from(it).into()))?;
        let found = self
            .coordinators
            .wait_for(index, LOAD_TIMEOUT, &|| None)
            .await;
        found.map_err(|absence| {
            unavailable(match absence {
                NoCoordinatorReason::Stopping => Outage::Stopping,
                NoCoordinatorReason::NotLeader => Outage::TransactionsLoading,
                NoCoordinatorReason::StillLoading => self.why_not_running(),
                NoCoordinatorReason::Blocked(why) => why,
            })
        })
    }

    /// Returns the reason why a coordinator is not running. On a full disk, a coordinator keeps failing its writes and
    /// reloading, so the full disk is reported instead of the loading.
    fn why_not_running(&self) -> Outage {
        match self.node.store.health() {
            Health::Full => TopicError::Full.into(),
            _ => Outage::TransactionsLoading,
        }
    }

    async fn call_remote(
        &self,
        location: CoordinatorLocation,
        request: Request,
    ) -> Result<Reply, TransactionError> {
        let coordinator = location.partition;
        let request = match self.remote.user_for(location.node) {
            Some(user) => rpc::Request::CoordinatorFor {
                user,
                coordinator,
                request,
            },
            None => rpc::Request::Coordinator {
                coordinator,
                request,
            },
        };
        match self.request(location, request).await? {
            rpc::Response::Replied(reply) => reply,
            _ => Err(failed(unexpected_response(location.node))),
        }
    }

    pub(crate) async fn request(
        &self,
        to: CoordinatorLocation,
        request: rpc::Request,
    ) -> Result<rpc::Response, TransactionError> {
        let limit = self.remote.request_timeout(to.node) + transactions::limits::HOLD_MAX;
        to.request(&self.remote, request, limit)
            .await
            .map_err(failed)
    }
}

pub(crate) const fn unavailable(why: Outage) -> TransactionError {
    TransactionError::CoordinatorUnavailable(why)
}

pub(crate) fn failed(error: RpcError) -> TransactionError {
    unavailable(error.into_cause())
}
