//! Tells a cluster of the topics that this node made before it belonged to it.

use std::time::Duration;

use catalog::{Catalog, Command, Outcome};
use model::{ClusterId, Mode};
use tokio::time::timeout;

use super::Reconciler;
use crate::environment::ProposeError;
use crate::error::TopicError;
use crate::metadata::{Metadata, MetadataError, TopicRow};
use crate::topics::applied::Inventory;

/// How long the cluster is waited for. Closing the broker may take as long.
const PATIENCE: Duration = Duration::from_secs(5);

impl Reconciler {
    /// Sees to it that the catalog has the topics that were made alone, and that it gives out no
    /// producer id that was given out then. False when it is to be tried again.
    pub(super) async fn import(&self, catalog: &Catalog, inventory: &mut Inventory) -> bool {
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
                    "topics made before this node joined are not served yet; tried again soon"
                );
                false
            }
        }
    }

    async fn import_to(&self, cluster: ClusterId, inventory: &Inventory) -> Result<(), String> {
        // Before anybody finds the topics: an id that is given out twice would be taken for its first
        // owner there.
        self.skip_producer_ids().await?;
        let mut is_all_taken = true;
        for row in inventory.rows.values() {
            is_all_taken &= self.import_topic(row).await?;
        }
        self.import_groups().await?;
        if is_all_taken {
            let noted = self
                .node
                .metadata
                .run(move |db| db.set_cluster(cluster))
                .await;
            noted.map_err(failed)?;
        }
        Ok(())
    }

    /// False when the catalog refuses the topic: it stays as it is, and the next start tries again.
    async fn import_topic(&self, row: &TopicRow) -> Result<bool, String> {
        let catalog = self.node.catalog();
        if catalog.is_id_used(row.id) {
            return Ok(true);
        }
        // A part of a topic was not made alone.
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
            home: Some(self.node.id()),
        };
        match self.propose(command).await {
            Ok(_) => {
                tracing::info!(topic = %row.name, id = %row.id, "topic brought into the cluster");
                Ok(true)
            }
            Err(ProposeError::Refused(refusal)) => {
                tracing::error!(
                    topic = %row.name, id = %row.id, %refusal,
                    "a topic of this node cannot be brought into the cluster; its records are kept and not served"
                );
                Ok(false)
            }
            Err(ProposeError::Unavailable(why)) => Err(why),
        }
    }

    /// Groups stay where their commits are.
    async fn import_groups(&self) -> Result<(), String> {
        if !self.groups.has_old_groups() {
            return Ok(());
        }
        let made = self.groups.create_groups_topic().await;
        made.map_err(|error| error.to_string())
    }

    /// Takes the producer ids that were given out alone from those that the cluster will give out.
    async fn skip_producer_ids(&self) -> Result<(), String> {
        let next = self.node.metadata.run(Metadata::next_producer_id).await;
        let next = next.map_err(failed)?;
        let mut given = 0;
        while given < next {
            // The first is taken alone: it may lie behind all of them already.
            let count = if given == 0 { 1 } else { next - given };
            let count = u32::try_from(count).unwrap_or(u32::MAX);
            match self.propose(Command::TakeProducerIds { count }).await {
                Ok(Outcome::ProducerIds { first, count }) => given = first + u64::from(count),
                Ok(_) => return Err("an answer to another question".to_owned()),
                Err(error) => return Err(error.to_string()),
            }
        }
        Ok(())
    }

    async fn propose(&self, command: Command) -> Result<Outcome, ProposeError> {
        let late = || ProposeError::Unavailable("no answer in time".to_owned());
        let proposed = timeout(PATIENCE, self.node.cluster.propose(command)).await;
        proposed.unwrap_or_else(|_| Err(late()))
    }
}

fn failed(error: MetadataError) -> String {
    TopicError::from(error).to_string()
}
