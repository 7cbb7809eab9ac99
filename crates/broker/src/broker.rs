//! The life cycle of a broker. Its operations are those of [`Client`].

use std::ops::Deref;
use std::path::Path;
use std::sync::Arc;

use catalog::Command;
use futures_util::future::BoxFuture;
use seglog::Store;

use crate::access::Principal;
use crate::api::{BrokerOptions, LoginOptions};
use crate::client::{Caller, Client, Monitor};
use crate::error::OpenError;
use crate::metadata::Metadata;
use crate::node::Seams;
use crate::rpc::Rpc;
use crate::seams::{Clock, Cluster, Entropy};
use crate::services::Services;
use crate::tasks::Tasks;

/// A running broker. Cheap to clone; all clones are one broker.
#[derive(Debug, Clone)]
pub struct Broker {
    services: Arc<Services>,
    owner: Client,
    /// They end with the last clone.
    tasks: Arc<Tasks>,
}

impl Broker {
    /// Opens `hark.db` in `data`, makes this node what the catalog of the cluster says as far as it is
    /// known here, restores groups, and starts the tasks. Before, [`bind`](crate::bind) has noted in it the
    /// start that the cluster has registered.
    pub fn open(
        data: &Path,
        store: Arc<dyn Store>,
        cluster: Arc<dyn Cluster>,
        options: BrokerOptions,
        clock: Arc<dyn Clock>,
        entropy: Arc<dyn Entropy>,
    ) -> BoxFuture<'_, Result<Self, OpenError>> {
        let seams = Seams {
            store,
            cluster,
            clock,
            entropy,
        };
        Box::pin(async {
            let (services, tasks) = Services::start(data, seams, options).await?;
            let tasks = Arc::new(tasks);
            let owner = Client::new(Arc::clone(&services), Arc::default()).for_caller(Caller {
                principal: Principal::OWNER,
                ..Caller::default()
            });
            Ok(Self {
                services,
                owner,
                tasks,
            })
        })
    }

    /// Lets other nodes lead the partitions that they have copies of. Call it before the doors close: until then this
    /// node forwards requests.
    pub fn leave(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            let Services {
                node, replication, ..
            } = &*self.services;
            let (me, catalog) = (node.id(), node.catalog());
            let is_shared = catalog
                .held_by(me)
                .any(|(_, _, state)| state.replicas.len() > 1);
            let Some(registered) = catalog.node(me).filter(|_| is_shared) else {
                return;
            };
            node.begin_leave();
            let led = replication.led_copies();
            let led = led.filter(|(_, _, agreed)| agreed.isr.iter().any(|node| *node != me));
            let led: Vec<_> = led.map(|(_, replica, _)| replica).collect();
            // Takes it out of every ISR too, so that nobody waits for it.
            let fence = Command::Fence {
                id: me,
                incarnation: registered.incarnation,
                fenced: true,
            };
            replication.hand_over(&led, |_| Some(fence)).await;
        })
    }

    /// Ends all waits, lets other nodes copy what was accepted, closes the store, and saves what a quick start needs.
    pub fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            let Services {
                node,
                topics,
                groups,
                replication,
                gossip,
                retention,
                ..
            } = &*self.services;
            node.begin_close();
            topics.applied.stop();
            groups.coordinators.stop();
            let all = topics.with_internal();
            all.iter().for_each(|topic| topic.waiters.notify_all());
            topics.expected.notify_all();

            replication.until_copied().await;
            gossip.hand_off_logs().await;
            self.tasks.stop().await;

            let _no_change = topics.applied.inventory.lock().await;
            if !node.close_store().await {
                return;
            }
            for topic in topics.all() {
                topic.replicas().for_each(|replica| replica.abandon());
            }
            topics.save_producers().await;
            retention.save_all_ages().await;
            if let Err(error) = node.metadata.run(Metadata::close).await {
                tracing::warn!(%error, "hark.db was not merged at the end");
            }
        })
    }

    /// The way in for other nodes. It does not keep the broker running.
    pub fn rpc(&self) -> Rpc {
        Rpc(Arc::clone(&self.services))
    }

    /// An anonymous client, for a door. It does not keep the broker running.
    pub fn client(&self, login: LoginOptions) -> Client {
        Client::new(Arc::clone(&self.services), Arc::new(login))
    }

    /// The state and the figures of the node.
    pub fn monitor(&self) -> Monitor {
        Monitor(Arc::clone(&self.services))
    }
}

/// The owner of a broker is also its client, with all rights.
impl Deref for Broker {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.owner
    }
}
