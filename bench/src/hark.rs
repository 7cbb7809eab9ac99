//! A Hark cluster with one or two topics, loaded over HTTP, WebSockets or gRPC.

mod connection;
mod grpc;
mod reader;
mod socket;
mod worker;
mod writer;

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use harness::Program;
use model::limits::voters_among;
use serde_json::{Value, json};
use tempfile::TempDir;

use self::connection::Connection;
pub(crate) use self::grpc::{GrpcReader, GrpcWorker, GrpcWriter};
pub(crate) use self::reader::Reader;
pub(crate) use self::worker::Worker;
pub(crate) use self::writer::Writer;
use crate::disk;
use crate::process::{Process, free_addresses};
use crate::run::{Kind, Load, Run};
use crate::system::{Start, until};

/// The topic that is measured.
pub(crate) const TOPIC: &str = "load";
/// The background publisher's topic.
const OTHER_TOPIC: &str = "beside";
const QUEUE: &str = "workers";

/// The nodes, indexed by node id.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub processes: Vec<Process>,
    pub addresses: Vec<SocketAddr>,
    topics: &'static [&'static str],
    /// Partition count of the measured topic. The background topic has one partition.
    pub partitions: u32,
    /// Selects the protocol for single messages.
    pub kind: Kind,
    /// Declared last, so that it is removed after the servers have stopped.
    scratch: TempDir,
}

impl Cluster {
    /// Starts the nodes, creates the topics and waits until all replicas are in sync.
    pub(crate) async fn start(program: &Path, dir: &Path, run: &Run) -> Result<Self> {
        let (addresses, peers) = free_addresses(run.nodes)?;
        let mut cluster = Self {
            processes: Vec::new(),
            addresses,
            topics: match run.load {
                Load::Beside => &[TOPIC, OTHER_TOPIC],
                _ => &[TOPIC],
            },
            partitions: run.partitions,
            kind: run.kind,
            scratch: disk::scratch(dir)?,
        };
        let dir = cluster.scratch.path();
        let commands = commands(program, dir, &cluster.addresses, &peers);
        for (id, mut command) in commands.into_iter().enumerate() {
            let process = Process::start(&mut command, &dir.join(format!("{id}.log")))?;
            cluster.processes.push(process);
        }
        until("form the cluster", async || cluster.check_nodes().await).await?;
        for topic in cluster.topics {
            until("create a topic", async || cluster.make(topic).await).await?;
            let copied = async || cluster.check_replicas(topic).await;
            until("replicate a topic", copied).await?;
        }
        Ok(cluster)
    }

    pub(crate) async fn writer(&self, index: usize) -> Result<Writer> {
        let writer = Writer::connect(self.addresses.clone(), index, TOPIC, self.partitions);
        let mut writer = writer.await?;
        writer.uses_socket = self.kind == Kind::HarkSocket;
        Ok(writer)
    }

    /// Creates the queue without a topic, so that it cannot read ahead before the first take.
    pub(crate) async fn create_queue(&self) -> Result<()> {
        let body = json!({"name": QUEUE, "kind": "queue"}).to_string();
        let mut connection = self.connect().await?;
        let created = connection.post("/admin/groups", "application/json", body.into());
        created.await.map(drop)
    }

    /// Returns the number of stored messages that the queue does not count as acknowledged.
    pub(crate) async fn unfinished(&self) -> Result<u64> {
        let group = self.ask(&format!("/admin/groups/{QUEUE}")).await?;
        let acked = group.pointer("/queue/totals/acked").and_then(Value::as_u64);
        Ok(self.stored().await?.abs_diff(acked.context("not a queue")?))
    }

    /// Connects the background publisher.
    pub(crate) async fn neighbour(&self) -> Result<Writer> {
        Writer::connect(self.addresses.clone(), 0, OTHER_TOPIC, 1).await
    }

    pub(crate) async fn reader(&self, start: Start) -> Result<Reader> {
        Reader::open(self.connect().await?, start).await
    }

