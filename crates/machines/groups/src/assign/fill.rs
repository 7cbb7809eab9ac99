//! Step 3: picks the partitions that fill each quota.

use alloc::vec::Vec;

use model::{PartitionId, PartitionIndex, TopicId};
use sorted::{Order as _, SortedMap, SortedSet};

use super::quota::Quotas;

/// Lets each member keep its partitions up to its quota, and assigns the rest in index order.
///
/// # Panics
/// If the quotas do not add up to `count`, which would leave a partition with no owner or with two.
pub(super) fn fill(
    topic: TopicId,
    count: u32,
    quotas: &Quotas,
    held: Option<&SortedMap<usize, SortedSet<u32>>>,
    assigned: &mut [Vec<PartitionId>],
) {
    assert_eq!(
        quotas.values().sum::<u32>(),
        count,
        "every partition has one quota"
    );

    let mut kept: Vec<Vec<u32>> = Vec::new();
    let mut free: SortedSet<u32> = (0..count).collect();
    for (member, quota) in quotas {
        let own = held.and_then(|held| held.get(member)).into_iter().flatten();
        let keeps: Vec<u32> = own.take(*quota as usize).copied().collect();
        keeps
            .iter()
            .for_each(|index| assert!(free.remove(index), "kept by two members"));
        kept.push(keeps);
    }

    for ((member, quota), mut own) in quotas.iter().zip(kept) {
        while own.len() < *quota as usize {
            own.extend(free.pop_first());
        }
        own.order();
        if let Some(list) = assigned.get_mut(*member) {
            let partition = |index: &u32| PartitionId {
                topic,
                index: PartitionIndex(*index),
            };
            list.extend(own.iter().map(partition));
        }
    }
}
