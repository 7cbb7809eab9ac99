//! Publishes records and batches.
//!
//! ```text
//! records ─► check ─► batches ─► accept ─► local replica ──────► outcome ─► receipts
//!                                       └► forward to its leader ─┘
//! ```

mod batches;
pub(crate) mod check;
mod forward;
mod gossiped;
pub(crate) mod producer_ids;
mod republish;
pub(crate) mod sources;
mod stuck;
mod successor;

use std::sync::Arc;
use std::time::Duration;

use model::{PartitionId, PartitionIndex, TopicId, TopicName};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};
use wire::Batch;

use self::batches::{Addressed, build};
use self::check::{Asked, Checked, Route, check_flags, check_size};
use self::forward::Forwarded;
use self::gossiped::{drained, is_drained};
use self::producer_ids::ProducerIds;
use self::sources::Publishers;
use crate::access::Permit;
use crate::api::{Acks, Publish, Published, Receipt};
use crate::error::{PublishError, StoreFailure, TopicError, TopicRef};
use crate::gossip::Gossip;
use crate::node::Node;
use crate::partition::Partition;
use crate::remote::{Remote, too_late};
use crate::replica::{Appended, Replica, is_deposed};
use crate::topic::Topic;
use crate::topics::Topics;

/// How often to check whether a leader that has just begun serves.
const SERVING_INTERVAL: Duration = Duration::from_millis(2);

/// Takes what clients and other nodes publish.
#[derive(Debug)]
pub(crate) struct Publishing {
    node: Arc<Node>,
    remote: Remote,
    topics: Arc<Topics>,
    gossip: Arc<Gossip>,
    pub(crate) producer_ids: ProducerIds,
    pub(crate) publishers: Publishers,
}

/// A batch that was accepted.
enum Accepted<'a> {
    Local(oneshot::Receiver<Appended>),
    Remote(Forwarded<'a>),
}

impl Publishing {
    pub(crate) fn new(
        node: Arc<Node>,
        remote: Remote,
        topics: Arc<Topics>,
        gossip: Arc<Gossip>,
    ) -> Arc<Self> {
        Arc::new(Self {
            producer_ids: ProducerIds::new(Arc::clone(&node.cluster), node.metadata.clone()),
            publishers: Publishers::default(),
            node,
            remote,
            topics,
            gossip,
        })
    }

    /// Publishes records, and returns a receipt for each in their order; none with [`Acks::None`]. `permit` is for
    /// creating a missing topic.
    pub(crate) async fn publish(
        &self,
        publish: Publish,
        acks: Acks,
        permit: Permit<'_>,
    ) -> Result<Vec<Receipt>, PublishError> {
        let Published { receipts, refusal } = self.publish_each(publish, acks, permit).await?;
        let Some(cause) = refusal else {
            return Ok(receipts.into_iter().flatten().collect());
        };
        Err(match receipts.iter().flatten().count() {
            0 => cause,
            acknowledged => PublishError::Partial {
                acknowledged,
                of: receipts.len(),
                cause: cause.to_string(),
            },
        })
    }

    /// The same, and says which records have a receipt when others have none.
    pub(crate) async fn publish_each(
        &self,
        publish: Publish,
        acks: Acks,
        permit: Permit<'_>,
    ) -> Result<Published, PublishError> {
        if publish.records.is_empty() {
            return Err(PublishError::Empty);
        }
        let topic = self.topics.topic_to_publish(&publish.topic, permit).await?;
        let checked = &self.check(&topic, acks).await?;
        let now = checked.time(self.node.time());
        let (batches, entries) =
            build(checked, &publish, now).inspect_err(|_| self.count_refusal())?;
        // Kept where another node may know that the topic has just changed its mode.
        let publish = topic.has_copies().then_some(publish);
        let outcomes = self.append_all(checked, batches).await;
        let refusals = outcomes.iter().filter_map(|it| it.as_ref().err());
        // The first, unless it would hide that records may have been written.
        let refusal = refusals.min_by_key(|it| !matches!(it, PublishError::OutcomeUnknown(_)));
        if acks == Acks::None {
            let (receipts, refusal) = (Vec::new(), refusal.cloned());
            return Ok(Published { receipts, refusal });
        }
        let mut receipts: Vec<_> = entries.iter().map(|it| it.receipt(&outcomes)).collect();
        if let Some(last) = receipts.iter().flatten().next_back() {
            let copies = self.until_spread(checked, *last, 1).await?;
            receipts
                .iter_mut()
                .flatten()
                .for_each(|it| it.copies = it.copies.max(copies));
        }
        let refusal = match (refusal, publish) {
            (Some(cause), Some(rest))
                if *cause == PublishError::Superseded || is_drained(cause) =>
            {
                let former = (*cause == PublishError::Superseded).then_some(&topic);
                let published =
                    Box::pin(self.publish_rest(former, rest, &mut receipts, acks, permit));
                published.await.err()
            }
            (refusal, _) => refusal.cloned(),
        };
        Ok(Published { receipts, refusal })
    }

