//! A cluster of Hark or Kafka nodes, administered through the Kafka protocol.

use std::io::{Read as _, Write as _};
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use rdkafka::ClientConfig;
use rdkafka::admin::{AdminClient, AdminOptions, NewTopic, TopicReplication};
use rdkafka::client::DefaultClientContext;
use rdkafka::error::RDKafkaErrorCode;
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::time::sleep;

use super::apache;
use super::producer::{FAST_RETRIES, Producer};
use super::topic::{TIMEOUT, Topic};
use crate::figure::{Figures, Metric};
use crate::meter::Meter;
use crate::process::{Process, free_addresses};
use crate::programs::Programs;
use crate::run::{Kind, Run};
use crate::system::until;
use crate::{disk, hark};

const METADATA_TIMEOUT: Duration = Duration::from_secs(2);
/// The servers are idle once they use less than a fifth of a core for this long.
const IDLE_INTERVAL: Duration = Duration::from_millis(100);
const IDLE_TIMEOUT: Duration = Duration::from_millis(500);
/// Disk space that a node without topics may keep, for its journal and metadata.
const EMPTY_NODE_BYTES_MAX: u64 = 2 << 30;
/// The frame of an ApiVersions request of version 0, without a client id.
const API_VERSIONS: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 0, 0xff, 0xff];

type Admin = AdminClient<DefaultClientContext>;

/// The nodes, indexed by broker id.
#[derive(Debug)]
pub(super) struct Cluster {
    /// The run under which the start time and memory are reported.
    pub servers: Run,
    processes: Vec<Option<Process>>,
    commands: Vec<Command>,
    addresses: Vec<SocketAddr>,
    client: ClientConfig,
    topics_created: u32,
    /// Declared last, so that it is removed after the servers have stopped.
    scratch: TempDir,
}

impl Cluster {
    /// Starts the nodes. Also returns the time until a new topic has acknowledged a message, and the memory then.
    pub(super) async fn start(
        run: &Run,
        programs: &Programs,
        dir: &Path,
        settings: &[(String, String)],
    ) -> Result<(Self, Figures)> {
        let scratch = disk::scratch(dir)?;
        let (addresses, peers) = free_addresses(run.nodes)?;
        let program = programs.of(run)?;
        let commands = if run.kind.is_hark() {
            hark::commands(&program, scratch.path(), &addresses, &peers)
        } else {
            apache::commands(&program, scratch.path(), &addresses, &peers)?
        };
        let bootstrap: Vec<_> = addresses.iter().map(ToString::to_string).collect();
        let mut client: ClientConfig = settings.iter().cloned().collect();
        client.set("bootstrap.servers", bootstrap.join(","));
        client.set("allow.auto.create.topics", "false");
        let mut cluster = Self {
            servers: *run,
            processes: commands.iter().map(|_| None).collect(),
            commands,
            addresses,
            client,
            topics_created: 0,
            scratch,
        };
        disk::sync(dir)?;
        let figures = cluster.time_start(run).await?;
        Ok((cluster, figures))
    }

    /// Starts the nodes that are not running, and waits until the cluster lists all of them.
    pub(super) async fn start_missing_nodes(&mut self) -> Result<()> {
        let nodes = self.processes.iter_mut().zip(&mut self.commands);
        for (id, (process, command)) in nodes.enumerate() {
            if process.is_none() {
                let log = self.scratch.path().join(format!("{id}.log"));
                *process = Some(Process::start(command, &log)?);
            }
        }
        for address in &self.addresses {
            until("connect to a node", async || {
                Ok(TcpStream::connect(address).await?)
            })
            .await?;
        }
        let admin = self.admin()?;
        until("form the cluster", async || {
            let metadata = admin.inner().fetch_metadata(None, METADATA_TIMEOUT)?;
            let brokers = metadata.brokers().len();
            ensure!(brokers == self.addresses.len(), "{brokers} nodes are up");
            Ok(())
        })
        .await?;
        close(admin);
        Ok(())
    }

    /// Creates a topic with a replica on every node, and waits until all replicas are in sync.
    pub(super) async fn create_topic(&mut self, run: &Run) -> Result<Topic> {
        self.topics_created += 1;
        let name = format!("load-{:04}", self.topics_created);
        let majority = (run.nodes / 2 + 1).to_string();
        let replication = TopicReplication::Fixed(run.nodes.into());
        let mut new = NewTopic::new(&name, run.partitions.try_into()?, replication)
            .set("min.insync.replicas", &majority);
        if run.kind == Kind::KafkaSynced {
            new = new.set("flush.messages", "1");
        }
        let admin = self.admin()?;
        until("create a topic", async || {
            match admin.create_topics([&new], &options()).await?.pop() {
                Some(Ok(_) | Err((_, RDKafkaErrorCode::TopicAlreadyExists))) => Ok(()),
                other => bail!("{other:?}"),
            }
        })
        .await?;
        until("replicate a topic", async || {
            leader_in_sync(&admin, &name, run)
        })
        .await?;
        close(admin);
        Ok(Topic {
            name,
            run: *run,
            client: self.client.clone(),
            meter: self.meter(),
        })
    }

