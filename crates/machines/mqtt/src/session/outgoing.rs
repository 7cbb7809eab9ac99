//! The publishes towards the client that are not complete: packet ids, flow control (section 4.9) and resends (section 4.4).
//!
//! With QoS 2, the packet id and position are saved before PUBLISH, and the receipt before PUBREL. So no crash sends the message
//! under another id, or after its release.
//!
//! A session from another coordinator releases all ids before it uses one. If it was handed over, its open QoS 2 messages keep
//! their ids. Otherwise its client may have continued with a different copy, so they are sent as new ones, and may arrive twice.
//!
//! An acknowledgement of the wrong type ends the connection, and leaves its message open. One for an id that this connection
//! has not used is no error, because it may answer a packet of an earlier connection.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::packet_ids::{Home, PacketIds};
use super::saving::{Saver, Urgency};
use super::{LeaseId, OutboundPacket, OutboundPublish};
use crate::{
    Delivery, InFlightPublish, PacketId, Position, PublishStage, Qos, Refusal, RefusalReason,
    SessionHeader, SessionProgress, SharedMessage,
};

#[derive(Debug)]
pub(super) struct Window {
    /// In the order of sending.
    slots: VecDeque<Slot>,
    /// The number of slots that this connection has yet to resend.
    unsent: usize,
    size: usize,
    ids: PacketIds,
    held: HeldIds,
    /// False if the client may hold the id of a stored QoS 2 message for another message.
    knows_open_ids: bool,
    /// True once a PUBREL was repeated, or sent without an exchange. Its PUBCOMP may arrive after the id is used again.
    has_extra_releases: bool,
}

/// The session's knowledge of the QoS 2 ids that its client holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum HeldIds {
    Known,
    Unknown,
    /// All ids are released, and the next PUBREC confirms that. Some clients send no PUBCOMP for an id that they do not hold.
    Releasing,
}

#[derive(Debug)]
struct Slot {
    id: PacketId,
    stage: PublishStage,
    /// Set for a shared message. It is not saved: another member gets it after a disconnect.
    lease: Option<LeaseId>,
    is_sent: bool,
}

impl Window {
    /// Resumes the stored exchanges, and repeats their PUBRELs.
    pub(super) fn new(
        stored: Vec<InFlightPublish>,
        last_id: u16,
        (header, home): (&SessionHeader, Home),
        size: u16,
        saver: &mut Saver,
    ) -> Self {
        let slots = stored
            .into_iter()
            .map(|InFlightPublish { id, stage }| Slot {
                id,
                is_sent: stage == PublishStage::Released,
                stage,
                lease: None,
            });
        let slots = VecDeque::from_iter(slots);
        for slot in slots.iter().filter(|it| it.is_sent) {
            saver.send(release(slot.id));
        }
        let is_lasting = header.is_resumed || header.expiry.is_persistent();
        let mut window = Self {
            unsent: slots.iter().filter(|it| !it.is_sent).count(),
            has_extra_releases: slots.iter().any(|it| it.is_sent),
            slots,
            size: size.into(),
            ids: PacketIds::new(is_lasting.then_some(home), last_id, header.connection),
            held: HeldIds::Known,
            knows_open_ids: !header.is_resumed || home.knows_open_ids(last_id),
        };
        if header.is_resumed && !home.knows_held_ids(last_id) {
            window.held = HeldIds::Unknown;
            window.has_extra_releases = true;
        }
        if !window.knows_open_ids {
            window.give_up_ids(saver);
        }
        window
    }

    /// Narrows the window to the ids that messages with this QoS can have.
    pub(super) fn prepare_for(&mut self, qos: Qos) {
        if qos == Qos::ExactlyOnce {
            self.size = self.size.min(self.ids.exact_count());
        }
    }

    pub(super) fn room(&self) -> usize {
        self.size.saturating_sub(self.slots.len() - self.unsent)
    }

    pub(super) const fn has_unsent(&self) -> bool {
        self.unsent > 0
    }

