//! Shares the commits that were not shared when they were stored, such as those from before a change of mode or a
//! restore. Without them, a fallback coordinator would start such a group from the beginning.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use groups::GroupName;
use tokio::task::coop::consume_budget;
use tokio::time::sleep;

use super::{GroupOffset, Progress};
use crate::Groups;
use crate::commit::Positions;
use crate::coordinator::Coordinator;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl Groups {
    /// Checks the commits of each coordinator when it starts, and after each change of the catalog.
    pub async fn backfill_progress_regularly(self: Arc<Self>) {
        loop {
            sleep(CHECK_INTERVAL).await;
            let revision = self.topics.applied.revision();
            for coordinator in self.coordinators.all() {
                if coordinator.backfilled_at.swap(revision, Relaxed) != revision {
                    self.backfill(&coordinator).await;
                }
            }
        }
    }

    async fn backfill(&self, coordinator: &Coordinator) {
        if !self.topics.has_listed_gossip_topic() || coordinator.log.is_discarding() {
            return;
        }

        for group in coordinator.names() {
            // Under the lock, so that a concurrent reset or deletion of the group reaches the progress afterwards.
            coordinator.with_machine(|machine| {
                let positions = self.in_gossip_topics(&machine.offsets(&group));
                if coordinator.log.is_current() {
                    self.progress.backfill(&group, &positions);
                }
            });
            consume_budget().await;
        }
    }
}

impl Progress {
    /// Like [`Self::advance`], but skips the offsets that were ever moved back, because a stored commit may be older
    /// than that reset.
    fn backfill(&self, group: &GroupName, positions: &Positions) {
        self.change(group, positions, |progress, offset| {
            progress.max(GroupOffset {
                resets: 0,
                offset: Some(offset),
            })
        });
    }
}
