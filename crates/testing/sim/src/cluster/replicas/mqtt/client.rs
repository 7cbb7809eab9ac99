//! An MQTT client that follows the standard (MQTT 5, sections 4.3 and 4.4), and moves to a random node every few seconds.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use mqtt::session::{InboundPacket, OutboundPacket, OutboundPublish, RetainHandling};
use mqtt::{Message, PacketId, Qos};
use parking_lot::Mutex;
use simcluster::Machine;
use sorted::{SortedMap, SortedSet};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::super::check::M1;
use super::super::mqtt_door::{Login, Socket, subscribe};
use super::super::world::World;
use super::ledger::Ledger;
use crate::Violation;

pub(super) const ALL_MESSAGES: &str = "plant/#";
const OPEN_PUBLISHES_MAX: usize = 4;
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(6);
/// The time until a node notices a connection that its client has left without closing it.
pub(super) const KEEP_ALIVE: Duration = Duration::from_secs(15);

pub(super) struct Client {
    world: World,
    ledger: Arc<Mutex<Ledger>>,
    number: usize,
    qos: Qos,
    /// The node of the latest connection.
    machine: Machine,
    is_subscribed: bool,
    /// For each unfinished publish, the packet to resend after a reconnect. The packet id is also the message's number
    /// in the ledger.
    outbox: SortedMap<PacketId, InboundPacket>,
    /// The messages with QoS 2 that wait for PUBREL.
    held: SortedSet<PacketId>,
}

impl Client {
    pub(super) const fn new(
        world: World,
        ledger: Arc<Mutex<Ledger>>,
        number: usize,
        qos: Qos,
    ) -> Self {
        Self {
            world,
            ledger,
            number,
            qos,
            machine: 0,
            is_subscribed: false,
            outbox: SortedMap::new(),
            held: SortedSet::new(),
        }
    }

    pub(super) async fn run(mut self) {
        loop {
            self.world.think(150).await;
            let machine = self.world.below(self.world.machine_count() as u64) as Machine;
            let id = format!("client-{}", self.number).into();
            let connected = Socket::connect(&self.world, machine, Login::persistent(id));
            let Ok(Some(mut socket)) = timeout(CONNECT_TIMEOUT, connected).await else {
                continue;
            };
            self.on_connected(&socket, machine);
            self.exchange(&mut socket).await;
            self.note(format_args!("leaves"));
            if self.world.chance(30) {
                drop(tokio::spawn(async move {
                    sleep(KEEP_ALIVE).await;
                    drop(socket);
                }));
            }
        }
    }

    fn on_connected(&mut self, socket: &Socket, machine: Machine) {
        let is_resumed = socket.is_resumed;
        let has_moved = std::mem::replace(&mut self.machine, machine) != machine;
        self.note(format_args!("connects, resumed: {is_resumed}"));
        if !is_resumed {
            let checked = self.ledger.lock().on_new_session(self.number);
            self.world.record_violation(checked);
            self.is_subscribed = false;
            self.held.clear();
            // The application publishes its unacknowledged messages again.
            self.outbox
                .retain(|_, it| matches!(it, InboundPacket::Resend(..)));
        }
        if !self.is_subscribed {
            socket.send(subscribe(ALL_MESSAGES, self.qos, RetainHandling::Never));
        }
        self.outbox.values().for_each(|it| socket.send(it.clone()));
        let report = &mut self.world.lock().report;
        report.moves += u64::from(is_resumed && has_moved);
        report.resent += self.outbox.len() as u64;
    }

    /// Publishes and receives until the node closes the connection, or the client decides to move. Once the faults have
    /// ended, the client stays connected and only receives.
    async fn exchange(&mut self, socket: &mut Socket) {
        loop {
            let pause = Duration::from_millis(self.world.below(300));
            let until = Instant::now() + pause;
            while let Ok(packet) = timeout_at(until, socket.receive()).await {
                let Some(packet) = packet else { return };
                // The network's delay, so that a connection can end with packets in flight.
                self.world.think(3).await;
                if !self.ledger.lock().is_calm && self.world.below(200) == 0 {
                    return;
                }
                self.on_packet(socket, packet);
            }
            if !self.ledger.lock().is_calm {
                self.publish(socket);
                if self.world.chance(4) {
                    return;
                }
            }
        }
    }

    fn publish(&mut self, socket: &Socket) {
        if self.outbox.len() >= OPEN_PUBLISHES_MAX {
            return;
        }
        let retain = self.world.chance(20);
        let name = if retain { "plant/state" } else { "plant/event" };
        let message = Message {
            name: name.into(),
            qos: [Qos::AtLeastOnce, Qos::ExactlyOnce][self.world.below(2) as usize],
            retain,
            ..Message::default()
        };
        let (id, message) = self.ledger.lock().on_published(message);
        self.note(format_args!("publishes {id} with {:?}", message.qos));
        self.outbox
            .insert(id, InboundPacket::Resend(id, message.clone()));
        socket.send(InboundPacket::Publish(Some(id), message));
    }

    fn on_packet(&mut self, socket: &Socket, packet: OutboundPacket) {
        match packet {
            OutboundPacket::Publish(publish) => self.on_publish(socket, &publish),
            OutboundPacket::PubAck(id, Ok(())) => self.on_acknowledged(id),
            OutboundPacket::PubRec(id, Ok(())) => {
                self.on_acknowledged(id);
                self.outbox.insert(id, InboundPacket::PubRel(id));
                socket.send(InboundPacket::PubRel(id));
            }
            OutboundPacket::PubComp { id, .. } => drop(self.outbox.remove(&id)),
            OutboundPacket::PubRel { id, .. } => {
                self.held.remove(&id);
                socket.send(InboundPacket::PubComp(id));
            }
            OutboundPacket::SubAck(_, granted) if granted == [Ok(self.qos)] => {
                self.note(format_args!("has subscribed"));
                self.is_subscribed = true;
                self.ledger.lock().on_subscribed(self.number);
            }
            refusal => {
                let text = format!("client {} gets {refusal:?}", self.number);
                self.world
                    .record_violation::<()>(Err(Violation::new(M1, text)));
            }
        }
    }

    fn on_acknowledged(&mut self, id: PacketId) {
        self.note(format_args!("has an acknowledgement of {id}"));
        self.outbox.remove(&id);
        self.ledger.lock().on_acknowledged(id);
        self.world.lock().count_acknowledged(self.machine);
    }

    fn on_publish(&mut self, socket: &Socket, publish: &OutboundPublish) {
        let OutboundPublish {
            delivery,
            id,
            is_duplicate,
        } = publish;
        let mut is_new = true;
        match *id {
            Some(id) if delivery.grant.qos == Qos::ExactlyOnce => {
                is_new = self.held.insert(id);
                let is_accepted = true;
                socket.send(InboundPacket::PubRec { id, is_accepted });
            }
            Some(id) => socket.send(InboundPacket::PubAck(id)),
            None => {}
        }
        let payload = &delivery.entry.message.payload;
        let at = delivery.entry.position;
        self.note(format_args!(
            "gets {payload:?} from {at:?} as {id:?}, new: {is_new}"
        ));
        if is_new {
            let checked = self.ledger.lock().on_delivery(self.number, delivery);
            self.world.record_violation(checked);
        }
        let report = &mut self.world.lock().report;
        report.deliveries += u64::from(is_new);
        report.resent += u64::from(*is_duplicate);
    }

    fn note(&self, event: fmt::Arguments<'_>) {
        self.world.note(format_args!(
            "client {} on node {} {event}",
            self.number, self.machine
        ));
    }
}
