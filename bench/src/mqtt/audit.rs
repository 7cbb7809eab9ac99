//! Checks that each subscriber receives the messages of its names, in order and without gaps.

use anyhow::{Context as _, Result, ensure};

use super::Topology;

/// The positions of all subscribers in their names.
#[derive(Debug)]
pub(super) struct Audit {
    topology: Topology,
    /// For each subscriber, the number of messages received from each of its names.
    received: Vec<Vec<u64>>,
    /// Deliveries, without duplicates.
    pub delivered: u64,
    /// Repeated deliveries, which QoS 1 allows.
    pub duplicates: u64,
}

impl Audit {
    pub(super) fn new(topology: Topology) -> Self {
        let names = if topology.has_own_names {
            1
        } else {
            topology.names
        };
        Self {
            topology,
            received: vec![vec![0; names]; topology.subscribers],
            delivered: 0,
            duplicates: 0,
        }
    }

    /// Records a delivery, and returns false for a duplicate. Fails after a gap, or for another subscriber's message.
    pub(super) fn record(&mut self, subscriber: usize, number: u64) -> Result<bool> {
        let names = self.topology.names as u64;
        let name = (number % names) as usize;
        let position = number / names;
        let slot = if self.topology.has_own_names {
            name.checked_sub(subscriber)
        } else {
            Some(name)
        };
        let received = slot.and_then(|slot| self.received.get_mut(subscriber)?.get_mut(slot));
        let received =
            received.with_context(|| format!("message {number} is for another client"))?;
        if position < *received {
            self.duplicates += 1;
            return Ok(false);
        }
        ensure!(
            position == *received,
            "{} messages before message {number} are lost or out of order",
            position - *received
        );
        *received += 1;
        self.delivered += 1;
        Ok(true)
    }

    /// Returns the number of deliveries that are missing after `published` messages.
    pub(super) const fn undelivered(&self, published: u64) -> u64 {
        (published * self.topology.copies()).saturating_sub(self.delivered)
    }
}

#[cfg(test)]
mod tests {
    use super::{Audit, Topology};
    use crate::run::Load::{MqttBacklog, MqttFanIn, MqttFanOut};

    #[test]
    fn only_the_next_message_of_a_subscribed_name_counts() {
        // The expected value is the number of undelivered messages after three were published.
        for (load, deliveries, expected) in [
            (MqttFanIn, &[(0, 1), (0, 0), (0, 1000)][..], Some(0)),
            (MqttFanIn, &[(0, 0), (0, 1), (0, 1)], Some(1)),
            (MqttFanIn, &[(0, 0), (0, 1001)], None),
            (MqttFanOut, &[(0, 0), (1, 0), (0, 1)], Some(2997)),
            (MqttFanOut, &[(0, 0), (1, 1)], None),
            (MqttBacklog, &[(2, 2), (0, 0), (1, 1)], Some(0)),
            (MqttBacklog, &[(1, 0)], None),
            (MqttBacklog, &[(1, 2)], None),
        ] {
            let mut audit = Audit::new(Topology::of(load).unwrap());
            let is_ok = deliveries
                .iter()
                .all(|&(to, n)| audit.record(to, n).is_ok());
            let undelivered = is_ok.then(|| audit.undelivered(3));
            assert_eq!(undelivered, expected, "{load}: {deliveries:?}");
        }
    }
}
