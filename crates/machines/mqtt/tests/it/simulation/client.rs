//! A client that follows the standard, and checks what it receives.

mod receiving;

use model::{Offset, PartitionIndex, Rng, TopicId};
use mqtt::coordinator::ConnectRequest;
use mqtt::session::{
    InboundPacket, Input, Options, OutboundPacket, OutboundPublish, RetainHandling,
    SubscriptionRequest,
};
use mqtt::{ClientId, ConnectionId, Message, PacketId, Position, Qos, SubscriptionOptions};
use sorted::{SortedMap, SortedSet};

use super::{FAULTS_END, Published, QUIET_TIME, SESSION_EXPIRY_SECONDS, World};
use crate::fixtures;

const NAMES: [&str; 4] = ["a/x", "a/y", "b/x", "b/z"];
const FILTERS: [&str; 3] = ["a/#", "+/x", "b/z"];
/// The packet id of the requests for the first filter.
const FIRST_FILTER_ID: usize = 100;
const QOS: [Qos; 5] = [
    Qos::AtMostOnce,
    Qos::AtLeastOnce,
    Qos::AtLeastOnce,
    Qos::ExactlyOnce,
    Qos::ExactlyOnce,
];

pub(super) struct Client {
    pub(super) id: ClientId,
    pub(super) is_persistent: bool,
    pub(super) options: Options,
    qos: Qos,
    will_delay: Option<u32>,
    latency_max: u64,
    is_retired: bool,
    link: Option<Link>,
    session: Option<ClientSession>,
}

#[derive(Default)]
struct Link {
    number: u64,
    is_acknowledged: bool,
    /// The arrival of the last packet in each direction.
    to_node: u64,
    to_client: u64,
    /// The node's publishes on this connection that are not complete.
    open: SortedSet<PacketId>,
}

#[derive(Default)]
struct ClientSession {
    /// The open publishes in their order: the serial number, and the packet to repeat.
    outbox: Vec<(PacketId, usize, InboundPacket)>,
    /// The QoS 2 messages that wait for PUBREL.
    held: SortedSet<PacketId>,
    interests: [Interest; FILTERS.len()],
    delivered: SortedSet<Position>,
    last: SortedMap<PartitionIndex, (TopicId, Offset)>,
}

/// One filter. Its times are counts of appended records.
#[derive(Default)]
struct Interest {
    /// The first SUBSCRIBE.
    requested_at: Option<usize>,
    /// The SUBACK, unless an UNSUBSCRIBE has followed.
    granted_at: Option<usize>,
    unanswered: Option<InboundPacket>,
}

impl Client {
    pub(super) fn new(index: usize, rng: &mut Rng) -> Self {
        Self {
            id: format!("client-{index}").into(),
            is_persistent: index > 0,
            options: Options {
                window: 1 + rng.below(6) as u16,
                receive_max: Some(1 + rng.below(5) as u16),
                client_bytes: 0,
            },
            qos: QOS[2 + rng.index(3)],
            will_delay: [None, Some(0), Some(0), Some(1)][rng.index(4)],
            latency_max: [5, 5, 20, 120][rng.index(4)],
            is_retired: false,
            link: None,
            session: None,
        }
    }

    pub(super) fn connect(&self, connection: ConnectionId) -> ConnectRequest {
        let expiry = u32::from(self.is_persistent) * SESSION_EXPIRY_SECONDS;
        ConnectRequest {
            client: self.id.clone(),
            is_clean: !self.is_persistent,
            ..fixtures::connect(connection, expiry, self.will_delay)
        }
    }

    pub(super) fn is_quiet(&self, now: u64) -> bool {
        self.link
            .as_ref()
            .is_some_and(|it| it.to_client + QUIET_TIME < now)
    }

    fn is_connected(&self) -> bool {
        self.link.as_ref().is_some_and(|it| it.is_acknowledged)
    }

    fn link(&mut self, number: u64) -> Option<&mut Link> {
        self.link.as_mut().filter(|it| it.number == number)
    }

    fn session(&mut self) -> &mut ClientSession {
        self.session.as_mut().unwrap()
    }
}

impl World {
    pub(super) fn reconnect(&mut self, client: usize) {
        self.clients[client].link = None;
        self.within(100, move |world| {
            if !world.clients[client].is_retired {
                let number = world.accept(client);
                world.clients[client].link = Some(Link {
                    number,
                    ..Link::default()
                });
            }
        });
    }

    pub(super) fn act(&mut self, client: usize) {
        if self.clients[client].is_connected() {
            match self.rng.below(100) {
                0..3 => self.disconnect(client),
                3..20 => self.change_interest(client),
                _ => (0..=self.rng.below(3)).for_each(|_| self.publish(client)),
            }
        } else if self.clients[client].link.is_some() && self.fault(3) {
            self.lose_link(client);
        }
        if self.now < FAULTS_END {
            self.within(200, move |world| world.act(client));
        }
    }

    pub(super) fn retire(&mut self, client: usize) {
        self.clients[client].is_retired = true;
        self.disconnect(client);
    }

    pub(super) fn is_drained(&self, client: usize) -> bool {
        let is_idle = |it: &ClientSession| {
            it.outbox.is_empty()
                && it.held.is_empty()
                && it.interests.iter().all(|it| it.unanswered.is_none())
        };
        let it = &self.clients[client];
        it.is_connected()
            && it.session.as_ref().is_some_and(is_idle)
            && self.first_missing(client).is_none()
    }

    pub(super) fn check_deliveries(&self, client: usize) {
        let missing = self.first_missing(client);
        assert_eq!(
            missing, None,
            "\nM1 is broken: client {client} misses a record"
        );
    }

