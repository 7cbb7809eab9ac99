//! The life cycle of a broker. Its operations are those of [`Client`].

use std::ops::Deref;
use std::path::Path;
use std::sync::Arc;

use broker_access::{KeyFetcher, Principal};
use broker_api::environment::{Clock, Cluster, Entropy};
use broker_api::error::OpenError;
use broker_api::{BrokerOptions, ClientConnections, LoginOptions};
use broker_partitions::metadata::MetadataDb;
use broker_partitions::node::Environment;
use broker_partitions::tasks::BackgroundTasks;
use catalog::Command;
use futures_util::future::BoxFuture;
use seglog::Store;

use crate::client::{Caller, Client, ClusterMonitor};
use crate::former::FormerClusterData;
use crate::rpc::RpcDispatcher;
use crate::services::Services;

/// A running broker. Clones are cheap, and share it.
#[derive(Debug, Clone)]
pub struct Broker {
    services: Arc<Services>,
    owner: Client,
    /// The background tasks. Dropping the last clone signals them to stop.
    tasks: Arc<BackgroundTasks>,
}

impl Broker {
    /// Opens `hark.db` in `data`, applies the locally known catalog, restores the groups and starts the background
    /// tasks. [`bind`](crate::bind) must have recorded this process's boot id in `hark.db` first.
    #[inline]
    pub fn open(
        data: &Path,
        store: Arc<dyn Store>,
        cluster: Arc<dyn Cluster>,
        options: BrokerOptions,
        clock: Arc<dyn Clock>,
        entropy: Arc<dyn Entropy>,
    ) -> BoxFuture<'_, Result<Self, OpenError>> {
        let environment = Environment {
            store,
            cluster,
            clock,
            entropy,
        };
        Box::pin(async {
            let (services, tasks) = Services::start(data, environment, options).await?;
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

    /// Uploads the messages that this edge node kept from its former cluster, and that are missing from the backup from
    /// which the current cluster was restored.
    ///
    /// Waits without a timeout for the hubs and for the restore to finish. Fails only if the former data cannot be
    /// read.
    #[inline]
    pub fn upload_former(&self, former: FormerClusterData) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(self.services.upload_former(former))
    }

    /// Uploads the gossip messages that this edge node has and its hubs have lost. Waits for the hubs without a
    /// timeout.
    #[inline]
    pub fn upload_lost(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.services.upload_lost())
    }

    /// Transfers the leadership of replicated partitions to other nodes. Call it before closing the doors: until they
    /// close, this node forwards requests to the new leaders.
    #[inline]
    pub fn leave(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            let Services {
                node,
                replication,
                groups,
                ..
            } = &*self.services;
            groups.share_last_progress().await;

            let me = node.id();
            let catalog = node.catalog();
            let is_shared = catalog
                .held_by(me)
                .any(|(_, _, state)| state.replicas.len() > 1);
            let Some(registered) = catalog.node(me).filter(|_| is_shared) else {
                return;
            };

            node.begin_leave();
            let led: Vec<_> = replication
                .led_replicas()
                .filter(|(_, _, agreed)| agreed.isr.iter().any(|node| *node != me))
                .map(|(_, replica, _)| replica)
                .collect();

            // Fencing also removes this node from every ISR, so that no leader waits for it.
            let fence = Command::Fence {
                id: me,
                incarnation: registered.incarnation,
                fenced: true,
            };
            replication.transfer_leadership(&led, |_| Some(fence)).await;
        })
    }

    /// Shuts down: ends all waits, lets other nodes replicate the accepted records, closes the store, and saves the
    /// snapshots that speed up the next start.
    #[inline]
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
            self.services.mqtt.finish().await;
            groups.share_last_progress().await;
            node.begin_close();
            topics.applied.stop();
            groups.stop_coordinators();
            self.services.transactions.stop_coordinators();
            self.services.mqtt.stop_coordinators();
            let all = topics.with_internal();
            all.iter().for_each(|topic| topic.waiters.notify_all());
            topics.expected.notify_all();

            replication.until_replicated().await;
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
            gossip.account_for_deletions().await;
            let close = |db: &MetadataDb| {
                let recorded = db.record_clean_stop();
                db.close().and(recorded)
            };
            if let Err(error) = node.metadata.run(close).await {
                tracing::warn!(%error, "could not close hark.db cleanly");
            }
        })
    }

    /// Returns the handler for calls from other nodes. The handle does not keep the broker running.
    pub fn rpc(&self) -> RpcDispatcher {
        RpcDispatcher(Arc::clone(&self.services))
    }

    /// Returns an anonymous client for a door. The handle does not keep the broker running.
    pub fn client(&self, login: LoginOptions) -> Client {
        Client::new(Arc::clone(&self.services), Arc::new(login))
    }

    /// Sets the source of the client connections in this node's statistics. Only the first call has an effect.
    pub fn list_connections_with(&self, source: impl ClientConnections + 'static) {
        self.services
            .admin
            .connections
            .get_or_init(|| Box::new(source));
    }

    /// Sets the HTTP client that fetches the public keys of JWT issuers. Returns the task that fetches the keys
    /// regularly, which never ends.
    #[inline]
    pub fn follow_issuers(&self, fetcher: impl KeyFetcher + 'static) -> BoxFuture<'static, ()> {
        Arc::clone(&self.services.access).follow_issuers(Box::new(fetcher))
    }

    /// Sets the advertised `host:port` of each extra client port, which other nodes fetch once. Call it once, even if
    /// the node has no such port.
    pub fn advertise_listeners(&self, addresses: Vec<Option<String>>) {
        self.services.directory.advertise_listeners(addresses);
    }

    pub fn monitor(&self) -> ClusterMonitor {
        ClusterMonitor(Arc::clone(&self.services))
    }
}

/// The owner of a broker acts as a client with all rights.
impl Deref for Broker {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.owner
    }
}