    /// Sends a message. Returns its lease if it needs no acknowledgement.
    pub(super) fn send(
        &mut self,
        delivery: Delivery,
        lease: Option<LeaseId>,
        saver: &mut Saver,
    ) -> Option<LeaseId> {
        let qos = delivery.grant.qos;
        let id = (qos > Qos::AtMostOnce).then(|| self.next_id(qos, saver));
        if let Some(id) = id {
            let stage = PublishStage::Published(delivery.entry.position, delivery.grant.clone());
            self.slots.push_back(Slot {
                id,
                stage,
                lease,
                is_sent: true,
            });
        }
        let packet = OutboundPacket::Publish(OutboundPublish {
            delivery,
            id,
            is_duplicate: false,
        });
        if qos == Qos::ExactlyOnce {
            saver.send_after_save(packet);
        } else {
            saver.send(packet);
        }
        if id.is_some() && lease.is_none() {
            saver.note(Urgency::Soon);
        }
        lease.filter(|_| id.is_none())
    }

    pub(super) fn unsent(&self, max: usize) -> Vec<(PacketId, Position)> {
        let unsent = self.slots.iter().filter_map(|slot| match slot.stage {
            PublishStage::Published(position, _) if !slot.is_sent => Some((slot.id, position)),
            _ => None,
        });
        unsent.take(max).collect()
    }

    pub(super) fn resend(
        &mut self,
        entries: Vec<(PacketId, Option<Arc<SharedMessage>>)>,
        saver: &mut Saver,
    ) {
        for (id, entry) in entries {
            // The client may have acknowledged the message while it was read.
            let slot = self.slots.iter().find(|it| it.id == id && !it.is_sent);
            let Some(PublishStage::Published(_, grant)) = slot.map(|it| it.stage.clone()) else {
                continue;
            };
            match entry {
                Some(entry) => self.send_again(id, Delivery { entry, grant }, saver),
                // The client may hold the id, and only a PUBREL frees it.
                None if grant.qos == Qos::ExactlyOnce && self.knows_open_ids => {
                    self.on_receipt(id, true, saver);
                }
                None => drop(self.discard(id, saver)),
            }
        }
    }

    pub(super) fn on_ack(&mut self, id: PacketId, saver: &mut Saver) -> Option<LeaseId> {
        let is_expected = |it: &PublishStage| has_qos(it, Qos::AtLeastOnce);
        self.refuse_unless(is_expected, "PUBACK", id, saver);
        self.remove(id, saver, is_expected)
    }

    pub(super) fn on_receipt(&mut self, id: PacketId, is_accepted: bool, saver: &mut Saver) {
        let awaits_receipt =
            |it: &PublishStage| *it == PublishStage::Released || has_qos(it, Qos::ExactlyOnce);
        if self.refuse_unless(awaits_receipt, "PUBREC", id, saver) {
            return;
        }
        if !is_accepted {
            self.remove(id, saver, |it| has_qos(it, Qos::ExactlyOnce));
            return;
        }
        match self
            .slots
            .iter_mut()
            .find(|it| it.id == id && awaits_receipt(&it.stage))
        {
            Some(slot) => {
                self.unsent -= usize::from(!slot.is_sent);
                self.has_extra_releases |= !slot.is_sent || slot.stage == PublishStage::Released;
                (slot.stage, slot.is_sent) = (PublishStage::Released, true);
                saver.send_after_save(release(id));
                if self.held == HeldIds::Releasing
                    && self.ids.is_exact(id)
                    && !self.slots.iter().any(Slot::awaits_exact_resend)
                {
                    self.held = HeldIds::Known;
                    self.knows_open_ids = true;
                }
            }
            None => {
                self.has_extra_releases = true;
                saver.send(OutboundPacket::PubRel {
                    id,
                    is_known: false,
                });
            }
        }
    }

    pub(super) fn on_completion(&mut self, id: PacketId, saver: &mut Saver) {
        let is_expected = |it: &PublishStage| *it == PublishStage::Released;
        if !self.has_extra_releases {
            self.refuse_unless(is_expected, "PUBCOMP", id, saver);
        }
        self.remove(id, saver, is_expected);
    }

    pub(super) fn discard(&mut self, id: PacketId, saver: &mut Saver) -> Option<LeaseId> {
        self.remove(id, saver, |_| true)
    }

