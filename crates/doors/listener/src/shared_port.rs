//! Serves a text protocol (HTTP), a binary protocol (Kafka's) and MQTT on one port. The first byte that the client
//! sends, after the TLS handshake if there is one, selects the protocol.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Either};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{timeout, timeout_at};

use crate::proxy_protocol::report_refusal;
use crate::refusal::RECEIVED_BYTES_MAX;
use crate::slots::SlotKind;
use crate::{ClientKinds, Connection, LimitError, Service, Stream, TLS_HANDSHAKE};

/// The largest first byte of a binary request. Such a request starts with its length as a big-endian 32-bit number, so
/// this allows lengths below 48 MiB.
const BINARY_FIRST_BYTE_MAX: u8 = 2;
/// The first byte of MQTT's CONNECT packet.
const MQTT_CONNECT: u8 = 0x10;
/// The first letters of GET, POST, PUT, PATCH, DELETE and HEAD.
const HTTP_METHODS: [u8; 4] = *b"GPDH";
/// The time within which a connection that exceeds the connection limit must send its first byte.
const OVER_LIMIT_TIMEOUT: Duration = Duration::from_secs(1);

/// Three services on one port. Nothing is sent to a client until its protocol is known, because a client of the binary
/// protocol would interpret text as a huge length.
#[derive(Debug)]
pub struct SharedPort<T, B, M> {
    text: Arc<T>,
    binary: Arc<B>,
    mqtt: Arc<M>,
    is_for_mqtt: bool,
}

/// A service that closes every connection without a response.
#[derive(Debug)]
pub struct ClosingService;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DetectedProtocol {
    Text,
    Binary,
    Mqtt,
}

impl<T: Service, B: Service, M: Service> SharedPort<T, B, M> {
    pub fn new(text: Arc<T>, binary: Arc<B>, mqtt: Arc<M>) -> Arc<Self> {
        Arc::new(Self {
            text,
            binary,
            mqtt,
            is_for_mqtt: false,
        })
    }

    /// Returns the service for an MQTT port. Connections that begin like an HTTP request go to `upgrades`, and
    /// all others go to the MQTT service.
    pub fn for_mqtt(&self, upgrades: Arc<T>) -> Arc<Self> {
        Arc::new(Self {
            text: upgrades,
            binary: Arc::clone(&self.binary),
            mqtt: Arc::clone(&self.mqtt),
            is_for_mqtt: true,
        })
    }

    fn branch(&self, first: u8) -> DetectedProtocol {
        match first {
            _ if HTTP_METHODS.contains(&first) => DetectedProtocol::Text,
            _ if self.is_for_mqtt => DetectedProtocol::Mqtt,
            ..=BINARY_FIRST_BYTE_MAX => DetectedProtocol::Binary,
            MQTT_CONNECT => DetectedProtocol::Mqtt,
            _ => DetectedProtocol::Text,
        }
    }

    /// Hands a connection to the service of its protocol. This is not an `async fn`, because its future would store the
    /// arguments for the lifetime of the connection.
    fn dispatch(
        self: &Arc<Self>,
        branch: DetectedProtocol,
        stream: Stream,
        connection: Connection,
    ) -> impl Future<Output = ()> + use<T, B, M> {
        // Boxed, so that the other branches do not enlarge the tasks of idle text connections.
        let boxed: BoxFuture<'static, ()> = match branch {
            DetectedProtocol::Mqtt => Box::pin(Arc::clone(&self.mqtt).serve(stream, connection)),
            // If all ordinary slots were taken, the listener accepted the connection in an MQTT slot. It does not speak
            // MQTT, so it needs an ordinary slot now.
            _ if !connection.slot.change_to(SlotKind::Ordinary) => {
                Box::pin(Arc::clone(self).refuse_in_mqtt_slot(stream, connection))
            }
            DetectedProtocol::Binary => {
                Box::pin(Arc::clone(&self.binary).serve(stream, connection))
            }
            DetectedProtocol::Text => {
                return Either::Right(Arc::clone(&self.text).serve(stream, connection));
            }
        };
        Either::Left(boxed)
    }

    /// Refuses a connection that started in an MQTT slot but speaks another protocol. It gets the refusal that the listener
    /// would have sent if no MQTT slot had been free.
    async fn refuse_in_mqtt_slot(self: Arc<Self>, mut stream: Stream, connection: Connection) {
        let why = LimitError::Connections(connection.listener.limits().connections_max);
        if connection.slot.change_to(SlotKind::Reserve) {
            return Box::pin(self.refuse(stream, connection, why)).await;
        }
        let mut received = Vec::with_capacity(RECEIVED_BYTES_MAX);
        let _ = stream.read_buf(&mut received).now_or_never();
        let refusal = self.refusal(why, &received);
        let sent = async {
            stream.write_all(&refusal).await?;
            stream.flush().await
        };
        let _ = timeout(OVER_LIMIT_TIMEOUT, sent).await;
    }
}

