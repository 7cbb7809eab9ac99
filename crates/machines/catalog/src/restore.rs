//! The catalog state that records a restore from a backup.
//!
//! There are two kinds of restore. `hark restore` rebuilds each topic under new ids, and marks it with two properties.
//! A restore from copied data directories (a rollback) keeps all ids. The catalog records the time of a rollback, and
//! leaders then skip the offsets that the lost history may have used.

use alloc::sync::Arc;

use model::{Incarnation, NodeId, Timestamp, TopicId};

use crate::{Catalog, CommandOutcome, Topic};

/// The prefix of the properties that clients neither see nor change.
pub const OWN_PROPERTY_PREFIX: &str = "hark.";
/// The property that hides a topic until its restore is complete. The value identifies the backup, so that the restore
/// can be resumed only from the same backup.
pub const RESTORING_PROPERTY: &str = "hark.restoring";
/// The time at which a topic was restored, in milliseconds.
pub const RESTORED_PROPERTY: &str = "hark.restored";

/// The number of producer ids that a restore or a recovery skips. The latest allocations may have been lost, and the
/// records of a producer with a reused id would be dropped as duplicates.
const PRODUCER_IDS_SKIPPED: u64 = 1 << 32;

/// A restart of the whole cluster from copies of its data directories, which may lack later changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rollback {
    pub at: Timestamp,
    /// The node that noticed the rollback. `incarnation` is that node's incarnation in the restored data.
    ///
    /// A catalog that has a higher incarnation for this node, but not this rollback, contains changes that were lost.
    pub node: NodeId,
    pub incarnation: Incarnation,
}

impl Catalog {
    /// Returns the identifier of the backup from which a topic is being restored.
    pub fn restoring(&self, topic: TopicId) -> Option<&str> {
        Some(self.properties_of(topic).get(RESTORING_PROPERTY)?)
    }

    /// Returns the topics that are hidden until their restore completes.
    pub fn topics_being_restored(&self) -> impl Iterator<Item = &Arc<Topic>> {
        let marked = self.properties.by_topic.iter();
        let marked = marked.filter(|(_, properties)| properties.contains_key(RESTORING_PROPERTY));
        marked.filter_map(|(id, _)| self.topic_by_id(*id))
    }

    /// Returns the time at which `hark restore` completed a topic, or the time at which it began if it is still in
    /// progress.
    pub fn restored_at(&self, topic: TopicId) -> Option<Timestamp> {
        let millis = self.properties_of(topic).get(RESTORED_PROPERTY)?;
        Timestamp::from_millis(millis.parse().ok()?)
    }

    /// Returns the last time at which the whole cluster started from copies of its data directories.
    pub fn rolled_back_at(&self) -> Option<Timestamp> {
        self.rolled_back.map(|it| it.at)
    }

    pub const fn rollback(&self) -> Option<Rollback> {
        self.rolled_back
    }

    /// Returns true if the slot of `node` may have belonged to another node, whose registration was lost in the last
    /// rollback.
    ///
    /// That matters for a topic created at `since` if the topic is older than the rollback, and `node` joined after the
    /// rollback.
    pub fn may_reuse_slot(&self, node: NodeId, since: Timestamp) -> bool {
        let joined = self.node(node).map(|it| it.joined);
        self.rolled_back_at()
            .is_some_and(|at| since < at && Some(at) <= joined)
    }

    /// Returns true if this catalog has changes that the cluster lost in `rollback`.
    pub fn is_ahead_of(&self, rollback: Rollback) -> bool {
        let has_restarted = self
            .node(rollback.node)
            .is_some_and(|it| it.incarnation > rollback.incarnation);
        has_restarted && self.rolled_back_at() < Some(rollback.at)
    }

    pub(crate) fn mark_rolled_back(&mut self, rollback: Rollback) -> CommandOutcome {
        if self.rolled_back_at() < Some(rollback.at) {
            self.rolled_back = Some(rollback);
            self.skip_producer_ids();
            self.changed();
        }
        CommandOutcome::Done
    }

    pub(crate) fn skip_producer_ids(&mut self) {
        let skipped = self.next_producer_id.saturating_add(PRODUCER_IDS_SKIPPED);
        self.next_producer_id = skipped.min(i64::MAX.cast_unsigned());
    }
}
