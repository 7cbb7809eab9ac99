//! Appends records to the internal gossip topics through which nodes share state.

use std::sync::Arc;
use std::time::Duration;

use broker_api::Acks;
use broker_api::error::{Outage, PublishError};
use broker_partitions::replica::Replica;
use broker_partitions::topic::GossipTopic;
use model::{Offset, Record};
use tokio::time::timeout;
use wire::BatchBuilder;

use super::Gossip;

const APPEND_TIMEOUT: Duration = Duration::from_secs(10);

impl Gossip {
    pub async fn append_internal(
        &self,
        topic: &GossipTopic,
        record: &Record,
    ) -> Result<Offset, PublishError> {
        let own = self.begin_own_log(topic).await?;
        self.node.registration.check_not_replaced()?;
        let log = topic.replica(own).filter(|_| !self.node.is_closed());
        let log = log.ok_or_else(PublishError::stopping)?;
        self.append_record(&log, record).await
    }

    /// Appends a record to an origin log that is already open for writing. Also works during shutdown.
    pub(super) async fn append_record(
        &self,
        log: &Arc<Replica>,
        record: &Record,
    ) -> Result<Offset, PublishError> {
        let mut builder = BatchBuilder::new(self.node.time());
        builder.push(record)?;
        let batch = builder.build().ok_or(PublishError::Empty)?;
        let appended = log.append(&*self.node.store, batch, Acks::Leader, ())?;
        let slow = |_| PublishError::OutcomeUnknown(Outage::DiskTimeout);
        let receipt = timeout(APPEND_TIMEOUT, appended).await.map_err(slow)?;
        let receipt = receipt.map_err(|_| PublishError::stopping())??;
        Ok(receipt.offset.saturating_add(1))
    }
}
