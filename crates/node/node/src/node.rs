//! Starts the parts of a node in dependency order, and closes them in reverse order.

use std::fmt;
use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use broker::Broker;
use catalog::Catalog;
use control::{Control, ControlDeps, LoadedControl, Member};
use door::Door;
use futures_util::future::LocalBoxFuture;
use http_api::BrokerMap;
use model::NodeId;
use node_net::cluster::{LEADER_TRANSFER_TIMEOUT, NodeCluster};
use node_net::transport::{PeerLinks, services};
use peer::membership::Gossip;
use system::{OsEntropy, SystemClock};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::doors::Doors;
use crate::error::{Result, StartError};
use crate::extra_ports::PortProtocol;
use crate::join::service::JoinResponder;
use crate::join::{ClusterJoin, JoinOutcome};
use crate::membership::{self, Membership};
use crate::plan::NodePlan;
use crate::ports::{NodeAddresses, NodePorts};
use crate::storage::{self, PendingStore, RequiredFiles};
use crate::{PeerAddress, fatal, former, notices};

/// Delay before a pending registration is reported as [`Event::Waiting`].
const REPORT_DELAY: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub enum Event {
    /// The node serves readers, but is not registered yet. The string describes what the registration is waiting for.
    Waiting(String),
    /// The cluster has registered this process in its catalog. This is the last event.
    Registered {
        entry: JoinOutcome,
        nodes: usize,
        /// The number of nodes that are not edge nodes.
        hubs: usize,
        /// The login mode: `off`, `optional` or `required`.
        login: String,
        warnings: Vec<String>,
    },
}

type OnEvent<'a> = &'a mut dyn FnMut(Event) -> ControlFlow<()>;

/// The task that registers this process with the cluster and then starts gossip. Without a Raft majority it is still
/// running when the client ports open. Dropping it aborts the task.
struct Registration {
    task: JoinSet<Result<JoinOutcome>>,
    entry: Option<JoinOutcome>,
}

pub struct Node {
    pub own: NodeAddresses,
    pub member: Member,
    links: PeerLinks,
    control: Control,
    registration: Registration,
    broker: Broker,
    doors: Doors,
    files: RequiredFiles,
    tasks: JoinSet<()>,
}

