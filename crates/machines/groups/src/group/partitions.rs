//! Keeps the memory for the partitions that the coordinator assigns within the budget.
//!
//! A join that would add too many partitions is refused. Topics can also appear or grow without any request from the
//! group. If that exceeds the budget, all members are removed, and their next join is refused.

use model::{PartitionId, TopicId};
use quota::Quota;
use sorted::SortedSet;

use super::{Context, Group};
use crate::insert::InsertAll;
use crate::member::HELD_BYTES;
use crate::topics::Topics;
use crate::{Error, MemberId, MemberSubscription};

impl Group {
    /// Reserves memory for the partitions that a joining member adds to the group.
    pub(super) fn reserve_partitions(
        &mut self,
        cx: &mut Context<'_>,
        joiner: &MemberSubscription,
        is_reconciling: bool,
        replaced: Option<&MemberId>,
    ) -> Result<(), Error> {
        let members = &self.members;
        let had_reconciling = members.reconciling() > 0;
        let adds_nothing = if members.needs_server_assignment() {
            // Fast path: most members subscribe to the same topics, so comparing with one member usually avoids a pass
            // over all members.
            let known = replaced.map_or_else(|| members.iter().next(), |it| members.get(it));
            (had_reconciling || !is_reconciling)
                && known.is_some_and(|it| joiner.topics().is_subset(it.subscription.topics()))
        } else {
            !joiner.is_by_server()
        };
        if adds_nothing {
            return Ok(());
        }

        let others = members.iter().filter(|it| Some(&it.id) != replaced);
        let all = others.map(|it| &it.subscription).chain([joiner]);
        let wanted = memory_of(cx.topics, all, had_reconciling || is_reconciling);
        let growth = wanted.saturating_sub(self.partition_memory);
        cx.room.take(growth)?;
        self.partition_memory += growth;
        Ok(())
    }

    /// Reserves memory for the partitions of the next generation, or removes all members if the quota of the group's
    /// user has no room for them.
    pub(super) fn fit_partitions(&mut self, cx: &mut Context<'_>) {
        let wanted = self.wanted_partition_memory(cx.topics);
        let room = self.holding.tenant().byte_room(Quota::Groups, cx.memory);
        if wanted.saturating_sub(self.partition_memory) <= room {
            self.partition_memory = wanted;
        } else {
            self.partition_memory = 0;
            for id in self.members.ids_where(|_| true) {
                self.remove(cx, &id);
            }
        }
    }

    pub(super) fn wanted_partition_memory(&self, topics: &Topics) -> usize {
        let all = self.members.iter().map(|it| &it.subscription);
        if self.members.needs_server_assignment() {
            memory_of(topics, all, self.members.reconciling() > 0)
        } else {
            0
        }
    }
}

/// Returns the memory needed to assign all subscribed partitions. A partition costs more at a reconciling member, so if
/// the group has one, every partition is counted at that cost.
fn memory_of<'a>(
    topics: &Topics,
    subscriptions: impl Iterator<Item = &'a MemberSubscription>,
    has_reconciling: bool,
) -> usize {
    let names = subscriptions.flat_map(MemberSubscription::topics);
    let ids: SortedSet<TopicId> = names.filter_map(|it| Some(topics.get(it)?.0)).insert_all();
    let counts = ids.iter().map(|it| topics.chain_partitions(*it) as usize);
    let bytes = if has_reconciling {
        HELD_BYTES
    } else {
        size_of::<PartitionId>()
    };
    bytes * counts.sum::<usize>()
}
