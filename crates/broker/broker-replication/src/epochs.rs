//! Begins a new leader epoch for each partition that this node leads and whose current epoch is
//! [spent](broker_partitions::replica::unsynced).
//!
//! An epoch is spent if its leader may have lost a batch that a follower has. The leader must not append in it again.
//!
//! A new epoch begins only with a change of leader, so another in-sync replica takes over. If there is no other, this
//! node resigns and then becomes the leader again.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use broker_partitions::node::until_catalog_change;
use broker_partitions::replica::Replica;
use broker_topics::placement::CHANGES_PER_COMMAND_MAX;
use catalog::{PartitionChange, PartitionState};

use crate::Replication;
use crate::in_sync::change;

const RETRY_INTERVAL: Duration = Duration::from_millis(50);

impl Replication {
    pub async fn renew_epochs(self: Arc<Self>) {
        let spent = &self.topics.shared.spent_epochs;
        let mut due = Vec::new();
        loop {
            if due.is_empty() {
                spent.added.notified().await;
            } else {
                until_catalog_change(&*self.node.cluster, RETRY_INTERVAL).await;
            }
            due.extend(spent.take());
            // Wait until this node has registered in the catalog since it started. Only then is the local catalog
            // certain to include every epoch that the node may have used before its restart.
            if self.node.registration.check_boot().is_ok() {
                let is_stalled = !self.propose_epochs(&mut due).await;
                spent.is_stalled.store(is_stalled, Ordering::Relaxed);
                spent.attempts.advance();
            }
        }
    }

    /// Removes the replicas that need no new epoch from `due`, and proposes a new epoch for the remaining ones. Returns
    /// false if a proposal fails.
    async fn propose_epochs(&self, due: &mut Vec<Weak<Replica>>) -> bool {
        let catalog = self.node.catalog();
        let mut renewals = Vec::new();
        due.retain(|replica| {
            let renewal = replica.upgrade().and_then(|replica| {
                let state = catalog.partition(replica.id)?;
                replica.bound_inherited_epochs(state);
                let is_due =
                    state.is_led_by(self.node.id()) && replica.is_spent(state.leader_epoch);
                is_due.then(|| self.renewal(&replica, state))
            });
            renewal.map(|it| renewals.push(it)).is_some()
        });
        renewals.retain(|changes| !changes.is_empty());
        for renewals in renewals.chunks(CHANGES_PER_COMMAND_MAX / 2) {
            if let Err(error) = self.propose_changes(renewals.concat()).await {
                tracing::debug!(%error, "could not begin new leader epochs");
                return false;
            }
        }
        true
    }

    /// Returns the changes that begin a new epoch. Returns an empty list if the ISR has other replicas, but none can take over
    /// yet.
    fn renewal(&self, replica: &Replica, state: &PartitionState) -> Vec<PartitionChange> {
        let me = self.node.id();
        let isr = state.isr.clone();
        if isr != [me] {
            // Records that were acknowledged by this node alone must reach the next leader first.
            if !replica.is_written() || !replica.is_drained() {
                return Vec::new();
            }
            let mut others = state.replicas.iter().copied().filter(|it| *it != me);
            let next = others.find(|it| isr.contains(it) && self.node.is_up(*it));
            return Vec::from_iter(next.map(|next| change(replica.id, state, isr, Some(next))));
        }
        // Resign, then become the leader again. The second change also applies if a concurrent change was applied
        // instead of the resignation. No record is lost in that case, because the second change requires this node to
        // be in the ISR, and adds no other node to the ISR.
        let resign = change(replica.id, state, isr, None);
        let lead = PartitionChange {
            expected_epoch: state.epoch.saturating_add(1),
            leader: Some(me),
            ..resign.clone()
        };
        vec![resign, lead]
    }
}
