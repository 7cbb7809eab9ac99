//! A cluster of NATS servers with a JetStream stream for each partition, or without JetStream.

mod pipeline;
mod reader;
mod worker;
mod writer;

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use async_nats::jetstream::consumer::{AckPolicy, pull};
use async_nats::jetstream::{self, context::ContextBuilder, stream};
use async_nats::{Client, ConnectOptions};
use futures_util::StreamExt as _;
use tempfile::TempDir;
use tokio::time::timeout;

pub(crate) use self::pipeline::Pipeline;
pub(crate) use self::reader::Reader;
pub(crate) use self::worker::Worker;
pub(crate) use self::writer::Writer;
use crate::disk;
use crate::process::{Process, free_addresses};
use crate::run::{Kind, Load, Run};
use crate::system::{Start, until};

const CONSUMER: &str = "workers";
const ACK_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for other requests, which are then retried. A cluster without a leader does not respond.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for a subscription to reach the other servers.
const INTEREST_DELAY: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub(crate) struct Cluster {
    pub processes: Vec<Process>,
    pub addresses: Vec<SocketAddr>,
    /// Number of measured streams.
    streams: u32,
    /// Number of background streams, which are numbered after the measured ones.
    other_streams: u32,
    retention: stream::RetentionPolicy,
    /// Limit on a stream's consumers. Zero selects the server's default of 1,000.
    consumers_max: i32,
    /// Declared last, so that it is removed after the servers have stopped.
    scratch: TempDir,
}

impl Cluster {
    /// Starts the servers, creates the streams and waits until all replicas are current.
    pub(crate) async fn start(program: &Path, dir: &Path, run: &Run) -> Result<Self> {
        let (addresses, peers) = free_addresses(run.nodes)?;
        let mut cluster = Self {
            processes: Vec::new(),
            addresses,
            streams: run.partitions,
            other_streams: u32::from(run.load == Load::Beside),
            consumers_max: run.fan_out.subscribers.try_into()?,
            retention: if run.load.is_queue() {
                stream::RetentionPolicy::WorkQueue
            } else {
                stream::RetentionPolicy::Limits
            },
            scratch: disk::scratch(dir)?,
        };
        let dir = cluster.scratch.path();
        for (id, (address, peer)) in cluster.addresses.iter().zip(&peers).enumerate() {
            let mut config = format!("server_name: node-{id}\nlisten: \"{address}\"\n");
            config += &storage(&dir.join(id.to_string()), run.kind, "");
            if run.nodes > 1 {
                config += &routes(*peer, &peers);
            }
            let file = dir.join(format!("{id}.conf"));
            std::fs::write(&file, config).context("write the configuration")?;
            let log = dir.join(format!("{id}.log"));
            let process = Process::start(Command::new(program).arg("-c").arg(file), &log)?;
            cluster.processes.push(process);
        }
        if run.kind == Kind::NatsCore {
            until("form the cluster", async || cluster.check_routes().await).await?;
            return Ok(cluster);
        }
        let streams = 0..cluster.streams + cluster.other_streams;
        for n in streams.clone() {
            until("create a stream", async || cluster.make(n).await).await?;
        }
        for n in streams {
            let copied = async || cluster.check_replicas(n).await;
            until("replicate a stream", copied).await?;
        }
        Ok(cluster)
    }

    pub(crate) async fn writer(&self, index: usize) -> Result<Writer> {
        let context = self.connect(index, ACK_TIMEOUT).await?;
        Writer::new(context, index, 0..self.streams)
    }

    /// Connects an open-loop publisher to the first stream's leader, or to the first server of core NATS.
    pub(crate) async fn pipeline(&self, kind: Kind) -> Result<Pipeline> {
        let has_stream = kind != Kind::NatsCore;
        let index = if has_stream { self.leader().await? } else { 0 };
        Pipeline::open(self.client(index).await?, has_stream).await
    }

    /// Connects the background publisher.
    pub(crate) async fn neighbour(&self) -> Result<Writer> {
        let context = self.connect(0, ACK_TIMEOUT).await?;
        let streams = self.streams..self.streams + self.other_streams;
        Writer::new(context, 0, streams)
    }

    pub(crate) async fn reader(&self, start: Start) -> Result<Reader> {
        Reader::open(self.stream(0).await?, start).await
    }

    /// Creates the workers' consumer, which has as many replicas as its stream. Fails until all of them are current.
    pub(crate) async fn create_consumer(&self) -> Result<()> {
        let config = pull::Config {
            durable_name: Some(CONSUMER.to_owned()),
            ack_policy: AckPolicy::Explicit,
            // Unlimited.
            max_ack_pending: -1,
            ..pull::Config::default()
        };
        let stream = self.stream(0).await?;
        let consumer = stream.get_or_create_consumer(CONSUMER, config).await?;
        self.check_current(consumer.cached_info().cluster.as_ref())
    }

