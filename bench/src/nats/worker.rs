//! A worker of a pull consumer.
//!
//! The client library's `fetch` subscribes anew for each batch. This worker speaks the JetStream protocol on one
//! subscription instead, and pipelines its acknowledgements with the next pull request, as Hark's take carries them.

use anyhow::{Context as _, Result, bail};
use async_nats::{Client, Subject, Subscriber};
use futures_util::StreamExt as _;

use super::{CONSUMER, stream_name};
use crate::message::number;

#[derive(Debug)]
pub(crate) struct Worker {
    client: Client,
    pull: Subject,
    /// Receives both the jobs and the confirmations of acknowledgements.
    inbox: Subject,
    replies: Subscriber,
    /// The acknowledgement subjects of the last jobs.
    unacknowledged: Vec<Subject>,
}

impl Worker {
    pub(super) async fn open(client: Client) -> Result<Self> {
        let inbox = Subject::from(client.new_inbox());
        let replies = client.subscribe(inbox.clone()).await?;
        client.flush().await?;
        Ok(Self {
            client,
            pull: format!("$JS.API.CONSUMER.MSG.NEXT.{}.{CONSUMER}", stream_name(0)).into(),
            inbox,
            replies,
            unacknowledged: Vec::new(),
        })
    }

    pub(crate) async fn ack_and_take(&mut self, max: u64) -> Result<Vec<u64>> {
        let acks = std::mem::take(&mut self.unacknowledged);
        let expected = acks.len() as u64 + max;
        // An empty payload is an acknowledgement, and the reply subject asks for its confirmation.
        let acks = acks.into_iter().map(|subject| (subject, String::new()));
        // A bare number is the shortest form of a pull request.
        let pull = (max > 0).then(|| (self.pull.clone(), max.to_string()));
        for (subject, payload) in pull.into_iter().chain(acks) {
            self.client
                .publish_with_reply(subject, self.inbox.clone(), payload.into())
                .await?;
        }
        let mut jobs = Vec::new();
        for _ in 0..expected {
            let message = self.replies.next().await.context("the inbox is closed")?;
            if let Some(status) = message.status {
                bail!("status {status}: {:?}", message.description);
            }
            if let Some(subject) = message.reply {
                jobs.push(number(&message.payload).context("not a job")?);
                self.unacknowledged.push(subject);
            }
        }
        Ok(jobs)
    }
}
