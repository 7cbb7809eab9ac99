//! Follows the topic over server-sent events.

use anyhow::{Context as _, Result};
use bytes::{Buf as _, BytesMut};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use serde_json::Value;

use super::connection::Connection;
use crate::message::number;
use crate::system::Start;

#[derive(Debug)]
pub(crate) struct Reader {
    body: Incoming,
    received: BytesMut,
    _connection: Connection,
}

impl Reader {
    /// Subscribes, and returns once the node has fixed the start offset.
    pub(super) async fn open(mut connection: Connection, start: Start) -> Result<Self> {
        let target = format!("/topics/load/stream?from={}", start.word());
        let mut reader = Self {
            body: connection.follow(&target).await?,
            received: BytesMut::new(),
            _connection: connection,
        };
        reader.receive().await?;
        Ok(reader)
    }

    pub(crate) async fn next(&mut self) -> Result<u64> {
        loop {
            while let Some(end) = self.received.iter().position(|byte| *byte == b'\n') {
                let line = self.received.split_to(end);
                self.received.advance(1);
                if let Some(record) = line.strip_prefix(b"data:") {
                    let record: Value = serde_json::from_slice(record)?;
                    let message = record.get("message").and_then(Value::as_str);
                    let found = message.and_then(|message| number(message.as_bytes()));
                    return found.with_context(|| format!("not a message: {record}"));
                }
            }
            self.receive().await?;
        }
    }

    async fn receive(&mut self) -> Result<()> {
        let frame = self.body.frame().await.context("the stream has ended")?;
        if let Ok(data) = frame.context("read the stream")?.into_data() {
            self.received.extend_from_slice(&data);
        }
        Ok(())
    }
}
