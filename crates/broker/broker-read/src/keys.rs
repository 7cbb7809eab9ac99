//! Reading by key: an [`index`] keeps a table of a topic's keys up to date.
//!
//! The table of [`hashed`] keys serves lookups and [`snapshot`]s. MQTT's retained messages have a table of names instead.

mod catch_up;
mod filter;
mod hashed;
mod index;
mod snapshot;

use std::sync::Arc;
use std::time::Duration;

use broker_api::ReadMode;
use broker_api::error::FetchError;
use broker_partitions::node::Node;
use broker_partitions::node::tenants::current_tenant;
use broker_partitions::topic::Topic;
use model::TopicName;
use parking_lot::Mutex;
use sorted::SortedMap;
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Instant, timeout_at};

use self::hashed::HashedKeyTable;
pub(crate) use self::hashed::KeyLookup;
pub use self::index::{IndexFreshness, KeyIndex, KeyIndexState, KeyTable, KeyTableInput};
use crate::ReadService;

/// The minimum time that a request spends on building an index before it proceeds without one. The next request continues the
/// work.
pub(crate) const INDEXING_TIME: Duration = Duration::from_secs(3);
/// An index that was not used for this long is evicted when memory is short.
const IDLE_AFTER: Duration = Duration::from_secs(60);
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The indexes that were built for clients of this node, by topic.
#[derive(Debug, Default)]
pub struct KeyIndexes(Mutex<KeyIndexRegistry>);

#[derive(Debug, Default)]
struct KeyIndexRegistry {
    /// The index of each topic, with the time of its last use.
    indexes: SortedMap<TopicName, (Arc<KeyIndex<HashedKeyTable>>, Instant)>,
    swept_at: Option<Instant>,
}

impl ReadService {
    /// Locks the index of a topic. Returns `None` if it is still being built at `until`.
    pub(crate) async fn lock_keys(
        &self,
        topic: &Arc<Topic>,
        mode: ReadMode,
        freshness: IndexFreshness,
        until: Instant,
    ) -> Result<Option<OwnedMutexGuard<KeyIndexState<HashedKeyTable>>>, FetchError> {
        let index = self.key_index(topic);
        let locked = timeout_at(until, index.lock(self, topic, mode, freshness));
        locked.await.ok().transpose()
    }

    /// Makes lookups in a topic use an index from now on, even if the topic is not compacted.
    pub fn index_keys(&self, topic: &Topic) {
        drop(self.key_index(topic));
    }

    pub(crate) fn uses_key_index(&self, topic: &Topic) -> bool {
        self.node.catalog().is_compacted(topic.id)
            || self.keys.0.lock().indexes.contains_key(&topic.name)
    }

    fn key_index(&self, topic: &Topic) -> Arc<KeyIndex<HashedKeyTable>> {
        let mut registry = self.keys.0.lock();
        let now = Instant::now();
        let entry = registry.indexes.entry(topic.name.clone());
        let (index, used_at) = entry.or_insert_with(|| (new_index(&self.node, topic), now));
        *used_at = now;
        let index = Arc::clone(index);
        if (registry.swept_at).is_none_or(|at| at.elapsed() >= SWEEP_INTERVAL) {
            registry.swept_at = Some(now);
            let pool = &self.node.budget.keys;
            registry.indexes.retain(|name, (_, used_at)| {
                let is_short = pool.used() > pool.capacity() / 4;
                self.topics.by_name(name).is_some()
                    && !(is_short && used_at.elapsed() >= IDLE_AFTER)
            });
        }
        index
    }
}

/// Creates an index. Its memory is charged to the user who needs it first.
fn new_index(node: &Node, topic: &Topic) -> Arc<KeyIndex<HashedKeyTable>> {
    let tenant = current_tenant();
    let holder = node.budget.keys.holder(tenant.name().unwrap_or_default());
    Arc::new(KeyIndex::new(topic.id, HashedKeyTable::new(holder.share())))
}
