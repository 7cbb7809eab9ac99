//! A common interface to Hark and NATS.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use bytes::Bytes;

use crate::builds::Build;
use crate::clock::{Clock, Tally};
use crate::disk;
use crate::hark;
use crate::message::Messages;
use crate::meter::Meter;
use crate::nats;
use crate::process::Process;
use crate::run::{Kind, Peer, Run};

/// Messages in flight per pipelining publisher.
pub(crate) const IN_FLIGHT: usize = 256;
/// Timeout of [`until`].
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Paths of the servers. Each is needed only if its system is measured.
#[derive(Debug, clap::Args)]
pub(crate) struct Programs {
    /// A release build of hark.
    #[arg(long, value_name = "FILE")]
    hark: Option<PathBuf>,
    /// The nats-server binary.
    #[arg(long, value_name = "FILE")]
    nats: Option<PathBuf>,
    /// A directory with the jars of Apache Kafka's broker. Needs `java` on the path.
    #[arg(long, value_name = "DIR")]
    kafka: Option<PathBuf>,
    /// The mosquitto binary.
    #[arg(long, value_name = "FILE")]
    mosquitto: Option<PathBuf>,
}

/// A running system with empty topics.
#[derive(Debug)]
pub(crate) enum System {
    Hark(hark::Cluster),
    Nats(nats::Cluster),
}

/// A publisher with its own connection.
#[derive(Debug)]
pub(crate) enum Writer {
    Hark(hark::Writer),
    Grpc(Box<hark::GrpcWriter>),
    Nats(nats::Writer),
}

/// A reader of all partitions.
pub(crate) enum Reader {
    Hark(hark::Reader),
    Grpc(Box<hark::GrpcReader>),
    Nats(nats::Reader),
}

/// A worker of the queue, with its own connection.
#[derive(Debug)]
pub(crate) enum Worker {
    Hark(hark::Worker),
    Grpc(Box<hark::GrpcWorker>),
    Nats(Box<nats::Worker>),
}

/// A reader's start position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Start {
    Earliest,
    Latest,
}

impl Programs {
    /// Returns the absolute path of the program or jars that a run measures.
    pub(crate) fn of(&self, run: &Run) -> Result<PathBuf> {
        match run.build {
            Build::Main => self.path(run.kind),
            Build::Other(path) => Ok(path.canonicalize()?),
        }
    }

    /// Returns the absolute path of a system's program or jars.
    pub(crate) fn path(&self, kind: Kind) -> Result<PathBuf> {
        let (path, option) = match kind {
            _ if kind.is_hark() => (&self.hark, "--hark"),
            Kind::Kafka | Kind::KafkaSynced => (&self.kafka, "--kafka"),
            Kind::Mosquitto => (&self.mosquitto, "--mosquitto"),
            _ => (&self.nats, "--nats"),
        };
        let path = path
            .as_ref()
            .with_context(|| format!("{option} is needed to measure {kind}"))?;
        path.canonicalize()
            .with_context(|| format!("find {}", path.display()))
    }

    /// Returns the peers whose paths were given.
    pub(crate) fn peers(&self) -> Vec<Peer> {
        let kafka = self.kafka.iter().map(|_| Peer::Kafka);
        let nats = self.nats.iter().map(|_| Peer::Nats);
        let mosquitto = self.mosquitto.iter().map(|_| Peer::Mosquitto);
        kafka.chain(nats).chain(mosquitto).collect()
    }
}

impl Start {
    /// Returns the position's name in Hark's API.
    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Earliest => "earliest",
            Self::Latest => "latest",
        }
    }
}

impl System {
    /// Starts the run's system with its data in `dir`.
    pub(crate) async fn start(run: &Run, programs: &Programs, dir: &Path) -> Result<Self> {
        let program = programs.of(run)?;
        // Keeps the write-back of the previous run out of this one.
        disk::sync(dir)?;
        Ok(if run.kind.is_hark() {
            Self::Hark(hark::Cluster::start(&program, dir, run).await?)
        } else {
            Self::Nats(nats::Cluster::start(&program, dir, run).await?)
        })
    }

    /// Connects publisher `index`. Publishers are spread over the nodes.
    pub(crate) async fn writer(&self, index: usize) -> Result<Writer> {
        match self {
            Self::Hark(cluster) if cluster.kind == Kind::HarkGrpc => {
                let writer =
                    hark::GrpcWriter::open(cluster.address(index)?, index, cluster.partitions);
                Ok(Writer::Grpc(Box::new(writer.await?)))
            }
            _ => self.batch_writer(index).await,
        }
    }

    /// Connects a publisher that supports [`Writer::publish_many`].
    pub(crate) async fn batch_writer(&self, index: usize) -> Result<Writer> {
        Ok(match self {
            Self::Hark(cluster) => Writer::Hark(cluster.writer(index).await?),
            Self::Nats(cluster) => Writer::Nats(cluster.writer(index).await?),
        })
    }

    /// Connects the background publisher to its separate topic or stream.
    pub(crate) async fn neighbour(&self) -> Result<Writer> {
        Ok(match self {
            Self::Hark(cluster) => Writer::Hark(cluster.neighbour().await?),
            Self::Nats(cluster) => Writer::Nats(cluster.neighbour().await?),
        })
    }

    pub(crate) async fn reader(&self, start: Start) -> Result<Reader> {
        until("open a reader", async || {
            Ok(match self {
                Self::Hark(cluster) if cluster.kind == Kind::HarkGrpc => {
                    let reader = hark::GrpcReader::open(cluster.address(0)?, start);
                    Reader::Grpc(Box::new(reader.await?))
                }
                Self::Hark(cluster) => Reader::Hark(cluster.reader(start).await?),
                Self::Nats(cluster) => Reader::Nats(cluster.reader(start).await?),
            })
        })
        .await
    }

