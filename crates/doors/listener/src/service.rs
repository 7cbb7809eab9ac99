//! The interface between a listener and a protocol.

use std::future::ready;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tls::Subject;
use tokio::time::Instant;

use crate::slots::{ConnectionSlot, SlotKind};
use crate::{Activity, LimitError, Listener, Stream};

/// A protocol that a [`Listener`] serves. The listener runs each connection in its own task.
///
/// If the listener has a certificate, the first byte selects TLS or plain text, so the client must speak first.
pub trait Service: Send + Sync + 'static {
    /// Serves a connection until it ends. The service sets its own read timeouts, and should finish the current request
    /// and return once [`Listener::closing`] completes.
    fn serve(
        self: Arc<Self>,
        stream: Stream,
        connection: Connection,
    ) -> impl Future<Output = ()> + Send;

    /// Refuses a connection that exceeds the connection limit or lacks required TLS. The service may read a request in order
    /// to respond to it, but must return within seconds. The default closes the connection.
    fn refuse(
        self: Arc<Self>,
        _: Stream,
        _: Connection,
        _: LimitError,
    ) -> impl Future<Output = ()> + Send {
        ready(())
    }

    /// Returns the bytes to send when the listener does not even have a slot or file descriptor to call
    /// [`Self::refuse`]. The bytes are sent without TLS. `received` is the client's input so far, and may be empty.
    fn refusal(&self, _: LimitError, _received: &[u8]) -> Vec<u8> {
        Vec::new()
    }

    /// Returns the maximum lifetime of a connection, if there is one. If there is, clients beyond the connection limit
    /// wait in the accept queue instead of being refused, because a slot becomes free soon.
    fn lifetime_max(&self) -> Option<Duration> {
        None
    }

    /// Returns the kinds of clients that the service accepts. This decides which kind of slot a new connection takes.
    fn clients(&self) -> ClientKinds {
        ClientKinds::Ordinary
    }
}

/// The kinds of clients on a port. MQTT clients have their own connection limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientKinds {
    Ordinary,
    /// The service calls [`Connection::count_as_mqtt`] for each connection.
    Mqtt,
    /// Both ordinary and MQTT clients. While all ordinary slots are taken, a new connection holds an MQTT slot until
    /// its first byte reveals its protocol. So more devices can connect at once than there are ordinary slots.
    Mixed,
}

/// A client's identity and its connection slot. Keep it for as long as the [`Stream`]: dropping it frees the slot, and
/// shutdown then no longer waits for the connection.
#[derive(Debug)]
pub struct Connection {
    pub listener: Listener,
    /// The peer's address, or the one in its PROXY protocol header.
    pub client: SocketAddr,
    /// The time from which the header timeout of the first request is counted.
    pub opened: Instant,
    pub is_encrypted: bool,
    /// The subject of the client certificate, verified in the TLS handshake.
    pub certificate: Option<Subject>,
    pub activity: Arc<Activity>,
    pub(crate) slot: ConnectionSlot,
}

impl Connection {
    pub fn lacks_required_tls(&self) -> bool {
        !self.is_encrypted && self.listener.tls().is_some_and(|tls| tls.is_required)
    }

    /// Completes when the listener closes, or the connection is [dismissed](Activity::dismiss).
    pub async fn closing(&self) {
        tokio::select! {
            biased;
            () = self.listener.closing() => {}
            _ = self.activity.dismissed.wait() => {}
        }
    }

    pub fn is_closing(&self) -> bool {
        self.listener.is_closing() || self.activity.dismissed.initialized()
    }

    /// Moves the connection into an MQTT slot, and frees its previous slot. Fails if no MQTT slot is free.
    pub fn count_as_mqtt(&self) -> Result<(), LimitError> {
        let kind = if self.is_encrypted {
            SlotKind::MqttWithTls
        } else {
            SlotKind::Mqtt
        };
        let full = LimitError::Connections(self.listener.limits().mqtt_connections_max);
        self.activity.is_mqtt.store(true, Relaxed);
        self.slot.change_to(kind).then_some(()).ok_or(full)
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.listener.forget(&self.activity);
    }
}
