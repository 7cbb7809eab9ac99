//! Allocates producer ids that are unique in the cluster.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use broker_api::ProducerGrant;
use broker_api::environment::Cluster;
use broker_api::error::{Outage, PublishError, TopicError};
use broker_partitions::metadata::MetadataDb;
use catalog::{Command, CommandOutcome};
use model::limits::PRODUCER_IDS_PER_BLOCK;
use model::{ProducerEpoch, ProducerId};
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use super::PublishService;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const EMPTY_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The timeout for reserving a block, for callers that can fall back to a random id.
const RESERVE_TIMEOUT: Duration = Duration::from_secs(1);
/// The low-water mark at which the next block is reserved.
const IDS_MIN: u64 = PRODUCER_IDS_PER_BLOCK as u64 / 2;

/// A supply of ids, reserved from the catalog in blocks ahead of time. Most grants need no round trip, and grants
/// continue while there is no majority. A restart discards the unused ids.
#[derive(Debug)]
pub(crate) struct ProducerIds {
    cluster: Arc<dyn Cluster>,
    metadata: MetadataDb,
    /// The reserved blocks; none is empty.
    blocks: Mutex<Vec<Range<u64>>>,
    refill_lock: tokio::sync::Mutex<()>,
}

impl ProducerIds {
    pub(crate) fn new(cluster: Arc<dyn Cluster>, metadata: MetadataDb) -> Self {
        Self {
            cluster,
            metadata,
            blocks: Mutex::default(),
            refill_lock: tokio::sync::Mutex::default(),
        }
    }

    pub(crate) async fn grant(&self) -> Result<ProducerGrant, PublishError> {
        loop {
            if let Some(id) = self.next() {
                let epoch = ProducerEpoch(0);
                return Ok(ProducerGrant { id, epoch });
            }
            self.fill_up_to(1).await?;
        }
    }

    pub(crate) fn next(&self) -> Option<ProducerId> {
        let mut blocks = self.blocks.lock();
        let block = blocks.last_mut()?;
        let id = block.next();
        if block.is_empty() {
            blocks.pop();
        }
        id.map(ProducerId)
    }

    fn left(&self) -> u64 {
        let blocks = self.blocks.lock();
        blocks.iter().map(|block| block.end - block.start).sum()
    }

    async fn fill_up_to(&self, least: u64) -> Result<(), PublishError> {
        let _refill_lock = self.refill_lock.lock().await;
        if self.left() < least {
            let block = self.take_block().await?;
            self.blocks.lock().push(block);
        }
        Ok(())
    }

    /// Reserves a block from the catalog, and records it in `hark.db`.
    ///
    /// A standalone node may later import its topics and their producer state into a cluster. That cluster must then
    /// learn which ids are in use, so that it does not allocate them again.
    async fn take_block(&self) -> Result<Range<u64>, PublishError> {
        let count = PRODUCER_IDS_PER_BLOCK;
        let taken = self.cluster.propose(Command::TakeProducerIds { count });
        let block = match taken.await {
            Ok(CommandOutcome::ProducerIds { first, count }) => first..first + u64::from(count),
            Ok(_) => return Err(unavailable(Outage::UnexpectedOutcome)),
            Err(error) => return Err(unavailable(error.into())),
        };
        let next = block.end;
        let noted = self.metadata.run(move |db| db.raise_next_producer_id(next));
        noted.await?;
        Ok(block)
    }
}

impl PublishService {
    pub async fn refill_producer_ids(self: Arc<Self>) {
        loop {
            match self.producer_ids.left() {
                0 => sleep(EMPTY_CHECK_INTERVAL).await,
                _ => sleep(CHECK_INTERVAL).await,
            }
            if self.producer_ids.left() < IDS_MIN
                && self.may_take_ids()
                && let Err(error) = self.producer_ids.fill_up_to(IDS_MIN).await
            {
                tracing::debug!(%error, "could not reserve producer ids; retrying");
            }
        }
    }

    /// Returns a new idempotent producer for gossip topics. A node that is unregistered or has no majority draws a
    /// random id, from a range large enough to rule out collisions.
    pub async fn new_gossip_producer(&self) -> Result<ProducerGrant, PublishError> {
        self.node.registration.check_not_replaced()?;
        if self.node.can_propose() {
            return self.producer_ids.grant().await;
        }
        Ok(self.random_producer())
    }

    /// Like [`Self::new_gossip_producer`], but also draws a random id if the cluster is slow or fails to reserve one.
    pub async fn new_producer_promptly(&self) -> Result<ProducerGrant, PublishError> {
        self.node.registration.check_not_replaced()?;
        match timeout(RESERVE_TIMEOUT, self.new_gossip_producer()).await {
            Ok(Ok(grant)) => Ok(grant),
            Ok(Err(_)) | Err(_) => Ok(self.random_producer()),
        }
    }

    fn random_producer(&self) -> ProducerGrant {
        ProducerGrant {
            id: ProducerId::drawn(u64::from_be_bytes(self.node.random_bytes())),
            epoch: ProducerEpoch(0),
        }
    }

    /// Returns true if ids should be reserved ahead of time. A single node need not, because it always has a majority.
    /// A formerly standalone node must first import the ids that it has allocated.
    fn may_take_ids(&self) -> bool {
        let has_others = self.node.catalog().nodes().nth(1).is_some();
        let inventory = self.topics.applied.inventory.try_lock();
        has_others
            && self.node.registration.check().is_ok()
            && inventory.is_ok_and(|inventory| !inventory.is_import_due)
    }

    pub async fn new_producer(&self) -> Result<ProducerGrant, PublishError> {
        self.node.registration.check()?;
        self.producer_ids.grant().await
    }
}

fn unavailable(why: Outage) -> PublishError {
    TopicError::Unavailable(Outage::NoProducerId(Box::new(why))).into()
}
