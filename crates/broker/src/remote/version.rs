//! The versions of commands and messages. A cluster uses a feature once all its nodes understand it.

use std::time::Duration;

use catalog::{Catalog, Command};
use model::NodeId;

use super::copying::ANSWER_PATIENCE;
use super::message::{Ask, Lane, Response, Session};
use super::{Remote, Trouble};
use crate::error::{Outage, TopicError};

/// The first version in which a partition has several copies.
pub(crate) const VERSION_OF_COPIES: u8 = 1;
/// The first in which their number can be changed.
pub(crate) const VERSION_OF_COPY_SETTINGS: u8 = 2;
/// The first with gossiped topics.
pub(crate) const VERSION_OF_GOSSIP: u8 = 3;
/// The first in which a topic can change its mode.
pub(crate) const VERSION_OF_SWITCHING: u8 = 4;
/// The first in which topics can be compacted.
pub(crate) const VERSION_OF_COMPACTION: u8 = 5;
/// The first with signed topics.
pub(crate) const VERSION_OF_SIGNING: u8 = 6;
/// The first in which a topic can go on with another number of partitions.
pub(crate) const VERSION_OF_REPARTITIONING: u8 = 7;
/// The first in which nodes take messages for gossiped topics for others that are drained.
pub(crate) const VERSION_OF_DRAINING: u8 = 8;
/// The first with users and rules. An older node would let everybody in.
pub(crate) const VERSION_OF_USERS: u8 = 9;
/// The first in which provisional topics are announced and discarded.
pub(crate) const VERSION_OF_PROVISIONAL_TOPICS: u8 = 10;
/// The first with guarded commands.
pub(crate) const VERSION_OF_GUARDS: u8 = 11;

/// Nodes understand the question for the time from this version of messages on.
pub(crate) const VERSION_OF_CLOCKS: u8 = 8;

/// Nodes understand the question for ages from this version of messages on.
pub(super) const VERSION_OF_AGES: u8 = 8;

/// Nodes understand the question for publishers from this version of messages on.
pub(super) const VERSION_OF_PUBLISHERS: u8 = 8;

/// A session that no leader knows.
const NO_SESSION: Session = Session {
    lane: Lane::Live,
    number: 0,
};

impl Remote {
    /// Raises the version of the cluster to `version`, unless it is there already. Call it before the first use of a
    /// feature: older releases refuse the catalog afterwards.
    ///
    /// For an answer without any call, see [`Catalog::all_understand`].
    pub(crate) async fn know_version(&self, version: u8) -> Result<(), TopicError> {
        match self.cluster.catalog().version() >= version {
            true => Ok(()),
            false => self.agree_on_version(version).await,
        }
    }

    /// Checks all nodes, even if the version was raised before, and raises it.
    pub(crate) async fn agree_on_version(&self, version: u8) -> Result<(), TopicError> {
        let local = self.cluster.catalog();
        self.check_nodes(&local, version).await?;
        // The local catalog may lack the registration of a node that has joined or was rolled back.
        let fresh = self.cluster.fresh().await.map_err(unavailable)?;
        if fresh.revision() != local.revision() {
            self.check_nodes(&fresh, version).await?;
        }
        let raised = self.cluster.propose(Command::RaiseVersion { version });
        raised.await.map(drop).map_err(unavailable)
    }

    /// Asks the nodes that have not announced `version`. The others may be down.
    async fn check_nodes(&self, catalog: &Catalog, version: u8) -> Result<(), TopicError> {
        let nodes = catalog.nodes_not_announcing(version).map(|node| node.id);
        let others: Vec<NodeId> = nodes.filter(|id| *id != self.cluster.me()).collect();
        for node in others {
            self.understands(node, version)
                .await
                .map_err(|why| unavailable(Outage::OlderRelease(node, Box::new(why))))?;
        }
        Ok(())
    }

    /// Whether a node understands commands and messages of this version, or why that cannot be said.
    pub(crate) async fn understands(&self, node: NodeId, version: u8) -> Result<(), Outage> {
        let ask = match version <= VERSION_OF_COPIES {
            // A node of that version does not know the other question.
            true => Ask::Follow {
                session: NO_SESSION,
                copies: Vec::new(),
                moved: Vec::new(),
                max_bytes: 0,
                wait: Duration::ZERO,
            },
            false => Ask::Understands { version },
        };
        match self.ask_once(node, 0, ask, ANSWER_PATIENCE).await {
            Ok(Response::Refused(_)) => Err(Outage::UnknownVersion { node, version }),
            answer => answer.map(drop).map_err(Trouble::into_cause),
        }
    }

    /// Whether a node runs a release that does not understand this version; none when it does not say.
    pub(crate) async fn is_older(&self, node: NodeId, version: u8) -> Option<bool> {
        let ask = Ask::Understands { version };
        match self.ask_once(node, 0, ask, ANSWER_PATIENCE).await {
            Ok(Response::Noted) => Some(false),
            Ok(Response::Refused(_)) => Some(true),
            _ => None,
        }
    }
}

fn unavailable(why: impl Into<Outage>) -> TopicError {
    TopicError::Unavailable(why.into())
}
