//! The connection limits. MQTT connections need far less memory than the others, and have a limit of their own. Both
//! kinds share the file descriptors.

use std::sync::Arc;

use model::limits::HTTP_CONNECTIONS_RESERVED;
use parking_lot::Mutex;
use quota::Budget;
use tokio::sync::watch;

use crate::Limits;

/// The number of MQTT slots that a connection with TLS counts as, because of the buffers and keys of its TLS session.
const MQTT_TLS_WEIGHT: usize = 3;

#[derive(Debug)]
pub(crate) struct ConnectionSlots {
    ordinary_max: usize,
    mqtt_max: usize,
    sockets_max: usize,
    taken: watch::Sender<Counts>,
}

/// One connection's place within the limits. Dropping it frees the place.
#[derive(Debug)]
pub(crate) struct ConnectionSlot {
    slots: Arc<ConnectionSlots>,
    kind: Mutex<SlotKind>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SlotKind {
    Ordinary,
    Mqtt,
    MqttWithTls,
    /// An extra slot for a connection that exceeds the limits. It lets a service refuse the connection, or respond to
    /// its health check.
    Reserve,
}

#[derive(Debug, Clone, Copy, Default)]
struct Counts {
    ordinary: usize,
    mqtt: usize,
    mqtt_with_tls: usize,
    reserve: usize,
}

impl ConnectionSlots {
    pub(crate) fn new(limits: &Limits) -> Arc<Self> {
        Arc::new(Self {
            ordinary_max: limits.connections_max,
            mqtt_max: limits.mqtt_connections_max,
            sockets_max: limits.sockets_max,
            taken: watch::Sender::default(),
        })
    }

    pub(crate) fn take(self: &Arc<Self>, kind: SlotKind) -> Option<ConnectionSlot> {
        self.exchange(None, kind).then(|| ConnectionSlot {
            slots: Arc::clone(self),
            kind: Mutex::new(kind),
        })
    }

    /// Returns the number of connections, excluding those in reserve slots.
    pub(crate) fn connections(&self) -> usize {
        self.taken.borrow().connections()
    }

    /// Returns the usage and the limit of MQTT connections if `is_mqtt` is true, and of all other connections if not.
    pub(crate) fn budget(&self, is_mqtt: bool) -> Budget {
        let taken = *self.taken.borrow();
        let (max, used) = if is_mqtt {
            (
                self.mqtt_max,
                taken.mqtt + MQTT_TLS_WEIGHT * taken.mqtt_with_tls,
            )
        } else {
            (self.ordinary_max, taken.ordinary)
        };
        let sockets = self.sockets_max.saturating_sub(taken.connections());
        let capacity = max.min(used + sockets);
        Budget::new(capacity, used)
    }

    pub(crate) async fn until_ordinary_is_free(&self) {
        self.until(|it| it.ordinary < self.ordinary_max).await;
    }

    pub(crate) async fn until_no_connections(&self) {
        self.until(|it| it.connections() == 0).await;
    }

    async fn until(&self, holds: impl FnMut(&Counts) -> bool) {
        // The wait cannot fail, because the channel's sender lives as long as `self`.
        let _ = self.taken.subscribe().wait_for(holds).await;
    }

    /// Takes a slot of kind `new` and frees the `old` one. If that would exceed a limit, changes nothing and returns
    /// false.
    fn exchange(&self, old: Option<SlotKind>, new: SlotKind) -> bool {
        self.taken.send_if_modified(|taken| {
            let mut next = *taken;
            if let Some(old) = old {
                *next.of(old) -= 1;
            }
            *next.of(new) += 1;
            let fits = self.allows(&next);
            if fits {
                *taken = next;
            }
            fits
        })
    }

    fn allows(&self, counts: &Counts) -> bool {
        counts.ordinary <= self.ordinary_max
            && counts.mqtt + MQTT_TLS_WEIGHT * counts.mqtt_with_tls <= self.mqtt_max
            && counts.connections() <= self.sockets_max
            && counts.reserve <= HTTP_CONNECTIONS_RESERVED
    }
}

impl ConnectionSlot {
    /// Exchanges the slot for one of this kind. Returns false, and keeps the old one, if none is free.
    pub(crate) fn change_to(&self, new: SlotKind) -> bool {
        let mut kind = self.kind.lock();
        if *kind != new && self.slots.exchange(Some(*kind), new) {
            *kind = new;
        }
        *kind == new
    }

    /// Exchanges an MQTT slot for one that also accounts for the memory of a TLS session, or else for a reserve slot.
    /// Returns false if neither is free. Other kinds of slot are left unchanged.
    pub(crate) fn cover_tls(&self) -> bool {
        let is_too_small = *self.kind.lock() == SlotKind::Mqtt;
        !is_too_small || self.change_to(SlotKind::MqttWithTls) || self.change_to(SlotKind::Reserve)
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let kind = *self.kind.get_mut();
        self.slots.taken.send_modify(|taken| *taken.of(kind) -= 1);
    }
}

impl Counts {
    const fn of(&mut self, kind: SlotKind) -> &mut usize {
        match kind {
            SlotKind::Ordinary => &mut self.ordinary,
            SlotKind::Mqtt => &mut self.mqtt,
            SlotKind::MqttWithTls => &mut self.mqtt_with_tls,
            SlotKind::Reserve => &mut self.reserve,
        }
    }

    const fn connections(&self) -> usize {
        self.ordinary + self.mqtt + self.mqtt_with_tls
    }
}

#[cfg(test)]
mod tests {
    use super::SlotKind::{Mqtt, MqttWithTls, Ordinary, Reserve};
    use super::*;

    fn slots() -> Arc<ConnectionSlots> {
        ConnectionSlots::new(&Limits {
            connections_max: 2,
            mqtt_connections_max: 4,
            sockets_max: 5,
            ..Limits::default()
        })
    }

    #[test]
    fn each_kind_has_its_limit_and_all_share_the_sockets() {
        let rows: [(&[SlotKind], _, _); 7] = [
            (&[Ordinary, Ordinary], Ordinary, false),
            (&[Ordinary, Ordinary], Mqtt, true),
            (&[Mqtt], MqttWithTls, true),
            (&[Mqtt, Mqtt], MqttWithTls, false),
            (&[Mqtt, MqttWithTls], Mqtt, false),
            (&[Mqtt, Mqtt, Mqtt, Mqtt, Ordinary], Ordinary, false),
            (&[Mqtt, Mqtt, Mqtt, Mqtt, Ordinary], Reserve, true),
        ];
        for (taken, next, fits) in rows {
            let slots = slots();
            let held = Vec::from_iter(taken.iter().map(|it| slots.take(*it).unwrap()));
            assert_eq!(slots.take(next).is_some(), fits, "{taken:?} {next:?}");
            drop(held);
            assert_eq!(slots.connections(), 0);
        }
    }

    #[test]
    fn a_failed_change_keeps_the_old_slot() {
        let slots = slots();
        let [first, second] = [Ordinary; 2].map(|it| slots.take(it).unwrap());
        assert!(first.change_to(MqttWithTls));
        assert!(!second.change_to(MqttWithTls));
        let third = slots.take(Ordinary);
        assert!(third.is_some() && slots.take(Ordinary).is_none());
        assert_eq!(slots.connections(), 3);
    }
}
