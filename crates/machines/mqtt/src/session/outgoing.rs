//! The in-flight publishes to the client: packet ids, flow control (section 4.9) and resends (section 4.4).
//!
//! With QoS 2, the packet id and position are saved before PUBLISH is sent, and the PUBREC is saved before PUBREL is
//! sent. So after a crash, the message is never resent under another id, or resent after its PUBREL.
//!
//! After an orderly handover of a session, its in-flight QoS 2 messages keep their ids. After a failure, the client may
//! have continued with a different copy of the session, so these messages are sent as new ones, and may arrive twice.
//!
//! An acknowledgement of the wrong type closes the connection, and leaves its message in flight. An acknowledgement for
//! an id that this connection has not used is not an error, because it may answer a packet of an earlier connection.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;

use model::Instant;
use sorted::SortedSet;

use super::held_ids::HeldIds;
use super::packet_ids::{PacketIdAllocator, SessionLocation};
use super::saving::{SaveScheduler, SaveUrgency};
use super::{LeaseId, OutboundPacket, OutboundPublish};
use crate::{
    Delivery, InFlightPublish, PacketId, PacketIdState, Position, PublishStage, Qos, Refusal,
    RefusalReason, SessionHeader, SharedMessage,
};

#[derive(Debug)]
pub(super) struct SendWindow {
    /// In the order of sending.
    slots: VecDeque<Slot>,
    /// The number of slots that this connection has yet to resend.
    unsent: usize,
    size: usize,
    ids: PacketIdAllocator,
    held: HeldIds,
    /// True once a PUBREL has been resent, or sent for an id with no open exchange. Its PUBCOMP may arrive after the id
    /// has been reused, so an unexpected PUBCOMP is then no protocol error.
    has_extra_releases: bool,
}

#[derive(Debug)]
struct Slot {
    id: PacketId,
    stage: PublishStage,
    /// The lease of a message from a shared subscription. Such a message is not saved with the session, because another
    /// member receives it after a disconnect.
    lease: Option<LeaseId>,
    is_sent: bool,
    /// True while a QoS 2 message holds its slot under a temporary id from the QoS 1 range. The client never sees that
    /// id.
    is_provisional: bool,
}

