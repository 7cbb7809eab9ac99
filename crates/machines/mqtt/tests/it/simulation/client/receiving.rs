//! A client's answers to the node's packets, and its checks of the messages.

use mqtt::session::{InboundPacket, OutboundPacket};
use mqtt::{Filter, PacketId, Position, Qos};

use super::{FILTERS, FIRST_FILTER_ID, Interest, Published, World};

impl World {
    pub(super) fn on_packet(&mut self, client: usize, packet: OutboundPacket) {
        let session = self.clients[client].session();
        let place = |id| session.outbox.iter().position(|it| it.0 == id).unwrap();
        match packet {
            OutboundPacket::PubAck(id, Ok(())) | OutboundPacket::PubRec(id, Ok(())) => {
                let (_, serial, _) = session.outbox.remove(place(id));
                let Published { copies, qos, .. } = self.published[serial];
                assert!(
                    copies > 0,
                    "\nM1 is broken: message {serial} is acknowledged, but not stored"
                );
                if qos == Qos::ExactlyOnce {
                    session.outbox.push((id, serial, InboundPacket::PubRel(id)));
                    self.send(client, InboundPacket::PubRel(id));
                }
            }
            OutboundPacket::PubComp { id, .. } => drop(session.outbox.remove(place(id))),
            OutboundPacket::PubRel { id, .. } => {
                session.held.remove(&id);
                self.complete(client, id, InboundPacket::PubComp(id));
            }
            OutboundPacket::SubAck(id, _) | OutboundPacket::UnsubAck(id, _) => {
                let it = &mut session.interests[usize::from(id.get()) - FIRST_FILTER_ID];
                if matches!(it.unanswered.take(), Some(InboundPacket::Subscribe(..))) {
                    it.granted_at.get_or_insert(self.appended.len());
                }
            }
            other => panic!("M5 is broken: client {client} gets {other:?}"),
        }
    }

    pub(super) fn on_publish(
        &mut self,
        client: usize,
        id: Option<PacketId>,
        position: Position,
        qos: Qos,
    ) {
        match id {
            None => self.deliver(client, position, qos),
            Some(id) if qos == Qos::AtLeastOnce => {
                self.deliver(client, position, qos);
                self.complete(client, id, InboundPacket::PubAck(id));
            }
            Some(id) => {
                if self.clients[client].session().held.insert(id) {
                    self.deliver(client, position, qos);
                } else {
                    self.note("repeated QoS 2 publish", true);
                }
                self.send(
                    client,
                    InboundPacket::PubRec {
                        id,
                        is_accepted: true,
                    },
                );
            }
        }
    }

    fn complete(&mut self, client: usize, id: PacketId, packet: InboundPacket) {
        self.clients[client].link.as_mut().unwrap().open.remove(&id);
        self.send(client, packet);
    }

    /// Passes a message to the application.
    fn deliver(&mut self, client: usize, at: Position, qos: Qos) {
        let index = self
            .appended
            .iter()
            .rposition(|it| it.position == at)
            .unwrap();
        let is_requested = self.is_covered(client, index, |it| it.requested_at);
        assert!(is_requested, "\nM6 is broken: client {client} gets {at:?}");
        let is_owed = self.is_owed(client, index);
        let session = self.clients[client].session();
        let is_first = session.delivered.insert(at);
        assert!(
            is_first || qos < Qos::ExactlyOnce,
            "\nM3 is broken: client {client} gets {at:?} twice"
        );
        if is_first && is_owed {
            let last = session.last.insert(at.partition, (at.link, at.offset));
            assert!(
                last < Some((at.link, at.offset)),
                "\nM4 is broken: client {client} gets {at:?} after {last:?}"
            );
        }
    }

    pub(super) fn first_missing(&self, client: usize) -> Option<Position> {
        let delivered = &self.clients[client].session.as_ref()?.delivered;
        let mut all = self.appended.iter().map(|it| it.position).enumerate();
        let missing =
            all.find(|(index, at)| !delivered.contains(at) && self.is_owed(client, *index));
        missing.map(|(_, at)| at)
    }

    fn is_owed(&self, client: usize, index: usize) -> bool {
        self.published[self.appended[index].serial].qos > Qos::AtMostOnce
            && self.is_covered(client, index, |it| it.granted_at)
    }

    /// Returns true if a record matches a filter, and was appended after that filter's time `since`.
    fn is_covered(
        &self,
        client: usize,
        index: usize,
        since: fn(&Interest) -> Option<usize>,
    ) -> bool {
        let name = self.published[self.appended[index].serial].name;
        let interests = &self.clients[client].session.as_ref().unwrap().interests;
        interests.iter().zip(FILTERS).any(|(it, filter)| {
            since(it).is_some_and(|at| at <= index)
                && filter.parse::<Filter>().unwrap().matches(name)
        })
    }
}
