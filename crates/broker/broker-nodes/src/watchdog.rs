//! Monitors the space and speed of the disk, [`clocks`] and node [`failures`].
//!
//! Each node reports its health to all other hubs periodically, and at once when the condition of its disk changes. The
//! response carries the receiver's health, so one request per pair of nodes is enough.

pub mod clocks;
mod disk_events;
mod failures;
pub mod rpc;
mod slow_disk;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use broker_api::{NodeHealth, StoreCondition};
use broker_partitions::blocking::unblock;
use broker_partitions::node::Node;
use broker_partitions::revision::every;
use broker_remote::{RpcClient, unexpected};
use catalog::NodeState;
use futures_util::{StreamExt, stream};
use model::{Incarnation, Instant, NodeId};
use parking_lot::Mutex;
use seglog::DiskSpace;
use sorted::SortedSet;
use tasks::ConcurrentStreamExt as _;
use tokio::time::timeout;

use self::clocks::ClockSkewMonitor;
use self::disk_events::{DiskEvent, DiskEvents};
use self::rpc::{HEALTH_TIMEOUT, Request, Response};
use self::slow_disk::SlowDiskDetector;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The time that a controller with a slow disk gets to transfer its partitions, before it hands over the controller
/// role.
///
/// The partitions must go first: the node cannot persist its vote, so it can no longer take part in Raft once the next
/// election starts.
const HAND_OVER_DELAY: Duration = Duration::from_secs(1);
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// Added to the report interval for each node, to limit the total traffic in a large cluster.
const REPORT_INTERVAL_PER_NODE: Duration = Duration::from_millis(50);
/// The report interval of an edge node. Hubs report to it only when their condition changes.
const EDGE_REPORT_INTERVAL: Duration = Duration::from_secs(300);
/// A health report expires after this many intervals.
const INTERVALS_VALID: u32 = 4;
const CONCURRENT_REPORTS_MAX: usize = 16;

#[derive(Debug)]
pub struct Watchdog {
    node: Arc<Node>,
    remote: RpcClient,
    disk: Mutex<Option<DiskSpace>>,
    /// The last exchange of health reports with each other node.
    others: Mutex<HashMap<NodeId, HealthExchange>>,
    /// The nodes that missed a ping, and that a task will report as failed if they stay silent for the rest of the
    /// failure timeout.
    stalled: Mutex<SortedSet<NodeId>>,
    pub clocks: ClockSkewMonitor,
}

#[derive(Debug, Clone, Copy)]
struct HealthExchange {
    incarnation: Incarnation,
    health: NodeHealth,
    reported: NodeHealth,
    at: Instant,
}

fn describe_space(disk: Option<DiskSpace>) -> String {
    const MIB: u64 = 1 << 20;
    disk.map_or_else(String::new, |disk| {
        let free = disk.free_bytes / MIB;
        let used = disk.used_bytes / MIB;
        format!(" ({free} MiB are free, {used} MiB used)")
    })
}

impl Watchdog {
    pub fn new(node: Arc<Node>, remote: RpcClient) -> Arc<Self> {
        Arc::new(Self {
            disk: Mutex::default(),
            others: Mutex::default(),
            stalled: Mutex::default(),
            clocks: ClockSkewMonitor::default(),
            node,
            remote,
        })
    }

    pub async fn watch_disk(self: Arc<Self>) {
        let mut ticks = every(CHECK_INTERVAL);
        let mut events = DiskEvents::default();
        let mut detector = SlowDiskDetector::new(self.node.cluster.failure_grace());
        let mut last_at_work = self.node.now();
        let mut sampling = Box::pin(self.sample_disk());

        loop {
            ticks.tick().await;
            // A hung disk may block the sampling. In that case the same sampling continues in the next round.
            if timeout(CHECK_INTERVAL, &mut sampling).await.is_ok() {
                sampling.set(self.sample_disk());
            }

            let is_slow = detector.check(self.node.now(), self.node.write_progress());
            self.on_disk_speed(is_slow, detector.is_stalled());
            let mine = self.own_health();
            // Send no report during shutdown, because the other nodes would mistake the closed store for a failed one.
            if self.node.is_closed() {
                return;
            }

            self.list_sick_nodes(mine.condition);
            match events.next(mine.condition, self.node.now()) {
                Some(DiskEvent::IsFull) => tracing::warn!(
                    "the disk is full{}: this node refuses messages until there is room, but still serves readers",
                    describe_space(mine.disk)
                ),
                Some(DiskEvent::HasSpace) => tracing::info!(
                    "the disk has room again{}: this node takes messages",
                    describe_space(mine.disk)
                ),
                None => {}
            }

            // Only stores in tests have no disk.
            if mine.disk.is_some() {
                self.report_health(mine).await;
            }

            if !self.node.steps_aside() {
                last_at_work = self.node.now();
            } else if self.node.now().since(last_at_work) >= HAND_OVER_DELAY {
                self.node.cluster.hand_over_control().await;
            }
        }
    }

    fn on_disk_speed(&self, is_slow: bool, is_stalled: bool) {
        match (self.node.condition(), is_slow) {
            (StoreCondition::Ok, true) => tracing::warn!(
                "the disk of the data directory hangs or is very slow: this node leaves its work to nodes with better \
                 disks, if there are any"
            ),
            (StoreCondition::DiskSlow, false) => tracing::info!("the disk keeps up again"),
            _ => {}
        }
        let steps_aside = is_slow && self.can_be_relieved(self.node.id());
        self.node.set_disk_speed(is_slow, is_stalled, steps_aside);
    }

