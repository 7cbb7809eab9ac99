//! The route on which a discovery service pushes its broker map.

use std::fmt;
use std::sync::Arc;

use broker::{Operation, Resource};
use http_api::{BrokerMap, HealthAnswer};

use crate::door::Door;
use crate::input::{Json, NoQuery};
use crate::reply::{self, Reply};

/// A callback that receives each pushed broker map. The addresses in the map are untrusted: the nodes at those
/// addresses must still authenticate.
#[derive(Clone)]
pub struct BrokerMapListener(Arc<dyn Fn(BrokerMap) + Send + Sync>);

impl BrokerMapListener {
    /// Wraps a callback, which must not block.
    pub fn new(listener: impl Fn(BrokerMap) + Send + Sync + 'static) -> Self {
        Self(Arc::new(listener))
    }
}

impl fmt::Debug for BrokerMapListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("BrokerMapListener")
    }
}

#[expect(clippy::unused_async, reason = "the router awaits every handler")]
pub async fn receive(door: Door, _: NoQuery, Json(map, _memory): Json<BrokerMap>) -> Reply {
    door.client()
        .check(Operation::ClusterAction, Resource::Cluster)?;
    if let Some(BrokerMapListener(listener)) = &door.options().on_broker_map {
        listener(map);
    }
    reply::ok(&HealthAnswer {
        status: "ok".into(),
    })
}
