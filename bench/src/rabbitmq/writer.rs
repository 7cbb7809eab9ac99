//! Publishes persistent messages with publisher confirms.

use std::time::Duration;

use amqprs::callbacks::ChannelCallback;
use amqprs::channel::{BasicPublishArguments, Channel, ConfirmSelectArguments};
use amqprs::error::Error;
use amqprs::{Ack, BasicProperties, Cancel, CloseChannel, Nack, Return};
use anyhow::{Context as _, Result, anyhow, ensure};
use async_trait::async_trait;
use bytes::Bytes;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::timeout;

use super::session::Session;
use crate::pipelined::Pipelined;

const CONFIRM_TIMEOUT: Duration = Duration::from_secs(30);

/// A publisher to one queue, through the default exchange.
#[derive(Debug)]
pub(crate) struct Writer {
    session: Session,
    queue: &'static str,
    confirms: UnboundedReceiver<Result<Ack>>,
    /// The sequence number of the last sent message. A channel numbers its messages from 1.
    sent: u64,
    /// All messages up to this sequence number are confirmed.
    confirmed: u64,
}

/// The callback that passes a channel's confirms and failures to its writer.
struct Forwarder(UnboundedSender<Result<Ack>>);

impl Writer {
    pub(super) async fn open(session: Session, queue: &'static str) -> Result<Self> {
        let (sender, confirms) = unbounded_channel();
        let channel = &session.channel;
        channel.register_callback(Forwarder(sender)).await?;
        channel
            .confirm_select(ConfirmSelectArguments::default())
            .await?;
        Ok(Self {
            session,
            queue,
            confirms,
            sent: 0,
            confirmed: 0,
        })
    }
}

impl Pipelined for Writer {
    /// The message's sequence number.
    type Pending = u64;

    async fn send(&mut self, message: Bytes) -> Result<u64> {
        let properties = BasicProperties::default().with_persistence(true).finish();
        let route = BasicPublishArguments::new("", self.queue);
        let channel = &self.session.channel;
        channel
            .basic_publish(properties, message.into(), route)
            .await?;
        self.sent += 1;
        Ok(self.sent)
    }

    async fn wait_for_ack(&mut self, sequence: u64) -> Result<()> {
        while self.confirmed < sequence {
            let confirm = timeout(CONFIRM_TIMEOUT, self.confirms.recv()).await;
            let confirm = confirm.context("a confirm has timed out")?;
            let ack = confirm.context("the channel is closed")??;

            let tag = ack.delivery_tag();
            ensure!(
                ack.mutiple() || tag == self.confirmed + 1,
                "confirm {tag} is out of order"
            );
            self.confirmed = tag;
        }
        Ok(())
    }
}

impl Forwarder {
    fn forward(&self, confirm: Result<Ack>) {
        // Ignore errors: the writer may have finished.
        drop(self.0.send(confirm));
    }
}

#[async_trait]
impl ChannelCallback for Forwarder {
    async fn publish_ack(&mut self, _: &Channel, ack: Ack) {
        self.forward(Ok(ack));
    }

    async fn publish_nack(&mut self, _: &Channel, nack: Nack) {
        self.forward(Err(anyhow!("message {} was refused", nack.delivery_tag())));
    }

    async fn close(&mut self, _: &Channel, close: CloseChannel) -> Result<(), Error> {
        self.forward(Err(anyhow!("{close}")));
        Ok(())
    }

    async fn publish_return(&mut self, _: &Channel, _: Return, _: BasicProperties, _: Vec<u8>) {}

    async fn cancel(&mut self, _: &Channel, _: Cancel) -> Result<(), Error> {
        Ok(())
    }

    async fn flow(&mut self, _: &Channel, is_active: bool) -> Result<bool, Error> {
        Ok(is_active)
    }
}