impl<T: Service, B: Service, M: Service> Service for SharedPort<T, B, M> {
    fn serve(self: Arc<Self>, stream: Stream, connection: Connection) -> impl Future<Output = ()> {
        let time = connection.listener.limits().header_timeout;
        // Boxed outside the `async` block, which would otherwise store both arguments for the connection's lifetime.
        let peeked = Box::pin(first_byte(stream, connection, time));
        async move {
            let Some((first, stream, connection)) = peeked.await else {
                return;
            };
            self.dispatch(self.branch(first), stream, connection).await;
        }
    }

    async fn refuse(self: Arc<Self>, stream: Stream, connection: Connection, why: LimitError) {
        let Some((first, stream, connection)) =
            first_byte(stream, connection, OVER_LIMIT_TIMEOUT).await
        else {
            return;
        };
        match self.branch(first) {
            DetectedProtocol::Text => Arc::clone(&self.text).refuse(stream, connection, why).await,
            DetectedProtocol::Binary => {
                let binary = Arc::clone(&self.binary);
                binary.refuse(stream, connection, why).await;
            }
            DetectedProtocol::Mqtt => Arc::clone(&self.mqtt).refuse(stream, connection, why).await,
        }
    }

    fn refusal(&self, why: LimitError, received: &[u8]) -> Vec<u8> {
        let first = received.first().filter(|first| **first != TLS_HANDSHAKE);
        match first.map(|it| self.branch(*it)) {
            None => Vec::new(),
            Some(DetectedProtocol::Text) => self.text.refusal(why, received),
            Some(DetectedProtocol::Binary) => self.binary.refusal(why, received),
            Some(DetectedProtocol::Mqtt) => self.mqtt.refusal(why, received),
        }
    }

    fn lifetime_max(&self) -> Option<Duration> {
        let others = self.binary.lifetime_max()?.max(self.mqtt.lifetime_max()?);
        Some(self.text.lifetime_max()?.max(others))
    }

    fn clients(&self) -> ClientKinds {
        match self.mqtt.clients() {
            ClientKinds::Ordinary => ClientKinds::Ordinary,
            ClientKinds::Mqtt if self.is_for_mqtt => ClientKinds::Mqtt,
            ClientKinds::Mqtt | ClientKinds::Mixed => ClientKinds::Mixed,
        }
    }
}

impl Service for ClosingService {
    fn serve(self: Arc<Self>, _: Stream, _: Connection) -> impl Future<Output = ()> {
        ready(())
    }

    fn lifetime_max(&self) -> Option<Duration> {
        Some(Duration::ZERO)
    }
}

/// Peeks at the first byte. Returns `None` if:
/// - the client disconnects or stays silent for `time`, or the listener closes;
/// - the input is the PROXY header of a proxy that is not trusted;
/// - the request was answered with a [fixed reply](crate::FixedReply).
async fn first_byte(
    mut stream: Stream,
    connection: Connection,
    time: Duration,
) -> Option<(u8, Stream, Connection)> {
    let first = tokio::select! {
        biased;
        first = timeout_at(connection.opened + time, stream.peek()) => first.ok()?.ok()??,
        () = connection.listener.closing() => return None,
    };
    if matches!(first, b'P' | b'\r') && stream.has_proxy_header() {
        let why = "--proxy-protocol does not list its sender";
        report_refusal(
            connection.listener.refused_headers(),
            connection.client,
            why,
        );
        return None;
    }
    if let Some(reply) = &connection.listener.transport_options().fixed_reply
        && reply.request.first() == Some(&first)
        && stream.has_next(reply.request)
    {
        let _ = stream.write_all(reply.response.as_bytes()).await;
        let _ = stream.shutdown().await;
        return None;
    }
    Some((first, stream, connection))
}
