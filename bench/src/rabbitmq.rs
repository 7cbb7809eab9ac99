//! RabbitMQ's quorum queues, loaded over AMQP 0-9-1. They sync each message before they confirm it.

mod cluster;
mod reader;
mod session;
mod worker;
mod writer;

use std::rc::Rc;

use amqprs::channel::{QueueDeclareArguments, QueueDeleteArguments};
use amqprs::{FieldTable, FieldValue};
use anyhow::{Context as _, Result, ensure};

pub(crate) use self::cluster::{Cluster, version};
pub(crate) use self::reader::Reader;
pub(crate) use self::worker::Worker;
pub(crate) use self::writer::Writer;
use crate::run::{Load, Run};
use crate::system::until;

/// The queue that is measured.
const QUEUE: &str = "load";
/// The background publisher's queue.
const OTHER_QUEUE: &str = "beside";

/// The queues of one run, with a replica on every node.
#[derive(Debug)]
pub(crate) struct Queues {
    pub cluster: Rc<Cluster>,
    names: &'static [&'static str],
}

impl Queues {
    /// Replaces the queues of the previous run, and waits until all nodes have their replicas.
    pub(crate) async fn create(cluster: Rc<Cluster>, run: &Run) -> Result<Self> {
        let session = cluster.connect(0).await?;
        for name in [QUEUE, OTHER_QUEUE] {
            let deleted = session
                .channel
                .queue_delete(QueueDeleteArguments::new(name));
            deleted.await.context("delete a queue")?;
            until("delete a queue's files", async || {
                cluster.check_replicas(name, 0)
            })
            .await?;
        }

        let names: &[&str] = match run.load {
            Load::Beside => &[QUEUE, OTHER_QUEUE],
            _ => &[QUEUE],
        };
        for name in names {
            let declared = session.channel.queue_declare(declaration(name, run.nodes)?);
            declared.await.context("create a queue")?;
            until("replicate a queue", async || {
                cluster.check_replicas(name, run.nodes.into())
            })
            .await?;
        }
        Ok(Self { cluster, names })
    }

    pub(crate) async fn writer(&self, index: usize) -> Result<Writer> {
        Writer::open(self.cluster.connect(index).await?, QUEUE).await
    }

    /// Connects the background publisher.
    pub(crate) async fn neighbour(&self) -> Result<Writer> {
        Writer::open(self.cluster.connect(0).await?, OTHER_QUEUE).await
    }

    pub(crate) async fn reader(&self) -> Result<Reader> {
        Reader::open(self.cluster.connect(0).await?).await
    }

    pub(crate) async fn worker(&self, index: usize) -> Result<Worker> {
        Ok(Worker::new(self.cluster.connect(index).await?))
    }

    /// Returns the number of stored messages. Fails while a queue has consumers, because RabbitMQ does not count the messages
    /// that these hold.
    pub(crate) async fn stored(&self) -> Result<u64> {
        let session = self.cluster.connect(0).await?;
        let mut stored = 0;
        for name in self.names {
            let query = QueueDeclareArguments::new(name).passive(true).finish();
            let counts = session.channel.queue_declare(query).await?;
            let (_, messages, consumers) = counts.context("no response")?;
            ensure!(consumers == 0, "{consumers} consumers are left");
            stored += u64::from(messages);
        }
        Ok(stored)
    }
}

fn declaration(name: &str, replicas: u16) -> Result<QueueDeclareArguments> {
    let mut arguments = FieldTable::new();
    arguments.insert("x-queue-type".try_into()?, "quorum".into());
    arguments.insert(
        "x-quorum-initial-group-size".try_into()?,
        FieldValue::I(replicas.into()),
    );
    Ok(QueueDeclareArguments::durable_client_named(name)
        .arguments(arguments)
        .finish())
}
