//! The node that the examples measure.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use broker::environment::{OsEntropy, SystemClock};
use broker::{Broker, BrokerOptions, StandaloneCluster};
use listener_http::{HttpService, Reuse};
use seglog::{LogOptions, LogStore, RealDisk};
use tokio::net::TcpListener;

pub(crate) async fn start(data: &Path, default_partitions: u32) -> Result<(Broker, SocketAddr)> {
    let store = LogStore::open(Arc::new(RealDisk::open(data)?), LogOptions::default(), None)?;
    let options = BrokerOptions {
        default_partitions,
        default_copies: 1,
        preferred_leader_delay: Duration::from_secs(3600),
        retention_interval: Duration::from_secs(3600),
        initial_rebalance_delay: Duration::ZERO,
        ..BrokerOptions::default()
    };
    let clock = Arc::new(SystemClock::new());
    let (store, entropy) = (Arc::new(store), Arc::new(OsEntropy));
    let alone = StandaloneCluster::open(data, clock.clone(), entropy.clone()).await?;
    let broker = Broker::open(data, store, alone, options, clock, entropy).await?;
    let port = TcpListener::bind("127.0.0.1:0").await?;
    let (address, client) = (port.local_addr()?, broker.client(Default::default()));
    let listener = listener::Listener::new(Default::default(), None);
    let door = door::Door::new("hark".to_owned(), address, client, listener);
    let handler = door_http::handler(door.clone(), Default::default());
    let service = HttpService::new(handler, Reuse::KeepAlive);
    tokio::spawn(door.serve(port, service, std::future::pending()));
    Ok((broker, address))
}
