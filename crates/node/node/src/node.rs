//! Starts the parts of a node in dependency order, and closes them in reverse order.

use std::fmt;
use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use broker::Broker;
use control::{Control, ControlDeps, LoadedControl, Member};
use door::Door;
use door_http::{BrokerMapListener, ServerOptions};
use door_kafka::KafkaDoor;
use door_mqtt::MqttDoor;
use futures_util::future::LocalBoxFuture;
use http_api::BrokerMap;
use listener::{Limits, Listener};
use model::NodeId;
use node_net::client_ports::{ClientPorts, MqttOverWebSocket};
use node_net::cluster::{LEADER_TRANSFER_TIMEOUT, NodeCluster};
use node_net::transport::{Links, services};
use peer::Security;
use peer::membership::Gossip;
use sorted::SortedSet;
use system::{OsEntropy, SystemClock};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::error::{Result, StartError, rejoin_advice};
use crate::extra_ports::{ExtraPorts, PortProtocol};
use crate::join::service::JoinResponder;
use crate::join::{Join, JoinOutcome};
use crate::kafka::own_host;
use crate::membership::{self, Membership};
use crate::open_files::FileBudget;
use crate::plan::NodePlan;
use crate::ports::{NodeAddresses, Ports};
use crate::storage::{self, PendingStore, VitalFiles};
use crate::{PeerAddress, former, notices};

/// Delay before a pending registration is reported as [`Event::Waiting`].
const REPORT_DELAY: Duration = Duration::from_secs(2);
/// Polling interval for fatal failures that send no notification.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub enum Event {
    /// The node serves readers, but its registration still waits for the condition described.
    Waiting(String),
    /// The cluster has registered this boot. This is the last event.
    Registered {
        entry: JoinOutcome,
        nodes: usize,
        /// `off`, `optional` or `required`.
        login: String,
        warnings: Vec<String>,
    },
}

type OnEvent<'a> = &'a mut dyn FnMut(Event) -> ControlFlow<()>;

/// The task that registers this boot and then starts gossip. Without a Raft majority it is still running when the doors
/// open. Dropping it aborts the task.
struct Registration {
    task: JoinSet<Result<JoinOutcome>>,
    entry: Option<JoinOutcome>,
}

pub struct Node {
    pub own: NodeAddresses,
    pub member: Member,
    links: Links,
    control: Control,
    registration: Registration,
    broker: Broker,
    door: Door,
    client_ports: ClientPorts,
    extra_ports: ExtraPorts,
    files: VitalFiles,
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
        let ports = Ports::bind(plan).await?;
        let disk = storage::lock(&plan.data)?;
        former::finish_moves(&plan.data).map_err(StartError::during("move former data"))?;
        let (own, clock, mut tasks) = (ports.own, SystemClock::new(), JoinSet::new());

        // Load the node's identity, then start outgoing connections and Raft.
        let loaded = storage::load_control(plan, &plan.data).await?;
        let (state, (gossip, inbox)) = (loaded.observer(), Gossip::new());
        let security = plan.cluster.identify(&plan.data, Some(&state))?;
        let links = Links::new(security.clone(), state, gossip, clock, plan.failure_grace());
        let control = start_control(loaded, &links, clock).await?;
        storage::record_boot(plan, &control).await?;

