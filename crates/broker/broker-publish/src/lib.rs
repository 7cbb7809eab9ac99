//! Publishes records and batches.
//!
//! ```text
//! records ─► check ─► batches ─► accept ─► local replica ──────► outcome ─► receipts
//!                  └► merge ───┘        └► forward to its leader ─┘
//! ```
//!
//! `switching` closes a topic that has a successor, and `adoption` resolves provisional topics. A drained node forwards
//! publishes for gossip topics to another node (`gossiped.rs`). `conditional` publishes only if a key is unchanged.
//!
//! # Message ids
//! `batches.rs` gives a record with an id a marked batch of its own. Every replica notes such batches in
//! `broker-partitions/replica/ids/table.rs`, where the leader finds repeats. `broker-topics/id_windows.rs` rebuilds
//! that table after a restart. `ids.rs` asks a topic's predecessors, and in a gossip topic `ids/origin_logs.rs` looks in all
//! origin logs.

pub mod adoption;
pub mod batches;
pub mod chain;
pub mod check;
mod commit_checks;
mod conditional;
mod confinement;
mod dating;
mod forward;
mod forwarder;
mod gossiped;
mod ids;
mod merge;
pub(crate) mod producer_ids;
mod records;
mod republish;
mod retried;
mod retries;
pub mod rpc;
pub mod sources;
mod stamp;
mod successor;
pub mod switching;
pub mod transaction;
mod upload;

use std::sync::{Arc, Weak};

use broker_access::Permit;
use broker_api::error::{Outage, PublishError, StoreFailure, TopicError, TopicRef};
use broker_api::{Acks, ExpectedTopic, Receipt};
use broker_gossip::Gossip;
use broker_partitions::node::Node;
use broker_partitions::partition::Partition;
use broker_partitions::replica::ids::marker::{is_marked, unmark};
use broker_partitions::replica::{AppendOutcome, Replica, is_deposed};
use broker_partitions::topic::Topic;
use broker_read::ReadService;
use broker_remote::RpcClient;
use broker_topics::Topics;
use model::{LeaderEpoch, PartitionId, PartitionIndex, TopicName};
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, timeout_at};
use wire::Batch;

use self::check::{AppendOptions, CheckedPublish, PublishRoute, check_flags, check_size};
use self::forward::ForwardedBatch;
use self::forwarder::{Forwarder, too_late};
use self::gossiped::{drained, is_drained};
use self::merge::MergeLanes;
use self::producer_ids::ProducerIds;
pub use self::republish::StoredRange;
use self::sources::Publishers;

#[derive(Debug)]
pub struct PublishService {
    node: Arc<Node>,
    remote: RpcClient,
    forwarder: Forwarder,
    lanes: MergeLanes,
    /// Held while an edge node's upload of lost records is compared with earlier uploads and then appended.
    upload_lock: tokio::sync::Mutex<()>,
    /// Set once this edge node has uploaded the records that its hubs have lost.
    pub has_uploaded: std::sync::OnceLock<()>,
    this: Weak<Self>,
    topics: Arc<Topics>,
    gossip: Arc<Gossip>,
    read: Arc<ReadService>,
    pub(crate) producer_ids: ProducerIds,
    pub publishers: Publishers,
}

enum AcceptedBatch<'a> {
    Local(oneshot::Receiver<AppendOutcome>),
    Remote(ForwardedBatch<'a>),
}

impl PublishService {
    pub fn new(read: Arc<ReadService>) -> Arc<Self> {
        let node = Arc::clone(&read.node);
        let remote = read.remote.clone();
        Arc::new_cyclic(|this| Self {
            this: this.clone(),
            lanes: MergeLanes::default(),
            upload_lock: tokio::sync::Mutex::default(),
            has_uploaded: std::sync::OnceLock::new(),
            producer_ids: ProducerIds::new(Arc::clone(&node.cluster), node.metadata.clone()),
            publishers: Publishers::default(),
            forwarder: Forwarder::new(remote.clone(), node.counts.clone()),
            node,
            remote,
            topics: Arc::clone(&read.topics),
            gossip: Arc::clone(&read.gossip),
            read,
        })
    }

