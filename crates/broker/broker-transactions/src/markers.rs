//! Sends the outcome of a transaction to its participants, retrying until all have it. Also writes the markers that
//! this node receives.
//!
//! A marker is valid only for the leader epoch that it names. Each attempt reads those epochs from a catalog revision
//! in which this node is still the coordinator. So a deposed coordinator cannot address a leader epoch that began after
//! it was deposed, in which its marker might end a later transaction.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use broker_api::error::PublishError;
use broker_groups::message::staged::TransactionRequest;
use broker_partitions::node::until_catalog_change;
use broker_remote::PartitionEpoch;
use catalog::Catalog;
use futures_util::StreamExt as _;
use futures_util::future::join;
use futures_util::stream::FuturesUnordered;
use model::{NodeId, PartitionId, ProducerId, TopicId};
use sorted::SortedMap;
use tasks::Backoff;
use tasks::join_all;
use tokio::sync::mpsc;
use tokio::time::timeout;
use transactions::{Decision, Input, Participant, ParticipantTarget};
use wire::transaction::{Outcome, Serial, Transaction};

use crate::coordinator::Coordinator;
use crate::{TRANSACTIONS, Transactions, rpc};

const RETRIES: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(500));
/// The time that a leader waits for a marker to be replicated. After a timeout, the coordinator's retry waits for the
/// marker that was already appended, instead of appending another.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(3);

