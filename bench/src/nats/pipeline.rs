//! Publishes to the first stream's subject, and reads acknowledgements separately.

use anyhow::{Context as _, Result, ensure};
use async_nats::{Client, Subject, Subscriber};
use bytes::Bytes;
use futures_util::StreamExt as _;
use serde_json::Value;

use super::subject;

/// A publisher without a limit on the messages in flight.
#[derive(Debug)]
pub(crate) struct Pipeline {
    client: Client,
    subject: Subject,
    /// The reply subject. `None` for core NATS.
    inbox: Option<Subject>,
    acks: Subscriber,
}

impl Pipeline {
    pub(super) async fn open(client: Client, expects_acks: bool) -> Result<Self> {
        let inbox = Subject::from(client.new_inbox());
        Ok(Self {
            acks: client.subscribe(inbox.clone()).await?,
            inbox: expects_acks.then_some(inbox),
            subject: subject(0).into(),
            client,
        })
    }

    pub(crate) async fn send(&self, message: Bytes) -> Result<()> {
        let client = &self.client;
        let subject = self.subject.clone();
        match self.inbox.clone() {
            Some(inbox) => client.publish_with_reply(subject, inbox, message).await?,
            None => client.publish(subject, message).await?,
        }
        Ok(())
    }

    /// Waits for the next acknowledgement, which never comes from core NATS.
    pub(crate) async fn acknowledgement(&mut self) -> Result<()> {
        let ack = self.acks.next().await.context("the connection has ended")?;
        let body: Value = serde_json::from_slice(&ack.payload).unwrap_or_default();
        let is_stored = body.get("seq").is_some() && body.get("error").is_none();
        ensure!(is_stored, "not an acknowledgement: {ack:?}");
        Ok(())
    }
}
