//! Serves all ports for clients through one [`Door`], so that they share its limits, its memory and its shutdown.

use std::sync::Arc;

use door::Door;
use door_kafka::{KafkaDoor, OwnHost, Port};
use door_mqtt::MqttDoor;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use listener::SharedPort;
use listener_http::websocket::{BinaryService, BinaryStream};
use listener_http::{Connection, ConnectionReuse, Handler, HttpService};
use tasks::join_all;
use tokio::net::TcpListener;

use crate::extra_ports::{ExtraPorts, PortProtocol};

pub(crate) struct ClientPorts {
    /// One for each address of `--http`. They serve HTTP, gRPC, Kafka and MQTT.
    pub(crate) main: Vec<TcpListener>,
    pub(crate) extra: ExtraPorts,
    pub(crate) handler: Arc<dyn Handler>,
    pub(crate) mqtt: Arc<MqttDoor>,
    pub(crate) own_host: OwnHost,
}

/// Passes the connections that the HTTP door has upgraded to the MQTT door.
#[derive(Debug)]
pub(crate) struct MqttOverWebSocket(pub(crate) Arc<MqttDoor>);

impl ClientPorts {
    /// Serves until `shutdown` completes. Then closes the ports, and waits for open requests.
    pub(crate) async fn serve(mut self, door: Door, shutdown: impl Future<Output = ()>) {
        let Some(last) = self.main.pop() else { return };
        let (main, extra, mqtt) = (self.main, self.extra, self.mqtt);
        let kafka = KafkaDoor::new(door.clone()).with_own_host(self.own_host);
        let http = HttpService::new(self.handler, ConnectionReuse::KeepAlive);
        let service = SharedPort::new(http, kafka.service(Port::Main), Arc::clone(&mqtt));
        let (listener, shared) = (door.listener().clone(), Arc::clone(&service));
        let until = async move {
            let main = main.iter();
            let main = main.map(|it| listener.accept(it, Arc::clone(&shared)).boxed());
            let extra = extra.sockets().map(|(port, it)| match port.protocol {
                PortProtocol::Kafka => {
                    let service = kafka.service(Port::Extra(port.index));
                    listener.accept(it, service).boxed()
                }
                PortProtocol::Mqtt => listener.accept(it, Arc::clone(&mqtt)).boxed(),
            });
            let others = Vec::from_iter(main.chain(extra));
            let has_others = !others.is_empty();
            tokio::select! {
                _ = join_all(others), if has_others => {}
                () = shutdown => {}
            }
        };
        door.serve(last, service, until).await;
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
