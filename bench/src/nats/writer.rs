//! Publishes messages, one or many at a time.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Instant;

use anyhow::{Context as _, Result};
use async_nats::Subject;
use async_nats::jetstream::Context;
use async_nats::jetstream::context::PublishAckFuture;
use bytes::Bytes;

use super::subject;
use crate::clock::{Clock, Tally};
use crate::message::Messages;
use crate::system::IN_FLIGHT;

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

    pub(crate) async fn publish(&mut self, message: Bytes) -> Result<()> {
        let subject = self.subject()?;
        self.context.publish(subject, message).await?.await?;
        Ok(())
    }

    /// Sends the next message whenever the oldest one in flight is acknowledged.
    pub(crate) async fn flood(&mut self, mut messages: Messages, clock: Clock) -> Result<Tally> {
        let mut tally = Tally::new(clock)?;
        let mut in_flight = VecDeque::with_capacity(IN_FLIGHT);
        while !clock.is_over() {
            if in_flight.len() == IN_FLIGHT {
                acknowledge_oldest(&mut in_flight, &mut tally).await?;
            }
            let sent = Instant::now();
            let subject = self.subject()?;
            let acknowledged = self.context.publish(subject, messages.make()).await?;
            in_flight.push_back((sent, acknowledged));
        }
        while !in_flight.is_empty() {
            acknowledge_oldest(&mut in_flight, &mut tally).await?;
        }
        Ok(tally)
    }

    /// Publishes the next [`IN_FLIGHT`] messages, and then waits for their acknowledgements.
    pub(crate) async fn publish_many(&mut self, messages: &mut Messages) -> Result<()> {
        let mut in_flight = Vec::with_capacity(IN_FLIGHT);
        for _ in 0..IN_FLIGHT {
            let subject = self.subject()?;
            in_flight.push(self.context.publish(subject, messages.make()).await?);
        }
        for acknowledged in in_flight {
            acknowledged.await?;
        }
        Ok(())
    }

    fn subject(&mut self) -> Result<Subject> {
        self.subjects.rotate_left(1);
        self.subjects
            .back()
            .cloned()
            .context("there are no streams")
    }
}

async fn acknowledge_oldest(
    in_flight: &mut VecDeque<(Instant, PublishAckFuture)>,
    tally: &mut Tally,
) -> Result<()> {
    if let Some((sent, acknowledged)) = in_flight.pop_front() {
        acknowledged.await?;
        tally.note(sent, 1)?;
    }
    Ok(())
}
