//! Publishes single messages and batches.

use std::net::SocketAddr;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result};
use bytes::Bytes;
use model::limits::BATCH_BYTES_MAX;
use model::{Record, Timestamp};
use wire::BatchBuilder;

use super::connection::Connection;
use super::socket::Socket;
use crate::clock::{Clock, Tally};
use crate::message::Messages;
use crate::system::IN_FLIGHT;

/// Upper bound on a record's framing within a batch, in bytes.
const RECORD_OVERHEAD: usize = 16;

/// A publisher that fails over to the next node.
#[derive(Debug)]
pub(crate) struct Writer {
    addresses: Vec<SocketAddr>,
    /// Index of the next address to connect to.
    next: usize,
    /// Taken out during a request, so that a cancelled request drops the connection instead of leaving it half-used.
    connection: Option<Connection>,
    /// Taken out like `connection`. Always `None` unless `uses_socket` is set.
    socket: Option<Socket>,
    /// True if single messages use a WebSocket.
    pub(super) uses_socket: bool,
    topic: &'static str,
    partitions: u32,
    /// The round-robin position.
    partition: u32,
}

impl Writer {
    pub(super) async fn connect(
        addresses: Vec<SocketAddr>,
        index: usize,
        topic: &'static str,
        partitions: u32,
    ) -> Result<Self> {
        let mut writer = Self {
            addresses,
            next: index,
            connection: None,
            socket: None,
            uses_socket: false,
            topic,
            partitions,
            partition: u32::try_from(index)? % partitions,
        };
        writer.connection = Some(writer.open().await?);
        Ok(writer)
    }

    pub(crate) async fn publish(&mut self, message: Bytes) -> Result<()> {
        if !self.uses_socket {
            return self.post("records", message).await;
        }
        let mut socket = match self.socket.take() {
            Some(socket) => socket,
            None => Socket::open(self.address()?).await?,
        };
        let partition = self.turn();
        socket.publish(partition, &message).await?;
        self.socket = Some(socket);
        Ok(())
    }

    /// Publishes batches sequentially, as `hark pub` does for bulk input.
    pub(crate) async fn flood(&mut self, mut messages: Messages, clock: Clock) -> Result<Tally> {
        let mut tally = Tally::new(clock)?;
        while !clock.is_over() {
            let sent = Instant::now();
            self.publish_many(&mut messages).await?;
            tally.note(sent, IN_FLIGHT as u64)?;
        }
        Ok(tally)
    }

    /// Publishes a batch of the next [`IN_FLIGHT`] messages.
    pub(crate) async fn publish_many(&mut self, messages: &mut Messages) -> Result<()> {
        self.post("batches", batch(messages)?).await
    }

    /// Posts to the next partition.
    async fn post(&mut self, route: &str, body: Bytes) -> Result<()> {
        let topic = self.topic;
        let partition = self.turn();
        let target = format!("/topics/{topic}/{route}?partition={partition}");
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.open().await?,
        };
        connection
            .post(&target, "application/octet-stream", body)
            .await?;
        self.connection = Some(connection);
        Ok(())
    }

    async fn open(&mut self) -> Result<Connection> {
        Connection::open(self.address()?).await
    }

    /// Returns the next node's address, round-robin.
    fn address(&mut self) -> Result<SocketAddr> {
        let address = self.addresses.get(self.next % self.addresses.len());
        self.next += 1;
        address.copied().context("there are no nodes")
    }

    /// Returns the next partition, round-robin.
    fn turn(&mut self) -> u32 {
        let partition = self.partition;
        self.partition = (partition + 1) % self.partitions;
        partition
    }
}

fn batch(messages: &mut Messages) -> Result<Bytes> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis();
    let now = Timestamp::from_millis(i64::try_from(now)?).unwrap_or_default();
    let first = messages.make();
    let payload = IN_FLIGHT * (first.len() + RECORD_OVERHEAD);
    let mut batch = BatchBuilder::with_capacity(now, payload, BATCH_BYTES_MAX);
    batch.push(&record(first))?;
    for _ in 1..IN_FLIGHT {
        batch.push(&record(messages.make()))?;
    }
    let batch = batch.build().context("an empty batch")?;
    Ok(batch.bytes().clone())
}

fn record(message: Bytes) -> Record {
    Record {
        value: Some(message),
        ..Record::default()
    }
}
