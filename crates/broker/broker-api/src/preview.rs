//! Finds the ways in which a change of a topic's settings would delete stored messages.

use crate::settings::effective;
use crate::{Reconfiguration, TopicDescription, TopicSettings};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeletionReason {
    /// Messages that are older than the retention time.
    Expired,
    /// The oldest messages of the partitions that exceed the size limit.
    Excess,
    /// Messages that are superseded by a newer message with the same key.
    Superseded,
    /// Messages that all groups and queues have finished.
    Consumed,
}

impl TopicDescription {
    /// Returns the reasons for which a change would delete messages that the current settings keep. The description
    /// must include the extents of the partitions.
    pub fn deletions(
        &self,
        change: &Reconfiguration,
        defaults: &TopicSettings,
    ) -> Vec<DeletionReason> {
        let extents = || self.all_partitions().map(|it| it.held);
        if extents().all(|it| it.is_some_and(|it| it.start == it.end)) {
            return Vec::new();
        }

        let before = self.effective;
        let after = effective(&self.settings.with(&change.settings), defaults);
        let compacts = change.is_compacted == Some(true) && !self.is_compacted;

        if change.deletes_consumed.unwrap_or(self.deletes_consumed) {
            // Once a partition exceeds half of its size limit, consumed messages are deleted before the retention time
            // ends.
            let is_short = |max: &u64| extents().any(|it| it.is_none_or(|it| it.bytes > max / 2));
            let is_sooner = before.retention > after.retention
                || before.retention_bytes != after.retention_bytes
                    && after.retention_bytes.as_ref().is_some_and(is_short);
            return Vec::from_iter(
                (!self.deletes_consumed || is_sooner).then_some(DeletionReason::Consumed),
            );
        }

        // If the change turns off the `consumed` policy, treat both the age limit and the size limit as stricter than
        // before. Under that policy, neither limit deleted unfinished messages.
        let is_stricter =
            |old: Option<u128>, new: u128| self.deletes_consumed || old.is_none_or(|old| new < old);
        let by_age = after
            .retention
            .filter(|age| is_stricter(before.retention.map(|it| it.as_millis()), age.as_millis()));
        let by_size = after.retention_bytes.filter(|bytes| {
            is_stricter(before.retention_bytes.map(u128::from), (*bytes).into())
                && extents().any(|it| it.is_none_or(|it| it.bytes > *bytes))
        });

        let all = [
            by_age.and(Some(DeletionReason::Expired)),
            by_size.and(Some(DeletionReason::Excess)),
            compacts.then_some(DeletionReason::Superseded),
        ];
        all.into_iter().flatten().collect()
    }
}
