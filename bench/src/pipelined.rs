//! The ways to publish with a protocol that acknowledges each message, and allows many in flight.

use std::collections::VecDeque;
use std::time::Instant;

use anyhow::Result;
use bytes::Bytes;

use crate::clock::{Clock, Tally};
use crate::message::Messages;
use crate::system::IN_FLIGHT;

/// A publisher that sends a message without waiting for the acknowledgements of earlier ones.
pub(crate) trait Pipelined {
    /// A handle to a message in flight.
    type Pending;

    async fn send(&mut self, message: Bytes) -> Result<Self::Pending>;

    async fn wait_for_ack(&mut self, pending: Self::Pending) -> Result<()>;

    async fn publish(&mut self, message: Bytes) -> Result<()> {
        let pending = self.send(message).await?;
        self.wait_for_ack(pending).await
    }

    /// Publishes the next [`IN_FLIGHT`] messages, and then waits for their acknowledgements.
    async fn publish_many(&mut self, messages: &mut Messages) -> Result<()> {
        let mut in_flight = Vec::with_capacity(IN_FLIGHT);
        for _ in 0..IN_FLIGHT {
            in_flight.push(self.send(messages.make()).await?);
        }
        for pending in in_flight {
            self.wait_for_ack(pending).await?;
        }
        Ok(())
    }

    /// Sends the next message whenever the oldest one in flight is acknowledged.
    async fn flood(&mut self, mut messages: Messages, clock: Clock) -> Result<Tally> {
        let mut tally = Tally::new(clock)?;
        let mut in_flight = VecDeque::with_capacity(IN_FLIGHT);
        loop {
            while in_flight.len() < IN_FLIGHT && !clock.is_over() {
                let sent = Instant::now();
                in_flight.push_back((sent, self.send(messages.make()).await?));
            }

            let Some((sent, oldest)) = in_flight.pop_front() else {
                return Ok(tally);
            };
            self.wait_for_ack(oldest).await?;
            tally.note(sent, 1)?;
        }
    }
}