    pub async fn append(
        &self,
        name: &TopicName,
        expected: ExpectedTopic,
        index: PartitionIndex,
        batch: Batch,
        acks: Acks,
        permit: Permit<'_>,
    ) -> Result<Option<Receipt>, PublishError> {
        check_flags(&batch, false)?;
        let batch = unmark(batch)?;

        let topic = match expected.id() {
            Some(id) if self.topics.any_by_id(id).is_none() && self.topics.is_merged(id).await => {
                let meant = PartitionId { topic: id, index };
                return Box::pin(self.append_to_merged(name, meant, batch, acks, permit)).await;
            }
            Some(id) => self.topic_with_id(name, id).await?,
            None => self.topics.topic_to_publish(name, permit).await?,
        };

        let batch = self.stamp_batch(&topic, permit, batch).await?;
        if topic.needs_leaders() && topic.partition(index).is_none() {
            // The producer may have learned of an added partition from another node.
            Box::pin(self.topics.refresh()).await?;
        }

        // Clone the batch only if a retry is possible, because writing the offset into a shared buffer forces a copy.
        let is_superseded = topic.is_closed();
        let again = (is_superseded || topic.has_copies()).then(|| batch.clone());
        let appended = if is_superseded {
            // The leaders of a superseded topic may be gone, and appending to the successor does not need them.
            Err(PublishError::Superseded)
        } else {
            self.append_in(&topic, index, batch, acks, None).await
        };

        match (appended, again) {
            (Err(PublishError::Superseded), Some(again)) => match expected {
                ExpectedTopic::Exactly(_) => Box::pin(self.find_original(&topic, index, &again))
                    .await
                    .map(Some),
                _ => Box::pin(self.append_to_successors(&topic, index, again, acks)).await,
            },
            (appended, _) => appended,
        }
    }

    /// Appends a batch to one topic. Notifies `placed` if a local replica assigns the batch's offsets.
    async fn append_in(
        &self,
        topic: &Arc<Topic>,
        index: PartitionIndex,
        batch: Batch,
        acks: Acks,
        placed: Option<&Notify>,
    ) -> Result<Option<Receipt>, PublishError> {
        check_size(topic, &batch).inspect_err(|_| self.count_refusal())?;
        loop {
            let checked = &CheckedPublish {
                placed,
                ..self.check(topic, acks).await?
            };
            return match &checked.route {
                PublishRoute::Leaders => self.append_one(checked, index, batch).await,
                PublishRoute::OwnLog { topic, .. } => {
                    Box::pin(self.append_own(checked, topic, index, batch)).await
                }
                PublishRoute::OtherNode(topic) => {
                    match Box::pin(self.append_elsewhere(topic, batch.clone(), acks)).await {
                        // No other node has accepted the batch, and this node no longer forwards publishes, so choose
                        // the route again.
                        Err(error) if is_drained(&error) => continue,
                        taken => taken.map(|receipt| (acks != Acks::None).then_some(receipt)),
                    }
                }
            };
        }
    }

    async fn append_one(
        &self,
        checked: &CheckedPublish<'_>,
        index: PartitionIndex,
        batch: Batch,
    ) -> Result<Option<Receipt>, PublishError> {
        let CheckedPublish { topic, options, .. } = *checked;
        let partition = checked.partition(index)?;
        let header = batch.header();
        partition.sequencer.wait(&header).await;
        let accepted = self.accept(topic, partition, batch, options).await?;
        partition.sequencer.pass(&header);
        if let (AcceptedBatch::Local(_), Some(placed)) = (&accepted, checked.placed) {
            placed.notify_one();
        }
        if options.acks == Acks::None {
            return Ok(None);
        }
        let outcome = self.outcome(topic, partition, accepted, options).await;
        outcome
            .map(Some)
            .map_err(|it| self.with_root_cause(it, topic))
    }