    /// Returns the number of stored messages.
    pub(crate) async fn stored(&self) -> Result<u64> {
        let length = |partition: &Value| {
            let start = partition.get("start")?.as_u64()?;
            Some(partition.get("end")?.as_u64()? - start)
        };
        let mut stored = 0;
        for topic in self.topics {
            let topic = self.ask(&format!("/admin/topics/{topic}")).await?;
            let lengths = list(&topic, "/partitions")?.iter().map(length);
            stored += lengths
                .sum::<Option<u64>>()
                .context("a partition has no start or end offset")?;
        }
        Ok(stored)
    }

    /// Returns the id of the first partition's leader.
    pub(crate) async fn leader(&self) -> Result<usize> {
        let replicas = self.ask(&format!("/replicas/{TOPIC}")).await?;
        let leader = replicas.pointer("/partitions/0/leader");
        let leader = leader.and_then(Value::as_u64).context("no leader")?;
        Ok(usize::try_from(leader)?)
    }

    /// Checks that every node sees all nodes alive and a complete voter set.
    async fn check_nodes(&self) -> Result<()> {
        let count = self.addresses.len();
        for address in &self.addresses {
            let status = Connection::open(*address).await?.get("/status").await?;
            let status: Value = serde_json::from_slice(&status)?;
            let nodes = list(&status, "/nodes")?;
            let with = |field, value: &str| {
                let has = |node: &&Value| node.get(field).is_some_and(|it| it == value);
                nodes.iter().filter(has).count()
            };
            let alive = with("liveness", "alive");
            let voters = with("role", "voter");
            ensure!(alive == count, "{alive} nodes are alive");
            ensure!(voters == voters_among(count), "{voters} nodes vote");
        }
        Ok(())
    }

    async fn make(&self, topic: &str) -> Result<()> {
        let partitions = if topic == TOPIC { self.partitions } else { 1 };
        let copies = self.addresses.len();
        let target = format!("/admin/topics?name={topic}&partitions={partitions}&rf={copies}");
        let mut connection = self.connect().await?;
        let made = connection.post(&target, "application/json", "".into());
        made.await.map(drop)
    }

    async fn check_replicas(&self, topic: &str) -> Result<()> {
        let replicas = self.ask(&format!("/replicas/{topic}")).await?;
        for partition in list(&replicas, "/partitions")? {
            let copies = list(partition, "/isr")?.len();
            ensure!(copies == self.addresses.len(), "{copies} replicas in sync");
        }
        Ok(())
    }

    async fn ask(&self, target: &str) -> Result<Value> {
        let answer = self.connect().await?.get(target).await?;
        serde_json::from_slice(&answer).context("parse the response")
    }

    /// Returns the address of the node that client `index` uses.
    pub(crate) fn address(&self, index: usize) -> Result<SocketAddr> {
        let address = self.addresses.iter().cycle().nth(index);
        address.copied().context("no node runs")
    }

    /// Connects to the first running node.
    async fn connect(&self) -> Result<Connection> {
        let nodes = self.processes.iter().zip(&self.addresses);
        let mut running = nodes.filter(|(process, _)| !process.is_killed());
        let (_, address) = running.next().context("no node runs")?;
        Connection::open(*address).await
    }
}

/// Returns the commands that start the nodes, given their addresses for clients and for each other.
pub(crate) fn commands(
    program: &Path,
    dir: &Path,
    addresses: &[SocketAddr],
    peers: &[SocketAddr],
) -> Vec<Command> {
    let all: Vec<String> = peers.iter().map(ToString::to_string).collect();
    let mut commands = Vec::new();
    for (id, (http, peer)) in addresses.iter().zip(peers).enumerate() {
        let mut command = Program::at(program).serve(&dir.join(id.to_string()), *http, *peer);
        command.args(["--log-level=warn", &format!("--id={id}")]);
        if peers.len() > 1 {
            command.arg(format!("--peers={}", all.join(",")));
        }
        commands.push(command);
    }
    commands
}

fn list<'a>(value: &'a Value, pointer: &str) -> Result<&'a Vec<Value>> {
    let found = value.pointer(pointer).and_then(Value::as_array);
    found.with_context(|| format!("the answer has no list at {pointer}"))
}
