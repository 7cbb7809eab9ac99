//! Puts a node together from its parts: addresses, disk, control, connections, gossip, storage engine,
//! broker, door. [`node`] is the list of parts; [`wiring`] is what joins them.

mod banner;
mod chores;
pub mod discovery;
mod engine;
mod entering;
pub mod files;
mod finding;
pub mod hand_written;
mod logging;
pub mod majority;
mod node;
mod notices;
mod serve;
mod wiring;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ::broker::seams::{Cluster, OsEntropy, SystemClock};
use ::broker::{Alone, Broker, BrokerOptions};
use client::url::UrlText;
use door_http::{HostName, Origin};
use futures_util::future::BoxFuture;
use model::{NodeId, Site};
use seglog::disk::RealDisk;
use seglog::{Sealer, Store};
use terminal::exit::{Exit, Failure, Outcome, While as _};
use terminal::output;
use tokio::task::JoinHandle;

pub use banner::Banner;
pub use engine::{Engine, is_data_directory, lock as lock_directory, open_stopped};
use finding::PeerAddress;
pub(crate) use node::start;
pub use serve::{KEY_VARIABLE, ServeOptions, http_address, read_keys, run as serve};

/// The name of a node that was given none.
pub(crate) const NODE_NAME_DEFAULT: &str = "node";

/// Everything that is decided before anything is opened.
#[derive(Debug)]
pub(crate) struct NodePlan {
    /// Where all its files are.
    pub data: PathBuf,
    /// Where the HTTP door is.
    pub http: SocketAddr,
    /// Names by which clients may call it.
    pub hosts: Vec<HostName>,
    /// Other sites whose pages may use it.
    pub origins: Vec<Origin>,
    /// What keeps the records.
    pub engine: Engine,
    /// Its name.
    pub name: String,
    /// What encrypts records at rest; none when they lie in clear.
    pub sealer: Option<Arc<Sealer>>,
    /// Who it is among other nodes, and how it finds them.
    pub cluster: ClusterPlan,
    /// How the broker behaves.
    pub broker: BrokerOptions,
}

/// Who a node is to be among others, and how it finds them.
#[derive(Debug)]
pub(crate) struct ClusterPlan {
    /// The id that it was told to have.
    pub wanted: Option<NodeId>,
    /// Where it may be given one.
    pub site: Site,
    /// Others, as written.
    pub peers: Vec<PeerAddress>,
    /// The URL of a service that knows others.
    pub discovery: Option<UrlText>,
    /// Whether it founds a cluster without waiting for silent peers.
    pub bootstrap: bool,
    /// Where it listens for others.
    pub bind: SocketAddr,
    /// Whether another port will do when that one is taken: nobody chose it.
    pub takes_any_port: bool,
    /// The host under which it is reached, unless that is where it listens.
    pub advertise: Option<String>,
    /// What breaks together with it.
    pub rack: Option<String>,
    /// Where its certificate and the cluster key are.
    pub directory: Option<PathBuf>,
}

/// Makes the data directory, so that the log has a place before anything is opened. One that was there is closed to other
/// users if it is empty; otherwise a person is told that they can read it.
pub(crate) fn make_directory(plan: &NodePlan) -> Outcome {
    engine::directory(&plan.data)?;
    let data = plan.data.display();
    let closed = textfile::close_to_others(&plan.data);
    if let Some(open) = closed.while_doing(format_args!("close {data} to other users"))? {
        output::note(&format!("warning: {data}: {open}"));
    }
    Ok(())
}

/// A broker on its storage that belongs to no cluster, without doors: for measurements.
pub fn standalone_broker(data: &Path) -> BoxFuture<'static, Outcome<Broker>> {
    let options = ServeOptions {
        data: Some(data.to_owned()),
        ..ServeOptions::default()
    };
    Box::pin(async move { open_standalone(&serve::plan(options, None)?).await })
}

async fn open_standalone(plan: &NodePlan) -> Outcome<Broker> {
    let clock = SystemClock::new();
    let disk = engine::directory(&plan.data)?;
    let store = recover(plan, disk).await.while_doing("open the store")??;
    let alone = Alone::open(&plan.data, Arc::new(clock), Arc::new(OsEntropy)).await;
    open_broker(plan, store, alone.map_err(refused)?, clock).await
}

/// Opens the store in a thread of its own: recovery reads for as long as it must.
fn recover(plan: &NodePlan, disk: Arc<RealDisk>) -> JoinHandle<Outcome<Arc<dyn Store>>> {
    let (data, engine) = (plan.data.clone(), plan.engine);
    let sealer = plan.sealer.clone();
    tokio::task::spawn_blocking(move || engine::open(engine, &data, disk, sealer))
}

/// The broker on its store, in its cluster.
async fn open_broker(
    plan: &NodePlan,
    store: Arc<dyn Store>,
    cluster: Arc<dyn Cluster>,
    clock: SystemClock,
) -> Outcome<Broker> {
    let options = plan.broker.clone();
    let (clock, entropy) = (Arc::new(clock), Arc::new(OsEntropy));
    Broker::open(&plan.data, store, cluster, options, clock, entropy)
        .await
        .map_err(refused)
}

/// Why a node did not start, with the code that says whose turn it is.
fn refused(error: ::broker::OpenError) -> Failure {
    match error {
        ::broker::OpenError::Store(error) => engine::refused(&error),
        error @ ::broker::OpenError::Foreign(_) => Failure::new(Exit::Refused, error.to_string()),
        error @ ::broker::OpenError::Defaults(_) => Failure::config(error.to_string()),
        error => Failure::new(Exit::Failed, error.to_string()),
    }
}