/// The markers of one transaction for the logs of one leader.
#[derive(Debug, Clone)]
pub struct Markers {
    pub(crate) coordinator: PartitionEpoch,
    pub(crate) serial: Serial,
    pub(crate) outcome: Outcome,
    pub(crate) logs: Vec<MarkedLog>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct MarkedLog {
    pub(crate) topic: TopicId,
    pub(crate) partition: PartitionEpoch,
    pub(crate) producer: ProducerId,
}

impl Transactions {
    pub(crate) async fn send_markers(
        &self,
        coordinator: &Coordinator,
        mut decisions: mpsc::UnboundedReceiver<Decision>,
    ) {
        let mut sending = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                Some(id) = sending.next() => coordinator.feed(Input::Marked(id)),
                decision = decisions.recv() => match decision {
                    Some(decision) => sending.push(self.deliver(coordinator.partition(), decision)),
                    None => return,
                },
            }
        }
    }

    async fn deliver(
        &self,
        coordinator: PartitionEpoch,
        mut decision: Decision,
    ) -> transactions::TransactionalId {
        let mut logs = Vec::new();
        let mut groups = Vec::new();
        for Participant { target, producer } in std::mem::take(&mut decision.participants) {
            match target {
                ParticipantTarget::Log(log) => logs.push((log, producer)),
                ParticipantTarget::Group(name) => {
                    groups.push(self.mark_group(name, producer, &decision));
                }
            }
        }
        let logs = self.mark_logs(coordinator, logs, &decision);
        join(logs, join_all(groups)).await;
        match decision.outcome {
            Outcome::Commit => self.node.counts.transactions.committed.add(1),
            Outcome::Abort => self.node.counts.transactions.aborted.add(1),
        }
        decision.id
    }

    async fn mark_group(&self, name: Arc<str>, producer: ProducerId, decision: &Decision) {
        // A group with an invalid name cannot exist, so it has no pending offsets and needs no marker.
        let Ok(group) = name.parse() else { return };
        let serial = decision.serial;
        let request =
            TransactionRequest::End(Transaction { producer, serial }, group, decision.outcome);
        let mut backoff = RETRIES;
        while let Err(error) = self.groups.call_for_transaction(request.clone()).await {
            tracing::debug!(%error, group = %name, "could not end a transaction in a group; retrying");
            self.back_off(&mut backoff).await;
        }
    }

    async fn mark_logs(
        &self,
        coordinator: PartitionEpoch,
        mut logs: Vec<(PartitionId, ProducerId)>,
        decision: &Decision,
    ) {
        let mut backoff = RETRIES;
        while !logs.is_empty() {
            let catalog = self.node.catalog();
            let own = TRANSACTIONS.locate_partition(&catalog, coordinator.index);
            if !own.is_some_and(|it| it.partition == coordinator && it.node == self.node.id()) {
                return pending().await;
            }

            let calls = by_leader(&catalog, &mut logs)
                .into_iter()
                .map(|(node, logs)| {
                    let markers = Markers {
                        coordinator,
                        serial: decision.serial,
                        outcome: decision.outcome,
                        logs,
                    };
                    self.unmarked_at(node, catalog.revision(), markers)
                });
            let unmarked = join_all(calls).await.into_iter().flatten();
            logs.extend(unmarked.map(|it| (it.id(), it.producer)));

            if logs.iter().any(|(id, _)| catalog.partition(*id).is_none())
                && let Ok(fresh) = self.node.cluster.fresh().await
            {
                // A partition that is also missing from the up-to-date catalog was deleted, and needs no marker.
                logs.retain(|(id, _)| fresh.partition(*id).is_some());
            }

            if !logs.is_empty() {
                self.back_off(&mut backoff).await;
            }
        }
    }

    /// Sends markers to the leader of their logs, and returns the logs whose marker may still be missing.
    async fn unmarked_at(&self, node: NodeId, revision: u64, markers: Markers) -> Vec<MarkedLog> {
        let mut logs = markers.logs.clone();
        let marked = if node == self.node.id() {
            self.write_markers(&markers).await
        } else {
            let limit = self.remote.request_timeout(node);
            let call = self
                .remote
                .request(node, revision, rpc::Request::Mark(markers), limit);
            tokio::select! {
                biased;
                response = call => match response {
                    Ok(rpc::Response::Marked(marked)) => marked,
                    _ => Vec::new(),
                },
                () = self.until_moved(&logs) => Vec::new(),
            }
        };
        let mut marked = marked.into_iter();
        logs.retain(|_| marked.next() != Some(true));
        logs
    }

    /// Waits until one of the logs has another leader epoch. The old leader may never respond.
    async fn until_moved(&self, logs: &[MarkedLog]) {
        let has_moved = |catalog: &Arc<Catalog>| {
            let epoch = |log: &MarkedLog| Some(catalog.partition(log.id())?.leader_epoch);
            logs.iter()
                .any(|log| epoch(log) != Some(log.partition.epoch))
        };
        let _ = self.node.cluster.changes().wait_for(has_moved).await;
    }

    /// Writes the markers, and returns for each log whether it now has its marker.
    pub(crate) async fn write_markers(&self, markers: &Markers) -> Vec<bool> {
        // If the local catalog does not have the sender's epoch yet, refresh it. The markers are still refused below,
        // and the sender retries. Accepting them with a stale catalog could send the next admission to the deposed
        // coordinator, which still considers this transaction open.
        let known = TRANSACTIONS
            .state(&self.node.catalog(), markers.coordinator.index)
            .map(|it| it.leader_epoch);
        if known < Some(markers.coordinator.epoch) {
            self.remote.refresh().await;
        }
        // Accept markers only from the current coordinator. A deposed coordinator's marker may belong to an earlier
        // transaction, and must not end the one that is open now. The log normally detects that by the serial, but it
        // forgets the open transaction's serial in a restart.
        if known != Some(markers.coordinator.epoch) {
            return Vec::new();
        }
        let writes = markers.logs.iter().map(|log| async {
            let written = timeout(COMMIT_TIMEOUT, self.write_marker(*log, markers)).await;
            written.is_ok_and(|it| it.is_some())
        });
        join_all(writes).await
    }

    async fn write_marker(&self, log: MarkedLog, markers: &Markers) -> Option<()> {
        let topic = self.topics.by_id(log.topic)?;
        let epoch = log.partition.epoch;
        let replica = topic.led(log.partition.index)?;
        self.node.registration.check().ok()?;
        self.topics.note_transactions(&replica).await.ok()?;
        let store = &*self.node.store;
        match replica.mark(store, epoch, log.producer, markers.serial, markers.outcome) {
            Ok(Some(outcome)) => outcome.await.ok()?.ok().map(drop),
            Ok(None) => Some(()),
            // The log was closed by a change of the topic, and has no batches of the transaction, so it gets no marker.
            // Committing a marker would have proved that this node is still the leader, and so has missed no batches.
            // Ask the catalog to confirm the leadership instead.
            Err(PublishError::Superseded) => self
                .node
                .is_epoch_now(replica.id, epoch)
                .await
                .then_some(()),
            Err(error) => {
                tracing::debug!(partition = %replica.id, %error, "could not write a transaction's marker");
                None
            }
        }
    }

    async fn back_off(&self, backoff: &mut Backoff) {
        let delay = backoff.next_delay();
        Box::pin(until_catalog_change(&*self.node.cluster, delay)).await;
    }
}

impl MarkedLog {
    const fn id(&self) -> PartitionId {
        PartitionId {
            topic: self.topic,
            index: self.partition.index,
        }
    }
}

/// Removes the logs that have a leader from `logs`, and returns them grouped by leader.
fn by_leader(
    catalog: &Catalog,
    logs: &mut Vec<(PartitionId, ProducerId)>,
) -> SortedMap<NodeId, Vec<MarkedLog>> {
    let mut leaders = SortedMap::<_, Vec<_>>::new();
    logs.retain(|&(id, producer)| {
        let led = catalog
            .partition(id)
            .and_then(|it| Some((it.leader?, it.leader_epoch)));
        if let Some((node, epoch)) = led {
            let topic = id.topic;
            let index = id.index;
            let partition = PartitionEpoch { index, epoch };
            leaders.entry(node).or_default().push(MarkedLog {
                topic,
                partition,
                producer,
            });
        }
        led.is_none()
    });
    leaders
}