    pub(crate) async fn append(
        &self,
        name: &TopicName,
        id: Option<TopicId>,
        index: PartitionIndex,
        batch: Batch,
        acks: Acks,
        permit: Permit<'_>,
    ) -> Result<Option<Receipt>, PublishError> {
        check_flags(&batch)?;
        let topic = match id {
            Some(id) if self.topics.any_by_id(id).is_none() && self.topics.is_merged(id).await => {
                let meant = PartitionId { topic: id, index };
                return Box::pin(self.append_to_merged(name, meant, batch, acks, permit)).await;
            }
            Some(id) => self.topic_meant(name, id).await?,
            None => self.topics.topic_to_publish(name, permit).await?,
        };
        // A batch that nobody else holds is given its place without being copied.
        let is_held = topic.is_former() || topic.has_copies();
        let again = is_held.then(|| batch.clone());
        match (self.append_in(&topic, index, batch, acks).await, again) {
            (Err(PublishError::Superseded), Some(again)) => {
                Box::pin(self.append_to_successors(topic, index, again, acks)).await
            }
            (appended, _) => appended,
        }
    }

    async fn append_in(
        &self,
        topic: &Arc<Topic>,
        index: PartitionIndex,
        batch: Batch,
        acks: Acks,
    ) -> Result<Option<Receipt>, PublishError> {
        check_size(topic, &batch).inspect_err(|_| self.count_refusal())?;
        loop {
            let checked = &self.check(topic, acks).await?;
            return match &checked.route {
                Route::Leaders => self.append_one(checked, index, batch).await,
                Route::OwnLog { topic, .. } => {
                    Box::pin(self.append_own(checked, topic, index, batch)).await
                }
                Route::OtherNode(topic) => {
                    match Box::pin(self.append_elsewhere(topic, batch.clone(), acks)).await {
                        // All others run an older release, so this node takes it.
                        Err(error) if is_drained(&error) => continue,
                        taken => taken.map(|receipt| (acks != Acks::None).then_some(receipt)),
                    }
                }
            };
        }
    }

    /// Appends a batch after the earlier ones of its producer.
    async fn append_one(
        &self,
        checked: &Checked<'_>,
        index: PartitionIndex,
        batch: Batch,
    ) -> Result<Option<Receipt>, PublishError> {
        let Checked { topic, asked, .. } = *checked;
        let (partition, header) = (checked.partition(index)?, batch.header());
        partition.sequencer.wait(&header).await;
        let accepted = self.accept(topic, partition, batch, asked).await?;
        partition.sequencer.pass(&header);
        if asked.acks == Acks::None {
            return Ok(None);
        }
        let outcome = self.outcome(topic, partition, accepted, asked).await;
        outcome
            .map(Some)
            .map_err(|it| self.or_unknown_topic(it, topic))
    }

    /// Appends batches in order and waits for all of them. After a refusal, later batches are not tried.
    async fn append_all(&self, checked: &Checked<'_>, batches: Vec<Addressed>) -> Vec<Appended> {
        let Checked { topic, asked, .. } = *checked;
        let mut outcomes = Vec::with_capacity(batches.len());
        let mut accepted = Vec::with_capacity(batches.len());
        let accepting = async {
            for (index, batch) in batches {
                if let Route::OtherNode(topic) = &checked.route {
                    let taken = Box::pin(self.append_elsewhere(topic, batch, checked.acks));
                    outcomes.push(Ok(taken.await?));
                } else {
                    let partition = checked.partition(index)?;
                    accepted.push((
                        partition,
                        self.accept(topic, partition, batch, asked).await?,
                    ));
                }
            }
            Ok(())
        };
        let refusal = accepting.await.err();
        if asked.acks != Acks::None {
            for (partition, accepted) in accepted {
                outcomes.push(self.outcome(topic, partition, accepted, asked).await);
            }
        }
        outcomes.extend(refusal.map(Err));
        let named = |it: Appended| it.map_err(|error| self.or_unknown_topic(error, topic));
        outcomes.into_iter().map(named).collect()
    }