        // The store recovers while the node joins its cluster.
        let store = PendingStore::begin(plan, disk).await?;
        let join = Join::new(&plan.cluster, &own, &control, &links, clock, on_wait);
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
        let (main, extra) = http.listen(plan).await?;
        broker.advertise_listeners(extra.advertised_for_kafka(plan));
        let door = door(plan, &own, &broker, &extra).with_node_certificates(security.report());
        let on_map = map_listener(&control, &links);
        let options = server_options(plan, &own, &extra, &security, on_map.clone());
        tracing::info!(address = %own.http, data = %plan.data.display(), "started");
        if let Some(discovery) = join.sources.discovery.clone() {
            tasks.spawn(discovery.keep_registered(control.clone(), cluster.me, on_map));
        }
        plan.access.spawn_tasks(&mut tasks, &broker, clock);
        former::spawn_upload(&mut tasks, plan, &broker);
        spawn_cluster_tasks(&mut tasks, cluster, join);
        Ok(Self {
            client_ports: client_ports(plan, &door, main, options),
            own,
            member,
            extra_ports: extra,
            files: VitalFiles::of(&plan.data),
            door,
            links,
            control,
            registration,
            broker,
            tasks,
        })
    }

    /// Returns the address to give to the clients of a protocol.
    pub fn address_for(&self, protocol: PortProtocol) -> String {
        self.extra_ports.address_for(protocol, &self.own)
    }

    /// Returns the local addresses of a protocol's extra ports.
    pub fn extra_ports(&self, protocol: PortProtocol) -> Vec<SocketAddr> {
        self.extra_ports.local_addresses(protocol)
    }

    /// Serves until `stop` completes, then finishes open requests and closes all parts. If `on_event` breaks, the node
    /// shuts down without transferring partition leadership first.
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
        let (broker, control, links) = (&self.broker, &self.control, &self.links);
        let reported = self
            .registration
            .report(broker, control, self.door.clone(), on_event);
        let mut outcome = Ok(());
        let until = async {
            tokio::select! {
                // The doors stay open until leadership of all partitions has been transferred.
                () = stop => broker.leave().await,
                failure = fatal_failure(control, links) => outcome = Err(failure),
                failure = self.files.until_missing() => outcome = Err(failure),
                ControlFlow::Break(result) = reported => outcome = result,
            }
        };
        let extra = self.extra_ports.into_sockets();
        self.client_ports
            .serve(self.door, extra, Box::pin(until))
            .await;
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
    links: &Links,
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

/// Keeps the way open by which other nodes call this one: its connections on an edge node, otherwise its name.
async fn stay_reachable(join: Arc<Join>, own: PeerAddress) {
    match join.control.is_edge() {
        true => crate::edge::connect_to_hubs(join).await,
        false => membership::watch_name(own).await,
    }
}

fn spawn_cluster_tasks(tasks: &mut JoinSet<()>, cluster: Arc<NodeCluster>, join: Arc<Join>) {
    let (control, links) = (cluster.control.clone(), cluster.links.clone());
    tasks.spawn(crate::encryption::warn_while_mixed(control.clone()));
    if control.is_edge() {
        return;
    }
    if !cluster.failure_grace.is_zero() {
        tasks.spawn(Arc::clone(&cluster).report_exits());
    }
    tasks.spawn(notices::run(cluster));
    tasks.spawn(membership::follow_member_list(control, links));
    tasks.spawn(async move {
        join.warn_of_other_cluster().await;
        join.announce_to_fenced().await;
    });
}

