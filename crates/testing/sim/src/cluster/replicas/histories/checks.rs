//! Compares what each node says about the topic with the oracle.

use std::time::Duration;

use broker::{Broker, ReadStart};
use bytes::Bytes;
use mqtt::Qos;
use mqtt::session::{OutboundPacket, RetainHandling};
use simcluster::Machine;
use tokio::time::timeout;

use super::super::check::{H2, H5};
use super::super::mqtt_door::{Login, Socket, subscribe};
use super::oracle::{Number, number_in};
use super::publishing::{KEYS, RETAINED_NAME};
use super::readers::{Reader, ReaderKind};
use super::{Deadline, HUBS, Run};
use crate::Violation;

/// The time after which a subscriber concludes that there is no retained message.
const RETAINED_WAIT: Duration = Duration::from_millis(200);

impl Run<'_> {
    pub(super) async fn check(&mut self) -> Result<(), Violation> {
        self.heal().await?;
        for machine in self.absences.members() {
            self.check_new_reader(machine).await?;
        }

        let serial = self.world.next_batch();
        let hub = serial as usize % HUBS;
        let deadline = Deadline::new(self.world, H5);
        while let Err(why) = self
            .attempt(hub, async |it| self.compare_lags(it).await)
            .await
        {
            deadline.pause(why).await?;
        }

        self.read_all(hub).await?;
        for kind in [
            ReaderKind::Group(format!("group-{serial}")),
            ReaderKind::Queue(format!("queue-{serial}")),
        ] {
            self.read_to_end(&mut Reader::new(kind), hub).await?;
        }

        for machine in self.absences.members() {
            let deadline = Deadline::new(self.world, H5);
            while let Err(why) = self.compare_answers(machine).await {
                deadline.pause(why).await?;
            }
        }
        Ok(())
    }

    /// Checks that a new reader gets each stored message once, and no deleted one. Retries, because a node that has
    /// just returned may need time to apply a deletion.
    pub(super) async fn check_new_reader(&mut self, machine: Machine) -> Result<(), Violation> {
        let deadline = Deadline::new(self.world, H2);
        loop {
            let mut reader = Reader::new(ReaderKind::Cursor(ReadStart::Earliest));
            self.read_to_end(&mut reader, machine).await?;
            let deleted = self.oracle.deleted(&reader.received);
            if deleted.is_empty() {
                return Ok(());
            }
            let obstacle = format!("node {machine} serves the deleted messages {deleted:?}");
            deadline.pause(obstacle).await?;
        }
    }

    async fn compare_answers(&self, machine: Machine) -> Result<(), String> {
        self.attempt(machine, async |broker| {
            self.compare_values(broker).await?;
            self.compare_counts(broker).await?;
            let retained = self.retained_on(machine).await;
            self.compare_value(RETAINED_NAME, retained, "retained message")
        })
        .await
    }

    async fn compare_values(&self, broker: &Broker) -> Result<(), String> {
        for key in KEYS {
            let found = broker.last_of_key(&self.name, &Bytes::from(key)).await;
            let found = found.map_err(|error| format!("a lookup fails: {error}"))?;
            let number = found
                .record
                .and_then(|it| number_in(it.record.value.as_deref()));
            self.compare_value(key, number, "value")?;
        }
        Ok(())
    }

    fn compare_value(&self, key: &str, found: Option<Number>, what: &str) -> Result<(), String> {
        let expected = self.oracle.values_of(key);
        if expected.contains(&found) {
            return Ok(());
        }
        Err(format!(
            "the {what} of {key} is {found:?}, not one of {expected:?}"
        ))
    }

    async fn compare_counts(&self, broker: &Broker) -> Result<(), String> {
        let Some(expected) = self.oracle.count() else {
            return Ok(());
        };

        let topic = broker.topic_detailed(&self.name).await;
        let count = topic.map_err(|it| it.to_string())?.totals().records;
        if count != expected {
            return Err(format!("the topic has {count} messages, not {expected}"));
        }

        for (name, _) in self.readers.groups() {
            let group = broker.group(name).await.map_err(|it| it.to_string())?;
            if group.lag() != Some(0) {
                return Err(format!("'{name}' has read all, but has a lag: {group:?}"));
            }
        }
        Ok(())
    }

    /// Checks that the lag of each group and queue is at least its number of unread messages. The lag may be higher,
    /// because messages that were already read can be delivered again.
    async fn compare_lags(&self, broker: &Broker) -> Result<(), String> {
        for (name, received) in self.readers.groups() {
            if !self.oracle.has_begun(received) {
                continue;
            }

            let unread = self.oracle.missing(received, &[]).len() as u64;
            let group = broker.group(name).await.map_err(|it| it.to_string())?;
            if group.lag() < Some(unread) {
                return Err(format!("'{name}' has {unread} unread messages: {group:?}"));
            }
        }
        Ok(())
    }

    async fn retained_on(&self, machine: Machine) -> Option<Number> {
        let mut socket = Socket::connect(self.world, machine, Login::ANONYMOUS).await?;
        socket.send(subscribe(
            RETAINED_NAME,
            Qos::AtMostOnce,
            RetainHandling::Always,
        ));
        socket.receive().await?;
        match timeout(RETAINED_WAIT, socket.receive()).await.ok()?? {
            OutboundPacket::Publish(it) => number_in(Some(&it.delivery.entry.message.payload)),
            _ => None,
        }
    }
}
