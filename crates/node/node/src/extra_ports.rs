//! The extra ports for Kafka and MQTT clients. These clients can also use the main client port, so if an extra port
//! cannot be opened, the node starts without it.

use std::net::SocketAddr;

use door_kafka::Port;
use node_net::client_ports::ExtraSocket;
use tokio::net::TcpListener;

use crate::error::{Result, StartError};
use crate::listen::{BoundPort, ListenError};
use crate::plan::NodePlan;
use crate::ports::NodeAddresses;
use crate::{ListenAddress, PeerAddress};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PortProtocol {
    Kafka,
    Mqtt,
}

/// One value of `--kafka` or `--mqtt`.
#[derive(Debug)]
pub(crate) struct RequestedPort {
    pub(crate) protocol: PortProtocol,
    /// The port's position among the values of its option. Kafka ports with the same index on different nodes
    /// correspond to each other.
    pub(crate) index: usize,
    pub(crate) bind: ListenAddress,
    advertised: Option<PeerAddress>,
}

/// The ports that could be opened, in the order of the plan.
#[derive(Debug, Default)]
pub(crate) struct ExtraPorts {
    ports: Vec<OpenPort>,
    warnings: Vec<String>,
}

#[derive(Debug)]
struct OpenPort {
    wanted: RequestedPort,
    local: SocketAddr,
    sockets: Vec<TcpListener>,
}

impl PortProtocol {
    const fn name(self) -> &'static str {
        match self {
            Self::Kafka => "Kafka",
            Self::Mqtt => "MQTT",
        }
    }

    const fn option(self) -> &'static str {
        match self {
            Self::Kafka => "kafka",
            Self::Mqtt => "mqtt",
        }
    }
}

impl RequestedPort {
    pub(crate) fn all(plan: &NodePlan) -> Vec<Self> {
        let kafka = plan.kafka.iter().enumerate().map(|(index, it)| Self {
            protocol: PortProtocol::Kafka,
            index,
            bind: it.bind.clone(),
            advertised: it.advertised.clone(),
        });
        let mqtt = plan.mqtt.iter().enumerate().map(|(index, bind)| Self {
            protocol: PortProtocol::Mqtt,
            index,
            bind: bind.clone(),
            advertised: None,
        });
        kafka.chain(mqtt).collect()
    }

    async fn open(self) -> Result<OpenPort> {
        let bound = BoundPort::bind(self.protocol.option(), &self.bind).await?;
        let local = bound.local;
        let sockets = bound.listen()?;
        tracing::info!(address = %local, "listening for {} clients", self.protocol.name());
        Ok(OpenPort {
            wanted: self,
            local,
            sockets,
        })
    }
}

impl ExtraPorts {
    /// Opens the extra ports. Call this after the node's client port and peer port are listening, so that those two win
    /// any conflict. `own` holds their port numbers.
    pub(crate) async fn open(wanted: Vec<RequestedPort>, own: [u16; 2]) -> Self {
        let mut opened = Self::default();
        for port in wanted {
            let protocol = port.protocol;
            let number = port.bind.port();
            match port.open().await {
                Ok(port) => opened.ports.push(port),
                Err(error) => {
                    let extra = opened.ports.iter();
                    let extra = extra.map(|it| (it.local.port(), it.wanted.protocol.name()));
                    let mut taken = own.into_iter().zip(["client", "peer"]).chain(extra);
                    let rival = taken.find(|(port, _)| *port == number);
                    let warning = warning(protocol, &error, rival.map(|(_, name)| name));
                    opened.warnings.push(warning);
                }
            }
        }
        opened
    }

    /// Returns the advertised address of each Kafka port in the plan, for the other nodes. A port that could not be
    /// opened yields `None`, so that the indices stay aligned.
    pub(crate) fn advertised_for_kafka(&self, plan: &NodePlan) -> Vec<Option<String>> {
        let advertised = |index| {
            let port = self
                .of(PortProtocol::Kafka)
                .find(|it| it.wanted.index == index)?;
            Some(port.wanted.advertised.as_ref()?.to_string())
        };
        (0..plan.kafka.len()).map(advertised).collect()
    }

    pub(crate) fn summary(&self) -> door::ExtraPorts {
        door::ExtraPorts {
            addresses: self.ports.iter().map(|it| it.local).collect(),
            warnings: self.warnings.clone(),
        }
    }

    pub(crate) fn local_addresses(&self, protocol: PortProtocol) -> Vec<SocketAddr> {
        self.of(protocol).map(|it| it.local).collect()
    }

    /// Returns the address to give to a protocol's clients: the address of the protocol's first open extra port, or
    /// otherwise of the client port.
    pub(crate) fn address_for(&self, protocol: PortProtocol, own: &NodeAddresses) -> String {
        let main = &own.addresses.http;
        let Some(port) = self.of(protocol).next() else {
            return main.clone();
        };
        match (&port.wanted.advertised, &port.wanted.bind) {
            (Some(advertised), _) => advertised.to_string(),
            (None, bind) if bind.is_unspecified() => {
                let peer = PeerAddress::new(own.peer.host(), port.local.port());
                peer.map_or_else(|| main.clone(), |it| it.to_string())
            }
            (None, bind) => bind.with_port(port.local.port()).to_string(),
        }
    }

    pub(crate) fn sockets(&self) -> impl Iterator<Item = &TcpListener> {
        let ports = self.ports.iter();
        ports.flat_map(|port| &port.sockets)
    }

    pub(crate) fn into_sockets(self) -> Vec<ExtraSocket> {
        let mut sockets = Vec::new();
        for port in self.ports {
            sockets.extend(
                port.sockets
                    .into_iter()
                    .map(|it| match port.wanted.protocol {
                        PortProtocol::Kafka => {
                            ExtraSocket::Kafka(it, Port::Extra(port.wanted.index))
                        }
                        PortProtocol::Mqtt => ExtraSocket::Mqtt(it),
                    }),
            );
        }
        sockets
    }

    fn of(&self, protocol: PortProtocol) -> impl Iterator<Item = &OpenPort> {
        self.ports
            .iter()
            .filter(move |it| it.wanted.protocol == protocol)
    }
}

/// Returns the warning for a port that could not be opened. `rival` names another port of this node with the same
/// number, if there is one.
fn warning(protocol: PortProtocol, error: &StartError, rival: Option<&str>) -> String {
    let name = protocol.name();
    let option = protocol.option();
    let by = rival.map_or_else(String::new, |it| format!(" as this node's {it} port"));
    match error {
        StartError::Listen {
            address,
            cause: ListenError::InUse,
            ..
        } => format!(
            "{address} is in use{by}, so {name} clients must use the port for HTTP. Choose another with --{option} HOST:PORT, \
             or none with --{option} off"
        ),
        error => format!("{error}. {name} clients must use the port for HTTP"),
    }
}
