//! Frees the transactions and MQTT sessions of deleted users.
//!
//! Every node compares the users that hold something there with the catalog. So it also notices a deletion that it has missed,
//! or whose objects it has taken over from another coordinator.

use std::sync::Arc;
use std::time::Duration;

use catalog::ANONYMOUS;
use quota::Quota::{Sessions, TransactionalIds};
use sorted::SortedSet;
use tokio::time::{sleep, timeout};

use crate::services::Services;

const INTERVAL: Duration = Duration::from_secs(5);
/// A script that adds many users must not cause a pass for each.
const INTERVAL_MIN: Duration = Duration::from_millis(500);

impl Services {
    pub(crate) async fn release_deleted_users(self: Arc<Self>) {
        let mut changes = self.node.cluster.changes();
        loop {
            changes.mark_unchanged();
            self.release_unknown_holders().await;
            sleep(INTERVAL_MIN).await;
            let _ = timeout(INTERVAL, changes.changed()).await;
        }
    }

    async fn release_unknown_holders(&self) {
        let (mut holders, catalog) = (self.node.tenants.all(), self.node.catalog());
        holders.retain(|it| it.bytes(Sessions) + it.bytes(TransactionalIds) > 0);
        let names = holders.iter().filter_map(|it| it.name());
        let unknown = names.filter(|it| *it != ANONYMOUS && !catalog.knows_user(it));
        let mut users = SortedSet::from_iter(unknown.map(str::to_owned));
        if users.is_empty() {
            return;
        }
        // This node may not know a new user yet. A restore adds the sessions before their users.
        let Ok(catalog) = self.node.cluster.fresh().await else {
            return;
        };
        let is_restoring = catalog
            .topics()
            .any(|it| catalog.restoring(it.id).is_some());
        users.retain(|it| !is_restoring && !catalog.knows_user(it));
        self.transactions.release_users(&users);
        self.mqtt.release_users(&users).await;
    }
}
