//! Members whose session has ended while nobody has taken their partitions over.
//!
//! Such a member was only slow. What it says it has finished is true, and nobody else has begun with it: its commits
//! count until somebody else is given its partitions, or the group's position is set from outside.

use alloc::collections::BTreeMap;

use model::PartitionId;

use crate::member::Member;
use crate::{Fence, MemberId};

/// Silent members of the present assignment, each with the generation that it was last told.
#[derive(Debug, Default)]
pub(super) struct Lapsed(BTreeMap<MemberId, (u32, Member)>);

impl Lapsed {
    /// This member's session has ended.
    pub(super) fn add(&mut self, generation: u32, member: Member) {
        self.0.insert(member.id.clone(), (generation, member));
    }

    /// Others have the partitions now, or the group begins elsewhere.
    pub(super) fn forget(&mut self) {
        self.0.clear();
    }

    /// Whether the speaker is such a member.
    pub(super) fn has(&self, fence: &Fence) -> bool {
        self.get(fence).is_some()
    }

    /// Whether the speaker held the partition. A client leader's assignment cannot be read here, so its members are
    /// taken at their word.
    pub(super) fn held(&self, fence: &Fence, partition: PartitionId) -> bool {
        self.get(fence).is_some_and(|member| {
            let held = member.assignment.partitions();
            held.is_none_or(|held| held.binary_search(&partition).is_ok())
        })
    }

    fn get(&self, fence: &Fence) -> Option<&Member> {
        let (generation, member) = self.0.get(&fence.member)?;
        let is_same = *generation == fence.generation
            && (fence.instance.is_none() || fence.instance == member.instance);
        is_same.then_some(member)
    }
}
