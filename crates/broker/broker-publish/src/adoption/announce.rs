//! Announces provisional topics to all reachable nodes, so that they replicate and serve them too.

use std::collections::HashSet;
use std::sync::Arc;

use broker_access::Permit;
use broker_api::error::TopicError;
use broker_partitions::metadata::provisional::AdoptionStage;
use catalog::ProvisionalTopic;
use model::{NodeId, TopicId, TopicName};
use tasks::join_all;
use tokio::time::sleep;

use super::{RETRY_INTERVAL, TopicAdopter, rpc};

type Announcements = HashSet<(NodeId, TopicId)>;

impl TopicAdopter {
    /// Announces each provisional topic once to each hub, until shutdown.
    pub async fn announce_topics(self: Arc<Self>) {
        let mut changes = self.node.provisional.changes();
        let mut announced = Announcements::new();
        loop {
            self.until_provisional(&mut changes).await;
            self.announce_round(&mut announced).await;
            changes.unless_changed(sleep(RETRY_INTERVAL)).await;
        }
    }

    /// Opens an announced topic unless its name is taken, and returns the stage that its adoption has reached on this
    /// node.
    pub(crate) async fn on_announcement(
        &self,
        id: TopicId,
        name: &TopicName,
    ) -> Result<Option<AdoptionStage>, TopicError> {
        if self.topics.open_provisional(id, name, Permit::Node).await? {
            self.topics.until_opened(name).await?;
        }
        let stage = self.node.metadata.run(move |db| db.provisional_stage(id));
        Ok(stage.await?)
    }

    async fn announce_round(&self, announced: &mut Announcements) {
        let entries = self.node.provisional.entries().into_iter();
        let mut topics: Vec<_> = entries.map(|entry| entry.topic).collect();
        topics.retain(|topic| self.topics.is_provisional(topic.id));
        announced.retain(|(_, id)| self.node.provisional.contains(*id));
        let up = self.node.live_hubs().into_iter();
        let answered = join_all(up.map(|node| self.announce_to(node, &topics, announced))).await;
        announced.extend(answered.into_iter().flatten());
    }

    /// Announces the topics that `node` has not acknowledged yet, and stops at the first failure.
    async fn announce_to(
        &self,
        node: NodeId,
        topics: &[ProvisionalTopic],
        announced: &Announcements,
    ) -> Announcements {
        let mut answered = Announcements::new();
        let is_due = |topic: &&ProvisionalTopic| !announced.contains(&(node, topic.id));
        for topic in topics.iter().filter(is_due) {
            if rpc::announce(&self.remote, node, 0, topic).await.is_err() {
                break;
            }
            answered.insert((node, topic.id));
        }
        answered
    }
}
