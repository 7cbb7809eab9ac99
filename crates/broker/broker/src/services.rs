//! Wires up the broker's services. Each depends only on services created before it.

#[cfg(test)]
mod tests;

use std::path::Path;
use std::sync::Arc;

use broker_access::AccessControl;
use broker_api::error::OpenError;
use broker_api::{BrokerOptions, ReadAllowance};
use broker_backup::Backups;
use broker_gossip::Gossip;
use broker_groups::{Groups, QueueClient};
use broker_mqtt::Mqtt;
use broker_nodes::directory::NodeDirectory;
use broker_nodes::watchdog::Watchdog;
use broker_partitions::node::pauses::PauseMeter;
use broker_partitions::node::{Environment, Node};
use broker_partitions::revision::RevisionWatcher;
use broker_partitions::tasks::BackgroundTasks;
use broker_publish::PublishService;
use broker_publish::adoption::TopicAdopter;
use broker_publish::switching::TopicSwitcher;
use broker_read::{KeyIndexes, ReadService, SharedLeaderCalls};
use broker_remote::RpcClient;
use broker_replication::Replication;
use broker_schedule::Scheduler;
use broker_topics::Topics;
use broker_topics::change_log::ChangeLog;
use broker_topics::retention::Retention;
use broker_transactions::Transactions;
use tokio::time::Instant;

use crate::admin::Admin;
use crate::open::restore;
use crate::reconcile::Reconciler;
use crate::trimming::Trimmer;

#[derive(Debug)]
pub(crate) struct Services {
    pub(crate) node: Arc<Node>,
    pub(crate) remote: Arc<RpcClient>,
    pub(crate) access: Arc<AccessControl>,
    pub(crate) directory: Arc<NodeDirectory>,
    pub(crate) topics: Arc<Topics>,
    pub(crate) watchdog: Arc<Watchdog>,
    pub(crate) retention: Arc<Retention>,
    pub(crate) replication: Arc<Replication>,
    pub(crate) gossip: Arc<Gossip>,
    pub(crate) publish: Arc<PublishService>,
    pub(crate) adoption: Arc<TopicAdopter>,
    pub(crate) read: Arc<ReadService>,
    pub(crate) groups: Arc<Groups>,
    pub(crate) queues: QueueClient,
    pub(crate) transactions: Arc<Transactions>,
    pub(crate) scheduler: Arc<Scheduler>,
    pub(crate) mqtt: Arc<Mqtt>,
    pub(crate) backups: Arc<Backups>,
    pub(crate) admin: Arc<Admin>,
    pub(crate) reconciler: Arc<Reconciler>,
}

