//! Commands for signed topics and the nodes' signing keys.

use alloc::string::ToString;
use alloc::sync::Arc;

use model::{NodeId, TopicId};

use super::{limit, set_membership};
use crate::{Catalog, CommandOutcome, PublicKey, Refusal};

/// The maximum number of signing keys of one node. A node gets a new key only when its disk is replaced.
const KEYS_PER_NODE_MAX: usize = 64;

impl Catalog {
    pub(super) fn sign(&mut self, id: TopicId, is_on: bool) -> Result<CommandOutcome, Refusal> {
        if self.is_signed(id) == is_on {
            return Ok(CommandOutcome::Done);
        }
        // Signing cannot change after creation: nodes would reject the unsigned batches of a signed topic.
        if self.topic_by_id(id).is_some() || self.is_deleted(id) {
            return Err(Refusal::Invalid(
                "whether a topic is signed is chosen when it is made".to_string(),
            ));
        }
        set_membership(&mut self.signed, id, is_on);
        self.changed();
        Ok(CommandOutcome::Done)
    }

    pub(super) fn add_key(
        &mut self,
        id: NodeId,
        key: PublicKey,
    ) -> Result<CommandOutcome, Refusal> {
        let slot = self.node(id).ok_or(Refusal::UnknownNode(id))?.slot;
        if self.keys_of(slot).any(|known| *known == key) {
            return Ok(CommandOutcome::Done);
        }
        if self.keys_of(slot).count() >= KEYS_PER_NODE_MAX {
            return Err(limit("the node has had too many keys".to_string()));
        }
        Arc::make_mut(&mut self.keys).insert((slot, key));
        self.changed();
        Ok(CommandOutcome::Done)
    }
}
