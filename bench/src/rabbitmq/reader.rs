//! Consumes the measured queue.

use amqprs::channel::{BasicConsumeArguments, ConsumerMessage};
use anyhow::{Context as _, Result};
use tokio::sync::mpsc::UnboundedReceiver;

use super::QUEUE;
use super::session::Session;
use crate::message::number;

/// A consumer that sends no acknowledgements, like the readers of the other systems.
#[derive(Debug)]
pub(crate) struct Reader {
    deliveries: Deliveries,
    _session: Session,
}

/// The messages that the server pushes to one consumer.
#[derive(Debug)]
pub(super) struct Deliveries(UnboundedReceiver<ConsumerMessage>);

impl Reader {
    pub(super) async fn open(session: Session) -> Result<Self> {
        let arguments = BasicConsumeArguments::new(QUEUE, "reader")
            .manual_ack(false)
            .finish();
        Ok(Self {
            deliveries: Deliveries::subscribe(&session, arguments).await?,
            _session: session,
        })
    }

    pub(crate) async fn next(&mut self) -> Result<u64> {
        self.deliveries.next().await
    }
}

impl Deliveries {
    pub(super) async fn subscribe(
        session: &Session,
        arguments: BasicConsumeArguments,
    ) -> Result<Self> {
        let (_, messages) = session.channel.basic_consume_rx(arguments).await?;
        Ok(Self(messages))
    }

    /// Waits for the next message and returns its number.
    pub(super) async fn next(&mut self) -> Result<u64> {
        let message = self.0.recv().await.context("the channel is closed")?;
        let content = message.content.unwrap_or_default();
        number(&content).context("not a message")
    }
}
