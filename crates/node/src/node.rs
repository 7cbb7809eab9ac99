//! The parts of a node. Each one is made from those before it, and they close in reverse order.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use broker::{Broker, Client};
use control::{Control, Loaded, Seams};
use door::Door;
use door_http::{BrokerMapListener, ServerOptions};
use futures_util::future::{BoxFuture, FutureExt as _, Shared, join_all};
use http_api::BrokerMap;
use listener::{Limits, Listener};
use listener_http::{Handler, HttpService, Reuse};
use model::NodeId;
use peer::membership::Gossip;
use system::{OsEntropy, SystemClock};
use terminal::exit::{Exit, Failure, Outcome, While as _};
use terminal::output::{self, Format};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::access;
use crate::banner::{Banner, Entry};
use crate::cluster::{NodeCluster, notices};
use crate::join::{Join, not_registered};
use crate::membership::{self, Membership};
use crate::open_files::Shares;
use crate::plan::NodePlan;
use crate::ports::Ports;
use crate::storage;
use crate::transport::{Links, services};

/// How long another node may take to become the controller instead of this one.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(2);
/// After this time the node prints what it waits for.
const TELL_AFTER: Duration = Duration::from_secs(2);
/// Between two checks for failures that send no notification.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Ready when this start is registered and gossip runs. The work stops when the last clone is dropped.
type Registered = Shared<BoxFuture<'static, Outcome<Entry>>>;

/// A node that is ready to answer clients.
pub(crate) struct Node {
    links: Links,
    control: Control,
    registered: Registered,
    broker: Broker,
    /// One for each address of `--http`.
    listeners: Vec<TcpListener>,
    door: Door,
    handler: Arc<dyn Handler>,
    banner: Banner,
    tasks: JoinSet<()>,
}

impl Node {
    /// Returns when clients may be answered: once this start is registered or, on a node that was a member before, once it
    /// has asked its peers.
    pub(crate) async fn start(mut plan: NodePlan) -> Outcome<Self> {
        // Ports first: a second node that was started by mistake fails before it touches anything.
        let ports = Ports::bind(&plan).await?;
        let disk = storage::lock(&plan.data)?;
        let (own, clock, mut tasks) = (ports.own, SystemClock::new(), JoinSet::new());

        // Identity, outgoing connections, consensus.
        let loaded = storage::load_control(&plan.data).await?;
        let state = loaded.observer();
        let id = state.member().map(|member| member.raft_id.node());
        let security = plan.cluster.load_security(id)?;
        let (gossip, inbox) = Gossip::new();
        let links = Links::new(security.clone(), state, gossip);
        let control = start_control(loaded, &links, clock).await?;
        storage::record_start(&plan, &control).await?;

        // The store recovers while the node joins its cluster.
        let store = storage::recover(&plan, disk);
        let join = Arc::new(Join::new(&plan.cluster, &own, &control, &links, clock)?);
        let opened = services::serve(ports.peer, &join)?;
        let membership = Membership {
            inbox,
            socket: ports.gossip,
            keys: security.keys().cloned(),
            own: own.clone(),
            clock,
        };
        let registered = register(Arc::clone(&join), membership);
        tasks.spawn(membership::watch_name(own.peer.clone()));
        let readable = unless_refused(&registered, join.progress.may_be_read());
        let waiting = ports.http.until(&plan, join.waits_for(), readable);
        let (readable, http) = waiting.await?;
        readable?;

        // The broker.
        let member = control.identity().member.ok_or_else(not_registered)?;
        let cluster = Arc::new(NodeCluster {
            me: member.raft_id.node(),
            control: control.clone(),
            links: links.clone(),
            progress: join.progress.clone(),
        });
        let store = unless_refused(&registered, store).await?;
        let store = store.while_doing("open the store")??;
        let broker = storage::open_broker(&plan, store, cluster.clone(), clock).await?;
        drop(opened.send(broker.rpc()));

        // The door, and what runs in the background.
        let door = door(&plan, own.http, &broker).with_node_certificates(security.report());
        let hear = hearing(&control, &links);
        let listeners = http.listen()?;
        tracing::info!(address = %own.http, data = %plan.data.display(), "started");
        if let Some(discovery) = join.sources.discovery.clone() {
            tasks.spawn(discovery.keep_registered(control.clone(), cluster.me, hear.clone()));
        }
        if let Some(tls) = &plan.access.tls {
            tasks.spawn(access::watch_certificates(tls.server.clone(), clock));
        }
        if let Some(user) = plan.access.first_user.take() {
            tasks.spawn(access::add_first_user(Client::clone(&broker), user));
        }
        tasks.spawn(notices::run(cluster));
        tasks.spawn(membership::follow_roster(control.clone(), links.clone()));
        tasks.spawn(async move { join.look_for_others().await });
        Ok(Self {
            banner: Banner::new(&plan, &own, member),
            handler: handler(plan, &door, hear),
            door,
            links,
            control,
            registered,
            broker,
            listeners,
            tasks,
        })
    }

