//! The encoding of openraft's types.

use std::collections::{BTreeMap, BTreeSet};

use catalog::RaftId;
use model::limits;
use openraft::impls::EmptyNode;
use wire::codec::{Coded, DecodeError};

use super::{RaftFormat, Reader, Writer};
use crate::raft_types::{
    Entry, LeaderId, Membership, Payload, Position, Proposal, SnapshotMeta, StoredMembership, Vote,
};

wire::coded! { RaftFormat:
    struct RaftId { 0 }
    struct LeaderId { term, node_id }
    struct Vote { leader_id, committed }
    struct Position { leader_id, index => |it| it.index <= limits::LOG_POSITION_MAX }
    struct Entry { log_id, payload }
    enum Payload { 0 => Blank, 1 => Normal(proposal), 2 => Membership(membership) }
    struct Proposal { id, command => |it| it.command.len() <= limits::COMMAND_BYTES_MAX }
    struct SnapshotMeta { last_log_id, last_membership }
}

impl Coded<RaftFormat> for Membership {
    fn write(&self, to: &mut Writer) {
        let sets = self.get_joint_config();
        to.u8(u8::try_from(sets.len()).unwrap_or(u8::MAX));
        for set in sets {
            to.put(&u16::try_from(set.len()).unwrap_or(u16::MAX))
                .items(set);
        }
        to.count(self.nodes().count())
            .items(self.nodes().map(|(node, _)| node));
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut sets = Vec::new();
        for _ in 0..from.u8()? {
            let count: u16 = from.get()?;
            sets.push(BTreeSet::from_iter(from.items(count.into())?));
        }
        let nodes = from.get::<Vec<u64>>()?.into_iter();
        let nodes: BTreeMap<_, _> = nodes.map(|node| (node, EmptyNode::new())).collect();
        if sets.is_empty() && nodes.is_empty() {
            return Ok(Self::default());
        }
        if sets.iter().any(BTreeSet::is_empty) {
            return Err(from.invalid("membership"));
        }
        Self::new(sets, nodes).map_err(|_| from.invalid("membership"))
    }
}

impl Coded<RaftFormat> for StoredMembership {
    fn write(&self, to: &mut Writer) {
        to.put(self.log_id()).put(self.membership());
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self::new(from.get()?, from.get()?))
    }
}

#[cfg(test)]
mod tests;
