//! Serves all ports for clients through one [`Door`], so that they share its limits, its memory and its shutdown.

use std::sync::Arc;

use door::Door;
use door_kafka::{KafkaDoor, Port};
use door_mqtt::MqttDoor;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, LocalBoxFuture};
use listener::SharedPort;
use listener_http::websocket::{BinaryService, BinaryStream};
use listener_http::{Connection, ConnectionReuse, Handler, HttpService};
use tasks::join_all;
use tokio::net::TcpListener;

/// The listening sockets, and the doors behind them.
#[expect(missing_debug_implementations, reason = "a handler has none")]
pub struct ClientPorts {
    /// One listener for each address of `--http`. They serve HTTP, gRPC, Kafka and MQTT.
    pub main: Vec<TcpListener>,
    pub handler: Arc<dyn Handler>,
    /// Answers the WebSocket handshakes on the MQTT ports.
    pub mqtt_upgrades: Arc<dyn Handler>,
    pub kafka: KafkaDoor,
    pub mqtt: Arc<MqttDoor>,
}

/// A socket that serves only one protocol.
#[derive(Debug)]
pub enum ExtraSocket {
    Kafka(TcpListener, Port),
    Mqtt(TcpListener),
}

/// Hands a connection to the MQTT door after the HTTP door has upgraded it to a WebSocket.
#[derive(Debug)]
pub struct MqttOverWebSocket(pub Arc<MqttDoor>);

impl ClientPorts {
    /// Serves until `shutdown` completes. Then closes the ports, and waits for open requests.
    pub fn serve(
        mut self,
        door: Door,
        extra: Vec<ExtraSocket>,
        shutdown: LocalBoxFuture<'_, ()>,
    ) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            let Some(last) = self.main.pop() else { return };
            let Self {
                main,
                handler,
                mqtt_upgrades,
                kafka,
                mqtt,
            } = self;

            let http = HttpService::new(handler, ConnectionReuse::KeepAlive);
            let service = SharedPort::new(http, kafka.service(Port::Main), mqtt);
            let mqtt =
                service.for_mqtt(HttpService::new(mqtt_upgrades, ConnectionReuse::KeepAlive));

            let listener = door.listener().clone();
            let shared = Arc::clone(&service);
            let until = async move {
                let main = main
                    .iter()
                    .map(|it| listener.accept(it, Arc::clone(&shared)).boxed());
                let extra = extra.iter().map(|socket| match socket {
                    ExtraSocket::Kafka(it, port) => {
                        listener.accept(it, kafka.service(*port)).boxed()
                    }
                    ExtraSocket::Mqtt(it) => listener.accept(it, Arc::clone(&mqtt)).boxed(),
                });

                let others = Vec::from_iter(main.chain(extra));
                let has_others = !others.is_empty();
                tokio::select! {
                    _ = join_all(others), if has_others => {}
                    () = shutdown => {}
                }
            };

            door.serve(last, service, until).await;
        })
    }
}

impl BinaryService for MqttOverWebSocket {
    fn serve(
        self: Arc<Self>,
        mut stream: BinaryStream,
        connection: Arc<Connection>,
        forwarded_for: Vec<Vec<u8>>,
    ) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.0
                .serve_tunnel(&mut stream, &connection, &forwarded_for)
                .await;
        })
    }
}