    pub(super) fn acknowledge_connect(&mut self, client: usize, number: u64, is_resumed: bool) {
        self.transfer(client, number, move |world| {
            let it = &mut world.clients[client];
            it.link(number).unwrap().is_acknowledged = true;
            let is_expected = it.is_persistent && it.session.is_some();
            assert!(
                is_resumed || !is_expected,
                "\nM1 is broken: client {client} has lost its session"
            );
            it.session.take_if(|_| !is_resumed);
            let session = it.session.get_or_insert_default();
            let publishes = session.outbox.iter().map(|it| it.2.clone());
            let requests = session
                .interests
                .iter()
                .filter_map(|it| it.unanswered.clone());
            for packet in Vec::from_iter(publishes.chain(requests)) {
                world.send(client, packet);
            }
        });
    }

    pub(super) fn hang_up(&mut self, client: usize, number: u64) {
        self.transfer(client, number, move |world| world.reconnect(client));
    }

    pub(super) fn send_to_client(&mut self, client: usize, number: u64, packet: OutboundPacket) {
        // Drops the entry, as a write to a socket does.
        let OutboundPacket::Publish(OutboundPublish {
            delivery,
            id,
            is_duplicate,
        }) = packet
        else {
            return self.transfer(client, number, move |world| world.on_packet(client, packet));
        };
        self.note("resend", is_duplicate);
        let position = delivery.entry.position;
        let qos = delivery.grant.qos;
        self.transfer(client, number, move |world| {
            world.on_publish(client, id, position, qos);
        });
        let it = &mut self.clients[client];
        let window = usize::from(it.options.window);
        if let Some(link) = it.link(number) {
            link.open.extend(id);
            let open = link.open.len();
            assert!(
                open <= window,
                "\nM5 is broken: client {client} has {open} open publishes"
            );
            self.note("full window", open == window);
        }
    }

    /// Runs `arrive` after the earlier packets to the client, unless the connection is lost first.
    fn transfer(&mut self, client: usize, number: u64, arrive: impl FnOnce(&mut Self) + 'static) {
        let at = self.now + self.rng.below(self.clients[client].latency_max);
        let Some(link) = self.clients[client].link(number) else {
            return;
        };
        link.to_client = link.to_client.max(at);
        let at = link.to_client;
        self.at(at, move |world| {
            if world.clients[client].link(number).is_some() {
                if world.rare_fault(15) {
                    world.lose_link(client);
                } else {
                    arrive(world);
                }
            }
        });
    }

    fn send(&mut self, client: usize, packet: InboundPacket) {
        self.send_with(client, move |world, number| {
            world.feed(number, Input::Packet(packet));
        });
    }

    fn send_with(&mut self, client: usize, arrive: impl FnOnce(&mut Self, u64) + 'static) {
        let it = &mut self.clients[client];
        let link = it.link.as_mut().unwrap();
        link.to_node = link.to_node.max(self.now + self.rng.below(it.latency_max));
        let number = link.number;
        let at = link.to_node;
        self.at(at, move |world| arrive(world, number));
    }

    /// Either the node notices, and loses the packets in flight, or the connection stays half open.
    fn lose_link(&mut self, client: usize) {
        self.note("lost connection", true);
        let number = self.clients[client].link.as_ref().unwrap().number;
        self.reconnect(client);
        if self.rng.chance(50) {
            self.close(number, false);
        }
    }

    fn disconnect(&mut self, client: usize) {
        self.send_with(client, |world, number| world.close(number, true));
        self.reconnect(client);
    }

    fn publish(&mut self, client: usize) {
        let it = &mut self.clients[client];
        let max = it.options.receive_max.unwrap();
        let outbox = &mut it.session().outbox;
        // The lowest free id, so that ids are reused as early as the standard allows.
        let mut ids = (1..=max).filter_map(PacketId::new);
        let Some(id) = ids.find(|id| outbox.iter().all(|it| it.0 != *id)) else {
            return;
        };
        let name = *self.rng.pick(&NAMES).unwrap();
        let qos = *self.rng.pick(&QOS).unwrap();
        let serial = self.published.len();
        let mut payload = serial.to_be_bytes().to_vec();
        payload.resize(if self.rng.chance(10) { 2500 } else { 16 }, 0);
        let message = Message {
            payload: payload.into(),
            qos,
            ..fixtures::message(name)
        };
        let id = (qos > Qos::AtMostOnce).then_some(id);
        let packet = InboundPacket::Publish(id, message);
        outbox.extend(id.map(|id| (id, serial, packet.clone())));
        self.published.push(Published {
            client,
            name,
            qos,
            copies: 0,
        });
        self.send(client, packet);
    }

    fn change_interest(&mut self, client: usize) {
        let index = self.rng.index(FILTERS.len());
        let qos = self.clients[client].qos;
        let it = &mut self.clients[client].session().interests[index];
        if it.unanswered.is_some() {
            return;
        }
        let id = PacketId::new((FIRST_FILTER_ID + index) as u16).unwrap();
        let filter = FILTERS[index].parse().unwrap();
        let packet = if self.rng.chance(15) {
            it.granted_at = None;
            InboundPacket::Unsubscribe(id, vec![filter])
        } else {
            it.requested_at.get_or_insert(self.appended.len());
            let options = SubscriptionOptions {
                qos,
                ..SubscriptionOptions::default()
            };
            let retained = RetainHandling::Never;
            InboundPacket::Subscribe(
                id,
                vec![SubscriptionRequest {
                    filter,
                    options,
                    retained,
                }],
            )
        };
        it.unanswered = Some(packet.clone());
        self.send(client, packet);
    }
}
