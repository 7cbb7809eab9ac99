//! Frees the transactions and MQTT sessions of deleted users.
//!
//! Every node watches its own catalog, and frees what it coordinates. So an edge node that was away does that when it returns.
//! Users that the catalog has never had are left alone, because a restore adds the sessions before their users.

use std::sync::Arc;
use std::time::Duration;

use catalog::{Catalog, issuer_of};
use quota::Quota::{Sessions, TransactionalIds};
use sorted::{SortedMap, SortedSet};
use tokio::time::{Instant, sleep};

use crate::services::Services;

const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The time for which a node remembers a deletion. It may take over from a coordinator that has failed meanwhile.
const MEMORY: Duration = Duration::from_secs(600);

/// The recently deleted users and issuers, with the times of their deletion.
#[derive(Default)]
struct Deletions {
    users: SortedMap<String, Instant>,
    issuers: SortedMap<String, Instant>,
}

impl Services {
    pub(crate) async fn release_deleted_users(self: Arc<Self>) {
        let (mut changes, mut known) = (self.node.cluster.changes(), self.node.catalog());
        let mut deletions = Deletions::default();
        loop {
            changes.mark_unchanged();
            let catalog = self.node.catalog();
            deletions.update(&known, &catalog);
            known = catalog;
            let is_idle = deletions.users.is_empty() && deletions.issuers.is_empty();
            if !is_idle {
                self.release(&deletions).await;
            }
            tokio::select! {
                biased;
                Ok(()) = changes.changed() => {}
                () = sleep(if is_idle { Duration::MAX } else { RETRY_INTERVAL }) => {}
            }
        }
    }

    async fn release(&self, deletions: &Deletions) {
        let holders = self.node.tenants.all().into_iter();
        let holders = holders.filter(|it| it.bytes(Sessions) + it.bytes(TransactionalIds) > 0);
        let names = holders.filter_map(|it| it.name().map(str::to_owned));
        let mut users = SortedSet::from_iter(names.filter(|it| deletions.contains(it)));
        if users.is_empty() {
            return;
        }
        // The user may have been added again, or be about to return with a restore.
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

impl Deletions {
    fn update(&mut self, before: &Catalog, after: &Catalog) {
        let now = Instant::now();
        // Adding many users must not cost a comparison of all for each.
        if after.user_count() <= before.user_count() && !after.shares_access_with(before) {
            let users = before.users().filter(|it| after.user(&it.name).is_none());
            self.users.extend(users.map(|it| (it.name.clone(), now)));
        }
        let issuers = before
            .issuers()
            .filter(|it| after.issuer(&it.name).is_none());
        self.issuers
            .extend(issuers.map(|it| (it.name.clone(), now)));
        self.users
            .retain(|name, at| now < *at + MEMORY && after.user(name).is_none());
        self.issuers
            .retain(|name, at| now < *at + MEMORY && after.issuer(name).is_none());
    }

    fn contains(&self, user: &str) -> bool {
        self.users.contains_key(user)
            || issuer_of(user).is_some_and(|it| self.issuers.contains_key(it))
    }
}
