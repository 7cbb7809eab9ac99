//! A publisher's window, without I/O.
//!
//! A message stays in the window until it is acknowledged and delivered to all online subscribers. A window that
//! waited only for acknowledgements would let a server starve its subscribers and queue without bounds.

use std::collections::VecDeque;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};

use super::{Topology, name, packet};
use crate::message::Messages;

#[derive(Debug)]
pub(super) struct Publisher {
    topology: Topology,
    index: usize,
    messages: Messages,
    sent: u64,
    acknowledged: u64,
    /// The last messages sent, oldest first.
    window: VecDeque<InFlight>,
}

#[derive(Debug)]
struct InFlight {
    sent: Instant,
    undelivered: u64,
}

impl Publisher {
    pub(super) fn new(topology: Topology, index: usize, size: u32) -> Self {
        Self {
            topology,
            index,
            messages: Messages::new(size, index as u64, topology.publishers as u64),
            sent: 0,
            acknowledged: 0,
            window: VecDeque::new(),
        }
    }

    pub(super) fn has_room(&self) -> bool {
        self.window.len() < self.topology.window
    }

    /// Encodes the next message, which stays in the window until it has had `deliveries`.
    pub(super) fn publish(&mut self, now: Instant, deliveries: u64, output: &mut Vec<u8>) {
        let number = self.index + self.sent as usize * self.topology.publishers;
        let name = name(number % self.topology.names);
        packet::publish(output, &name, packet_id(self.sent), &self.messages.make());
        self.sent += 1;
        self.window.push_back(InFlight {
            sent: now,
            undelivered: deliveries,
        });
    }

    /// Records a PUBACK. They must arrive in order (section 4.6).
    pub(super) fn on_ack(&mut self, id: u16) -> Result<()> {
        let is_next = self.acknowledged < self.sent && id == packet_id(self.acknowledged);
        ensure!(is_next, "PUBACK {id} is out of order");
        self.acknowledged += 1;
        Ok(())
    }

    /// Records that one more subscriber has message `number`.
    pub(super) fn on_delivery(&mut self, number: u64) -> Result<()> {
        let position = number / self.topology.publishers as u64;
        // A backlog has left the window before it is delivered.
        if let Some(index) = position.checked_sub(self.completed()) {
            let message = self.window.get_mut(index as usize);
            let message = message.with_context(|| format!("message {number} was never sent"))?;
            message.undelivered = message.undelivered.saturating_sub(1);
        }
        Ok(())
    }

    /// Removes the oldest message if it is acknowledged and delivered, and returns the time at which it was sent.
    pub(super) fn pop_completed(&mut self) -> Option<Instant> {
        let is_acknowledged = self.acknowledged > self.completed();
        let is_complete = |oldest: &mut InFlight| is_acknowledged && oldest.undelivered == 0;
        Some(self.window.pop_front_if(is_complete)?.sent)
    }

    fn completed(&self) -> u64 {
        self.sent - self.window.len() as u64
    }
}

/// Returns the id of a publisher's message at `position`. Zero is not a valid id.
const fn packet_id(position: u64) -> u16 {
    (position % 0xffff) as u16 + 1
}

#[cfg(test)]
mod tests {
    use super::{Instant, Publisher, Topology};
    use crate::run::Load;

    #[test]
    fn a_message_needs_its_ack_and_its_delivery_to_leave_the_window() {
        for (is_acked, is_delivered) in [(true, false), (false, true), (true, true)] {
            let mut publisher = Publisher::new(Topology::of(Load::MqttFanIn).unwrap(), 7, 100);
            publisher.publish(Instant::now(), 1, &mut Vec::new());
            assert!(publisher.on_ack(2).is_err() && publisher.on_delivery(1007).is_err());
            if is_acked {
                publisher.on_ack(1).unwrap();
            }
            if is_delivered {
                publisher.on_delivery(7).unwrap();
            }
            publisher.pop_completed();
            assert_eq!(publisher.has_room(), is_acked && is_delivered);
        }
    }
}
