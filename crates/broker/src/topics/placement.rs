//! Which nodes keep copies. The controller's broker chooses them and writes them into the command, so no
//! node that replays it depends on how they were chosen.

mod plan;

use std::sync::Arc;
use std::time::Duration;

use catalog::{Catalog, Command, NodeState};
use model::{NodeId, TopicId};

use super::Topics;
use crate::error::{InvalidSetting, Limit, TopicError};
use crate::remote::version::VERSION_OF_COPIES;
use crate::revision::{News, every};
use crate::topic::Topic;

/// How often the controller looks whether copies lie where they should.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// How long a command may take before the next look.
const PATIENCE: Duration = Duration::from_secs(5);

/// Most partitions that one command changes, or that are handed over together.
pub(crate) const CHANGED_AT_ONCE: usize = 500;

impl Topics {
    /// Sees to it that all partitions have their copies, and that these are spread evenly, while this node is the
    /// controller and until it is stopped.
    pub(crate) async fn balance_replicas(self: Arc<Self>, mut stopped: News) {
        let mut ticks = every(LOOK_INTERVAL);
        let mut seen = None;
        while stopped.unless_changed(ticks.tick()).await.is_some() {
            let revision = self.node.catalog().revision();
            if seen == Some(revision)
                || self.node.cluster.overview().controller != Some(self.node.id())
            {
                continue;
            }
            tokio::select! {
                biased;
                () = stopped.changed() => return,
                is_done = self.place_copies() => seen = is_done.then_some(revision),
            }
        }
    }

    /// False when there may be more to do.
    async fn place_copies(&self) -> bool {
        let changes = plan::next_changes(&self.node.catalog(), self.default_copies());
        if changes.is_empty() {
            return true;
        }
        if self.remote.know_version(VERSION_OF_COPIES).await.is_err() {
            return false;
        }
        for changes in changes.chunks(CHANGED_AT_ONCE) {
            let (changes, count) = (changes.to_vec(), changes.len());
            let command = Command::ChangePartitions { changes };
            match self.node.propose_within(PATIENCE, command).await {
                Ok(()) => tracing::debug!(partitions = count, "reassigned copies"),
                Err(error) => tracing::debug!(%error, "could not reassign copies yet"),
            }
        }
        false
    }

    fn default_copies(&self) -> usize {
        usize::from(self.node.options.default_copies)
    }

    /// How many copies each partition of a topic is to have.
    pub(crate) fn wanted_copies(&self, topic: TopicId) -> usize {
        let catalog = self.node.catalog();
        // While a node runs a release without copies, there are none.
        let has_copies = catalog.version() >= VERSION_OF_COPIES;
        let topic = catalog.topic_by_id(topic).filter(|_| has_copies);
        topic.map_or(1, |topic| {
            plan::wanted(&catalog, topic, self.default_copies())
        })
    }

    /// How a new topic is to be made: with these copies, or with as many as the node gives to topics that do
    /// not say.
    pub(crate) async fn places(
        &self,
        topic: TopicId,
        partitions: u32,
        copies: Option<u16>,
    ) -> Result<Option<Vec<Vec<NodeId>>>, TopicError> {
        let catalog = self.node.catalog();
        let there = willing(&catalog);
        let wanted = match copies {
            Some(copies) => {
                self.check_copies(copies)?;
                copies
            }
            None => self
                .node
                .options
                .default_copies
                .min(u16::try_from(there).unwrap_or(u16::MAX)),
        };
        let is_said = copies.is_some();
        if wanted <= 1 && !is_said && catalog.version() < VERSION_OF_COPIES {
            return Ok(None);
        }
        let known = self.remote.know_version(VERSION_OF_COPIES).await;
        if known.is_err() && (wanted <= 1 || !is_said) {
            // They come later.
            return Ok(None);
        }
        known?;
        let places = self
            .node
            .catalog()
            .preview(topic, partitions, wanted.max(1));
        places.map(Some).map_err(|refusal| match refusal {
            catalog::Refusal::NoPlace => TopicError::NoPlace,
            other => TopicError::TooMany(Limit::Reported(other.to_string().into())),
        })
    }

    /// Checks that there are enough nodes for this many copies.
    pub(crate) fn check_copies(&self, copies: u16) -> Result<(), TopicError> {
        let there = willing(&self.node.catalog());
        match usize::from(copies) > there.max(1) {
            true => Err(TopicError::Replication(copies)),
            false => Ok(()),
        }
    }

    /// Checks that a topic with this number of copies (the node's default if none is given) can have `min` of them in sync.
    pub(crate) fn check_in_sync_min(
        &self,
        min: u16,
        copies: Option<u16>,
    ) -> Result<(), TopicError> {
        let copies = copies.unwrap_or(self.node.options.default_copies);
        let nodes = self.node.catalog().nodes().count().max(1);
        let most = usize::from(copies).min(nodes);
        match usize::from(min) > most {
            true => Err(TopicError::Setting(InvalidSetting::MinIsrAboveReplicas {
                min_isr: min,
                replicas: most,
            })),
            false => Ok(()),
        }
    }

    /// The nodes that keep a topic whether or not anybody is subscribed there.
    pub(crate) fn homes(&self, topic: &Topic) -> Vec<NodeId> {
        let catalog = self.node.catalog();
        let nodes = catalog.nodes().filter(|node| !node.awaits_disk);
        let (active, others): (Vec<_>, Vec<_>) =
            nodes.partition(|node| node.state == NodeState::Active);
        let nodes = if active.is_empty() { others } else { active };
        let nodes = nodes.into_iter().map(|node| node.id);
        overlay::homes(topic.id, nodes, self.wanted_copies(topic.id))
    }
}

/// How many nodes take copies now.
fn willing(catalog: &Catalog) -> usize {
    let nodes = catalog.nodes();
    nodes
        .filter(|node| node.state == NodeState::Active && !node.fenced && !node.awaits_disk)
        .count()
}
