//! Publishes messages to the streams in turn.

use std::collections::VecDeque;
use std::ops::Range;

use anyhow::{Context as _, Result};
use async_nats::Subject;
use async_nats::jetstream::Context;
use async_nats::jetstream::context::PublishAckFuture;
use bytes::Bytes;

use super::subject;
use crate::pipelined::Pipelined;

/// A publisher whose client reconnects automatically.
#[derive(Debug)]
pub(crate) struct Writer {
    context: Context,
    /// One subject per stream, used round-robin.
    subjects: VecDeque<Subject>,
}

impl Writer {
    pub(super) fn new(context: Context, index: usize, streams: Range<u32>) -> Result<Self> {
        let mut subjects: VecDeque<Subject> = streams.map(|n| subject(n).into()).collect();
        let count = subjects.len();
        subjects.rotate_left(index.checked_rem(count).context("there are no streams")?);
        Ok(Self { context, subjects })
    }
}

impl Pipelined for Writer {
    type Pending = PublishAckFuture;

    async fn send(&mut self, message: Bytes) -> Result<PublishAckFuture> {
        self.subjects.rotate_left(1);
        let subject = self.subjects.back().context("there are no streams")?;
        Ok(self.context.publish(subject.clone(), message).await?)
    }

    async fn wait_for_ack(&mut self, pending: PublishAckFuture) -> Result<()> {
        pending.await?;
        Ok(())
    }
}
