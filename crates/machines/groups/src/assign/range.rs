//! The range assignor, for consumers that join topics by partition number.

use alloc::vec;
use alloc::vec::Vec;

use model::{PartitionId, PartitionIndex, TopicId};
use sorted::{SortedMap, SortedSet};

/// Divides each topic into consecutive ranges, one for each of its subscribers in the order of `members`. So topics
/// with equal partition counts and subscribers have partition *n* on the same member. Returns one sorted list per
/// member.
pub fn assign_ranges(
    topics: &SortedMap<TopicId, u32>,
    members: &[&SortedSet<TopicId>],
) -> Vec<Vec<PartitionId>> {
    let mut subscribers: SortedMap<TopicId, u32> = SortedMap::new();
    for topic in members.iter().copied().flatten() {
        *subscribers.entry(*topic).or_default() += 1;
    }
    let mut starts = SortedMap::new();
    let mut assigned = vec![Vec::new(); members.len()];
    for (wanted, share) in members.iter().zip(&mut assigned) {
        for &topic in *wanted {
            let Some(count) = topics.get(&topic) else {
                continue;
            };
            let Some(waiting) = subscribers.get_mut(&topic) else {
                continue;
            };
            let start: &mut u32 = starts.entry(topic).or_default();
            let end = *start + (count - *start).div_ceil(*waiting);
            let indexes = (*start..end).map(PartitionIndex);
            share.extend(indexes.map(|index| PartitionId { topic, index }));
            *start = end;
            *waiting -= 1;
        }
    }
    assigned
}
