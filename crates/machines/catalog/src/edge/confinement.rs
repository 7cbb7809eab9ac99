//! The topics and users to which an operator has confined edge nodes.

use alloc::borrow::ToOwned as _;
use alloc::string::String;
use alloc::vec::Vec;
use alloc::{format, vec};

use model::limits::USER_NAME_BYTES_MAX;
use model::{NodeId, Slot, TopicName};
use wire::mqtt::RETAINED_SUFFIX;

use crate::apply::check_name;
use crate::{Catalog, CommandOutcome, Refusal};

/// The cluster version that adds [`crate::Command::ConfineNode`] and [`crate::Command::WithholdUser`].
pub const VERSION_OF_CONFINEMENT: u8 = 21;

const EVERYTHING: &str = "*";
const PATTERNS_PER_LIST_MAX: usize = 128;
/// The maximum total number of patterns in all confinements. It keeps a snapshot below the snapshot size limit.
const PATTERNS_MAX: usize = 65_536;

/// The topics and users to which one edge node is restricted. A pattern is a name, or a prefix followed by `*`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Confinement {
    /// The topics that the node may use.
    pub topics: Vec<String>,
    /// The stored users whose credentials the node receives.
    pub users: Vec<String>,
    /// The revision that last changed `users`. Once this is set, hubs [redact](Self::redact_command) the catalog data
    /// that they send to the node.
    pub users_changed: Option<u64>,
}

/// An update of a [`Confinement`]. `None` leaves a list unchanged.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConfinementChanges {
    pub topics: Option<Vec<String>>,
    pub users: Option<Vec<String>>,
}

impl Default for Confinement {
    fn default() -> Self {
        Self {
            topics: vec![EVERYTHING.to_owned()],
            users: vec![EVERYTHING.to_owned()],
            users_changed: None,
        }
    }
}

impl Confinement {
    pub fn is_lifted(&self) -> bool {
        has_everything(&self.topics) && has_everything(&self.users)
    }

    pub fn has_user(&self, name: &str) -> bool {
        self.users.iter().any(|it| matches(it, name))
    }

    /// Returns true if the node may use a topic. A pattern that matches a topic also covers the topic of its retained
    /// MQTT messages.
    pub(super) fn has_topic(&self, topic: &TopicName) -> bool {
        let name = topic.as_str();
        let source = name.strip_suffix(RETAINED_SUFFIX);
        let mut patterns = self.topics.iter();
        patterns.any(|it| matches(it, name) || source == Some(it.as_str()))
    }

    pub(super) fn limits_topics(&self) -> bool {
        !has_everything(&self.topics)
    }
}

impl ConfinementChanges {
    /// Returns the change that gives a node all topics and users again.
    pub fn lift() -> Self {
        let Confinement { topics, users, .. } = Confinement::default();
        Self {
            topics: Some(topics),
            users: Some(users),
        }
    }
}

impl Catalog {
    pub fn confinement(&self, node: NodeId) -> Option<&Confinement> {
        self.confinements.get(&node)
    }

    /// Returns the confinements in force, by id. They include those of removed nodes, and of nodes that have not
    /// joined.
    pub fn confinements(&self) -> impl Iterator<Item = (NodeId, &Confinement)> {
        let all = self.confinements.iter().map(|(id, it)| (*id, it));
        all.filter(|(_, it)| !it.is_lifted())
    }

    /// Returns true unless the node has a confinement that excludes `user`.
    pub fn serves_user(&self, node: NodeId, user: &str) -> bool {
        self.confinement(node).is_none_or(|it| it.has_user(user))
    }

    /// Returns true if this id may be assigned automatically to a new node: it is unused, and has no confinement.
    pub fn is_free(&self, id: NodeId) -> bool {
        self.node(id).is_none() && !self.is_removed(id) && self.confinement(id).is_none()
    }

    /// Returns the node that writes the origin logs of `slot`, if that node is restricted to certain topics. The
    /// confinement of a removed node still applies, because its logs still exist.
    pub fn confined_writer(&self, slot: Slot) -> Option<NodeId> {
        let slot_of = |id: &NodeId| {
            let present = self.node(*id).map(|it| it.slot);
            present.or_else(|| self.removed.get(id).copied())
        };
        let confined = self.confinements().filter(|(_, it)| it.limits_topics());
        confined
            .map(|(id, _)| id)
            .find(|id| slot_of(id) == Some(slot))
    }

    /// Changes a node's confinement. The node need not have joined yet, so that it can be confined before it receives
    /// anything.
    pub(crate) fn confine(
        &mut self,
        id: NodeId,
        changes: &ConfinementChanges,
    ) -> Result<CommandOutcome, Refusal> {
        let before = self.confinement(id).cloned().unwrap_or_default();
        let mut after = Confinement {
            topics: changes.topics.as_ref().unwrap_or(&before.topics).clone(),
            users: changes.users.as_ref().unwrap_or(&before.users).clone(),
            users_changed: before.users_changed,
        };
        self.check_confinement(id, &after)?;
        if after == before {
            return Ok(CommandOutcome::Done);
        }
        let revision = self.changed();
        if after.users != before.users {
            after.users_changed = Some(revision);
        }
        if after == Confinement::default() || after.is_lifted() && self.node(id).is_none() {
            self.confinements.remove_mut(&id);
        } else {
            self.confinements.insert_mut(id, after);
        }
        Ok(CommandOutcome::Done)
    }

    fn check_confinement(&self, id: NodeId, confinement: &Confinement) -> Result<(), Refusal> {
        if self.is_removed(id) {
            return Err(Refusal::Removed(id));
        }

        let Confinement { topics, users, .. } = confinement;
        for user in users {
            check_name("the user of a confinement", user, USER_NAME_BYTES_MAX + 1)?;
        }

        let size = |it: &Confinement| it.topics.len() + it.users.len();
        let others = self.confinements.iter().filter(|(node, _)| **node != id);
        let total = others.map(|(_, it)| size(it)).sum::<usize>() + size(confinement);

        let why = if self.node(id).is_some_and(|it| !it.is_edge()) {
            format!("node {id} is a hub; only an edge node can be confined")
        } else if topics.len().max(users.len()) > PATTERNS_PER_LIST_MAX || total > PATTERNS_MAX {
            format!(
                "a node is confined to at most {PATTERNS_PER_LIST_MAX} names of topics and as many of users, and all nodes to {PATTERNS_MAX}; use prefixes such as 'shop1.*'"
            )
        } else if let Some(invalid) = topics.iter().find(|it| !is_topic_pattern(it)) {
            format!(
                "'{}' is neither a topic name nor a prefix with a final '*'",
                invalid.escape_debug()
            )
        } else {
            return Ok(());
        };
        Err(Refusal::Invalid(why))
    }
}

fn matches(pattern: &str, name: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(prefix) => name.starts_with(prefix),
        None => name == pattern,
    }
}

fn has_everything(patterns: &[String]) -> bool {
    patterns.iter().any(|it| it == EVERYTHING)
}

fn is_topic_pattern(text: &str) -> bool {
    let name = text.strip_suffix('*').unwrap_or(text);
    text == EVERYTHING || name.parse::<TopicName>().is_ok()
}