impl SendWindow {
    /// Resumes the stored exchanges, and repeats their PUBRELs.
    pub(super) fn new(
        stored: Vec<InFlightPublish>,
        state: PacketIdState,
        header: &SessionHeader,
        home: SessionLocation,
        size: u16,
        saver: &mut SaveScheduler,
    ) -> Self {
        let slots = stored
            .into_iter()
            .map(|InFlightPublish { id, stage }| Slot {
                id,
                is_sent: stage == PublishStage::Released,
                stage,
                lease: None,
                is_provisional: false,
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
            ids: PacketIdAllocator::new(is_lasting.then_some(home), state, header.connection),
            held: HeldIds::Known,
        };

        if header.is_resumed && !home.knows_held_ids(state) {
            window.held = HeldIds::Unknown;
            window.has_extra_releases = true;
            window.give_up_ids(|id| !home.keeps_id(state, id), saver);
        }
        window
    }

    /// Shrinks the window to the number of packet ids that are available for this QoS.
    pub(super) fn prepare_for(&mut self, qos: Qos) {
        if qos == Qos::ExactlyOnce {
            self.size = self.size.min(self.ids.exact_count());
        }
    }

    pub(super) fn room(&self) -> usize {
        match self.held {
            HeldIds::Releasing(_) => 0,
            _ => self.size.saturating_sub(self.slots.len() - self.unsent),
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        match &self.held {
            HeldIds::Releasing(release) => Some(release.deadline),
            _ => None,
        }
    }

    pub(super) fn on_tick(&mut self, saver: &mut SaveScheduler) {
        let waiting = self.held.on_tick(saver.now());
        self.transmit_all(waiting, saver);
    }

    pub(super) const fn has_unsent(&self) -> bool {
        self.unsent > 0
    }

    /// Sends a message. For a QoS 0 message of a shared subscription, returns its lease, which can be acknowledged at
    /// once because no PUBACK will follow.
    pub(super) fn send(
        &mut self,
        delivery: Delivery,
        lease: Option<LeaseId>,
        saver: &mut SaveScheduler,
    ) -> Option<LeaseId> {
        let qos = delivery.grant.qos;
        let id = (qos > Qos::AtMostOnce).then(|| self.next_common());
        if let Some(id) = id {
            let stage = PublishStage::Published(delivery.entry.position, delivery.grant.clone());
            self.slots.push_back(Slot {
                id,
                stage,
                lease,
                is_sent: true,
                is_provisional: qos == Qos::ExactlyOnce,
            });
        }
        let publish = OutboundPublish {
            delivery,
            id,
            is_duplicate: false,
        };
        self.transmit(publish, saver);
        if id.is_some() && lease.is_none() {
            saver.note(SaveUrgency::Soon);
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
        saver: &mut SaveScheduler,
    ) {
        for (id, entry) in entries {
            // The client may have acknowledged the message while the host was reading it again.
            let slot = self.slots.iter().find(|it| it.id == id && !it.is_sent);
            let has_id = slot.is_some_and(|it| !it.is_provisional);
            let Some(PublishStage::Published(_, grant)) = slot.map(|it| it.stage.clone()) else {
                continue;
            };
            match entry {
                Some(entry) => self.send_again(id, Delivery { entry, grant }, saver),
                // The message no longer exists, but the client may hold its id. Continue as after a PUBREC, because
                // only a PUBREL frees the id.
                None if grant.qos == Qos::ExactlyOnce && has_id => {
                    self.on_receipt(id, true, saver);
                }
                None => drop(self.discard(id, saver)),
            }
        }
    }

    pub(super) fn on_ack(&mut self, id: PacketId, saver: &mut SaveScheduler) -> Option<LeaseId> {
        let is_expected = |it: &PublishStage| has_qos(it, Qos::AtLeastOnce);
        self.refuse_unless(is_expected, "PUBACK", id, saver);
        self.remove(id, saver, is_expected)
    }

    pub(super) fn on_receipt(
        &mut self,
        id: PacketId,
        is_accepted: bool,
        saver: &mut SaveScheduler,
    ) {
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
            .find(|it| it.id == id && !it.is_provisional && awaits_receipt(&it.stage))
        {
            Some(slot) => {
                self.unsent -= usize::from(!slot.is_sent);
                self.has_extra_releases |= !slot.is_sent || slot.stage == PublishStage::Released;
                slot.stage = PublishStage::Released;
                slot.is_sent = true;
                saver.send_after_save(release(id));
                self.held.on_receipt(id);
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

    pub(super) fn on_completion(&mut self, id: PacketId, saver: &mut SaveScheduler) {
        let is_expected = |it: &PublishStage| *it == PublishStage::Released;
        if !self.has_extra_releases {
            self.refuse_unless(is_expected, "PUBCOMP", id, saver);
        }
        self.remove(id, saver, is_expected);
        if let Some(waiting) = self.held.on_completion(id) {
            saver.note(SaveUrgency::Soon);
            self.transmit_all(waiting, saver);
        }
    }

    pub(super) fn discard(&mut self, id: PacketId, saver: &mut SaveScheduler) -> Option<LeaseId> {
        self.remove(id, saver, |_| true)
    }

    pub(super) fn snapshot(&self) -> (Vec<InFlightPublish>, PacketIdState) {
        let own = self.slots.iter().filter(|it| it.lease.is_none());
        let stored = own.map(|it| InFlightPublish {
            id: it.id,
            stage: it.stage.clone(),
        });
        let state = match self.held {
            HeldIds::Known if self.slots.iter().all(|it| !it.is_provisional) => self.ids.known(),
            HeldIds::InDoubt(_) => PacketIdState::Unknown,
            _ => PacketIdState::Inherited,
        };
        (stored.collect(), state)
    }

    fn send_again(&mut self, id: PacketId, delivery: Delivery, saver: &mut SaveScheduler) {
        let Some(slot) = self.slots.iter_mut().find(|it| it.id == id) else {
            return;
        };
        slot.is_sent = true;
        self.unsent -= 1;
        let publish = OutboundPublish {
            delivery,
            id: Some(id),
            is_duplicate: !slot.is_provisional,
        };
        self.transmit(publish, saver);
    }

    /// Sends a publish, unless it must wait for the client's packet ids to be released. A new QoS 2 publish gets its
    /// final id here.
    fn transmit(&mut self, mut publish: OutboundPublish, saver: &mut SaveScheduler) {
        let needs_id = publish.delivery.grant.qos == Qos::ExactlyOnce && !publish.is_duplicate;
        if needs_id && matches!(self.held, HeldIds::Unknown) {
            let free =
                SortedSet::from_iter(self.ids.exact().filter(|it| is_free(&self.slots, *it)));
            free.iter().for_each(|id| saver.send(release(*id)));
            self.held = HeldIds::releasing(saver.now(), free);
        }
        if let HeldIds::Releasing(release) = &mut self.held {
            return release.waiting.push(publish);
        }
        if !needs_id {
            return saver.send(OutboundPacket::Publish(publish));
        }
        let id = self.ids.next_exact(|it| is_free(&self.slots, it));
        if let Some(slot) = self.slots.iter_mut().rfind(|it| Some(it.id) == publish.id) {
            slot.id = id;
            slot.is_provisional = false;
        }
        publish.id = Some(id);
        saver.send_after_save(OutboundPacket::Publish(publish));
    }

    /// Sends the publishes that have waited, apart from resends that the client has acknowledged meanwhile.
    fn transmit_all(&mut self, waiting: Vec<OutboundPublish>, saver: &mut SaveScheduler) {
        for publish in waiting {
            let is_open =
                |it: &Slot| Some(it.id) == publish.id && it.stage != PublishStage::Released;
            if publish.id.is_none() || self.slots.iter().any(is_open) {
                self.transmit(publish, saver);
            }
        }
    }

    /// Sends a PUBREL for each stored QoS 2 message whose id `is_doubtful`. Those messages are then sent as new ones,
    /// with new ids.
    fn give_up_ids(&mut self, is_doubtful: impl Fn(PacketId) -> bool, saver: &mut SaveScheduler) {
        let open = (self.slots.iter()).filter(|it| has_qos(&it.stage, Qos::ExactlyOnce));
        for old in Vec::from_iter(open.map(|it| it.id).filter(|id| is_doubtful(*id))) {
            self.prepare_for(Qos::ExactlyOnce);
            saver.send(release(old));
            let new = self.next_common();
            if let Some(slot) = self.slots.iter_mut().find(|it| it.id == old) {
                slot.id = new;
                slot.is_provisional = true;
            }
        }
    }

    /// Checks an acknowledgement's type. If the sent publish with this id expects another type of packet, closes the
    /// connection and returns true.
    fn refuse_unless(
        &self,
        is_expected: fn(&PublishStage) -> bool,
        received: &str,
        id: PacketId,
        saver: &mut SaveScheduler,
    ) -> bool {
        let slot = self.slots.iter().find(|it| it.id == id && it.is_sent);
        let Some(slot) = slot.filter(|it| !it.is_provisional && !is_expected(&it.stage)) else {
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
        saver: &mut SaveScheduler,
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
            saver.note(SaveUrgency::Soon);
        }
        slot.lease
    }

    fn next_common(&mut self) -> PacketId {
        self.ids.next_common(|id| is_free(&self.slots, id))
    }
}

fn is_free(slots: &VecDeque<Slot>, id: PacketId) -> bool {
    slots.iter().all(|it| it.id != id)
}

fn has_qos(stage: &PublishStage, qos: Qos) -> bool {
    matches!(stage, PublishStage::Published(_, grant) if grant.qos == qos)
}

const fn release(id: PacketId) -> OutboundPacket {
    OutboundPacket::PubRel { id, is_known: true }
}
