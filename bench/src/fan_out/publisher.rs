//! An open-loop publisher: it sends each message when it is due, without waiting for earlier acknowledgements.

use std::time::Instant;

use anyhow::{Result, bail};
use bytes::Bytes;
use tokio::sync::mpsc;

use super::schedule::Schedule;
use crate::hark::GrpcWriter;
use crate::message::Messages;
use crate::nats::Pipeline;
use crate::run::{Kind, Run};
use crate::system::{System, until};

#[derive(Debug)]
pub(super) struct Publisher {
    connection: Connection,
    size: u32,
    /// False for core NATS, which acknowledges nothing.
    expects_acks: bool,
}

#[derive(Debug)]
enum Connection {
    Hark(Box<GrpcWriter>),
    Nats(Box<Pipeline>),
}

impl Publisher {
    /// Connects to the leader, so that a run does not depend on which node was elected.
    pub(super) async fn connect(system: &System, run: &Run) -> Result<Self> {
        let connect = async || {
            Ok(match system {
                System::Hark(cluster) => {
                    let leader = cluster.address(cluster.leader().await?)?;
                    Connection::Hark(Box::new(GrpcWriter::open(leader, 0, 1).await?))
                }
                System::Nats(cluster) => {
                    Connection::Nats(Box::new(cluster.pipeline(run.kind).await?))
                }
                System::RabbitMq(_) => bail!("{} has no fan-out load", run.kind),
            })
        };
        Ok(Self {
            connection: until("connect the publisher", connect).await?,
            size: run.size,
            expects_acks: run.kind != Kind::NatsCore,
        })
    }

    /// Publishes all messages of the schedule, and waits for their acknowledgements.
    pub(super) async fn publish(&mut self, schedule: Schedule) -> Result<()> {
        let mut due = pace(schedule, self.size);
        let mut unsent = schedule.end - schedule.first;
        let mut in_flight = 0;
        while unsent > 0 || in_flight > 0 {
            tokio::select! {
                Some(message) = due.recv() => {
                    self.connection.send(message).await?;
                    unsent -= 1;
                    in_flight += u64::from(self.expects_acks);
                }
                acknowledged = self.connection.acknowledgement() => {
                    acknowledged?;
                    in_flight = in_flight.saturating_sub(1);
                }
            }
        }
        Ok(())
    }
}

impl Connection {
    async fn send(&mut self, message: Bytes) -> Result<()> {
        match self {
            Self::Hark(writer) => writer.send(message),
            Self::Nats(pipeline) => pipeline.send(message).await,
        }
    }

    /// Waits for the next acknowledgement. Cancel safe.
    async fn acknowledgement(&mut self) -> Result<()> {
        match self {
            Self::Hark(writer) => writer.receipt().await,
            Self::Nats(pipeline) => pipeline.acknowledgement().await,
        }
    }
}

/// Yields each message when it is due. It uses a thread, because tokio's timer fires up to a millisecond late.
fn pace(schedule: Schedule, size: u32) -> mpsc::UnboundedReceiver<Bytes> {
    let (sender, receiver) = mpsc::unbounded_channel();
    std::thread::spawn(move || {
        let mut messages = Messages::new(size, schedule.first, 1);
        for number in schedule.first..schedule.end {
            let message = messages.make();
            std::thread::sleep(schedule.due(number) - Instant::now());
            if sender.send(message).is_err() {
                return;
            }
        }
    });
    receiver
}
