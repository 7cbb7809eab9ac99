//! Tracks the tenants that hold resources on this node, and the tenant on whose behalf the current request runs.
//!
//! A *tenant* is a user in the role of an owner of connections and state, to which quotas apply.

use std::sync::Arc;

use broker_api::environment::Cluster;
use catalog::{ANONYMOUS, Catalog};
use memory::FairPool;
use model::{Header, Record};
use parking_lot::RwLock;
use quota::{Budget, Tenant, TenantMemory, TenantRegistry};
use sorted::SortedMap;
use tokio::task::futures::TaskLocalFuture;

use super::accounts::user_of_stamp;
use crate::revision::RevisionCounter;

/// The header that names the tenant of a state record. Release 0.3.0 ignores it.
pub const TENANT_HEADER: &[u8] = b"hark-user";
/// Unused tenants are kept while there are fewer tenants than this, because they hold the state of their rate limits.
const KEPT_MIN: usize = 1024;

tokio::task_local! {
    static CURRENT: Tenant;
}

#[derive(Debug)]
pub struct Tenants {
    cluster: Arc<dyn Cluster>,
    table: RwLock<TenantTable>,
    memory: TenantMemory,
    /// Advances when this node learns that a user name now belongs to a different account, as when a user is deleted
    /// and added again.
    pub reused_names: RevisionCounter,
}

#[derive(Debug)]
struct TenantTable {
    by_name: SortedMap<Box<str>, Tenant>,
    /// The catalog from which the tenants' current quotas were read.
    catalog: Arc<Catalog>,
    /// The number of tenants at which the unused ones are dropped.
    prune_at: usize,
}

/// Runs a request so that the groups, queues and transactional ids that it creates are charged to `tenant`. Calls to
/// coordinators on other nodes carry the tenant's name.
pub fn on_behalf_of<F: Future>(tenant: Tenant, request: F) -> TaskLocalFuture<Tenant, F> {
    CURRENT.scope(tenant, request)
}

pub fn current_tenant() -> Tenant {
    CURRENT.try_with(Tenant::clone).unwrap_or_default()
}

/// Converts a memory pool to a quota budget. `open` is the number of bytes that any request may take.
pub fn budget_of(pool: &FairPool, open: usize) -> Budget {
    Budget::new(pool.capacity(), pool.used()).with_open(open)
}

/// Adds the tenant header to a record. `name` is the tenant's name, or its [stamp](super::accounts::stamp).
pub fn with_tenant(mut record: Record, name: Option<&str>) -> Record {
    record.headers.extend(name.map(|name| Header {
        name: TENANT_HEADER.into(),
        value: Some(name.as_bytes().to_vec().into()),
    }));
    record
}

impl Tenants {
    pub(crate) fn new(cluster: Arc<dyn Cluster>) -> Arc<Self> {
        let table = RwLock::new(TenantTable {
            by_name: SortedMap::new(),
            catalog: cluster.catalog(),
            prune_at: KEPT_MIN,
        });
        Arc::new(Self {
            cluster,
            table,
            memory: TenantMemory::default(),
            reused_names: RevisionCounter::default(),
        })
    }

    /// Returns the tenant that [`with_tenant`] has stored in a record's header.
    pub fn of_record(&self, record: &Record) -> Tenant {
        let header = record.headers.iter().find(|it| it.name == TENANT_HEADER);
        let name = header.and_then(|it| str::from_utf8(it.value.as_deref()?).ok());
        let name = name.map(|it| user_of_stamp(&self.cluster.catalog(), it));
        let name = name.filter(|it| it.len() <= model::limits::USER_NAME_BYTES_MAX);
        self.named(name.unwrap_or_default())
    }

    /// Returns the tenants that are in use on this node.
    pub fn all(&self) -> Vec<Tenant> {
        let table = self.table.read();
        let used = table.by_name.values().filter(|it| !it.is_unused());
        used.cloned().collect()
    }

    /// Gives all tenants the quotas of the newest catalog.
    pub fn refresh(&self) {
        let mut table = self.table.write();
        let catalog = self.cluster.catalog();
        if !catalog.shares_quotas_with(&table.catalog) {
            for (name, tenant) in &table.by_name {
                tenant.set_quotas(&catalog.quotas_of(name));
            }
        }
        table.catalog = catalog;
    }

    fn named(&self, name: &str) -> Tenant {
        if name.is_empty() {
            return Tenant::default();
        }
        if let Some(tenant) = self.table.read().by_name.get(name) {
            return tenant.clone();
        }
        let table = &mut *self.table.write();
        if table.by_name.len() >= table.prune_at {
            table.by_name.retain(|_, it| !it.is_unused());
            table.prune_at = KEPT_MIN.max(table.by_name.len() * 5 / 4);
        }
        let new = || Tenant::new(name, &table.catalog.quotas_of(name), self.memory.clone());
        table.by_name.entry(name.into()).or_insert_with(new).clone()
    }
}

impl TenantRegistry for Tenants {
    fn of(&self, user: Option<&str>) -> Tenant {
        match user {
            Some(name) => self.named(name),
            None if self.cluster.catalog().has_users() => self.named(ANONYMOUS),
            None => Tenant::default(),
        }
    }

    fn largest(&self, amount: &dyn Fn(&Tenant) -> usize) -> Tenant {
        let table = self.table.read();
        let largest = table.by_name.values().max_by_key(|it| amount(it));
        largest
            .filter(|it| amount(it) > 0)
            .cloned()
            .unwrap_or_default()
    }
}
