//! `ByServer` members whose session has expired, but whose partitions have not been reassigned.
//!
//! Such a member may merely be slow, and no other member has started on its records. So its commits are accepted until
//! its partitions are reassigned or the group's offsets are reset.

use model::PartitionId;
use sorted::SortedMap;

use crate::member::Member;
use crate::{MemberFence, MemberId};

/// The expired members of the current assignment, each with its last generation.
#[derive(Debug, Default)]
pub(super) struct ExpiredMembers {
    members: SortedMap<MemberId, (u32, Member)>,
    memory: usize,
}

impl ExpiredMembers {
    pub(super) fn add(&mut self, generation: u32, member: Member) {
        self.memory += member.memory();
        self.members.insert(member.id.clone(), (generation, member));
    }

    pub(super) const fn memory(&self) -> usize {
        self.memory
    }

    /// Forgets all expired members, after a reassignment or an offset reset.
    pub(super) fn forget(&mut self) {
        *self = Self::default();
    }

    pub(super) fn has(&self, fence: &MemberFence) -> bool {
        self.get(fence).is_some()
    }

    /// Returns true if the sender owned the partition. Also returns true if a client computed the assignment, because
    /// the coordinator then does not know the owners.
    pub(super) fn held(&self, fence: &MemberFence, partition: PartitionId) -> bool {
        self.get(fence).is_some_and(|member| {
            let held = member.assignment.partitions();
            held.is_none_or(|held| held.binary_search(&partition).is_ok())
        })
    }

    fn get(&self, fence: &MemberFence) -> Option<&Member> {
        let (generation, member) = self.members.get(&fence.member)?;
        let is_same = *generation == fence.generation
            && (fence.instance.is_none() || fence.instance == member.instance);
        is_same.then_some(member)
    }
}
