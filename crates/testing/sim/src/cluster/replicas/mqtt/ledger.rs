//! Compares the messages that MQTT clients receive with those that they have published.

use model::Mode;
use mqtt::{Delivery, Message, PacketId, Qos};
use sorted::{SortedMap, SortedSet};

use super::super::check::{M2, M3, M4};
use super::CLIENTS;
use crate::check::{Violation, ensure};

#[derive(Debug)]
pub(super) struct Ledger {
    /// Set when the faults end. Clients then neither publish nor move.
    pub(super) is_calm: bool,
    /// The topic's mode. It is `Gossip` if the mode changes during the simulation.
    mode: Mode,
    /// The clients that have ever had a SUBACK.
    subscribers: SortedSet<usize>,
    published: SortedMap<PacketId, Publication>,
}

#[derive(Debug)]
struct Publication {
    message: Message,
    is_acknowledged: bool,
    /// The subscribers at the time of the first attempt.
    owed_to: SortedSet<usize>,
    received_by: SortedSet<usize>,
}

impl Ledger {
    pub(super) const fn new(mode: Mode) -> Self {
        Self {
            is_calm: false,
            mode,
            subscribers: SortedSet::new(),
            published: SortedMap::new(),
        }
    }

    /// Checks M4 when a client gets a new session instead of resuming its own. That is allowed in gossip mode, where
    /// the two sessions are merged later. M1 still requires the messages of both.
    pub(super) fn on_new_session(&self, client: usize) -> Result<(), Violation> {
        let is_lost = self.mode == Mode::Leader && self.subscribers.contains(&client);
        ensure(!is_lost, M4, || {
            format!("client {client} has lost its session")
        })
    }

    /// Returns true in gossip mode, where several nodes may serve the same session without knowing of each other.
    pub(super) fn may_diverge(&self) -> bool {
        self.mode == Mode::Gossip
    }

    pub(super) fn on_subscribed(&mut self, client: usize) {
        self.subscribers.insert(client);
    }

    /// Gives a message the next number, which is also its payload.
    pub(super) fn on_published(&mut self, mut message: Message) -> (PacketId, Message) {
        let number = PacketId::MIN.saturating_add(self.published.len() as u16);
        message.payload = number.to_string().into();
        let publication = Publication {
            message: message.clone(),
            is_acknowledged: false,
            owed_to: self.subscribers.clone(),
            received_by: SortedSet::new(),
        };
        self.published.insert(number, publication);
        (number, message)
    }

    pub(super) fn on_acknowledged(&mut self, number: PacketId) {
        if let Some(publication) = self.published.get_mut(&number) {
            publication.is_acknowledged = true;
        }
    }

    /// Checks that a delivered message was published (M2), and in leader mode that a message with QoS 2 arrives only
    /// once (M3).
    pub(super) fn on_delivery(
        &mut self,
        client: usize,
        delivery: &Delivery,
    ) -> Result<(), Violation> {
        let number = self.identify(&delivery.entry.message)?;
        let publication = self.published.get_mut(&number);
        let is_repeat = publication.is_some_and(|it| {
            !it.received_by.insert(client)
                && it.message.qos.min(CLIENTS[client]) == Qos::ExactlyOnce
        });
        ensure(!is_repeat || self.mode == Mode::Gossip, M3, || {
            format!("client {client} gets message {number} twice")
        })
    }

    /// Returns the number of a message. Fails (M2) if no client has published it.
    pub(super) fn identify(&self, message: &Message) -> Result<PacketId, Violation> {
        let number = String::from_utf8_lossy(&message.payload).parse().ok();
        let is_known = |number: &PacketId| {
            let publication = self.published.get(number);
            publication.is_some_and(|it| it.message == *message)
        };
        let unknown = || Violation::new(M2, format!("no client has published {message:?}"));
        number.filter(is_known).ok_or_else(unknown)
    }

    pub(super) fn has_retained(&self) -> bool {
        self.published.values().any(|it| it.message.retain)
    }

    /// Describes the first message that is not acknowledged, or has not reached a subscriber (M1).
    pub(super) fn first_missing(&self) -> Option<String> {
        if self.subscribers.len() < CLIENTS.len() {
            return Some(format!("only {:?} have subscribed", self.subscribers));
        }
        let is_missing = |it: &Publication| {
            !it.is_acknowledged
                || it
                    .owed_to
                    .iter()
                    .any(|client| !it.received_by.contains(client))
        };
        let missing = self.published.values().find(|it| is_missing(it));
        missing.map(|it| format!("a message is missing: {it:?}"))
    }
}