    /// Deletes all of the cluster's topics, and waits until their files are gone.
    pub(super) async fn delete_topics(&self, topics: &[Topic]) -> Result<()> {
        if topics.is_empty() {
            return Ok(());
        }
        let names = Vec::from_iter(topics.iter().map(|topic| topic.name.as_str()));
        let admin = self.admin()?;
        let results = admin.delete_topics(&names, &options()).await?;
        ensure!(
            results.iter().all(Result::is_ok),
            "delete a topic: {results:?}"
        );
        close(admin);
        until("delete a topic's files", async || {
            sleep(IDLE_INTERVAL).await;
            let files = disk::files(self.dir());
            let left = files
                .iter()
                .find(|file| names.iter().any(|it| file.to_string_lossy().contains(it)));
            ensure!(left.is_none(), "{left:?} is left");
            let bytes = disk::allocated_bytes(&files) / u64::from(self.servers.nodes);
            ensure!(
                bytes <= EMPTY_NODE_BYTES_MAX,
                "{bytes} bytes per node are left"
            );
            Ok(())
        })
        .await
    }

    /// Waits for background work and writes all dirty pages, so that neither falls into the next run.
    pub(super) async fn settle(&self) -> Result<()> {
        let meter = self.meter();
        let began = Instant::now();
        while began.elapsed() < IDLE_TIMEOUT {
            let before = meter.cpu_time()?;
            sleep(IDLE_INTERVAL).await;
            if meter.cpu_time()?.since(before).servers < IDLE_INTERVAL / 5 {
                break;
            }
        }
        disk::sync(self.dir())
    }

    /// Returns the broker id of the first partition's leader.
    pub(super) async fn leader(&self, topic: &Topic) -> Result<usize> {
        let admin = self.admin()?;
        until("find the leader", async || {
            leader_in_sync(&admin, &topic.name, &topic.run)
        })
        .await
    }

    /// Returns whether the first node serves the API with this key. librdkafka does not reveal that.
    pub(super) fn has_api(&self, key: i16) -> Result<bool> {
        let mut stream = std::net::TcpStream::connect(self.addresses.first().context("no node")?)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.write_all(&API_VERSIONS)?;
        // The size, the correlation id, an error code, and the number of APIs.
        let mut head = [0; 14];
        stream.read_exact(&mut head).context("list the APIs")?;
        let [.., high, low] = head;
        // Each API has a key and two versions.
        let mut apis = vec![0; 6 * usize::from(u16::from_be_bytes([high, low]))];
        stream.read_exact(&mut apis).context("list the APIs")?;
        Ok(apis
            .chunks(6)
            .any(|api| api.starts_with(&key.to_be_bytes())))
    }

    pub(super) fn kill(&mut self, id: usize) -> Result<()> {
        let process = self.processes.get_mut(id).and_then(Option::take);
        process
            .with_context(|| format!("node {id} is not running"))?
            .kill()
    }

    pub(super) fn meter(&self) -> Meter {
        Meter::new(self.processes.iter().flatten().map(Process::id).collect())
    }

    pub(super) fn dir(&self) -> &Path {
        self.scratch.path()
    }

    async fn time_start(&mut self, run: &Run) -> Result<Figures> {
        let began = Instant::now();
        self.start_missing_nodes().await?;
        let topic = self.create_topic(run).await?;
        // An idempotent producer would add librdkafka's own delay before it requests a producer id.
        let settings = [&FAST_RETRIES[..], &[("enable.idempotence", "false")]].concat();
        let acknowledged = move |topic: &Topic| {
            let mut producer = Producer::connect(topic, &settings)?;
            producer.send_first().map(|()| began.elapsed())
        };
        let took = topic.spawn(acknowledged).await?;
        self.settle().await?;
        let resident = self.meter().resident_bytes()?;
        self.delete_topics(&[topic]).await?;
        Ok(vec![
            (Metric::Start, took.as_secs_f64()),
            (Metric::IdleMemory, resident as f64 / 1e6),
        ])
    }

    fn admin(&self) -> Result<Admin> {
        let mut config = self.client.clone();
        config.set("reconnect.backoff.ms", "10");
        config.set("reconnect.backoff.max.ms", "50");
        config.create().context("create an admin client")
    }
}

/// Returns the first partition's leader. Fails unless all replicas of the topic are in sync.
fn leader_in_sync(admin: &Admin, name: &str, run: &Run) -> Result<usize> {
    let metadata = admin.inner().fetch_metadata(Some(name), METADATA_TIMEOUT)?;
    let partitions = metadata.topics().first().context("no topic")?.partitions();
    let ready = partitions
        .iter()
        .filter(|it| it.leader() >= 0 && it.isr().len() == usize::from(run.nodes))
        .count();
    ensure!(
        ready == run.partitions as usize,
        "{ready} partitions are in sync"
    );
    let first = partitions.first().context("no partition")?;
    Ok(first.leader().try_into()?)
}

/// Drops the client in the background. That takes up to 100 ms, which must not count as start time.
fn close(admin: Admin) {
    tokio::task::spawn_blocking(move || drop(admin));
}

fn options() -> AdminOptions {
    AdminOptions::new().operation_timeout(Some(TIMEOUT))
}