    /// Waits for memory and hands the batch to the local replica, or to the node that leads the partition. From then on
    /// it gets an outcome, whether or not anybody waits for it.
    async fn accept<'a>(
        &self,
        topic: &Topic,
        partition: &'a Partition,
        mut batch: Batch,
        asked: Asked,
    ) -> Result<Accepted<'a>, PublishError> {
        let Asked { acks, until } = asked;
        loop {
            if partition.led().is_none() {
                self.until_serving(partition, until).await;
            }
            if partition.led().is_none() {
                break;
            }
            let _line = partition.lock_appends().await;
            let Some(replica) = partition.led() else {
                continue;
            };
            // A batch that nobody else holds is given its place without being copied.
            let again = replica.is_copied().then(|| batch.clone());
            match (self.append_local(&replica, batch, acks).await, again) {
                // Another node leads in a moment.
                (Err(error), Some(again)) if is_deposed(&error) && Instant::now() < until => {
                    batch = again;
                }
                (taken, _) => return taken.map(Accepted::Local),
            }
        }
        let sent = timeout_at(until, self.forward(topic, partition, batch, asked)).await;
        sent.unwrap_or_else(|_| {
            self.count_refusal();
            Err(too_late())
        })
        .map(Accepted::Remote)
    }

    async fn append_local(
        &self,
        replica: &Arc<Replica>,
        batch: Batch,
        acks: Acks,
    ) -> Result<oneshot::Receiver<Appended>, PublishError> {
        let is_origin = replica.is_origin_log();
        match is_origin {
            true => self.node.registration.check_alone()?,
            false => self.check_replicas(replica, acks)?,
        }
        // Before there is memory: a slow `hark.db` holds up this partition and no other.
        if batch.header().producer.is_some() {
            self.topics.note_producer(replica, &batch).await?;
        }
        let memory = self.node.budget.reserve_local(batch.bytes().len()).await?;
        if self.node.is_closed() {
            // The followers may have gone before they have it.
            return Err(PublishError::stopping());
        }
        // Looked at while others of this line wait, so that those who look after the line see all that was taken.
        if is_origin && self.gossip.passes_on(replica.id.topic) {
            return Err(drained());
        }
        match replica.append(&*self.node.store, batch, acks, memory) {
            Ok(answer) => Ok(answer),
            Err(refusal) => {
                self.count_refusal();
                Err(Box::pin(self.confirm_refusal(replica, refusal)).await)
            }
        }
    }

    /// A leader that has just begun serves once all that it began with is committed.
    async fn until_serving(&self, partition: &Partition, until: Instant) {
        let begins = || {
            let is_mine = partition.agreed().leader == Some(self.node.id());
            is_mine && partition.replica().is_some_and(|replica| !replica.serves())
        };
        while begins() && Instant::now() < until && !self.node.is_closed() {
            sleep(SERVING_INTERVAL).await;
        }
    }

    /// Waits for the outcome of an accepted batch.
    async fn outcome(
        &self,
        topic: &Topic,
        partition: &Partition,
        accepted: Accepted<'_>,
        asked: Asked,
    ) -> Appended {
        match (accepted, partition.replica().filter(|it| it.is_copied())) {
            (Accepted::Remote(sent), _) => {
                self.forwarded_outcome(topic, partition, sent, asked).await
            }
            (local, Some(replica)) => self.confirmed(&replica, asked, local.outcome()).await,
            (local, None) => local.outcome().await,
        }
    }

    /// A partition that is gone, or that nobody leads any more, may mean that its topic is.
    fn or_unknown_topic(&self, error: PublishError, topic: &Topic) -> PublishError {
        let is_gone = match &error {
            PublishError::Topic(TopicError::Unknown(_)) => true,
            PublishError::LeaderUnavailable(_) => self.node.catalog().is_deleted(topic.id),
            _ => false,
        };
        if is_gone {
            TopicError::Unknown(TopicRef::from(&topic.name)).into()
        } else {
            error
        }
    }

    fn count_refusal(&self) {
        self.node.counts.publishes_failed.add(1);
    }
}

impl Accepted<'_> {
    async fn outcome(self) -> Appended {
        match self {
            // The store dropped its callback, which only a store that died does.
            Self::Local(appended) => appended
                .await
                .unwrap_or(Err(PublishError::Stopped(StoreFailure::Gone))),
            Self::Remote(forwarded) => forwarded.outcome().await,
        }
    }
}
