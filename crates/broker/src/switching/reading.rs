//! Readers of a topic that has changed its mode: first they read what came before the change, to its end.

use std::sync::Arc;

use model::{Offset, PartitionIndex, TopicId};

use crate::api::{Start, is_to_come};
use crate::inner::Inner;
use crate::topic::Topic;

impl Inner {
    /// The topic in which reading begins, if it is not the one that has the name now.
    pub(crate) fn topic_before(&self, topic: &Topic, start: &Start) -> Option<Arc<Topic>> {
        let catalog = self.cluster.catalog();
        // Most clusters have none.
        catalog.successions().next()?;
        let mut before = catalog.before(topic.id).into_iter();
        let id = match start {
            Start::Cursor(cursor) => before.find(|id| *id == cursor.topic()),
            Start::Earliest => before.next(),
            Start::Time(time) => before.find(|id| {
                let after = catalog.succession(*id);
                after.is_some_and(|after| after.since > *time)
            }),
            // Offsets go on at higher numbers.
            Start::Offset(at) => before.find(|id| {
                let after = catalog.succession(*id);
                after.is_some_and(|after| after.ends.iter().any(|(_, end)| at < end))
            }),
            Start::Latest => None,
        };
        self.topics.by_id(id?)
    }

    /// The topics that had this one's name before, the newest first.
    pub(crate) fn topics_before(&self, topic: &Topic) -> Vec<Arc<Topic>> {
        let before = self.cluster.catalog().before(topic.id);
        let before = before.into_iter().rev();
        before.filter_map(|id| self.topics.by_id(id)).collect()
    }

    /// Where to go on, for a reader at these positions that has read all that there will ever be.
    pub(crate) fn next_after(
        &self,
        topic: &Topic,
        positions: &[(PartitionIndex, Offset)],
    ) -> Option<TopicId> {
        let after = self.succession(topic).filter(|after| after.is_complete())?;
        let is_at_end = |(index, at): &(PartitionIndex, Offset)| match after.end_of(*index) {
            None | Some(Offset::ZERO) => true,
            Some(end) => !is_to_come(*at) && *at >= end,
        };
        positions.iter().all(is_at_end).then_some(after.next)
    }
}
