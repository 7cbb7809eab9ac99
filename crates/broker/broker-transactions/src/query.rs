//! Describes transactions, and the producers of partitions.

use std::sync::Arc;

use broker_api::error::{FetchError, Outage, TransactionError};
use broker_api::{ActiveProducer, TransactionDescription, TransactionList};
use broker_partitions::topic::Topic;
use broker_remote::unexpected_response;
use model::{NodeId, PartitionIndex};
use sorted::{Order as _, SortedMap, SortedSet};
use tasks::join_all;
use transactions::{Description, ParticipantTarget, TransactionalId, TransactionalIdState};

use crate::route::{failed, unavailable};
use crate::{TRANSACTIONS, Transactions, rpc};

/// The size at which one node ends its list of transactions. Each transaction and each of its participants counts as
/// one.
const LISTED_MAX: usize = 50_000;

impl Transactions {
    /// Returns `None` for an unknown id.
    pub async fn describe(
        &self,
        id: &TransactionalId,
    ) -> Result<Option<TransactionDescription>, TransactionError> {
        let Some(index) = self.index_of(id).await? else {
            return Ok(None);
        };
        let location = self.locate(index)?;
        if location.node == self.node.id() {
            return self.describe_locally(index, id).await;
        }
        let coordinator = location.partition;
        let id = id.clone();
        let request = rpc::Request::Describe { coordinator, id };
        match self.request(location, request).await? {
            rpc::Response::Described(described) => described,
            _ => Err(failed(unexpected_response(location.node))),
        }
    }

    /// Passes each id that this node coordinates to `visit`. Fails while a coordinator is loading.
    pub async fn visit_local_ids(
        &self,
        mut visit: impl FnMut(&TransactionalId, &TransactionalIdState),
    ) -> Result<(), TransactionError> {
        for index in self.coordinators.led_partitions() {
            let coordinator = self.local_coordinator(index).await?;
            coordinator.query(|it| it.states().for_each(|(id, state)| visit(id, state)));
        }
        Ok(())
    }

    /// Returns the unfinished transactions of all coordinators.
    pub async fn unfinished(&self) -> TransactionList {
        let catalog = self.node.catalog();
        let leaders =
            SortedSet::from_iter(TRANSACTIONS.states(&catalog).iter().map(|it| it.leader));
        let lists = leaders
            .iter()
            .map(|node| self.unfinished_on(*node, catalog.revision()));
        let mut all = TransactionList::default();
        for list in join_all(lists).await {
            all.is_incomplete |= list.as_ref().is_none_or(|it| it.is_incomplete);
            all.transactions
                .extend(list.into_iter().flat_map(|it| it.transactions));
        }
        all.transactions
            .order_by(|a, b| (a.started, &a.id).cmp(&(b.started, &b.id)));
        all
    }

    /// Returns the unfinished transactions of this node's running coordinators.
    pub fn local_unfinished(&self) -> TransactionList {
        let mut list = TransactionList::default();
        let mut room = LISTED_MAX;
        for index in self.coordinators.led_partitions() {
            let Some(coordinator) = self.coordinators.get(index) else {
                list.is_incomplete = true;
                continue;
            };
            for found in coordinator.query(|it| Vec::from_iter(it.unfinished())) {
                list.is_incomplete |= room == 0;
                if room > 0 {
                    room = room.saturating_sub(1 + found.participants.len());
                    list.transactions.push(self.described(found));
                }
            }
        }
        list
    }

    /// Returns the recent producers of each partition.
    pub async fn producers(
        &self,
        topic: &Arc<Topic>,
        partitions: Vec<PartitionIndex>,
    ) -> SortedMap<PartitionIndex, Result<Vec<ActiveProducer>, FetchError>> {
        let (local, remote): (Vec<_>, Vec<_>) =
            partitions.into_iter().partition(|it| topic.is_local(*it));
        let local = local_producers(topic, local).into_iter();
        let mut all = SortedMap::from_iter(local.map(|(index, it)| (index, Ok(it))));

        let request = |partitions| rpc::Request::Producers {
            topic: topic.id,
            partitions,
        };
        let read = |response| match response {
            rpc::Response::Producers(found) => Some(found),
            _ => None,
        };
        for (asked, result) in self
            .remote
            .request_leaders(topic.id, remote, None, request, read)
            .await
        {
            match result.map_err(FetchError::from) {
                Ok(found) => all.extend(found.into_iter().map(|(index, it)| (index, Ok(it)))),
                Err(error) => {
                    all.extend(asked.into_iter().map(|index| (index, Err(error.clone()))));
                }
            }
        }

        all
    }

    pub(crate) async fn describe_locally(
        &self,
        index: PartitionIndex,
        id: &TransactionalId,
    ) -> Result<Option<TransactionDescription>, TransactionError> {
        let coordinator = self.local_coordinator(index).await?;
        let found = coordinator.query(|it| it.describe(id));
        if found.is_none() && !coordinator.log.is_confirmed().await {
            return Err(unavailable(Outage::EpochUnconfirmed));
        }
        Ok(found.map(|it| self.described(it)))
    }

    async fn unfinished_on(&self, node: Option<NodeId>, revision: u64) -> Option<TransactionList> {
        let node = node?;
        if node == self.node.id() {
            return Some(self.local_unfinished());
        }
        let limit = broker_remote::CALL_TIMEOUT + self.node.cluster.failure_grace();
        let request = rpc::Request::Unfinished;
        match self.remote.request(node, revision, request, limit).await {
            Ok(rpc::Response::Unfinished(list)) => Some(list),
            _ => None,
        }
    }

    fn described(&self, found: Description) -> TransactionDescription {
        let state = found.state;
        let mut partitions = Vec::new();
        let mut groups = Vec::new();
        for participant in found.participants {
            match participant.target {
                ParticipantTarget::Log(log) => {
                    let topic = self.topics.by_id(log.topic);
                    partitions.extend(topic.map(|it| (it.name.clone(), log.index)));
                }
                ParticipantTarget::Group(name) => groups.push(name.to_string()),
            }
        }
        TransactionDescription {
            id: found.id,
            producer: state.producer,
            phase: state.phase,
            timeout: state.timeout,
            started: state.phase.is_unfinished().then_some(state.started),
            partitions: Vec::from_iter(SortedSet::from_iter(partitions)),
            groups,
        }
    }
}

pub(crate) fn local_producers(
    topic: &Topic,
    partitions: Vec<PartitionIndex>,
) -> Vec<(PartitionIndex, Vec<ActiveProducer>)> {
    let of_partition = |index| {
        let producers = topic.replica(index).map(|it| it.active_producers());
        (index, producers.unwrap_or_default())
    };
    partitions.into_iter().map(of_partition).collect()
}
