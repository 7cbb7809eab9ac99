//! Serves MQTT, either as a service of the listener or tunnelled in another protocol such as WebSocket.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use door::Door;
use listener::{ClientKinds, Connection, LimitError, Service, Stream};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::connection::{self, Transport};
use crate::handshake;

/// Maximum lifetime of a connection to a node that has not joined a cluster.
const WAITING_LIFETIME: Duration = Duration::from_secs(5);

/// The future of a connection. It is boxed, so that only this crate compiles it, and so that a task stays small until
/// its protocol is known.
type BoxedConnection<'a> = Pin<Box<dyn Future<Output = ()> + Send + 'a>>;

#[derive(Debug)]
pub struct MqttDoor {
    door: Door,
}

/// The door of a node that has not joined a cluster yet. It responds to CONNECT with "server unavailable".
#[derive(Debug)]
pub struct NotReadyService;

impl MqttDoor {
    pub fn new(door: Door) -> Arc<Self> {
        Arc::new(Self { door })
    }

    /// Serves a connection whose packets travel within another protocol, such as WebSocket. `forwarded_for` has the
    /// `x-forwarded-for` values of its HTTP request.
    pub fn serve_tunnel<'a>(
        &'a self,
        stream: &'a mut (impl AsyncRead + AsyncWrite + Send + Unpin),
        connection: &'a Connection,
        forwarded_for: &'a [Vec<u8>],
    ) -> impl Future<Output = ()> + Send + 'a {
        self.admit(stream, connection, forwarded_for)
    }

    /// Serves the connection in an MQTT slot, or refuses it if none is free.
    fn admit<'a>(
        &'a self,
        stream: &'a mut dyn Transport,
        connection: &'a Connection,
        forwarded_for: &'a [Vec<u8>],
    ) -> BoxedConnection<'a> {
        match connection.count_as_mqtt() {
            Ok(()) => Box::pin(connection::serve(
                &self.door,
                stream,
                connection,
                forwarded_for,
            )),
            Err(why) => {
                handshake::report_limit(&self.door, connection, why);
                refuse(stream, why)
            }
        }
    }
}

impl Service for MqttDoor {
    async fn serve(self: Arc<Self>, mut stream: Stream, connection: Connection) {
        self.admit(&mut stream, &connection, &[]).await;
    }

    async fn refuse(self: Arc<Self>, mut stream: Stream, connection: Connection, why: LimitError) {
        handshake::report_limit(&self.door, &connection, why);
        refuse(&mut stream, why).await;
    }

    fn refusal(&self, why: LimitError, received: &[u8]) -> Vec<u8> {
        handshake::refusal(why, received)
    }

    fn clients(&self) -> ClientKinds {
        ClientKinds::Mqtt
    }
}

impl Service for NotReadyService {
    async fn serve(self: Arc<Self>, stream: Stream, connection: Connection) {
        self.refuse(stream, connection, LimitError::Starting).await;
    }

    async fn refuse(self: Arc<Self>, mut stream: Stream, _connection: Connection, why: LimitError) {
        // Do not log the refusal. Devices retry constantly while a node starts, and the node already logs what it is
        // waiting for.
        refuse(&mut stream, why).await;
    }

    fn refusal(&self, why: LimitError, received: &[u8]) -> Vec<u8> {
        handshake::refusal(why, received)
    }

    fn lifetime_max(&self) -> Option<Duration> {
        Some(WAITING_LIFETIME)
    }
}

fn refuse(stream: &mut dyn Transport, why: LimitError) -> BoxedConnection<'_> {
    Box::pin(handshake::refuse(stream, why))
}
