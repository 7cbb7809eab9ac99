//! Frees the connections, transactions, group members, leases and MQTT sessions of deleted users.
//!
//! Every node frees the resources that it holds or coordinates. It does so as soon as it sees a deletion, before a new
//! user can get the same name. It also regularly compares the users that hold resources with the catalog. That
//! comparison finds deletions that the node has missed, and resources that it has taken over from another coordinator.
//! If a new user has the name by then, names no longer tell the two apart. The coordinators then replay their logs,
//! whose records identify the [account](broker_partitions::node::accounts) that wrote them.

use std::sync::Arc;
use std::time::Duration;

use broker_partitions::node::accounts::reuses_name;
use catalog::{ANONYMOUS, Catalog};
use quota::Quota::{Connections, Sessions, TransactionalIds};
use sorted::SortedSet;
use tokio::time::sleep;

use crate::services::Services;

const INTERVAL: Duration = Duration::from_secs(5);

impl Services {
    pub(crate) async fn release_deleted_users(self: Arc<Self>) {
        tokio::join!(biased; self.follow_deletions(), self.check_holders());
    }

    async fn follow_deletions(&self) {
        let size = |it: &Catalog| it.user_count() + it.issuers().count();
        let mut changes = self.node.cluster.changes();
        let mut before = Arc::clone(&changes.borrow_and_update());
        while changes.changed().await.is_ok() {
            let catalog = Arc::clone(&changes.borrow_and_update());
            if reuses_name(&before, &catalog) {
                self.node.tenants.reused_names.advance();
            }
            if size(&catalog) < size(&before) {
                let mut users = self.unknown_holders(&catalog);
                users.retain(|it| before.knows_user(it));
                self.release(&users).await;
            }
            before = catalog;
        }
    }

    async fn check_holders(&self) {
        loop {
            let mut users = self.unknown_holders(&self.node.catalog());
            // Confirm with an up-to-date catalog, because this node may not know a new user yet. Free nothing during a
            // restore, because it adds MQTT sessions before their users.
            if !users.is_empty()
                && let Ok(catalog) = self.node.cluster.fresh().await
                && catalog
                    .topics()
                    .all(|it| catalog.restoring(it.id).is_none())
            {
                users.retain(|it| !catalog.knows_user(it));
                self.release(&users).await;
            }
            sleep(INTERVAL).await;
        }
    }

    /// Returns the users that are not in the catalog, but still hold resources that can be freed.
    ///
    /// Resources that outlive their user, such as the memory of retained MQTT messages, must not count. An MQTT session
    /// that is not counted here ends with its connection.
    fn unknown_holders(&self, catalog: &Catalog) -> SortedSet<String> {
        let mut tenants = self.node.tenants.all();
        let members = self.groups.holders();
        tenants.retain(|it| {
            it.count(Connections) + it.count(Sessions) + it.bytes(TransactionalIds) > 0
        });
        let names = tenants.iter().filter_map(|it| it.name());
        let names = names.chain(members.iter().map(|it| &**it));
        let unknown = names.filter(|it| *it != ANONYMOUS && !catalog.knows_user(it));
        unknown.map(str::to_owned).collect()
    }

    async fn release(&self, users: &SortedSet<String>) {
        if users.is_empty() {
            return;
        }
        if let Some(connections) = self.admin.connections.get() {
            connections.close_users(users);
        }
        self.transactions.release_users(users);
        self.groups.release_users(users);
        self.mqtt.release_users(users).await;
    }
}
