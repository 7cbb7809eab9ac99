//! A QoS 2 subscriber that moves between coordinators whose copies of its session diverge.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use model::{Instant, Record, Slot};
use mqtt::coordinator::Request;
use mqtt::session::{
    InboundPacket, Input, Options, OutboundPacket, Output, Session, SessionLocation,
};
use mqtt::{
    ConnectionId, Delivery, DeliveryOptions, MemoryMeter, PacketId, PacketIdState, Position, Qos,
    SessionUpdate, SharedMessage, SubscriptionChange,
};

use crate::fixtures::{CLIENT, Host, connect, connection, subscription, time};
use crate::log::{Log, cursor};

/// A coordinator, and the number of its connections so far.
struct Site {
    host: Host,
    home: SessionLocation,
    connections: u64,
}

/// Passes a message on when it arrives.
struct Client {
    /// True if it sends no PUBCOMP for an unknown id, like paho with manual acknowledgements.
    is_terse: bool,
    log: Log,
    held: BTreeSet<PacketId>,
    received: Vec<u64>,
    releases: usize,
}

/// The packets that are lost during one connection.
#[derive(Clone, Copy, PartialEq)]
enum Loss {
    None,
    ToClient,
    FromClient,
    /// The client's answers to publishes.
    Receipts,
}

const LOSSES: [Loss; 4] = [Loss::None, Loss::ToClient, Loss::FromClient, Loss::Receipts];

const HOMES: [SessionLocation; 4] = [
    SessionLocation::Cluster,
    SessionLocation::Node(Slot(0)),
    SessionLocation::Node(Slot(4094)),
    SessionLocation::Node(Slot(9000)),
];

impl Site {
    /// Returns a site where the client has subscribed.
    fn new(home: SessionLocation) -> Self {
        let mut host = Host::new(1);
        let id = connection(1, 0);
        host.connect(connect(id, 100, None));
        let mut subscription = subscription("#", cursor(0, [0]));
        Arc::make_mut(&mut subscription).options.qos = Qos::ExactlyOnce;
        let mut update = SessionUpdate {
            revision: 1,
            edits: vec![SubscriptionChange::Subscribe(subscription)],
            ..SessionUpdate::default()
        };
        update.progress.packet_ids = PacketIdState::Known(PacketId::MIN);
        host.disconnect(id, Some(update), true);
        Self {
            host,
            home,
            connections: 0,
        }
    }

    fn import(&mut self, other: &Self) {
        self.import_as(other, PacketIdState::Unknown);
    }

    fn import_as(&mut self, other: &Self, state: PacketIdState) {
        let mut session = Box::new(other.host.session().unwrap().clone());
        session.header.connection = connection(2, self.connections);
        session.header.connected_at = time(10);
        session.progress.packet_ids = state;
        self.host.call(Request::Import {
            client: CLIENT.into(),
            session,
            is_known: false,
        });
    }

    /// Returns the site that has got this one's session in its final state.
    fn hand_over(&self, to: SessionLocation) -> Self {
        let state = match self.host.session().unwrap().progress.packet_ids {
            PacketIdState::Unknown => PacketIdState::Unknown,
            _ => PacketIdState::Inherited,
        };
        let mut next = Self::new(to);
        next.import_as(self, state);
        next
    }
}

impl Client {
    fn new() -> Self {
        Self {
            is_terse: true,
            log: Log::new(1),
            held: BTreeSet::new(),
            received: Vec::new(),
            releases: 0,
        }
    }

    /// Connects, is sent up to `count` new messages, and leaves.
    fn visit(&mut self, site: &mut Site, count: usize, loss: Loss) {
        site.connections += 1;
        let id = connection(1, site.connections);
        site.host.connect(connect(id, 100, None));
        let options = Options {
            window: 256,
            receive_max: None,
            client_bytes: 0,
        };
        let stored = site.host.session().unwrap().clone();
        let mut session = Session::new(Instant::ZERO, stored, site.home, options);
        self.exchange(site, id, &mut session, loss);
        let deliveries = (0..count.min(session.wanted())).map(|_| self.publish());
        session.handle(Instant::ZERO, Input::Deliver(deliveries.collect()));
        self.exchange(site, id, &mut session, loss);
        site.host.disconnect(id, session.last_update(), true);
    }

    fn exchange(&mut self, site: &mut Site, id: ConnectionId, session: &mut Session, loss: Loss) {
        let mut now = Instant::ZERO;
        loop {
            let input = if let Some(packet) = session.poll_packet() {
                let answer = (loss != Loss::ToClient).then(|| self.answer(packet));
                let arrives = |it: &InboundPacket| match loss {
                    Loss::Receipts => matches!(it, InboundPacket::PubComp(_)),
                    _ => loss == Loss::None,
                };
                let answer = answer.flatten().filter(arrives);
                answer.map_or(Input::Tick, Input::Packet)
            } else {
                match session.poll() {
                    Some(Output::Save(update)) => {
                        site.host.call(Request::Save {
                            client: CLIENT.into(),
                            connection: id,
                            update,
                        });
                        Input::Saved
                    }
                    Some(Output::Reread(open)) => {
                        let entries = open.into_iter().map(|(id, at)| (id, self.entry(at)));
                        Input::Reread(entries.collect())
                    }
                    _ if self.is_terse && now == Instant::ZERO => {
                        now = now.after(Duration::from_secs(1));
                        Input::Tick
                    }
                    _ => return,
                }
            };
            session.handle(now, input);
        }
    }

