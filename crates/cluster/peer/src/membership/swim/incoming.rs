//! Handles incoming messages and updates of the member list.

use foca::{Header, Member, Message, State};
use model::Instant;

use super::timers::TimerKind;
use super::{ListedNode, ResolvedMember, Swim};
use crate::datagram::MESSAGE_BYTES_MAX;
use crate::membership::MemberId;
use crate::membership::codec::{self, DecodedMessage};

impl Swim {
    pub(super) fn on_message(&mut self, now: Instant, bytes: &[u8]) {
        match codec::read(bytes) {
            Err(_) => self.counters.malformed += 1,
            Ok(DecodedMessage::Superseded { you, by }) => self.on_superseded(now, &you, by),
            Ok(DecodedMessage::Protocol(header, claims)) => {
                self.on_protocol(now, bytes.len(), header, claims);
            }
        }
    }

    fn on_protocol(
        &mut self,
        now: Instant,
        length: usize,
        mut header: Header<MemberId>,
        claims: Vec<Member<MemberId>>,
    ) {
        let from = header.src;
        if from.node == self.me.node {
            return self.on_own_node_id(now, &from);
        }
        if !self.member_list.contains_key(&from.node) {
            self.counters.unlisted += 1;
            return;
        }
        if !self.is_registered(&from) {
            return;
        }
        if let Some(by) = self.successor(&from) {
            self.counters.superseded += 1;
            self.transmit(&from, codec::write_superseded(&from, &by));
            return;
        }

        self.hear(now, &header);
        if self.health.must_rejoin() {
            self.rejoin(now, from);
        } else {
            self.gossip_withheld_suspicions(now);
        }
        if !self.readdress(&mut header) {
            return;
        }

        let is_known = self.is_active(&from);
        self.answer_limit = (!is_known).then_some((from.node, length));
        let claims = self.filter_claims(now, Some(&from), claims);
        let mut touched: Vec<_> = claims.iter().map(|claim| claim.id().node).collect();
        touched.push(from.node);

        let mut message = codec::write(&header, &claims);
        if message.len() > MESSAGE_BYTES_MAX {
            // Earlier releases may send longer messages than foca accepts, so apply the claims separately.
            message = codec::write(&header, &[]);
            self.drive(now, |engine, effects| {
                engine.apply_many(claims.into_iter(), true, effects)
            });
        }
        self.drive(now, |engine, effects| engine.handle_data(&message, effects));
        self.answer_limit = None;

        self.refresh(now, &touched);
        self.remind(now, &from);
    }

    /// Notifies the sender of a message that it is still suspected. It has not refuted the suspicion, so it has
    /// probably missed the earlier notices.
    fn remind(&mut self, now: Instant, heard: &MemberId) {
        let row = self.rows.get(&heard.node).filter(|row| row.id == *heard);
        if let Some(counter) = row
            .filter(|row| row.state == State::Suspect)
            .map(|row| row.counter)
            && self.may_gossip(now, heard.node)
        {
            self.notify_suspect(*heard, counter);
        }
    }

    /// If a message is addressed to an identity that this process had before it rejoined, readdresses it to the current
    /// identity.
    ///
    /// This lets members that rejoin at the same time find each other. Returns `false` if the message says that the old
    /// identity is down; the caller must then ignore it.
    fn readdress(&self, header: &mut Header<MemberId>) -> bool {
        let is_earlier_name = header.dst != self.me
            && header.dst.node == self.me.node
            && header.dst.process() == self.me.process();
        if is_earlier_name {
            header.dst = self.me;
        }
        !(is_earlier_name && header.message == Message::TurnUndead)
    }

    /// Records that a message has arrived. If the message acks the pending probe, also records the round-trip time.
    fn hear(&mut self, now: Instant, header: &Header<MemberId>) {
        let from = header.src;
        self.record_transport(header);
        let took = match &header.message {
            Message::Ack(number) => {
                self.measure_latency(now, from, *number);
                self.health.answered(now, &from, *number)
            }
            Message::ForwardedAck {
                origin,
                probe_number,
            } => self.health.answered(now, origin, *probe_number),
            _ => None,
        };
        self.health.heard(now);
        let Some(took) = took else { return };
        self.shorten_probe(now, took);
        if let (Some(row), Message::Ack(_)) = (self.rows.get_mut(&from.node), &header.message) {
            row.round_trip = Some(took);
        }
    }

    pub(super) fn on_member_list(&mut self, now: Instant, member_list: Vec<ResolvedMember>) {
        let before = std::mem::take(&mut self.member_list);
        let mut awaited = Vec::new();
        for listed in member_list
            .iter()
            .filter(|listed| listed.id != self.me.node)
        {
            let previous = before.get(&listed.id);
            self.changed |= previous.is_none();
            let is_awaited = previous.is_some_and(|it| it.is_awaited);
            let has_come = previous.is_some_and(|it| it.process != listed.process);
            if let Some(address) = listed.address.filter(|_| is_awaited && has_come) {
                awaited.push(MemberId::unknown(listed.id, address));
            }

            self.member_list.insert(
                listed.id,
                ListedNode {
                    address: listed.address,
                    process: listed.process,
                    is_awaited: is_awaited && !has_come,
                    listed_at: previous.map_or(now, |it| it.listed_at),
                    transport: previous.map(|it| it.transport).unwrap_or_default(),
                    latency: previous.map(|it| it.latency).unwrap_or_default(),
                },
            );
        }

        for gone in before.keys() {
            if !self.member_list.contains_key(gone) {
                self.forget(now, *gone);
            }
        }
        let config = self.profile.config(self.member_list.len() + 1);
        self.drive(now, |engine, _| engine.set_config(config));

        // Contact the processes whose messages were ignored before the catalog registered them.
        for member in awaited {
            self.announce(now, member);
        }

        if self.engine.num_members() == 0 {
            self.timers.remove(&TimerKind::Seek);
            self.timers.add(now, TimerKind::Seek);
        }
    }
}