impl Services {
    /// Restores the state on disk, applies the catalog, and starts the background tasks.
    #[expect(clippy::too_many_lines, reason = "one line for each handle")]
    pub(crate) async fn start(
        data: &Path,
        environment: Environment,
        options: BrokerOptions,
    ) -> Result<(Arc<Self>, BackgroundTasks), OpenError> {
        let restored = restore(data, &environment, &options).await?;
        let node = Node::new(
            environment,
            options,
            restored.metadata,
            restored.registration,
        );
        for entry in restored.provisional {
            node.provisional.put(entry);
        }

        let remote = RpcClient::new(node.cluster.clone(), node.counts.clone());
        let access = AccessControl::new(node.clone(), remote.clone());
        let directory = NodeDirectory::open(node.clone(), remote.clone()).await?;
        let topics = Topics::new(
            node.clone(),
            remote.clone(),
            restored.inventory,
            restored.ages,
        );
        let watchdog = Watchdog::new(node.clone(), remote.clone());
        let retention = Arc::new(Retention {
            node: node.clone(),
            remote: remote.clone(),
            topics: topics.clone(),
            watchdog: watchdog.clone(),
            compacting: tokio::sync::Mutex::default(),
        });

        let replication = Replication::new(
            node.clone(),
            remote.clone(),
            topics.clone(),
            watchdog.clone(),
        );
        let gossip = Gossip::new(
            node.clone(),
            remote.clone(),
            topics.clone(),
            directory.clone(),
            data,
        );

        let read = Arc::new(ReadService {
            node: node.clone(),
            remote: remote.clone(),
            calls: SharedLeaderCalls::new(remote.clone()),
            ahead: Arc::default(),
            members: ReadAllowance::default(),
            keys: KeyIndexes::default(),
            topics: topics.clone(),
            replication: replication.clone(),
            gossip: gossip.clone(),
        });
        let publish = PublishService::new(read.clone());
        let switching = Arc::new(TopicSwitcher {
            node: node.clone(),
            topics: topics.clone(),
            gossip: gossip.clone(),
            publish: publish.clone(),
        });
        let adoption = Arc::new(TopicAdopter {
            node: node.clone(),
            remote: remote.clone(),
            topics: topics.clone(),
            publish: publish.clone(),
        });

        let groups = Groups::new(read.clone(), publish.clone(), access.clone());
        let transactions = Transactions::new(
            node.clone(),
            remote.clone(),
            topics.clone(),
            replication.clone(),
            publish.clone(),
            groups.clone(),
        );
        let scheduler = Scheduler::new(watchdog.clone(), publish.clone(), read.clone());
        let mqtt = Mqtt::new(
            access.clone(),
            publish.clone(),
            read.clone(),
            groups.clone(),
        );

        let backups = Arc::new(Backups {
            node: node.clone(),
            remote: remote.clone(),
            topics: topics.clone(),
            replication: replication.clone(),
            groups: groups.clone(),
            scheduler: scheduler.clone(),
            transactions: transactions.clone(),
            mqtt: mqtt.clone(),
            directory: restored.directory,
        });

        let reconciler = Arc::new(Reconciler {
            node: node.clone(),
            access: access.clone(),
            topics: topics.clone(),
            gossip: gossip.clone(),
            groups: groups.clone(),
        });
        let trimmer = Arc::new(Trimmer {
            node: node.clone(),
            topics: topics.clone(),
            retention: retention.clone(),
            gossip: gossip.clone(),
            read: read.clone(),
            groups: groups.clone(),
        });
        let admin = Arc::new(Admin {
            trimmer,
            node: node.clone(),
            directory: directory.clone(),
            topics: topics.clone(),
            watchdog: watchdog.clone(),
            gossip: gossip.clone(),
            publish: publish.clone(),
            read: read.clone(),
            groups: groups.clone(),
            remote: remote.clone(),
            connections: Default::default(),
            history: Default::default(),
            former_upload: Default::default(),
            started: (node.clock.wall(), node.now()),
        });

        reconciler.open_topics().await?;
        let services = Arc::new(Self {
            node,
            remote: Arc::new(remote),
            access,
            directory,
            topics,
            watchdog,
            retention,
            replication,
            gossip,
            publish,
            adoption,
            read,
            queues: QueueClient::new(groups.clone()),
            groups,
            transactions,
            scheduler,
            mqtt,
            backups,
            admin,
            reconciler,
        });

        let tasks = BackgroundTasks::default();
        services.start_busy_tasks(&tasks);
        services.start_rare_tasks(&tasks, &switching);
        Ok((services, tasks))
    }

