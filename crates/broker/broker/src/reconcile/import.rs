//! Imports the topics, groups and producer ids that this node created before it joined a cluster.

use std::time::Duration;

use broker_api::environment::ProposeError;
use broker_api::error::TopicError;
use broker_partitions::metadata::{MetadataDb, MetadataError, TopicRow};
use broker_topics::applied::StoreInventory;
use catalog::{Catalog, Command, CommandOutcome};
use model::{ClusterId, Mode};
use tokio::time::timeout;

use super::Reconciler;

/// Timeout of each proposal. A shutdown may be delayed by this long.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(5);

impl Reconciler {
    /// Adds this node's standalone topics to the catalog, and reserves the producer ids that it allocated. Returns
    /// false if the import must be retried.
    pub(super) async fn import(&self, catalog: &Catalog, inventory: &mut StoreInventory) -> bool {
        let Some(cluster) = catalog.cluster().filter(|_| inventory.is_import_due) else {
            return true;
        };
        if self.node.registration.check().is_err() {
            return false;
        }
        match self.import_to(cluster, inventory).await {
            Ok(()) => {
                inventory.is_import_due = false;
                true
            }
            Err(why) => {
                tracing::warn!(
                    why,
                    "could not import the topics created before this node joined; retrying"
                );
                false
            }
        }
    }

    async fn import_to(
        &self,
        cluster: ClusterId,
        inventory: &StoreInventory,
    ) -> Result<(), String> {
        // Skip this node's old producer ids before the topics become visible. Otherwise a producer that gets one of
        // those ids would be mistaken for the original producer.
        self.skip_producer_ids().await?;
        let mut is_all_imported = true;
        for row in inventory.rows.values() {
            is_all_imported &= self.import_topic(row).await?;
        }
        self.import_groups().await?;
        if is_all_imported {
            let noted = self.node.metadata.run(move |db| db.set_cluster(cluster));
            noted.await.map_err(failed)?;
        }
        Ok(())
    }

    /// Returns false if the catalog rejects the topic. Its data is kept, and the next boot retries.
    async fn import_topic(&self, row: &TopicRow) -> Result<bool, String> {
        let catalog = self.node.catalog();
        if catalog.is_id_used(row.id) {
            return Ok(true);
        }

        // A standalone node holds all partitions of its topics. A topic with missing partitions therefore came from a
        // cluster.
        if row.held.len() != row.partitions as usize {
            return Ok(false);
        }

        let command = Command::CreateTopic {
            id: row.id,
            name: row.name.clone(),
            partitions: row.partitions,
            replication_factor: 1,
            mode: Mode::Leader,
            settings: row.settings.clone(),
            created: row.created,
            preferred_leader: Some(self.node.id()),
        };
        match self.propose(command).await {
            Ok(_) => {
                tracing::info!(topic = %row.name, id = %row.id, "imported a topic into the cluster");
                Ok(true)
            }
            Err(ProposeError::Refused(refusal)) => {
                tracing::error!(
                    topic = %row.name, id = %row.id, %refusal,
                    "could not import a topic of this node into the cluster; its records are kept and not served"
                );
                Ok(false)
            }
            Err(ProposeError::Unavailable(why)) => Err(why),
        }
    }

    /// Creates `__groups` with this node as its leader if the node has groups from before it joined, so that their
    /// commits carry over.
    async fn import_groups(&self) -> Result<(), String> {
        if !self.groups.has_legacy_groups() {
            return Ok(());
        }
        let created = self.groups.create_groups_topic().await;
        created.map_err(|error| error.to_string())
    }

    /// Advances the cluster's producer id counter past the ids that this node has already allocated.
    async fn skip_producer_ids(&self) -> Result<(), String> {
        let next = self.node.metadata.run(MetadataDb::next_producer_id).await;
        let next = next.map_err(failed)?;
        let mut given = 0;
        while given < next {
            // Allocate a single id first: the counter may already be high enough.
            let count = if given == 0 { 1 } else { next - given };
            let count = u32::try_from(count).unwrap_or(u32::MAX);
            match self.propose(Command::TakeProducerIds { count }).await {
                Ok(CommandOutcome::ProducerIds { first, count }) => {
                    given = first + u64::from(count);
                }
                Ok(_) => return Err("the cluster returned an unexpected response".to_owned()),
                Err(error) => return Err(error.to_string()),
            }
        }
        Ok(())
    }

    async fn propose(&self, command: Command) -> Result<CommandOutcome, ProposeError> {
        let late = || ProposeError::Unavailable("no answer in time".to_owned());
        let proposed = timeout(PROPOSE_TIMEOUT, self.node.cluster.propose(command)).await;
        proposed.unwrap_or_else(|_| Err(late()))
    }
}

fn failed(error: MetadataError) -> String {
    TopicError::from(error).to_string()
}
