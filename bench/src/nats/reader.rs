//! Follows the first stream with an ordered consumer.

use anyhow::{Context as _, Result};
use async_nats::jetstream::consumer::{DeliverPolicy, pull};
use async_nats::jetstream::stream::Stream;
use futures_util::StreamExt as _;

use crate::message::number;
use crate::system::Start;

/// A consumer of one stream.
pub(crate) struct Reader {
    messages: Box<pull::Ordered>,
}

impl Reader {
    pub(super) async fn open(stream: Stream, start: Start) -> Result<Self> {
        let config = pull::OrderedConfig {
            deliver_policy: match start {
                Start::Earliest => DeliverPolicy::All,
                Start::Latest => DeliverPolicy::New,
            },
            ..pull::OrderedConfig::default()
        };
        let consumer = stream.create_consumer(config).await?;
        let messages = Box::new(consumer.messages().await?);
        Ok(Self { messages })
    }

    pub(crate) async fn next(&mut self) -> Result<u64> {
        let message = self.messages.next().await.context("the stream has ended")?;
        number(&message?.payload).context("not a message")
    }
}