    /// Reserves memory, then passes the batch to the local replica or forwards it to the leader. An accepted batch runs
    /// to completion even if the caller is cancelled.
    async fn accept<'a>(
        &self,
        topic: &Topic,
        partition: &'a Partition,
        mut batch: Batch,
        options: AppendOptions,
    ) -> Result<AcceptedBatch<'a>, PublishError> {
        let AppendOptions { acks, until } = options;
        loop {
            if partition.led().is_none() {
                self.until_serving(topic, partition, until).await;
            }
            if partition.led().is_none() {
                break;
            }

            let _append_lock = partition.lock_appends().await;
            let Some(replica) = partition.led() else {
                continue;
            };

            // Clone the batch only if a retry is possible, because writing the offset into a shared buffer forces a
            // copy.
            let again = replica.is_replicated().then(|| batch.clone());
            match (
                self.append_local(topic, &replica, batch, acks, None).await,
                again,
            ) {
                // Leadership is moving, so retry with the next leader.
                (Err(error), Some(again)) if is_deposed(&error) && Instant::now() < until => {
                    batch = again;
                }
                (taken, _) => return taken.map(AcceptedBatch::Local),
            }
        }

        let sent = timeout_at(until, self.forward(topic, partition, batch, options)).await;
        let sent = sent.inspect_err(|_| self.count_refusal());
        sent.map_err(|_| too_late())?.map(AcceptedBatch::Remote)
    }

    /// Appends a batch under its partition's append lock. If `epoch` is given, fails in any other leader epoch.
    async fn append_local(
        &self,
        topic: &Topic,
        replica: &Arc<Replica>,
        mut batch: Batch,
        acks: Acks,
        epoch: Option<LeaderEpoch>,
    ) -> Result<oneshot::Receiver<AppendOutcome>, PublishError> {
        let is_origin = replica.is_origin_log();
        if is_origin {
            self.node.registration.check_not_replaced()?;
        } else {
            self.check_replicas(replica, acks)?;
        }
        replica.until_epoch_is_usable().await;
        // Noting a message id or a producer may wait for a write to `hark.db`. Do it first, so that the wait does not
        // hold memory that other partitions need.
        let has_id = is_marked(&batch);
        if has_id {
            self.topics.note_ids(replica).await?;
        } else if batch.header().producer.is_some() {
            self.topics.note_producer(replica, &batch).await?;
        }
        let memory = self.node.budget.reserve_local(batch.bytes().len()).await?;
        if !topic.state.key_watches.is_empty() {
            Box::pin(self.note_watched_keys(topic, &batch)).await?;
        }

        let mut _id_lock = None;
        if has_id && let Some(lock) = topic.id_lookup() {
            _id_lock = Some(lock.lock().await);
            if let Some(outcome) = Box::pin(self.find_id_elsewhere(topic, replica, &batch)).await? {
                let (reply, receiver) = oneshot::channel();
                let _ = reply.send(outcome);
                return Ok(receiver);
            }
        }

        if self.node.is_closed() {
            // Reject the batch during shutdown: the followers may disconnect before they replicate it.
            return Err(PublishError::stopping());
        }
        // Checked under the append lock, so a drain that takes the lock next sees every accepted batch.
        if is_origin && self.gossip.forwards_publishes(replica.id.topic) {
            return Err(drained());
        }
        if topic.timestamp_rules().uses_append_time {
            batch = batch.appended_at(self.node.time());
        }
        if let Some(clock) = topic.clock() {
            clock.observe_own(batch.header().max_timestamp, self.node.time());
        }

        debug_assert!(
            topic.is_closed() || {
                let first = self.topics.span(topic, replica.id.index).first();
                first <= Some(replica.next_offset())
            },
            "a log is about to assign an offset of its predecessors"
        );
        match replica.append_in_epoch(&*self.node.store, batch, acks, epoch, memory) {
            Ok(answer) => Ok(answer),
            // Not counted as a failure: this error is how a predecessor reports that it does not know the message id.
            Err(PublishError::Superseded) if has_id => Err(PublishError::Superseded),
            Err(error @ PublishError::NotAdmitted { .. }) => Err(error),
            Err(refusal) => {
                self.count_refusal();
                Err(Box::pin(self.confirm_refusal(replica, refusal)).await)
            }
        }
    }

    /// If this node has just become the leader, waits until it has opened its replica and committed the log that it
    /// inherited.
    async fn until_serving(&self, topic: &Topic, partition: &Partition, until: Instant) {
        let begins = || {
            let is_mine = partition.agreed().leader == Some(self.node.id());
            let is_opening = || {
                self.topics.applied.revision() < self.node.catalog().revision()
                    || self.topics.span(topic, partition.index).is_pending()
            };
            is_mine
                && partition
                    .replica()
                    .map_or_else(is_opening, |replica| !replica.serves())
        };
        let is_over = || !begins() || self.node.is_closed();
        if !is_over() {
            let serving = topic
                .waiters
                .changes
                .until_with(&self.topics.applied.done, is_over);
            let _ = Box::pin(timeout_at(until, serving)).await;
        }
    }

    async fn outcome(
        &self,
        topic: &Topic,
        partition: &Partition,
        accepted: AcceptedBatch<'_>,
        options: AppendOptions,
    ) -> AppendOutcome {
        let replicated = partition.replica().filter(|it| it.is_replicated());
        match (accepted, replicated) {
            (AcceptedBatch::Remote(sent), _) => {
                self.forwarded_outcome(topic, partition, sent, options)
                    .await
            }
            (local, Some(replica)) => self.confirmed(&replica, options, local.outcome()).await,
            (local, None) => local.outcome().await,
        }
    }

    /// Appends one batch to a partition, wherever its leader is, and waits for the outcome.
    async fn append_and_wait(
        &self,
        topic: &Topic,
        partition: &Partition,
        batch: Batch,
        options: AppendOptions,
    ) -> AppendOutcome {
        let accepted = self.accept(topic, partition, batch, options).await?;
        self.outcome(topic, partition, accepted, options).await
    }

    /// Replaces an error about a partition with its cause, if the topic was deleted or a pair has lost its voter.
    fn with_root_cause(&self, error: PublishError, topic: &Topic) -> PublishError {
        let is_deleted = || self.node.catalog().is_deleted(topic.id);
        let unknown_topic = || TopicError::Unknown(TopicRef::from(&topic.name)).into();
        match error {
            PublishError::Topic(TopicError::Unknown(_)) => unknown_topic(),
            PublishError::LeaderUnavailable(_) if is_deleted() => unknown_topic(),
            // The records of a gossip topic may outlive its id, in the topic that has taken its name.
            PublishError::OutcomeUnknown(_) if topic.needs_leaders() && is_deleted() => {
                unknown_topic()
            }
            PublishError::LeaderUnavailable(Outage::Down(node) | Outage::IsrCannotShrink(node))
                if self.is_pair_without_voter() =>
            {
                PublishError::LeaderUnavailable(Outage::PairWithoutVoter(node))
            }
            error => error,
        }
    }

    fn is_pair_without_voter(&self) -> bool {
        let cluster = &self.node.cluster;
        !cluster.is_edge() && !cluster.has_majority() && self.node.other_hubs().len() == 1
    }

    fn count_refusal(&self) {
        self.node.counts.publishes_failed.add(1);
    }
}

impl AcceptedBatch<'_> {
    async fn outcome(self) -> AppendOutcome {
        match self {
            // The channel closes without an outcome only if the store has crashed.
            Self::Local(appended) => appended
                .await
                .unwrap_or(Err(PublishError::Stopped(StoreFailure::Gone))),
            Self::Remote(forwarded) => forwarded.outcome().await,
        }
    }
}
