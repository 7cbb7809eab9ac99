//! Replaces `door-mqtt`: a task on the node moves packets between a pair of channels and the broker's connection.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use broker::{MqttConnect, MqttConnection};
use mqtt::coordinator::Disconnection;
use mqtt::session::{InboundPacket, Options, OutboundPacket, RetainHandling, SubscriptionRequest};
use mqtt::{ClientId, Filter, PacketId, Qos, SessionExpiry, SubscriptionOptions, Will};
use simcluster::{Machine, ProcessHandle};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;

use super::world::World;

/// The client's end of a connection. The node notices when it is dropped.
pub(super) struct Socket {
    pub(super) is_resumed: bool,
    /// The subscriptions that the session had when the client connected.
    pub(super) filters: Vec<Filter>,
    to_node: UnboundedSender<InboundPacket>,
    from_node: UnboundedReceiver<OutboundPacket>,
}

/// The fields of a CONNECT that differ between the simulated clients.
pub(super) struct Login {
    pub(super) client: Option<ClientId>,
    pub(super) is_clean: bool,
    pub(super) is_persistent: bool,
    pub(super) will: Option<Will>,
}

struct SimMqttConnection {
    life: ProcessHandle,
    connection: MqttConnection,
    from_client: UnboundedReceiver<InboundPacket>,
    to_client: UnboundedSender<OutboundPacket>,
}

impl Login {
    pub(super) const ANONYMOUS: Self = Self {
        client: None,
        is_clean: true,
        is_persistent: false,
        will: None,
    };

    pub(super) const fn persistent(client: ClientId) -> Self {
        Self {
            client: Some(client),
            is_clean: false,
            is_persistent: true,
            will: None,
        }
    }
}

impl Socket {
    /// Opens a session. The node continues if the caller gives up.
    pub(super) async fn connect(world: &World, machine: Machine, login: Login) -> Option<Self> {
        let (life, broker) = world.broker_on(machine)?;
        let request = MqttConnect {
            is_clean: login.is_clean,
            expiry: (!login.is_persistent).then_some(SessionExpiry::AT_DISCONNECT),
            client: login.client,
            protocol: mqtt::presence::Protocol::V311,
            keep_alive_seconds: 0,
            will: login.will,
            options: Options {
                window: 1 + world.below(16) as u16,
                receive_max: None,
                client_bytes: 0,
            },
            stops_at_refusal: true,
            is_abandoned: Arc::default(),
        };
        let (connack, accepted) = oneshot::channel();
        let process = life.clone();
        let serve = async move {
            life.wait_while_paused().await.then_some(())?;
            let connected = life.run_until_exit(broker.connect_mqtt(request));
            let connection = connected.await?.ok()?;
            let (to_node, from_client) = unbounded_channel();
            let (to_client, from_node) = unbounded_channel();
            let subscriptions = connection.session().subscriptions();
            let _ = connack.send(Self {
                filters: subscriptions.map(|it| it.filter.clone()).collect(),
                is_resumed: connection.is_resumed(),
                to_node,
                from_node,
            });
            let door = SimMqttConnection {
                life,
                connection,
                from_client,
                to_client,
            };
            door.serve().await;
            Some(())
        };
        let task = async move { process.run_until_exit(serve).await };
        drop(tokio::spawn(task));
        accepted.await.ok()
    }

    pub(super) fn send(&self, packet: InboundPacket) {
        // The next receive reports a closed connection.
        let _ = self.to_node.send(packet);
    }

    pub(super) async fn receive(&mut self) -> Option<OutboundPacket> {
        self.from_node.recv().await
    }
}

impl SimMqttConnection {
    async fn serve(mut self) {
        while poll_fn(|cx| self.pump(cx)).await && self.life.wait_while_paused().await {}
        drop(self.to_client);
        self.connection.close(Disconnection::default()).await;
    }

    /// Moves packets. Returns true when the process is paused, and false when the connection must close.
    fn pump(&mut self, cx: &mut Context<'_>) -> Poll<bool> {
        while self.life.runs() {
            while let Poll::Ready(packet) = self.from_client.poll_recv(cx) {
                let Some(packet) = packet else {
                    return Poll::Ready(false);
                };
                self.connection.receive(packet);
            }
            if self.connection.drive(cx).is_err() {
                return Poll::Ready(false);
            }
            let Some(packet) = self.connection.next_packet() else {
                return Poll::Pending;
            };
            let _ = self.to_client.send(packet);
        }
        Poll::Ready(true)
    }
}

pub(super) fn subscribe(filter: &str, qos: Qos, retained: RetainHandling) -> InboundPacket {
    let filter = filter.parse();
    let request = SubscriptionRequest {
        filter: filter.unwrap_or_else(|error| panic!("the workload's filter: {error}")),
        options: SubscriptionOptions {
            qos,
            ..SubscriptionOptions::default()
        },
        retained,
    };
    InboundPacket::Subscribe(PacketId::MAX, vec![request])
}