    /// Serves until `stop`, then answers the open requests and closes everything.
    ///
    /// # Errors
    /// When the node must not continue: another process has taken its place, it was removed from the cluster, or the
    /// control database fails.
    pub(crate) async fn run_until(
        mut self,
        stop: impl Future<Output = ()>,
        format: Format,
    ) -> Outcome {
        let (broker, control, links) = (&self.broker, &self.control, &self.links);
        let announced = announce(
            self.registered,
            broker,
            control,
            self.door.clone(),
            self.banner,
            format,
        );
        let mut outcome = Ok(());
        let until = async {
            tokio::select! {
                // The door stays open until others lead what this node has led.
                () = stop => broker.leave().await,
                failure = fatal_failure(control, links) => outcome = Err(failure),
                Err(failure) = announced => outcome = Err(failure),
            }
        };
        serve_clients(self.door, self.listeners, self.handler, until).await;
        control.hand_over(HAND_OVER_TIMEOUT).await;
        broker.close().await;
        links.close().await;
        control.close().await;
        self.tasks.shutdown().await;
        outcome
    }
}

/// Serves all listeners through one door, so that they share its limits and its shutdown.
async fn serve_clients(
    door: Door,
    mut listeners: Vec<TcpListener>,
    handler: Arc<dyn Handler>,
    shutdown: impl Future<Output = ()>,
) {
    let Some(last) = listeners.pop() else { return };
    let service = HttpService::new(handler, Reuse::KeepAlive);
    let (shared, shared_service) = (door.listener().clone(), Arc::clone(&service));
    let until = async move {
        let accept = |port| shared.accept(port, Arc::clone(&shared_service));
        tokio::select! {
            _ = join_all(listeners.iter().map(accept)), if !listeners.is_empty() => {}
            () = shutdown => {}
        }
    };
    door.serve(last, service, until).await;
}

async fn start_control(loaded: Loaded, links: &Links, clock: SystemClock) -> Outcome<Control> {
    let seams = Seams {
        network: Arc::new(links.clone()),
        liveness: Arc::new(links.clone()),
        clock: Arc::new(clock),
        entropy: Arc::new(OsEntropy),
    };
    let control = loaded.start(seams).await;
    control.map_err(|error| Failure::failed(error.to_string()))
}

/// Joins in a task of its own: without a majority that takes longer than opening the door.
fn register(join: Arc<Join>, membership: Membership) -> Registered {
    let mut task = JoinSet::new();
    task.spawn(async move {
        let entry = join.run().await?;
        membership.start(&join.control, &join.links).await?;
        Ok(entry)
    });
    let ended = async move {
        let ended = task.join_next().await.ok_or_else(not_registered)?;
        ended.while_doing("join the cluster")?
    };
    ended.boxed().shared()
}

/// Waits for a step of the start, unless the cluster refuses this node first.
async fn unless_refused<T>(registered: &Registered, step: impl Future<Output = T>) -> Outcome<T> {
    tokio::select! {
        Err(failure) = registered.clone() => Err(failure),
        done = step => Ok(done),
    }
}