    /// Creates Hark's queue, or the pull consumer of NATS.
    pub(crate) async fn create_queue(&self) -> Result<()> {
        until("create the queue", async || match self {
            Self::Hark(cluster) => cluster.create_queue().await,
            Self::Nats(cluster) => cluster.create_consumer().await,
        })
        .await
    }

    /// Connects worker `index`. Workers are spread over the nodes.
    pub(crate) async fn worker(&self, index: usize) -> Result<Worker> {
        Ok(match self {
            Self::Hark(cluster) if cluster.kind == Kind::HarkGrpc => {
                let worker = hark::GrpcWorker::open(cluster.address(index)?);
                Worker::Grpc(Box::new(worker.await?))
            }
            Self::Hark(cluster) => Worker::Hark(hark::Worker::open(cluster.address(index)?).await?),
            Self::Nats(cluster) => Worker::Nats(Box::new(cluster.worker(index).await?)),
        })
    }

    /// Returns the number of jobs that the servers do not regard as acknowledged.
    pub(crate) async fn unfinished(&self) -> Result<u64> {
        match self {
            Self::Hark(cluster) => cluster.unfinished().await,
            // A work queue stream deletes each job that is acknowledged.
            Self::Nats(cluster) => cluster.stored().await,
        }
    }

    /// Returns the number of stored messages.
    pub(crate) async fn stored(&self) -> Result<u64> {
        match self {
            Self::Hark(cluster) => cluster.stored().await,
            Self::Nats(cluster) => cluster.stored().await,
        }
    }

    /// Kills the leader of the first partition.
    pub(crate) async fn kill_leader(&mut self) -> Result<()> {
        let leader = until("find the leader", async || match self {
            Self::Hark(cluster) => cluster.leader().await,
            Self::Nats(cluster) => cluster.leader().await,
        })
        .await?;
        let processes = match self {
            Self::Hark(cluster) => &mut cluster.processes,
            Self::Nats(cluster) => &mut cluster.processes,
        };
        match processes.get_mut(leader) {
            Some(process) => process.kill(),
            None => bail!("the leader is node {leader}, which was not started"),
        }
    }

    /// Returns the total CPU time of all nodes so far.
    pub(crate) fn processor_time(&self) -> Result<Duration> {
        self.processes().iter().map(Process::processor_time).sum()
    }

    /// Returns a meter that works until a node is killed.
    pub(crate) fn meter(&self) -> Meter {
        Meter::new(self.processes().iter().map(Process::id).collect())
    }

    pub(crate) fn processes(&self) -> &[Process] {
        match self {
            Self::Hark(cluster) => &cluster.processes,
            Self::Nats(cluster) => &cluster.processes,
        }
    }

    /// Returns the nodes' addresses for clients.
    pub(crate) fn addresses(&self) -> &[SocketAddr] {
        match self {
            Self::Hark(cluster) => &cluster.addresses,
            Self::Nats(cluster) => &cluster.addresses,
        }
    }
}

impl Writer {
    /// Publishes one message and waits for its acknowledgement. After a failure or cancellation, the next call
    /// reconnects if needed.
    pub(crate) async fn publish(&mut self, message: Bytes) -> Result<()> {
        match self {
            Self::Hark(writer) => writer.publish(message).await,
            Self::Grpc(writer) => writer.publish(message).await,
            Self::Nats(writer) => writer.publish(message).await,
        }
    }

    /// Publishes [`IN_FLIGHT`] messages together, and waits until all are acknowledged.
    pub(crate) async fn publish_many(&mut self, messages: &mut Messages) -> Result<()> {
        match self {
            Self::Hark(writer) => writer.publish_many(messages).await,
            Self::Grpc(_) => bail!("gRPC carries single messages"),
            Self::Nats(writer) => writer.publish_many(messages).await,
        }
    }

    /// Publishes with [`IN_FLIGHT`] messages in flight until the clock ends.
    pub(crate) async fn flood(&mut self, messages: Messages, clock: Clock) -> Result<Tally> {
        match self {
            Self::Hark(writer) => writer.flood(messages, clock).await,
            Self::Grpc(writer) => writer.flood(messages, clock).await,
            Self::Nats(writer) => writer.flood(messages, clock).await,
        }
    }
}

impl Worker {
    /// Acknowledges the jobs of the previous call and takes up to `max` more, in one round trip. Returns their numbers
    /// once all acknowledgements are confirmed.
    pub(crate) async fn ack_and_take(&mut self, max: u64) -> Result<Vec<u64>> {
        match self {
            Self::Hark(worker) => worker.ack_and_take(max).await,
            Self::Grpc(worker) => worker.ack_and_take(max).await,
            Self::Nats(worker) => worker.ack_and_take(max).await,
        }
    }
}

impl Reader {
    /// Waits for the next message and returns its number.
    pub(crate) async fn next(&mut self) -> Result<u64> {
        match self {
            Self::Hark(reader) => reader.next().await,
            Self::Grpc(reader) => reader.next().await,
            Self::Nats(reader) => reader.next().await,
        }
    }
}

/// Retries an operation until it succeeds or the timeout expires.
pub(crate) async fn until<T>(what: &str, mut look: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let started = Instant::now();
    loop {
        match look().await {
            Ok(found) => return Ok(found),
            Err(error) if started.elapsed() > RETRY_TIMEOUT => {
                return Err(error.context(what.to_owned()));
            }
            Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}
