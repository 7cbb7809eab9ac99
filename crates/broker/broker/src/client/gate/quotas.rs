//! The caller as a holder of resources, and the operations on quotas.

use broker_access::Right;
use broker_api::error::AccessError;
use broker_partitions::node::tenants::{budget_of, on_behalf_of};
use catalog::{EVERYBODY, QuotaUpdate};
use quota::{BudgetUsage, Quota, Quotas, Tenant, TenantRegistry};
use tokio::task::futures::TaskLocalFuture;

use super::Client;
use super::Operation::{Alter, Describe};
use super::Resource::Cluster;
use crate::client::{Call, Monitor, call};

impl Client {
    pub fn tenant(&self) -> Tenant {
        self.services.access.tenant_of(&self.caller.principal)
    }

    /// Lets the groups, queues and transactional ids that a request creates count towards the caller.
    pub(in crate::client) fn as_tenant<F: Future>(&self, request: F) -> TaskLocalFuture<Tenant, F> {
        on_behalf_of(self.tenant(), request)
    }

    /// Returns all quotas by name, or only those that apply to a caller who may not describe the cluster.
    pub fn quotas(&self) -> Vec<(String, Quotas)> {
        let sees_all = self.may(Describe, Cluster);
        let subject = self.caller.principal.subject();
        let catalog = self.services.node.catalog();
        let all = catalog.quotas();
        let applies = |name: &str| name == EVERYBODY || subject.principals().any(|it| it == name);
        let visible = all.filter(|(user, _)| sees_all || applies(user));
        visible.map(|(user, it)| (user.to_owned(), *it)).collect()
    }

    /// Returns the quotas that the user has of its own afterwards.
    #[inline]
    pub fn update_quotas(&self, update: QuotaUpdate) -> Call<'_, Quotas, AccessError> {
        let changes = update.changes.iter().map(|(quota, value)| match value {
            Some(value) => format!("{quota}={value}"),
            None => format!("no {quota}"),
        });
        let changes = Vec::from_iter(changes).join(", ");
        let entry = self.audit("changed quotas", format_args!("{}: {changes}", update.user));
        let granted = self.authorize_change(Right::To(Alter, Cluster));
        entry.around(call(granted, |(services, permit)| {
            services.access.update_quotas(update, permit)
        }))
    }
}

impl Monitor {
    /// Describes the budgets for the state that clients leave behind.
    pub fn budgets(&self) -> Vec<BudgetUsage> {
        let pool = &self.0.node.budget.transactions;
        let ids = budget_of(pool, pool.unreserved());
        let ids = ids.byte_usage(
            "transaction_memory",
            Quota::TransactionalIds,
            self.tenants(),
        );
        let mqtt = self.0.mqtt.budgets().into_iter();
        mqtt.chain(self.0.groups.budgets()).chain([ids]).collect()
    }

    pub fn tenants(&self) -> &dyn TenantRegistry {
        &*self.0.node.tenants
    }

    pub fn topics_created_by(&self, user: &str) -> usize {
        self.0.node.catalog().topics_created_by(user)
    }

    /// Returns the tenants that hold anything on this node, by name.
    pub fn active_tenants(&self) -> Vec<Tenant> {
        self.0.node.tenants.all()
    }
}
