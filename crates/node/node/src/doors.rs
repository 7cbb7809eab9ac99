//! Attaches the doors of all protocols to the client ports.

use std::sync::Arc;

use broker::Broker;
use door::Door;
use door_http::{BrokerMapListener, ServerOptions};
use door_kafka::KafkaDoor;
use door_mqtt::MqttDoor;
use futures_util::future::LocalBoxFuture;
use http_api::BrokerMap;
use listener::{Limits, Listener};
use node_net::client_ports::{ClientPorts, MqttOverWebSocket};
use peer::PeerSecurity;
use tokio::net::TcpListener;

use crate::extra_ports::{ExtraPorts, PortProtocol};
use crate::kafka::own_host;
use crate::open_files::FileBudget;
use crate::plan::NodePlan;
use crate::ports::NodeAddresses;

pub(crate) struct Doors {
    pub door: Door,
    pub extra_ports: ExtraPorts,
    client_ports: ClientPorts,
}

impl Doors {
    pub(crate) fn new(
        plan: &NodePlan,
        own: &NodeAddresses,
        main: Vec<TcpListener>,
        extra: ExtraPorts,
        broker: &Broker,
        security: &PeerSecurity,
        on_map: impl Fn(BrokerMap) + Send + Sync + 'static,
    ) -> Self {
        broker.advertise_listeners(extra.advertised_for_kafka(plan));
        let door = door(plan, own, broker, &extra).with_node_certificates(security.report());
        let options = server_options(plan, own, &extra, security, on_map);
        Self {
            client_ports: client_ports(plan, &door, main, options),
            extra_ports: extra,
            door,
        }
    }

    /// Serves clients until `stop` completes, and then finishes their open requests.
    pub(crate) async fn serve(self, stop: LocalBoxFuture<'_, ()>) {
        let extra = self.extra_ports.into_sockets();
        self.client_ports.serve(self.door, extra, stop).await;
    }
}

fn door(plan: &NodePlan, own: &NodeAddresses, broker: &Broker, extra: &ExtraPorts) -> Door {
    let memory = plan.broker.memory;
    let files = FileBudget::now();
    let limits = Limits {
        connections_max: files.clients.min(memory.connections),
        mqtt_connections_max: files.mqtt_clients().min(memory.mqtt_connections),
        sockets_max: files.clients,
        memory,
        ..Limits::default()
    };
    let client = broker.client(plan.access.login_options(&plan.data));
    let listener = Listener::with_transport(limits, plan.transport_options(own.peer_bind));
    let counted = listener.clone();
    broker.list_connections_with(door::ListenerConnections(counted));
    let proxies = plan.trusted_proxies.clone();
    Door::behind(proxies, plan.name.clone(), own.http, client, listener)
        .with_extra_ports(extra.summary())
}

fn server_options(
    plan: &NodePlan,
    own: &NodeAddresses,
    extra: &ExtraPorts,
    security: &PeerSecurity,
    on_map: impl Fn(BrokerMap) + Send + Sync + 'static,
) -> ServerOptions {
    let absolute = |dir| std::path::absolute(dir).ok();
    ServerOptions {
        on_broker_map: Some(BrokerMapListener::new(on_map)),
        kafka_address: Some(extra.address_for(PortProtocol::Kafka, own)),
        mqtt_address: Some(extra.address_for(PortProtocol::Mqtt, own)),
        hosts: plan.hosts.clone(),
        origins: plan.origins.clone(),
        serves_console: plan.serves_console,
        shared_settings: plan.shared_settings.clone(),
        cluster_dir: plan.cluster.directory.as_ref().and_then(absolute),
        cluster_authority: security.authority().map(str::to_owned),
        data_dir: absolute(&plan.data),
        ..ServerOptions::default()
    }
}

fn client_ports(
    plan: &NodePlan,
    door: &Door,
    main: Vec<TcpListener>,
    mut options: ServerOptions,
) -> ClientPorts {
    let mqtt = MqttDoor::new(door.clone());
    let tunnel = Arc::new(MqttOverWebSocket(Arc::clone(&mqtt)));
    options.mqtt_service = Some(tunnel.clone());
    ClientPorts {
        main,
        mqtt_upgrades: door_http::mqtt_port_handler(door.clone(), tunnel, &options),
        handler: door_grpc::handler(
            door.clone(),
            door_grpc_admin::METHODS,
            door_http::handler(door.clone(), door_http_admin::ROUTES, options),
        ),
        mqtt,
        kafka: KafkaDoor::new(door.clone(), door_kafka_admin::APIS).with_own_host(own_host(plan)),
    }
}
