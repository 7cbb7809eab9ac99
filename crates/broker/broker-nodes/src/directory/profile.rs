//! The profile of a node: its name and its subscriptions.

use broker_remote::codec::{Reader, RpcFormat, Writer};
use model::{NodeId, TopicId, TopicName};
use sorted::{SortedMap, SortedSet};
use wire::codec::{Coded, DecodeError};

/// The first byte of a profile in `hark.db`.
const STORED_FORMAT: u8 = 1;

/// A node's description of itself. Only that node changes it; the other nodes store copies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeProfile {
    pub node: NodeId,
    /// Increases with each change. Version 0 is the empty profile, which is neither stored nor sent.
    pub version: u64,
    pub name: Option<String>,
    /// The subscribed topics, each with the topic's id once the topic exists. Deleting the topic with that id ends the
    /// subscription.
    pub subscriptions: SortedMap<TopicName, Option<TopicId>>,
    /// Subscriptions that this node accepted for other nodes and has not delivered yet.
    pub pending: SortedSet<(NodeId, TopicName)>,
}

impl NodeProfile {
    pub const fn empty(node: NodeId) -> Self {
        Self {
            node,
            version: 0,
            name: None,
            subscriptions: SortedMap::new(),
            pending: SortedSet::new(),
        }
    }

    /// Returns the subscriptions that wait for their topic to be created, or for their node to be reached.
    pub fn awaited(&self) -> impl Iterator<Item = (NodeId, &TopicName)> {
        let without_topic = self.subscriptions.iter().filter(|(_, id)| id.is_none());
        let own = without_topic.map(|(topic, _)| (self.node, topic));
        own.chain(self.pending.iter().map(|(node, topic)| (*node, topic)))
    }

    /// Returns the number of topic names in the profile, as a measure of its size.
    pub fn entries(&self) -> usize {
        self.subscriptions.len() + self.pending.len()
    }

    pub fn to_stored(&self) -> Vec<u8> {
        let mut out = Writer::with_capacity(64);
        out.u8(STORED_FORMAT).put(self).finish()
    }

    pub fn from_stored(bytes: Vec<u8>) -> Result<Self, DecodeError> {
        Reader::shared(&bytes.into()).version(STORED_FORMAT)?.last()
    }
}

impl Coded<RpcFormat> for NodeProfile {
    fn write(&self, to: &mut Writer) {
        to.put(&self.node).put(&self.version).put(&self.name);
        to.count(self.subscriptions.len());
        for (topic, id) in &self.subscriptions {
            to.put(topic).put(id);
        }
        to.list(self.pending.iter());
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let node = from.get()?;
        let version = from.get()?;
        let name = from.get()?;
        let subscriptions: Vec<(TopicName, Option<TopicId>)> = from.get()?;
        from.check(subscriptions.is_sorted_by(|a, b| a.0 < b.0), "profile")?;
        let pending: Vec<(NodeId, TopicName)> = from.get()?;
        from.check(pending.is_sorted_by(|a, b| a < b), "profile")?;
        Ok(Self {
            node,
            version,
            name,
            subscriptions: SortedMap::from_iter(subscriptions),
            pending: SortedSet::from_iter(pending),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_profiles_keep_their_meaning() {
        test_support::check_golden("profiles", |_, bytes| {
            let profile = NodeProfile::from_stored(bytes).unwrap();
            let awaited = profile
                .awaited()
                .map(|(node, topic)| format!("{node}:{topic}"));
            let awaited = awaited.collect::<Vec<_>>().join(",");
            let name = profile.name.as_deref().unwrap_or("-");
            let summary = format!("{} v{} {name} {awaited}", profile.node, profile.version);
            (profile.to_stored(), summary)
        });
    }
}