fn door(plan: &NodePlan, address: SocketAddr, broker: &Broker) -> Door {
    let memory = plan.broker.memory;
    let limits = Limits {
        connections_max: Shares::now().clients.min(memory.connections),
        memory,
        ..Limits::default()
    };
    let client = broker.client(plan.access.login_options(&plan.data));
    let listener = Listener::new(limits, plan.access.tls.clone());
    let proxies = plan.trusted_proxies.clone();
    Door::behind(proxies, plan.name.clone(), address, client, listener)
}

/// gRPC in front of HTTP.
fn handler(
    plan: NodePlan,
    door: &Door,
    hear: impl Fn(BrokerMap) + Send + Sync + 'static,
) -> Arc<dyn Handler> {
    let options = ServerOptions {
        on_broker_map: Some(BrokerMapListener::new(hear)),
        hosts: plan.hosts,
        origins: plan.origins,
        cluster_dir: plan
            .cluster
            .directory
            .and_then(|dir| std::path::absolute(dir).ok()),
        ..ServerOptions::default()
    };
    door_grpc::handler(door.clone(), door_http::handler(door.clone(), options))
}

/// Takes a map of the discovery service, which says where nodes may be.
fn hearing(control: &Control, links: &Links) -> impl Fn(BrokerMap) + Clone + use<> {
    let (catalogs, links) = (control.watch(), links.clone());
    move |map| {
        for broker in map.brokers {
            if let (Some(id), Ok(address)) = (broker.id, broker.peer.parse()) {
                links.book().hear(NodeId(id), address, &catalogs.borrow());
            }
        }
    }
}

/// Prints the banner once this start is registered, and before that what the node waits for.
async fn announce(
    registered: Registered,
    broker: &Broker,
    control: &Control,
    door: Door,
    mut banner: Banner,
    format: Format,
) -> Outcome {
    if timeout(TELL_AFTER, registered.clone()).await.is_err()
        && let Some(waits_for) = broker.monitor().status().waits_for
    {
        let http = &banner.http;
        output::note(&format!(
            "waiting for {waits_for}; until then {http} only reads, and accepts messages for gossiped topics"
        ));
    }
    banner.entry = registered.await?;
    banner.nodes = control.view().nodes().count();
    banner.login = door.client().login_mode().as_str().to_owned();
    banner.show(format, &door.warnings())
}

/// Returns when this process must end. The catalog decides that, or a member that refuses its calls; gossip does not.
async fn fatal_failure(control: &Control, links: &Links) -> Failure {
    let mut catalogs = control.watch();
    let failure = loop {
        if let Some(why) = control.status().failure {
            break Failure::failed(why);
        }
        if let Err(refusal) = control.view().admit(&control.claim()) {
            break Failure::new(Exit::Refused, refusal.to_string());
        }
        if let Some(why) = links.final_rejection() {
            break Failure::new(Exit::Refused, why);
        }
        tokio::select! {
            _ = catalogs.changed() => {}
            () = sleep(CHECK_EVERY) => {}
        }
    };
    tracing::error!(%failure, "this node must stop");
    failure
}

#[cfg(test)]
mod tests {
    use test_support::eventually;

    use super::*;
    use crate::ServeOptions;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn the_parts_of_a_node_do_not_keep_each_other_alive() {
        let data = tempfile::tempdir().unwrap();
        let options = ServeOptions {
            data: Some(data.path().to_owned()),
            http: "127.0.0.1:0".parse().ok(),
            peer_address: "127.0.0.1:0".parse().ok(),
            ..ServeOptions::default()
        };
        let plan = crate::plan::plan(options, None).unwrap();
        let node = Node::start(plan).await.unwrap();
        assert_eq!(node.registered.clone().await, Ok(Entry::Founded));
        let (links, catalogs) = (node.links.clone(), node.control.watch());
        node.run_until(async {}, Format::Json).await.unwrap();
        let deadline = Duration::from_secs(10);
        eventually("the links are unused", deadline, || links.is_last());
        // Control holds the sender.
        eventually("control is gone", deadline, || {
            catalogs.has_changed().is_err()
        });
    }
}
