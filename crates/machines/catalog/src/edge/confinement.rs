//! The topics to which an operator has confined edge nodes.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use model::{NodeId, Slot, TopicName};
use wire::mqtt::RETAINED_SUFFIX;

use crate::{Catalog, CommandOutcome, Refusal};

/// Adds [`crate::Command::ConfineNode`].
pub const VERSION_OF_CONFINEMENT: u8 = 21;

const PATTERNS_PER_NODE_MAX: usize = 128;
/// Keeps a snapshot below its own limit.
const PATTERNS_MAX: usize = 65_536;

impl Catalog {
    /// Returns the names and prefixes (`orders.*`) of the topics that a node may use, or `None` if it may use all.
    pub fn confinement(&self, node: NodeId) -> Option<&[String]> {
        self.confinements.get(&node).map(Vec::as_slice)
    }

    /// Returns the confined node that writes the origin logs of `slot`. A removed node stays confined, because its
    /// logs stay.
    pub fn confined_writer(&self, slot: Slot) -> Option<NodeId> {
        let slot_of = |id: &NodeId| {
            let present = self.node(*id).map(|it| it.slot);
            present.or_else(|| self.removed.get(id).copied())
        };
        let mut confined = self.confinements.keys().copied();
        confined.find(|id| slot_of(id) == Some(slot))
    }

    /// Checks that a node can be confined to these topics.
    pub fn check_confinement(&self, id: NodeId, topics: &[String]) -> Result<(), Refusal> {
        let node = self.node(id).ok_or(Refusal::UnknownNode(id))?;
        let others = self.confinements.iter().filter(|(node, _)| **node != id);
        let total = others.map(|(_, it)| it.len()).sum::<usize>() + topics.len();
        let why = if !node.is_edge() {
            format!("node {id} is a hub; only an edge node can be confined to topics")
        } else if topics.len() > PATTERNS_PER_NODE_MAX || total > PATTERNS_MAX {
            format!(
                "a node is confined to at most {PATTERNS_PER_NODE_MAX} names, and all nodes to {PATTERNS_MAX}; use prefixes such as 'shop1.*'"
            )
        } else if let Some(invalid) = topics.iter().find(|it| !is_pattern(it)) {
            format!(
                "'{}' is neither a topic name nor a prefix with a final '*'",
                invalid.escape_debug()
            )
        } else {
            return Ok(());
        };
        Err(Refusal::Invalid(why))
    }

    pub(crate) fn confine(
        &mut self,
        id: NodeId,
        topics: Option<&[String]>,
    ) -> Result<CommandOutcome, Refusal> {
        self.check_confinement(id, topics.unwrap_or_default())?;
        if self.confinement(id) != topics {
            self.confinements.remove_mut(&id);
            if let Some(topics) = topics {
                self.confinements.insert_mut(id, topics.to_vec());
            }
            self.changed();
        }
        Ok(CommandOutcome::Done)
    }
}

/// Returns true if a pattern names the topic, or the one whose retained MQTT messages it holds.
pub(super) fn covers(pattern: &str, topic: &TopicName) -> bool {
    let name = topic.as_str();
    match pattern.strip_suffix('*') {
        Some(prefix) => name.starts_with(prefix),
        None => name == pattern || name.strip_suffix(RETAINED_SUFFIX) == Some(pattern),
    }
}

fn is_pattern(text: &str) -> bool {
    let name = text.strip_suffix('*').unwrap_or(text);
    text == "*" || name.parse::<TopicName>().is_ok()
}
