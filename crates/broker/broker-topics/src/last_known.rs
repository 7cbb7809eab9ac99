//! A bounded cache of the log end offsets last heard from other nodes. It tells how far behind an unreachable node is,
//! and is used only for reports.

use model::{NodeId, Offset, PartitionIndex, Timestamp, TopicId};
use parking_lot::Mutex;
use sorted::{Order as _, SortedMap};

use crate::log_extent::LogExtent;

/// The limit on the total [`ReplicaView::weight`]. One unit takes about 64 bytes.
const WEIGHT_MAX: usize = 1 << 17;
/// The weight of a view without logs.
const VIEW_WEIGHT: usize = 6;

#[derive(Debug, Default)]
pub struct ReplicaViewCache(Mutex<CachedViews>);

#[derive(Debug, Default)]
struct CachedViews {
    views: SortedMap<(TopicId, NodeId), ReplicaView>,
    weight: usize,
}

/// The known state of one node's replicas of one topic.
#[derive(Debug, Clone, Default)]
pub struct ReplicaView {
    pub heard: Timestamp,
    ends: SortedMap<PartitionIndex, Offset>,
    /// True if the node has listed all its logs, so that a log missing from `ends` is empty there.
    is_complete: bool,
    /// The node's last full report, sorted by log index. Unlike a bare end offset, it has enough detail to count
    /// records.
    logs: Vec<LogExtent>,
}

impl ReplicaViewCache {
    pub fn view(&self, topic: TopicId, node: NodeId) -> Option<ReplicaView> {
        self.0.lock().views.get(&(topic, node)).cloned()
    }

    /// Changes a node's view. If the cache is full, evicts the least recently updated views.
    pub fn update(&self, topic: TopicId, node: NodeId, change: impl FnOnce(&mut ReplicaView)) {
        let CachedViews { views, weight } = &mut *self.0.lock();
        let view = views.entry((topic, node)).or_insert_with(|| {
            *weight += VIEW_WEIGHT;
            ReplicaView::default()
        });
        *weight -= view.weight();
        change(view);
        *weight += view.weight();
        if *weight <= WEIGHT_MAX {
            return;
        }
        // Free a quarter at once, so that the cost of sorting is amortized.
        let mut oldest: Vec<_> = views.iter().map(|(key, it)| (it.heard, *key)).collect();
        oldest.order();
        for (_, key) in oldest {
            if *weight <= WEIGHT_MAX / 4 * 3 {
                break;
            }
            *weight -= views.remove(&key).map_or(0, |view| view.weight());
        }
    }
}

impl ReplicaView {
    /// Creates a view from a node's full report.
    pub fn reported(mut logs: Vec<LogExtent>, heard: Timestamp) -> Self {
        logs.order_by(|a, b| a.index.cmp(&b.index));
        Self {
            heard,
            ends: SortedMap::from_iter(logs.iter().map(|log| (log.index, log.extent.end))),
            is_complete: true,
            logs,
        }
    }

    /// Records that the node's replica of a log has reached at least `end`.
    pub fn note_end(&mut self, log: PartitionIndex, end: Offset, heard: Timestamp) {
        let known = self.ends.entry(log).or_default();
        *known = end.max(*known);
        self.heard = self.heard.max(heard);
    }

    /// Records a gossip announcement. With `is_all`, it lists all the node's logs.
    pub fn note_heads(
        &mut self,
        heads: &[(PartitionIndex, Offset)],
        is_all: bool,
        heard: Timestamp,
    ) {
        if is_all {
            self.ends.clear();
            self.is_complete = true;
        }
        self.ends.extend(heads.iter().copied());
        self.heard = heard;
    }

    pub fn end(&self, log: PartitionIndex) -> Option<Offset> {
        let end = self.ends.get(&log).copied();
        end.or_else(|| self.is_complete.then_some(Offset::ZERO))
    }

    pub fn logs(&self) -> &[LogExtent] {
        &self.logs
    }

    fn weight(&self) -> usize {
        let logs = self.logs.iter().map(|log| 1 + log.skipped.len() / 4);
        VIEW_WEIGHT + self.ends.len() + logs.sum::<usize>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_cache_evicts_the_oldest_views() {
        let cache = ReplicaViewCache::default();
        let node = NodeId(1);
        let topic = |number: u8| TopicId::from_bytes([number; 16]);
        let heads: Vec<_> = (0..1000)
            .map(|it| (PartitionIndex(it), Offset::MAX))
            .collect();
        for number in (0..200).rev() {
            let heard = Timestamp::from_millis(200 - i64::from(number)).unwrap();
            cache.update(topic(number), node, |it| it.note_heads(&heads, true, heard));
        }
        assert!(cache.view(topic(199), node).is_none());
        assert!(cache.view(topic(0), node).is_some());
        let all = cache.0.lock();
        assert_eq!(
            all.weight,
            all.views.values().map(ReplicaView::weight).sum::<usize>()
        );
        assert!(all.weight <= WEIGHT_MAX);
    }

    #[test]
    fn a_missing_log_is_empty_only_after_a_complete_list() {
        let mut view = ReplicaView::default();
        let heard = Timestamp::default();
        view.note_end(PartitionIndex(0), Offset::MAX, heard);
        assert_eq!(view.end(PartitionIndex(1)), None);
        view.note_heads(&[], true, heard);
        assert_eq!(view.end(PartitionIndex(1)), Some(Offset::ZERO));
    }
}