    fn list_sick_nodes(&self, own: StoreCondition) {
        let before = self.node.sick_nodes();
        let others = self.unhealthy_nodes();
        for (node, condition) in others.iter().filter(|(node, _)| !before.contains(node)) {
            let condition = condition.as_str();
            tracing::warn!(condition, "node {node} reports a problem with its disk");
        }
        let me = (own != StoreCondition::Ok).then_some(self.node.id());
        let sick = others.into_iter().map(|(node, _)| node).chain(me);
        self.node.set_sick_nodes(sick.collect());
    }

    /// Returns whether more than half of the other live hubs can take over the work of `slow`. Otherwise the work would
    /// only move between slow nodes.
    pub fn can_be_relieved(&self, slow: NodeId) -> bool {
        let catalog = self.node.catalog();
        let others = catalog
            .hubs()
            .filter(|it| it.id != slow && self.node.is_up(it.id));
        let (fit, unfit): (Vec<_>, Vec<_>) = others.partition(|node| {
            let health = self.health_of(node.id);
            node.state == NodeState::Active
                && health.is_none_or(|it| it.condition == StoreCondition::Ok)
        });
        fit.len() > unfit.len()
    }

    /// Returns the other nodes whose last valid report names a problem.
    pub fn unhealthy_nodes(&self) -> Vec<(NodeId, StoreCondition)> {
        let others = self.others.lock();
        let is_unhealthy = |it: &HealthExchange| it.health.condition != StoreCondition::Ok;
        let nodes = others.iter().filter(|(_, it)| is_unhealthy(it));
        let nodes: Vec<NodeId> = nodes.map(|(node, _)| *node).collect();
        drop(others);
        let condition = |node| Some((node, self.health_of(node)?.condition));
        nodes.into_iter().filter_map(condition).collect()
    }

    pub fn has_slow_disk(&self, node: NodeId) -> bool {
        let health = self.health_of(node);
        health.is_some_and(|it| it.condition == StoreCondition::DiskSlow)
    }

    pub(crate) fn own_health(&self) -> NodeHealth {
        NodeHealth {
            condition: self.node.condition(),
            disk: *self.disk.lock(),
        }
    }

    /// Returns a node's last reported health, unless the report has expired or the node is down. Sends no request.
    pub fn health_of(&self, node: NodeId) -> Option<NodeHealth> {
        if node == self.node.id() {
            return Some(self.own_health());
        }
        let other = self.others.lock().get(&node).copied()?;
        let is_new = self.node.now().since(other.at) < self.report_interval(node) * INTERVALS_VALID;
        (is_new && !self.node.cluster.is_down(node)).then_some(other.health)
    }

    pub(crate) fn on_health(&self, from: NodeId, health: NodeHealth) -> NodeHealth {
        let mine = self.own_health();
        self.note_health(from, health, mine);
        mine
    }

    /// Caches the disk usage, so that no other caller has to wait for a slow disk.
    async fn sample_disk(&self) {
        let store = Arc::clone(&self.node.store);
        let headroom = Arc::clone(&self.node.headroom);
        if let Ok(space) = unblock(move || headroom.measure(&*store)).await {
            *self.disk.lock() = space;
        }
    }

    async fn report_health(&self, mine: NodeHealth) {
        let nodes = stream::iter(self.nodes_to_notify(mine));
        let reports = nodes.map(|node| self.exchange_health(node, mine));
        reports
            .run_unordered(CONCURRENT_REPORTS_MAX)
            .collect::<()>()
            .await;
    }

    async fn exchange_health(&self, node: NodeId, mine: NodeHealth) {
        let request = Request::Health(mine);
        match self.remote.request(node, 0, request, HEALTH_TIMEOUT).await {
            Ok(Response::Health(health)) => self.note_health(node, health, mine),
            other => {
                let why = unexpected(node, other);
                tracing::debug!(%node, %why, "could not send a health report");
            }
        }
    }

    fn nodes_to_notify(&self, mine: NodeHealth) -> Vec<NodeId> {
        let catalog = self.node.catalog();
        let now = self.node.now();
        let every = self.report_interval(self.node.id());
        let others = self.others.lock();

        let is_due = |node: &&Arc<catalog::Node>| match others.get(&node.id) {
            Some(other) if other.incarnation == node.incarnation => {
                mine.is_urgent_after(other.reported) || now.since(other.at) >= every
            }
            _ => true,
        };
        let up = catalog
            .hubs()
            .filter(|node| node.id != self.node.id() && !self.node.cluster.is_down(node.id));

        // Report to an edge node only when this hub's condition has changed. The edge node needs nothing else to choose
        // the hubs with which it exchanges records.
        let is_outdated = |edge: &&Arc<catalog::Node>| {
            let reported = others.get(&edge.id).map(|it| it.reported.condition);
            reported.unwrap_or(StoreCondition::Ok) != mine.condition
        };
        let edges = catalog
            .nodes()
            .filter(|it| it.is_edge() && it.id != self.node.id())
            .filter(is_outdated)
            .filter(|it| self.node.is_up(it.id));

        up.filter(is_due).chain(edges).map(|node| node.id).collect()
    }

    fn note_health(&self, node: NodeId, health: NodeHealth, reported: NodeHealth) {
        let Some(incarnation) = self.node.catalog().node(node).map(|node| node.incarnation) else {
            return;
        };
        let other = HealthExchange {
            incarnation,
            health,
            reported,
            at: self.node.now(),
        };
        self.others.lock().insert(node, other);
    }

    fn report_interval(&self, with: NodeId) -> Duration {
        if self.node.is_edge_link(with) {
            return EDGE_REPORT_INTERVAL;
        }
        let nodes = u32::try_from(self.node.catalog().hubs().count()).unwrap_or(u32::MAX);
        REPORT_INTERVAL + REPORT_INTERVAL_PER_NODE.saturating_mul(nodes)
    }
}