    pub(crate) async fn worker(&self, index: usize) -> Result<Worker> {
        Worker::open(self.client(index).await?).await
    }

    /// Returns the number of stored messages.
    pub(crate) async fn stored(&self) -> Result<u64> {
        let mut stored = 0;
        for n in 0..self.streams + self.other_streams {
            stored += self.stream(n).await?.cached_info().state.messages;
        }
        Ok(stored)
    }

    /// Returns the index of the first stream's leader.
    pub(crate) async fn leader(&self) -> Result<usize> {
        let stream = self.stream(0).await?;
        let cluster = stream.cached_info().cluster.as_ref();
        let leader = cluster.and_then(|cluster| cluster.leader.as_deref());
        let id = leader.and_then(|name| name.strip_prefix("node-"));
        Ok(id.context("no leader")?.parse()?)
    }

    /// Checks that a message published on the first server reaches a subscriber on each server.
    async fn check_routes(&self) -> Result<()> {
        // A client would fail over from a server that is not listening yet.
        for address in &self.addresses {
            tokio::net::TcpStream::connect(address).await?;
        }
        let publisher = self.client(0).await?;
        for index in 0..self.addresses.len() {
            let client = self.client(index).await?;
            let inbox = client.new_inbox();
            let mut probes = client.subscribe(inbox.clone()).await?;
            tokio::time::sleep(INTEREST_DELAY).await;
            publisher.publish(inbox, "".into()).await?;
            let probe = timeout(REQUEST_TIMEOUT, probes.next()).await.ok().flatten();
            probe.with_context(|| format!("no route to server {index}"))?;
        }
        Ok(())
    }

    async fn make(&self, n: u32) -> Result<()> {
        let config = stream::Config {
            name: stream_name(n),
            retention: self.retention,
            max_consumers: self.consumers_max,
            subjects: vec![subject(n)],
            storage: stream::StorageType::File,
            num_replicas: self.addresses.len(),
            ..stream::Config::default()
        };
        let context = self.connect(0, REQUEST_TIMEOUT).await?;
        context.get_or_create_stream(config).await?;
        Ok(())
    }

    async fn check_replicas(&self, n: u32) -> Result<()> {
        let stream = self.stream(n).await?;
        self.check_current(stream.cached_info().cluster.as_ref())
    }

    fn check_current(&self, cluster: Option<&stream::ClusterInfo>) -> Result<()> {
        let others = cluster.map_or(&[][..], |cluster| &cluster.replicas);
        let current = others.iter().filter(|replica| replica.current).count();
        ensure!(
            current + 1 == self.addresses.len(),
            "{current} other replicas in sync"
        );
        Ok(())
    }

    async fn stream(&self, n: u32) -> Result<stream::Stream> {
        let context = self.connect(0, REQUEST_TIMEOUT).await?;
        Ok(context.get_stream(stream_name(n)).await?)
    }

    async fn connect(&self, index: usize, answer_max: Duration) -> Result<jetstream::Context> {
        let client = self.client(index).await?;
        Ok(ContextBuilder::new().timeout(answer_max).build(client))
    }

    /// Connects to a running server, and gives the client the other servers for failover.
    async fn client(&self, index: usize) -> Result<Client> {
        let nodes = self.processes.iter().zip(&self.addresses);
        let running = nodes.filter(|(process, _)| !process.is_killed());
        let mut urls: Vec<String> = running.map(|(_, it)| format!("nats://{it}")).collect();
        let first = index % urls.len().max(1);
        urls.rotate_left(first);
        let options = ConnectOptions::new().retain_servers_order();
        options.connect(urls).await.context("connect")
    }
}

pub(crate) fn stream_name(stream: u32) -> String {
    format!("load-{stream}")
}

/// Returns the subject that a stream captures.
pub(crate) fn subject(stream: u32) -> String {
    format!("load.{stream}")
}

/// Returns the `jetstream` block of a server's configuration, with further `options`.
pub(crate) fn storage(data: &Path, kind: Kind, options: &str) -> String {
    let sync = match kind {
        Kind::NatsCore => return String::new(),
        Kind::NatsSynced => "sync_interval: always",
        _ => "",
    };
    format!("jetstream {{\n store_dir: {data:?}\n {sync}\n {options}\n}}\n")
}

/// Returns the `cluster` block of a server's configuration.
fn routes(own: SocketAddr, all: &[SocketAddr]) -> String {
    let all: Vec<String> = all.iter().map(|it| format!("nats://{it}")).collect();
    format!("cluster {{\n name: load\n listen: \"{own}\"\n routes: {all:?}\n}}\n")
}