impl Node {
    /// Starts all parts, and returns once clients can be served. A new node must be registered first. A restarted member
    /// only has to probe its peers.
    ///
    /// `on_wait` receives a description of what the registration is waiting for, whenever that changes.
    pub fn start(plan: &mut NodePlan, on_wait: fn(&str)) -> LocalBoxFuture<'_, Result<Self>> {
        Box::pin(Self::start_parts(plan, on_wait))
    }

    async fn start_parts(plan: &mut NodePlan, on_wait: fn(&str)) -> Result<Self> {
        // Bind the ports first, so that a second node started by mistake fails before it touches the data directory.
        let ports = NodePorts::bind(plan).await?;
        let disk = storage::lock(&plan.data)?;
        former::finish_moves(&plan.data).map_err(StartError::during("move former data"))?;
        let own = ports.own;
        let clock = SystemClock::new();
        let mut tasks = JoinSet::new();

        // Load the node's identity, then start outgoing connections and Raft.
        let loaded = storage::load_control(plan, &plan.data).await?;
        let state = loaded.observer();
        let (gossip, inbox) = Gossip::new();
        let security = plan.cluster.identify(&plan.data, Some(&state))?;
        let links = PeerLinks::new(security.clone(), state, gossip, clock, plan.failure_grace());
        let control = start_control(loaded, &links, clock).await?;
        storage::record_boot(plan, &control).await?;

        // The store recovers while the node joins its cluster.
        let store = PendingStore::begin(plan, disk).await?;
        let join = ClusterJoin::new(plan, &own, &control, &links, clock, on_wait);
        let join = Arc::new(join.with_certified_id(security.node()));
        let (listener, socket) = ports.peer.unzip();
        let responder = Box::new(JoinResponder::new(&join));
        let opened = services::serve(listener, &control, &links, responder)?;
        let membership = socket.map(|socket| Membership {
            inbox,
            socket,
            keys: security.keys().cloned(),
            own: own.clone(),
            clock,
            failure_grace: plan.failure_grace(),
        });
        let mut registration = Registration::spawn(Arc::clone(&join), membership);
        tasks.spawn(stay_reachable(Arc::clone(&join), own.peer.clone()));
        let readable = registration.until_readable(plan, &join);
        let http = ports.http.until(plan, &join, &own, readable).await?;
        plan.cluster.record_name(&plan.data);

        let member = control.identity().member.ok_or(StartError::NotRegistered)?;
        let cluster = Arc::new(NodeCluster {
            me: member.raft_id.node(),
            control: control.clone(),
            links: links.clone(),
            progress: join.progress.clone(),
            clock,
            failure_grace: plan.failure_grace(),
        });
        store.check_encryption(&control.view())?;
        let store = registration.unless_failed(store.finish(plan)).await??;
        let broker = storage::open_broker(plan, store, cluster.clone(), clock).await?;
        drop(opened.send((broker.rpc(), broker.monitor())));

        join.wait_for_voters().await;
        let on_map = map_listener(&control, &links);
        let (main, extra) = http.listen(plan).await?;
        let doors = Doors::new(plan, &own, main, extra, &broker, &security, on_map.clone());
        tracing::info!(address = %own.http, data = %plan.data.display(), "started");
        if let Some(discovery) = join.sources.discovery.clone() {
            tasks.spawn(discovery.keep_registered(control.clone(), cluster.me, on_map));
        }
        plan.access.spawn_tasks(&mut tasks, &broker, clock);
        former::spawn_upload(&mut tasks, plan, &broker);
        spawn_cluster_tasks(&mut tasks, cluster, join);
        Ok(Self {
            own,
            member,
            files: RequiredFiles::of(&plan.data),
            doors,
            links,
            control,
            registration,
            broker,
            tasks,
        })
    }

    /// Returns the address to give to the clients of a protocol.
    pub fn address_for(&self, protocol: PortProtocol) -> String {
        self.doors.extra_ports.address_for(protocol, &self.own)
    }

    /// Returns the local addresses of a protocol's extra ports.
    pub fn extra_ports(&self, protocol: PortProtocol) -> Vec<SocketAddr> {
        self.doors.extra_ports.local_addresses(protocol)
    }

    /// Serves until `stop` completes, then finishes open requests and closes all parts. If `on_event` returns `Break`,
    /// the node shuts down without transferring partition leadership first.
    ///
    /// Fails if another process has replaced this one, the node was removed from the cluster, `control.db` fails, or its
    /// data directory is deleted.
    pub fn run_until<'a>(
        self,
        stop: LocalBoxFuture<'a, ()>,
        on_event: OnEvent<'a>,
    ) -> LocalBoxFuture<'a, Result> {
        Box::pin(self.run(stop, on_event))
    }

    async fn run(mut self, stop: LocalBoxFuture<'_, ()>, on_event: OnEvent<'_>) -> Result {
        let broker = &self.broker;
        let control = &self.control;
        let links = &self.links;
        let id = self.member.raft_id.node();
        let door = self.doors.door.clone();
        let reported = self
            .registration
            .report(id, broker, control, door, on_event);
        let mut outcome = Ok(());
        let until = async {
            tokio::select! {
                // The client ports stay open until leadership of all partitions has been transferred.
                () = stop => broker.leave().await,
                failure = fatal::failure(control, links) => outcome = Err(failure),
                failure = self.files.until_missing() => outcome = Err(failure),
                ControlFlow::Break(result) = reported => outcome = result,
            }
        };
        self.doors.serve(Box::pin(until)).await;
        control.hand_over(LEADER_TRANSFER_TIMEOUT).await;
        broker.close().await;
        links.close().await;
        control.close().await;
        self.tasks.shutdown().await;
        outcome
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node")
            .field("own", &self.own)
            .finish_non_exhaustive()
    }
}

async fn start_control(
    loaded: LoadedControl,
    links: &PeerLinks,
    clock: SystemClock,
) -> Result<Control> {
    let deps = ControlDeps {
        network: Arc::new(links.clone()),
        liveness: Arc::new(links.clone()),
        clock: Arc::new(clock),
        entropy: Arc::new(OsEntropy),
    };
    let control = loaded.start(deps).await;
    control.map_err(StartError::control)
}

/// Keeps this node reachable for other nodes. An edge node maintains its connections to the hubs, and a hub checks that its
/// advertised name resolves.
async fn stay_reachable(join: Arc<ClusterJoin>, own: PeerAddress) {
    if join.control.is_edge() {
        crate::edge::connect_to_hubs(join).await;
    } else {
        membership::watch_name(own).await;
    }
}

fn spawn_cluster_tasks(tasks: &mut JoinSet<()>, cluster: Arc<NodeCluster>, join: Arc<ClusterJoin>) {
    let control = cluster.control.clone();
    let links = cluster.links.clone();
    tasks.spawn(crate::encryption::warn_while_mixed(control.clone()));
    if control.is_edge() {
        return;
    }
    if !cluster.failure_grace.is_zero() {
        tasks.spawn(Arc::clone(&cluster).report_exits());
    }
    tasks.spawn(notices::run(cluster));
    tasks.spawn(membership::follow_member_list(control, links));
    let comparing = Arc::clone(&join);
    tasks.spawn(async move { comparing.warn_of_other_defaults().await });
    tasks.spawn(async move {
        join.warn_of_other_cluster().await;
        join.announce_to_fenced().await;
    });
}

