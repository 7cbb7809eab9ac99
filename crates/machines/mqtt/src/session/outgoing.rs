//! The publishes towards the client that are not complete: packet ids, flow control (section 4.9) and resends (section 4.4).
//!
//! With QoS 2, the packet id and position are saved before PUBLISH, and the receipt before PUBREL. So no crash sends the message
//! under another id, or after its release.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::saving::{Saver, Urgency};
use super::{LeaseId, OutboundPacket, OutboundPublish};
use crate::{Delivery, InFlightPublish, PacketId, Position, PublishStage, Qos, SharedMessage};

#[derive(Debug)]
pub(super) struct Window {
    /// In the order of sending.
    slots: VecDeque<Slot>,
    /// The number of slots that this connection has yet to resend.
    unsent: usize,
    size: usize,
    last_id: u16,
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
        size: u16,
        saver: &mut Saver,
    ) -> Self {
        let slots =
            VecDeque::from_iter(
                stored
                    .into_iter()
                    .map(|InFlightPublish { id, stage }| Slot {
                        id,
                        is_sent: stage == PublishStage::Released,
                        stage,
                        lease: None,
                    }),
            );
        for slot in slots.iter().filter(|it| it.is_sent) {
            saver.send(release(slot.id));
        }
        Self {
            unsent: slots.iter().filter(|it| !it.is_sent).count(),
            slots,
            size: size.into(),
            last_id,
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
        let id = (qos > Qos::AtMostOnce).then(|| self.next_id());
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
            let Some(slot) = self.slots.iter_mut().find(|it| it.id == id && !it.is_sent) else {
                continue;
            };
            let PublishStage::Published(_, grant) = slot.stage.clone() else {
                continue;
            };
            match entry {
                Some(entry) => {
                    (slot.is_sent, self.unsent) = (true, self.unsent - 1);
                    let delivery = Delivery { entry, grant };
                    saver.send(OutboundPacket::Publish(OutboundPublish {
                        delivery,
                        id: Some(id),
                        is_duplicate: true,
                    }));
                }
                // The client may hold the id, and only a PUBREL frees it.
                None if grant.qos == Qos::ExactlyOnce => self.on_receipt(id, true, saver),
                None => drop(self.discard(id, saver)),
            }
        }
    }

    pub(super) fn on_ack(&mut self, id: PacketId, saver: &mut Saver) -> Option<LeaseId> {
        self.remove(id, saver, |it| has_qos(it, Qos::AtLeastOnce))
    }

    pub(super) fn on_receipt(&mut self, id: PacketId, is_accepted: bool, saver: &mut Saver) {
        if !is_accepted {
            self.remove(id, saver, |it| has_qos(it, Qos::ExactlyOnce));
            return;
        }
        let awaits_receipt =
            |it: &PublishStage| *it == PublishStage::Released || has_qos(it, Qos::ExactlyOnce);
        match self
            .slots
            .iter_mut()
            .find(|it| it.id == id && awaits_receipt(&it.stage))
        {
            Some(slot) => {
                self.unsent -= usize::from(!slot.is_sent);
                (slot.stage, slot.is_sent) = (PublishStage::Released, true);
                saver.send_after_save(release(id));
            }
            None => saver.send(OutboundPacket::PubRel {
                id,
                is_known: false,
            }),
        }
    }

    pub(super) fn on_completion(&mut self, id: PacketId, saver: &mut Saver) {
        self.remove(id, saver, |it| *it == PublishStage::Released);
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
        (stored.collect(), self.last_id)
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

    fn next_id(&mut self) -> PacketId {
        loop {
            self.last_id = self.last_id.wrapping_add(1);
            if let Some(id) =
                PacketId::new(self.last_id).filter(|id| self.slots.iter().all(|it| it.id != *id))
            {
                return id;
            }
        }
    }
}

fn has_qos(stage: &PublishStage, qos: Qos) -> bool {
    matches!(stage, PublishStage::Published(_, grant) if grant.qos == qos)
}

const fn release(id: PacketId) -> OutboundPacket {
    OutboundPacket::PubRel { id, is_known: true }
}
