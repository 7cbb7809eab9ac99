//! Gives out producer ids, each only once in the whole cluster.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use catalog::{Command, Outcome};
use model::limits::PRODUCER_IDS_PER_BLOCK;
use model::{ProducerEpoch, ProducerId};
use parking_lot::Mutex;
use tokio::time::sleep;

use super::Publishing;
use crate::api::ProducerGrant;
use crate::error::{Outage, PublishError, TopicError};
use crate::metadata::Metadata;
use crate::revision::News;
use crate::seams::Cluster;

/// How often to check whether there are ids enough.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);
/// The same while there are none.
const FIRST_LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// With fewer ids than this the next block is taken.
const IDS_MIN: u64 = PRODUCER_IDS_PER_BLOCK as u64 / 2;

/// Takes ids from the catalog in blocks, before they are needed: most grants ask nobody, and those of a
/// node that no majority answers go on. What is left of a block at a restart is never used.
#[derive(Debug)]
pub(crate) struct ProducerIds {
    cluster: Arc<dyn Cluster>,
    metadata: Metadata,
    /// Blocks that were taken, none of them empty.
    blocks: Mutex<Vec<Range<u64>>>,
    /// Held by who takes the next block.
    turn: tokio::sync::Mutex<()>,
}

impl ProducerIds {
    pub(crate) fn new(cluster: Arc<dyn Cluster>, metadata: Metadata) -> Self {
        Self {
            cluster,
            metadata,
            blocks: Mutex::default(),
            turn: tokio::sync::Mutex::default(),
        }
    }

    /// A producer id that nobody ever had.
    pub(crate) async fn grant(&self) -> Result<ProducerGrant, PublishError> {
        loop {
            if let Some(id) = self.next() {
                return Ok(ProducerGrant {
                    id,
                    epoch: ProducerEpoch(0),
                });
            }
            self.fill_up_to(1).await?;
        }
    }

    /// A producer id that nobody ever had, if one was taken already.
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

    /// Takes a block, unless somebody else has done so meanwhile.
    async fn fill_up_to(&self, least: u64) -> Result<(), PublishError> {
        let _turn = self.turn.lock().await;
        if self.left() < least {
            let block = self.take_block().await?;
            self.blocks.lock().push(block);
        }
        Ok(())
    }

    /// Noted in `hark.db` too: a node that stands alone may bring its topics, and what producers wrote
    /// to them, into a cluster that has given out none of these ids.
    async fn take_block(&self) -> Result<Range<u64>, PublishError> {
        let count = PRODUCER_IDS_PER_BLOCK;
        let taken = self.cluster.propose(Command::TakeProducerIds { count });
        let block = match taken.await {
            Ok(Outcome::ProducerIds { first, count }) => first..first + u64::from(count),
            Ok(_) => return Err(unavailable(Outage::UnexpectedOutcome)),
            Err(error) => return Err(unavailable(error.into())),
        };
        let next = block.end;
        let noted = self.metadata.run(move |db| db.raise_next_producer_id(next));
        noted.await?;
        Ok(block)
    }
}

impl Publishing {
    /// Sees to it that there are ids enough, until it is stopped.
    pub(crate) async fn stock_producer_ids(self: Arc<Self>, mut stopped: News) {
        loop {
            let pause = match self.producer_ids.left() {
                0 => FIRST_LOOK_INTERVAL,
                _ => LOOK_INTERVAL,
            };
            tokio::select! {
                biased;
                () = stopped.changed() => return,
                () = sleep(pause) => {}
            }
            if self.producer_ids.left() >= IDS_MIN || !self.may_take_ids() {
                continue;
            }
            tokio::select! {
                biased;
                () = stopped.changed() => return,
                taken = self.producer_ids.fill_up_to(IDS_MIN) => if let Err(error) = taken {
                    tracing::debug!(%error, "no producer ids were taken; tried again soon");
                }
            }
        }
    }

    /// A fresh idempotent producer for gossiped topics. A node that is not registered or has no majority draws a
    /// random id from a range so large that two nodes never draw the same one.
    pub(crate) async fn new_gossip_producer(&self) -> Result<ProducerGrant, PublishError> {
        self.node.registration.check_alone()?;
        if self.node.can_propose() {
            return self.producer_ids.grant().await;
        }
        let mut drawn = [0; 8];
        self.node.entropy.fill(&mut drawn);
        Ok(ProducerGrant {
            id: ProducerId::drawn(u64::from_be_bytes(drawn)),
            epoch: ProducerEpoch(0),
        })
    }

    /// Whether ids may be taken before anybody asks for one. A node that is its whole cluster always has a
    /// majority. One that stood alone first tells the cluster which ids it has given out.
    fn may_take_ids(&self) -> bool {
        let has_others = self.node.catalog().nodes().nth(1).is_some();
        let inventory = self.topics.applied.inventory.try_lock();
        has_others
            && self.node.registration.check().is_ok()
            && inventory.is_ok_and(|inventory| !inventory.is_import_due)
    }

    /// A fresh idempotent producer.
    pub(crate) async fn new_producer(&self) -> Result<ProducerGrant, PublishError> {
        self.node.registration.check()?;
        self.producer_ids.grant().await
    }
}

fn unavailable(why: Outage) -> PublishError {
    TopicError::Unavailable(Outage::NoProducerId(Box::new(why))).into()
}
