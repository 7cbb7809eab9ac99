//! Sends profiles to other nodes, changes their subscriptions, and fetches their advertised addresses.

use std::time::Duration;

use broker_api::error::{Limit, Outage};
use model::{NodeId, TopicName};

use super::message::profile::Profile;
use super::message::{RequestKind, Response};
use super::version::VERSION_OF_REPLICA_SETTINGS;
use super::{Remote, unexpected};

const VERSION_OF_PROFILES: u8 = 10;
/// Covers a round trip and a write to `hark.db`.
const TIMEOUT: Duration = Duration::from_secs(5);

impl Remote {
    /// Returns true if a node's release supports profiles. Fails if the node does not respond.
    pub async fn supports_profiles(&self, node: NodeId) -> Result<bool, Outage> {
        match self.is_older(node, VERSION_OF_PROFILES).await {
            Some(false) => Ok(true),
            // A node that is shutting down refuses every version, so check one that all releases accept.
            Some(true) if self.is_older(node, VERSION_OF_REPLICA_SETTINGS).await == Some(false) => {
                Ok(false)
            }
            _ => Err(Outage::Silent(node)),
        }
    }

    pub async fn send_profiles(&self, node: NodeId, profiles: Vec<Profile>) -> Result<(), Outage> {
        match self
            .request(node, 0, RequestKind::Profiles { profiles }, TIMEOUT)
            .await
        {
            Ok(Response::Noted) => Ok(()),
            other => Err(unexpected(node, other)),
        }
    }

    /// Returns the advertised address of each extra client port of a node. The node must have announced the Kafka door.
    pub async fn listeners(&self, node: NodeId) -> Result<Vec<Option<String>>, Outage> {
        match self.request(node, 0, RequestKind::Listeners, TIMEOUT).await {
            Ok(Response::Listeners(addresses)) => Ok(addresses),
            other => Err(unexpected(node, other)),
        }
    }

    /// Asks `to` to change the subscriptions of `node`, and returns the new profile of `to`.
    ///
    /// The inner error means that `to` has reached its limit of subscriptions. The outer one is temporary.
    pub async fn change_subscriptions(
        &self,
        to: NodeId,
        node: NodeId,
        topics: &[TopicName],
        is_on: bool,
    ) -> Result<Result<Profile, Limit>, Outage> {
        let request = RequestKind::ChangeSubscriptions {
            node,
            topics: topics.to_vec(),
            is_on,
        };
        match self.request(to, 0, request, TIMEOUT).await {
            Ok(Response::Profile(outcome)) => Ok(outcome),
            other => Err(unexpected(to, other)),
        }
    }
}
