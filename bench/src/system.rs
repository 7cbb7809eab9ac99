//! A common interface to Hark, NATS and RabbitMQ.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use bytes::Bytes;

use crate::clock::{Clock, Tally};
use crate::hark;
use crate::message::Messages;
use crate::meter::Meter;
use crate::nats;
use crate::pipelined::Pipelined as _;
use crate::process::Process;
use crate::rabbitmq;
use crate::run::Kind;

/// Messages in flight per pipelining publisher.
pub(crate) const IN_FLIGHT: usize = 256;
/// Timeout of [`until`].
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A running system with empty topics.
#[derive(Debug)]
pub(crate) enum System {
    Hark(hark::Cluster),
    Nats(nats::Cluster),
    RabbitMq(rabbitmq::Queues),
}

/// A publisher with its own connection.
#[derive(Debug)]
pub(crate) enum Writer {
    Hark(hark::Writer),
    Grpc(Box<hark::GrpcWriter>),
    Nats(nats::Writer),
    RabbitMq(rabbitmq::Writer),
}

/// A reader of all partitions.
pub(crate) enum Reader {
    Hark(hark::Reader),
    Grpc(Box<hark::GrpcReader>),
    Nats(nats::Reader),
    RabbitMq(rabbitmq::Reader),
}

/// A worker of the queue, with its own connection.
#[derive(Debug)]
pub(crate) enum Worker {
    Hark(hark::Worker),
    Grpc(Box<hark::GrpcWorker>),
    Nats(Box<nats::Worker>),
    RabbitMq(rabbitmq::Worker),
}

/// A reader's start position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Start {
    Earliest,
    Latest,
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
            Self::RabbitMq(queues) => Writer::RabbitMq(queues.writer(index).await?),
        })
    }

    /// Connects the background publisher to its separate topic or stream.
    pub(crate) async fn neighbour(&self) -> Result<Writer> {
        Ok(match self {
            Self::Hark(cluster) => Writer::Hark(cluster.neighbour().await?),
            Self::Nats(cluster) => Writer::Nats(cluster.neighbour().await?),
            Self::RabbitMq(queues) => Writer::RabbitMq(queues.neighbour().await?),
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
                Self::RabbitMq(queues) => Reader::RabbitMq(queues.reader().await?),
            })
        })
        .await
    }

    /// Creates Hark's queue, or the pull consumer of NATS.
    pub(crate) async fn create_queue(&self) -> Result<()> {
        until("create the queue", async || match self {
            Self::Hark(cluster) => cluster.create_queue().await,
            Self::Nats(cluster) => cluster.create_consumer().await,
            Self::RabbitMq(_) => Ok(()),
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
            Self::RabbitMq(queues) => Worker::RabbitMq(queues.worker(index).await?),
        })
    }

    /// Returns the number of jobs that the servers do not regard as acknowledged.
    pub(crate) async fn unfinished(&self) -> Result<u64> {
        match self {
            Self::Hark(cluster) => cluster.unfinished().await,
            // These delete each job that is acknowledged.
            Self::Nats(_) | Self::RabbitMq(_) => self.stored().await,
        }
    }

    /// Returns the number of stored messages.
    pub(crate) async fn stored(&self) -> Result<u64> {
        match self {
            Self::Hark(cluster) => cluster.stored().await,
            Self::Nats(cluster) => cluster.stored().await,
            Self::RabbitMq(queues) => queues.stored().await,
        }
    }

    /// Kills the leader of the first partition.
    pub(crate) async fn kill_leader(&mut self) -> Result<()> {
        let what = "find the leader";
        let (leader, processes) = match self {
            Self::Hark(cluster) => (
                until(what, async || cluster.leader().await).await?,
                &mut cluster.processes,
            ),
            Self::Nats(cluster) => (
                until(what, async || cluster.leader().await).await?,
                &mut cluster.processes,
            ),
            Self::RabbitMq(_) => bail!("other runs need the servers of RabbitMQ"),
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
            Self::RabbitMq(queues) => &queues.cluster.processes,
        }
    }

    /// Returns the nodes' addresses for clients.
    pub(crate) fn addresses(&self) -> &[SocketAddr] {
        match self {
            Self::Hark(cluster) => &cluster.addresses,
            Self::Nats(cluster) => &cluster.addresses,
            Self::RabbitMq(queues) => &queues.cluster.addresses,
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
            Self::RabbitMq(writer) => writer.publish(message).await,
        }
    }

    /// Publishes [`IN_FLIGHT`] messages together, and waits until all are acknowledged.
    pub(crate) async fn publish_many(&mut self, messages: &mut Messages) -> Result<()> {
        match self {
            Self::Hark(writer) => writer.publish_many(messages).await,
            Self::Grpc(_) => bail!("gRPC carries single messages"),
            Self::Nats(writer) => writer.publish_many(messages).await,
            Self::RabbitMq(writer) => writer.publish_many(messages).await,
        }
    }

    /// Publishes with [`IN_FLIGHT`] messages in flight until the clock ends.
    pub(crate) async fn flood(&mut self, messages: Messages, clock: Clock) -> Result<Tally> {
        match self {
            Self::Hark(writer) => writer.flood(messages, clock).await,
            Self::Grpc(writer) => writer.flood(messages, clock).await,
            Self::Nats(writer) => writer.flood(messages, clock).await,
            Self::RabbitMq(writer) => writer.flood(messages, clock).await,
        }
    }
}

impl Worker {
    /// Acknowledges the jobs of the previous call and takes up to `max` more, in one round trip. Returns their numbers
    /// once all acknowledgements are confirmed. RabbitMQ does not confirm those of a worker's last call.
    pub(crate) async fn ack_and_take(&mut self, max: u64) -> Result<Vec<u64>> {
        match self {
            Self::Hark(worker) => worker.ack_and_take(max).await,
            Self::Grpc(worker) => worker.ack_and_take(max).await,
            Self::Nats(worker) => worker.ack_and_take(max).await,
            Self::RabbitMq(worker) => worker.ack_and_take(max).await,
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
            Self::RabbitMq(reader) => reader.next().await,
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