    pub(super) fn snapshot(&self) -> (Vec<InFlightPublish>, u16) {
        let own = self.slots.iter().filter(|it| it.lease.is_none());
        let stored = own.map(|it| InFlightPublish {
            id: it.id,
            stage: it.stage.clone(),
        });
        let last_id = match self.held {
            HeldIds::Known => self.ids.last(),
            _ if self.knows_open_ids => SessionProgress::INHERITED_PACKET_ID,
            _ => SessionProgress::UNKNOWN_PACKET_ID,
        };
        (stored.collect(), last_id)
    }

    fn send_again(&mut self, stored_id: PacketId, delivery: Delivery, saver: &mut Saver) {
        let qos = delivery.grant.qos;
        let is_duplicate = qos < Qos::ExactlyOnce || self.knows_open_ids;
        let id = match is_duplicate {
            true => stored_id,
            false => self.next_id(qos, saver),
        };
        if let Some(slot) = self.slots.iter_mut().find(|it| it.id == stored_id) {
            (slot.id, slot.is_sent) = (id, true);
            self.unsent -= 1;
        }
        let packet = OutboundPacket::Publish(OutboundPublish {
            delivery,
            id: Some(id),
            is_duplicate,
        });
        match is_duplicate {
            true => saver.send(packet),
            false => saver.send_after_save(packet),
        }
    }

    /// Releases the ids of the open QoS 2 messages. These keep their places under provisional ids until they are sent again.
    fn give_up_ids(&mut self, saver: &mut Saver) {
        let open = self.slots.iter().filter(|it| it.awaits_exact_resend());
        for old in Vec::from_iter(open.map(|it| it.id)) {
            self.prepare_for(Qos::ExactlyOnce);
            saver.send(release(old));
            let new = self.next_id(Qos::AtLeastOnce, saver);
            if let Some(slot) = self.slots.iter_mut().find(|it| it.id == old) {
                slot.id = new;
            }
        }
    }

    /// Ends the connection, and returns true, if it has sent a publish with this id that awaits another type of packet.
    fn refuse_unless(
        &self,
        is_expected: fn(&PublishStage) -> bool,
        received: &str,
        id: PacketId,
        saver: &mut Saver,
    ) -> bool {
        let slot = self.slots.iter().find(|it| it.id == id && it.is_sent);
        let Some(slot) = slot.filter(|it| !is_expected(&it.stage)) else {
            return false;
        };
        let awaited = match &slot.stage {
            PublishStage::Released => "PUBCOMP",
            stage if has_qos(stage, Qos::ExactlyOnce) => "PUBREC",
            PublishStage::Published(..) => "PUBACK",
        };
        saver.send(OutboundPacket::Disconnect(Refusal::new(
            RefusalReason::ProtocolError,
            format_args!("the client sent {received} for packet id {id}, which awaits {awaited}"),
        )));
        true
    }

    fn remove(
        &mut self,
        id: PacketId,
        saver: &mut Saver,
        is_expected: fn(&PublishStage) -> bool,
    ) -> Option<LeaseId> {
        let index = self
            .slots
            .iter()
            .position(|it| it.id == id && is_expected(&it.stage))?;
        let slot = self.slots.remove(index)?;
        self.unsent -= usize::from(!slot.is_sent);
        if self.slots.is_empty() {
            self.slots = VecDeque::new();
        }
        if slot.lease.is_none() {
            saver.note(Urgency::Soon);
        }
        slot.lease
    }

    fn next_id(&mut self, qos: Qos, saver: &mut Saver) -> PacketId {
        let is_free = |id| self.slots.iter().all(|it| it.id != id);
        if qos < Qos::ExactlyOnce {
            return self.ids.next_common(is_free);
        }
        if self.held == HeldIds::Unknown {
            self.held = HeldIds::Releasing;
            for id in self.ids.exact().filter(|it| is_free(*it)) {
                saver.send(release(id));
            }
        }
        self.ids.next_exact(is_free)
    }
}

impl Slot {
    /// Returns true for a QoS 2 message that waits to be sent again.
    fn awaits_exact_resend(&self) -> bool {
        !self.is_sent && has_qos(&self.stage, Qos::ExactlyOnce)
    }
}

fn has_qos(stage: &PublishStage, qos: Qos) -> bool {
    matches!(stage, PublishStage::Published(_, grant) if grant.qos == qos)
}

const fn release(id: PacketId) -> OutboundPacket {
    OutboundPacket::PubRel { id, is_known: true }
}