impl Registration {
    fn spawn(join: Arc<Join>, membership: Option<Membership>) -> Self {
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

    async fn until_readable(&mut self, plan: &NodePlan, join: &Join) -> Result {
        tokio::select! {
            readable = self.unless_failed(join.progress.wait_until_readable()) => readable,
            forgotten = former::until_forgotten(&plan.data, join) => Err(forgotten),
        }
    }

    /// Reports the progress of the registration. Breaks if it fails, or if `on_event` breaks.
    async fn report(
        mut self,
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
        let event = registered.map(|entry| Event::Registered {
            entry,
            nodes: control.view().nodes().count(),
            login: door.client().login_mode().as_str().to_owned(),
            warnings: door.warnings(),
        });
        match event {
            Ok(event) => on_event(event).map_break(Ok),
            Err(failure) => ControlFlow::Break(Err(failure)),
        }
    }
}

fn door(plan: &NodePlan, own: &NodeAddresses, broker: &Broker, extra: &ExtraPorts) -> Door {
    let (memory, files) = (plan.broker.memory, FileBudget::now());
    let limits = Limits {
        connections_max: files.clients.min(memory.connections),
        mqtt_connections_max: files.mqtt_clients().min(memory.mqtt_connections),
        sockets_max: files.clients,
        memory,
        ..Limits::default()
    };
    let client = broker.client(plan.access.login_options(&plan.data));
    let listener = Listener::with_transport(limits, plan.transport_options(own.peer_bind));
    let counted = listener.clone();
    broker.list_connections_with(door::ListenerConnections(counted));
    let proxies = plan.trusted_proxies.clone();
    Door::behind(proxies, plan.name.clone(), own.http, client, listener)
        .with_extra_ports(extra.summary())
}

fn server_options(
    plan: &NodePlan,
    own: &NodeAddresses,
    extra: &ExtraPorts,
    security: &Security,
    on_map: impl Fn(BrokerMap) + Send + Sync + 'static,
) -> ServerOptions {
    let absolute = |dir| std::path::absolute(dir).ok();
    ServerOptions {
        on_broker_map: Some(BrokerMapListener::new(on_map)),
        kafka_address: Some(extra.address_for(PortProtocol::Kafka, own)),
        mqtt_address: Some(extra.address_for(PortProtocol::Mqtt, own)),
        hosts: plan.hosts.clone(),
        origins: plan.origins.clone(),
        serves_console: plan.serves_console,
        shared_settings: plan.shared_settings.clone(),
        cluster_dir: plan.cluster.directory.as_ref().and_then(absolute),
        cluster_authority: security.authority().map(str::to_owned),
        data_dir: absolute(&plan.data),
        ..ServerOptions::default()
    }
}

fn client_ports(
    plan: &NodePlan,
    door: &Door,
    main: Vec<TcpListener>,
    mut options: ServerOptions,
) -> ClientPorts {
    let mqtt = MqttDoor::new(door.clone());
    let tunnel = Arc::new(MqttOverWebSocket(Arc::clone(&mqtt)));
    options.mqtt_service = Some(tunnel.clone());
    ClientPorts {
        main,
        mqtt_upgrades: door_http::mqtt_port_handler(door.clone(), tunnel, &options),
        handler: door_grpc::handler(
            door.clone(),
            door_grpc_admin::METHODS,
            door_http::handler(door.clone(), door_http_admin::ROUTES, options),
        ),
        mqtt,
        kafka: KafkaDoor::new(door.clone(), door_kafka_admin::APIS).with_own_host(own_host(plan)),
    }
}

/// Returns a callback that adds the addresses in a discovery map to the address book.
fn map_listener(control: &Control, links: &Links) -> impl Fn(BrokerMap) + Clone + use<> {
    let (catalogs, links) = (control.watch(), links.clone());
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

/// Waits for a failure that forces this process to stop: a Raft failure, or a rejection by the catalog or by a member.
/// Being suspected in gossip is not fatal.
async fn fatal_failure(control: &Control, links: &Links) -> StartError {
    let (mut catalogs, mut reported) = (control.watch(), SortedSet::new());
    let failure = loop {
        if let Some(why) = control.status().failure {
            break StartError::Control(why);
        }
        if let Err(refusal) = control.view().admit(&control.claim()) {
            break refusal.into();
        }
        let cluster = control.identity().member.map(|it| it.cluster);
        if let Some(cluster) = cluster.filter(|_| control.has_lost_history(&links.outdated_peers()))
        {
            match links.is_edge() {
                true => links.leave_hubs(cluster),
                false => break StartError::LostHistory(cluster),
            }
        }
        let mut rejections = links.final_rejections();
        let refusing = rejections.keys().copied().collect();
        if let Some((_, rejection)) = rejections
            .extract_if(.., |by, _| control.yields_to(*by, &refusing))
            .next()
        {
            break StartError::Rejected(rejection);
        }
        let is_restored = control.view().rolled_back_at().is_some();
        for (node, cluster) in rejections
            .into_keys()
            .filter_map(|it| Some((it, cluster.filter(|_| is_restored)?)))
        {
            if reported.insert(node) {
                tracing::error!(
                    "node {node} was away while this cluster was restored, and {}",
                    rejoin_advice(cluster)
                );
            }
        }
        tokio::select! {
            _ = catalogs.changed() => {}
            () = sleep(CHECK_INTERVAL) => {}
        }
    };
    tracing::error!(%failure, "this node must stop");
    failure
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
        let (links, catalogs) = (node.links.clone(), node.control.watch());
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