impl Registration {
    fn spawn(join: Arc<ClusterJoin>, membership: Option<Membership>) -> Self {
        let mut task = JoinSet::new();
        task.spawn(async move {
            let entry = join.run().await?;
            if let Some(membership) = membership {
                membership.start(&join.control, &join.links).await?;
            }
            Ok(entry)
        });
        Self { task, entry: None }
    }

    /// Waits for the task. Cancel-safe, and may be called again after a success.
    async fn wait(&mut self) -> Result<JoinOutcome> {
        if let Some(result) = self.task.join_next().await {
            self.entry = Some(result.map_err(StartError::during("join the cluster"))??);
        }
        self.entry.ok_or(StartError::NotRegistered)
    }

    /// Waits for a startup step, unless the registration fails first.
    async fn unless_failed<T>(&mut self, step: impl Future<Output = T>) -> Result<T> {
        tokio::select! {
            Err(failure) = self.wait() => Err(failure),
            done = step => Ok(done),
        }
    }

    async fn until_readable(&mut self, plan: &NodePlan, join: &ClusterJoin) -> Result {
        tokio::select! {
            readable = self.unless_failed(join.progress.wait_until_readable()) => readable,
            forgotten = former::until_forgotten(&plan.data, join) => Err(forgotten),
        }
    }

    /// Reports the progress of the registration. Returns `Break` if the registration fails, or if `on_event` returns
    /// `Break`.
    async fn report(
        mut self,
        id: NodeId,
        broker: &Broker,
        control: &Control,
        door: Door,
        on_event: OnEvent<'_>,
    ) -> ControlFlow<Result> {
        let early = timeout(REPORT_DELAY, self.wait()).await;
        if early.is_err()
            && let Some(waits_for) = broker.monitor().status().waits_for
        {
            on_event(Event::Waiting(waits_for)).map_break(Ok)?;
        }
        let registered = match early {
            Ok(registered) => registered,
            Err(_) => self.wait().await,
        };
        let entry = match registered {
            Ok(entry) => entry,
            Err(failure) => return ControlFlow::Break(Err(failure)),
        };

        let catalog = control.view();
        let mut warnings = door.warnings();
        if entry == JoinOutcome::Joined {
            warnings.extend(displaced_hub_warning(&catalog, id));
        }
        let event = Event::Registered {
            entry,
            nodes: catalog.nodes().count(),
            hubs: catalog.hubs().count(),
            login: door.client().login_mode().as_str().to_owned(),
            warnings,
        };
        on_event(event).map_break(Ok)
    }
}

/// Returns a warning if another hub is registered with the peer address of the new node `id`. Usually the machine has lost
/// its data directory, and with it its id.
fn displaced_hub_warning(catalog: &Catalog, id: NodeId) -> Option<String> {
    let address = &catalog.node(id)?.addresses.peer;
    let mut others = catalog.hubs().filter(|hub| hub.id != id);
    let displaced = others.find(|hub| hub.addresses.peer == *address)?.id;
    Some(format!(
        "this is the new node {id}, but node {displaced} had its address {address} and remains a member. If that node's \
         data directory is lost, run `hark node remove {displaced}`. Otherwise start it with its own --data"
    ))
}

/// Returns a callback that adds the addresses in a discovery map to the address book.
fn map_listener(control: &Control, links: &PeerLinks) -> impl Fn(BrokerMap) + Clone + use<> {
    let catalogs = control.watch();
    let links = links.clone();
    move |map| {
        for broker in map.brokers {
            if let (Some(id), Ok(address)) = (broker.id, broker.peer.parse()) {
                links
                    .book()
                    .add_hint(NodeId(id), address, &catalogs.borrow());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use test_support::eventually;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn the_parts_of_a_node_do_not_keep_each_other_alive() {
        let data = tempfile::tempdir().unwrap();
        let deadline = Duration::from_secs(10);
        let mut plan = NodePlan::standalone(data.path());
        let mut node = Node::start(&mut plan, |_| {}).await.unwrap();
        assert_eq!(
            node.registration.wait().await.unwrap(),
            JoinOutcome::Founded
        );
        let links = node.links.clone();
        let catalogs = node.control.watch();
        node.run_until(Box::pin(async {}), &mut |_| ControlFlow::Continue(()))
            .await
            .unwrap();
        eventually("the links are unused", deadline, || links.is_last());
        // The channel closes when `Control`, which owns its sender, is dropped.
        eventually("control is gone", deadline, || {
            catalogs.has_changed().is_err()
        });
    }
}