    fn answer(&mut self, packet: OutboundPacket) -> Option<InboundPacket> {
        match packet {
            OutboundPacket::Publish(publish) => {
                let id = publish.id.unwrap();
                let offset = publish.delivery.entry.position.offset.get();
                self.received.extend(self.held.insert(id).then_some(offset));
                let is_accepted = true;
                Some(InboundPacket::PubRec { id, is_accepted })
            }
            OutboundPacket::PubRel { id, .. } => {
                self.releases += 1;
                (self.held.remove(&id) || !self.is_terse).then_some(InboundPacket::PubComp(id))
            }
            _ => None,
        }
    }

    fn publish(&mut self) -> Delivery {
        let record = Record {
            key: Some("a".into()),
            ..Record::default()
        };
        let at = self.log.append(0, record);
        Delivery {
            entry: self.entry(at).unwrap(),
            grant: DeliveryOptions {
                qos: Qos::ExactlyOnce,
                ..DeliveryOptions::default()
            },
        }
    }

    fn entry(&self, at: Position) -> Option<Arc<SharedMessage>> {
        SharedMessage::of(at.link, self.log.get(at), &MemoryMeter::new(usize::MAX))
    }

    fn published(&self) -> u64 {
        self.log.end().positions()[0].1.get()
    }

    fn expect_all(&self, case: (SessionLocation, SessionLocation)) {
        let published = self.published();
        let missing = Vec::from_iter((0..published).filter(|it| !self.received.contains(it)));
        assert_eq!(missing, [0; 0], "{case:?}");
    }
}

fn pairs() -> impl Iterator<Item = (SessionLocation, SessionLocation)> {
    let all = HOMES.into_iter().flat_map(|a| HOMES.map(|b| (a, b)));
    let late = (
        SessionLocation::Node(Slot(4095)),
        SessionLocation::Node(Slot(9000)),
    );
    all.filter(|(a, b)| a != b).chain([late])
}

#[test]
fn a_client_that_stays_gets_each_message_once_and_no_other_release() {
    for home in &HOMES[..3] {
        let mut client = Client::new();
        let mut site = Site::new(*home);
        client.visit(&mut site, 3, Loss::FromClient);
        client.visit(&mut site, 3, Loss::ToClient);
        client.visit(&mut site, 3, Loss::None);
        assert_eq!(client.received, Vec::from_iter(0..9), "{home:?}");
        assert_eq!(client.releases, 9);
    }
}

#[test]
fn a_resend_is_not_mistaken_for_the_message_of_another_coordinator() {
    for case in pairs() {
        let mut client = Client::new();
        let mut first = Site::new(case.0);
        let mut second = Site::new(case.1);
        client.visit(&mut first, 256, Loss::ToClient);
        client.visit(&mut second, 256, Loss::FromClient);
        client.visit(&mut first, 256, Loss::None);
        client.expect_all(case);
    }
}

#[test]
fn an_imported_session_releases_the_ids_that_its_predecessor_has_left() {
    for (case, loss) in pairs().flat_map(|it| [(it, Loss::None), (it, Loss::ToClient)]) {
        let mut client = Client::new();
        let mut first = Site::new(case.0);
        let mut second = Site::new(case.1);
        client.visit(&mut first, 256, Loss::FromClient);
        client.visit(&mut second, 256, Loss::ToClient);
        first.import(&second);
        client.visit(&mut first, 256, loss);
        client.visit(&mut first, 256, Loss::None);
        client.expect_all(case);
    }
}

#[test]
fn an_imported_session_delivers_exactly_once_after_its_first_receipt() {
    let mut client = Client::new();
    let mut site = Site::new(HOMES[1]);
    site.import(&Site::new(SessionLocation::Cluster));
    client.visit(&mut site, 1, Loss::None);
    client.visit(&mut site, 2, Loss::FromClient);
    client.visit(&mut site, 0, Loss::None);
    assert_eq!(client.received, [0, 1, 2]);
}

#[test]
fn a_session_that_is_handed_over_delivers_exactly_once() {
    for (first, second) in LOSSES.into_iter().flat_map(|a| LOSSES.map(|b| (a, b))) {
        let mut client = Client::new();
        let mut site = Site::new(HOMES[1]);
        client.is_terse = false;
        for (slot, loss) in [(1, first), (0, second), (2, first), (1, Loss::None)] {
            client.visit(&mut site, 3, loss);
            site = site.hand_over(SessionLocation::Node(Slot(slot)));
        }
        // No message is published during a connection whose resends wait for a release.
        let published = client.published();
        assert!(published >= 9, "{published}");
        assert_eq!(client.received, Vec::from_iter(0..published));
    }
}

#[test]
fn an_id_that_a_discarded_copy_has_left_hides_no_message_after_a_hand_over() {
    let rows = LOSSES.into_iter().flat_map(|it| [(it, false), (it, true)]);
    for ((loss, is_terse), last) in rows.flat_map(|it| [(it, None), (it, Some(HOMES[2]))]) {
        let mut client = Client::new();
        let mut other = Site::new(HOMES[2]);
        client.is_terse = is_terse;
        client.visit(&mut Site::new(HOMES[1]), 15, Loss::Receipts);
        client.visit(&mut other, 0, Loss::None);
        let mut site = other.hand_over(HOMES[1]);
        client.visit(&mut site, 3, loss);
        let mut site = last.map(|it| site.hand_over(it)).unwrap_or(site);
        client.visit(&mut site, 3, Loss::None);
        client.expect_all((HOMES[1], site.home));
    }
}