    /// Starts the tasks on hot paths: those that run for each record, or frequently for each partition.
    fn start_busy_tasks(self: &Arc<Self>, tasks: &BackgroundTasks) {
        tasks.spawn(&self.node.pauses, PauseMeter::run);
        tasks.spawn_graceful(self, Self::expire_regularly);
        tasks.spawn_graceful(&self.topics, Topics::save_regularly);
        tasks.spawn(&self.retention, Retention::compact_regularly);
        tasks.spawn(self, Self::compact_predecessors_regularly);
        tasks.spawn(self, Self::copy_predecessors);
        tasks.spawn_graceful(&self.reconciler, Reconciler::follow_catalog);
        tasks.spawn_graceful(&self.replication, Replication::follow_leaders);
        tasks.spawn_graceful(&self.replication, Replication::watch_followers);
        tasks.spawn(&self.replication, Replication::scrub_regularly);
        tasks.spawn_graceful(&self.gossip, Gossip::spread_logs);
        tasks.spawn_graceful(&self.groups, Groups::run_coordinators);
        tasks.spawn_graceful(&self.groups, Groups::exchange_progress);
        tasks.spawn(&self.groups, Groups::backfill_progress_regularly);
        tasks.spawn(&self.groups, Groups::adopt_groups_regularly);
        tasks.spawn_graceful(&self.transactions, Transactions::run_coordinators);
        tasks.spawn_graceful(&self.scheduler, Scheduler::run_shards);
        tasks.spawn_graceful(&self.mqtt, Mqtt::run_coordinators);
        tasks.spawn(&self.admin, Admin::record_history);
    }

    /// Starts the tasks that are not on hot paths. `#[inline]` moves their compilation to the calling crate, which is
    /// not optimised.
    #[inline]
    fn start_rare_tasks(self: &Arc<Self>, tasks: &BackgroundTasks, switching: &Arc<TopicSwitcher>) {
        tasks.spawn(&self.remote, RpcClient::watch_suspects);
        tasks.spawn_graceful(&ChangeLog::new(self.node.cluster.clone()), ChangeLog::run);
        tasks.spawn(&self.watchdog, Watchdog::watch_clocks);
        tasks.spawn(&self.admin.trimmer, Trimmer::trim_regularly);
        tasks.spawn(&self.publish, PublishService::refill_producer_ids);
        tasks.spawn(&self.topics, Topics::balance_replicas);
        tasks.spawn(&self.replication, Replication::renew_epochs);
        tasks.spawn(&self.replication, Replication::rebuild_replicas);
        tasks.spawn(&self.watchdog, Watchdog::watch_disk);
        tasks.spawn_graceful(&self.gossip, Gossip::attach_topics);
        tasks.spawn(&self.gossip, Gossip::take_back_logs);
        tasks.spawn(&self.gossip, Gossip::check_replicas);
        tasks.spawn(&self.gossip, Gossip::fetch_verdicts);
        tasks.spawn(&self.gossip, Gossip::exchange_edge_reports);
        tasks.spawn_graceful(switching, TopicSwitcher::close_predecessors);
        tasks.spawn(&self.adoption, TopicAdopter::announce_topics);
        tasks.spawn(&self.adoption, TopicAdopter::resolve_topics);
        tasks.spawn_graceful(&self.gossip, Gossip::exchange_subscriptions);
        tasks.spawn_graceful(&self.directory, NodeDirectory::share_profiles);
        tasks.spawn(&self.directory, NodeDirectory::fetch_listeners);
        tasks.spawn(&self.gossip, Gossip::announce_key);
        tasks.spawn(&self.transactions, Transactions::abort_orphans);
        tasks.spawn(&self.mqtt, Mqtt::maintain);
        tasks.spawn(self, Self::release_deleted_users);
        tasks.spawn(&self.backups, Backups::check_copy);
    }

    async fn expire_regularly(self: Arc<Self>, mut stopped: RevisionWatcher) {
        loop {
            let began = Instant::now();
            self.groups.forget_silent();
            self.publish.publishers.forget_silent(self.node.now());
            // Before registration, the catalog may be stale, and may lack a change that lengthened the retention.
            if self.node.registration.check().is_ok() {
                self.topics.drop_moved().await;
                // Snapshot the producers first, because a restart cannot replay deleted batches.
                self.topics.save_producers().await;
                self.retention.retain().await;
            }
            self.gossip.account_for_deletions().await;
            let next_pass = self.retention.until_next_pass(began);
            if stopped.unless_changed(next_pass).await.is_none() {
                return;
            }
        }
    }
}
