//! The step that publishes. Each attempt sends a new message, so a duplicate at a reader is never caused by a retry.

use std::time::Duration;

use broker::{Acks, Publish};
use model::Record;
use mqtt::session::{InboundPacket, OutboundPacket};
use mqtt::{PacketId, Qos};
use simcluster::{Machine, REQUEST_TIMEOUT};
use tokio::time::timeout;

use super::super::check::H1;
use super::super::mqtt_door::{Login, Socket};
use super::oracle::{Message, MessageOutcome, Number};
use super::{Deadline, Run};
use crate::Violation;

/// With two or three partitions, these keys are in different ones.
pub(super) const KEYS: [&str; 2] = ["plant/a", "plant/d"];
pub(super) const RETAINED_NAME: &str = "plant/state";
const LATE_KEY: &str = "plant/late";
/// The time for which a node that is cut off may try to reach a leader.
const LATE_TIMEOUT: Duration = Duration::from_millis(500);

impl Run<'_> {
    pub(super) async fn publish(&mut self, hub: Machine) -> Result<(), Violation> {
        let hub = self.present(hub);
        for key in KEYS.into_iter().chain([RETAINED_NAME]) {
            self.publish_until_stored(hub, key).await?;
        }
        for machine in self.absences.cut_off() {
            self.publish_late(machine).await;
        }
        Ok(())
    }

    async fn publish_until_stored(
        &mut self,
        hub: Machine,
        key: &'static str,
    ) -> Result<(), Violation> {
        let deadline = Deadline::new(self.world, H1);
        loop {
            let number = self.oracle.next_number();
            let sent = if key == RETAINED_NAME {
                self.retain(hub, number).await
            } else {
                self.send(hub, key, number).await
            };
            self.world
                .note(format_args!("message {number} to {key}: {sent:?}"));
            self.oracle.add(Message {
                key,
                node: hub,
                fate: sent
                    .as_ref()
                    .map_or(MessageOutcome::Unknown, |()| MessageOutcome::Stored),
                is_late: false,
            });

            match sent {
                // Let the clock advance. If two nodes have a value for a key, the later timestamp wins.
                Ok(()) => return self.world.pass(Duration::from_millis(20)).await,
                Err(why) => deadline.pause(why).await?,
            }
        }
    }

    /// Makes one attempt through a node that is cut off. It succeeds if the node knows the topic in gossip mode.
    async fn publish_late(&mut self, machine: Machine) {
        let number = self.oracle.next_number();
        let sent = timeout(LATE_TIMEOUT, self.send(machine, LATE_KEY, number)).await;
        self.world
            .note(format_args!("message {number} on node {machine}: {sent:?}"));

        let has_deleted_topic = self.absences.with_deleted_topic.contains(&machine);
        let fate = match sent {
            Ok(Ok(())) if has_deleted_topic => MessageOutcome::Deleted,
            Ok(Ok(())) => MessageOutcome::Stored,
            _ => MessageOutcome::Unknown,
        };
        self.oracle.add(Message {
            key: LATE_KEY,
            node: machine,
            fate,
            is_late: true,
        });
    }

    async fn send(
        &self,
        machine: Machine,
        key: &'static str,
        number: Number,
    ) -> Result<(), String> {
        let record = Record {
            key: Some(key.into()),
            value: Some(number.to_string().into()),
            ..Record::default()
        };
        let publish = Publish::new(&self.name, vec![record]);
        let sent = self.attempt(machine, async |it| it.publish(publish, Acks::Usual).await);
        sent.await.map(drop)
    }

    async fn retain(&self, hub: Machine, number: Number) -> Result<(), String> {
        let message = mqtt::Message {
            name: RETAINED_NAME.into(),
            payload: number.to_string().into(),
            qos: Qos::AtLeastOnce,
            retain: true,
            ..mqtt::Message::default()
        };
        let response = timeout(REQUEST_TIMEOUT, async {
            let mut socket = Socket::connect(self.world, hub, Login::ANONYMOUS).await?;
            socket.send(InboundPacket::Publish(Some(PacketId::MIN), message));
            socket.receive().await
        });
        match response.await {
            Ok(Some(OutboundPacket::PubAck(_, Ok(())))) => Ok(()),
            other => Err(format!("an MQTT publish on node {hub} gets {other:?}")),
        }
    }
}
