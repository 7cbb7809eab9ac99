//! The extra ports for Kafka clients, which can also use the client port. A node starts without a port that it cannot open.

use std::net::SocketAddr;
use std::str::FromStr;

use door::ExtraPorts;
use door_kafka::{OwnHost, Port};
use tokio::net::TcpListener;

use crate::error::{Result, StartError};
use crate::listen::{BoundPort, ListenError};
use crate::plan::NodePlan;
use crate::ports::NodeAddresses;
use crate::{ListenAddress, PeerAddress};

/// One value of `--kafka`: `BIND[=ADVERTISED]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KafkaListener {
    pub bind: ListenAddress,
    /// The address at which clients of this listener reach the node.
    pub advertised: Option<PeerAddress>,
}

/// The listeners of a plan, in its order. Nodes match their listeners by position, so one that is closed keeps its place.
#[derive(Debug)]
pub(crate) struct KafkaPorts {
    ports: Vec<Option<OpenPort>>,
    warnings: Vec<String>,
}

#[derive(Debug)]
struct OpenPort {
    listener: KafkaListener,
    local: SocketAddr,
    sockets: Vec<TcpListener>,
}

impl FromStr for KafkaListener {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (bind, advertised) = match text.split_once('=') {
            Some((bind, advertised)) => (bind, Some(advertised)),
            None => (text, None),
        };
        Ok(Self {
            bind: bind.parse().map_err(|_| {
                "write HOST:PORT to listen on, as in 0.0.0.0:9092, and after '=' the address for clients if that is another \
                 one, as in 0.0.0.0:9092=hark.example.com:9092"
            })?,
            advertised: advertised.map(parse_advertised).transpose()?,
        })
    }
}

fn parse_advertised(text: &str) -> Result<PeerAddress, String> {
    let address = match text.parse() {
        Ok(ListenAddress::Ip(address)) if !address.ip().is_unspecified() => Some(address.into()),
        Ok(ListenAddress::Name(name, port)) => PeerAddress::new(&name, port),
        _ => None,
    };
    address.filter(|it| it.port() > 0).ok_or_else(|| {
        format!("clients cannot connect to '{text}'; write HOST:PORT, as in hark.example.com:9092")
    })
}

impl KafkaPorts {
    /// Opens the ports. Call it after the node's client port and peer port listen, so that they win a conflict. `own` has
    /// their numbers.
    pub(crate) async fn open(listeners: &[KafkaListener], own: [u16; 2]) -> Self {
        let (mut ports, mut warnings) = (Vec::<Option<OpenPort>>::new(), Vec::new());
        for listener in listeners {
            let opened = OpenPort::open(listener).await;
            if let Err(error) = &opened {
                let kafka = ports.iter().flatten().map(|it| (it.local.port(), "Kafka"));
                let mut taken = own.into_iter().zip(["client", "peer"]).chain(kafka);
                let rival = taken.find(|(port, _)| *port == listener.bind.port());
                let warning = warning(error, rival.map(|(_, name)| name));
                tracing::warn!("{warning}");
                warnings.push(warning);
            }
            ports.push(opened.ok());
        }
        Self { ports, warnings }
    }

    /// Returns the advertised address of each listener, for the other nodes.
    pub(crate) fn advertised(&self) -> Vec<Option<String>> {
        let advertised = |port: &OpenPort| Some(port.listener.advertised.as_ref()?.to_string());
        let ports = self.ports.iter();
        ports.map(|it| it.as_ref().and_then(advertised)).collect()
    }

    pub(crate) fn summary(&self) -> ExtraPorts {
        ExtraPorts {
            addresses: self.ports.iter().flatten().map(|it| it.local).collect(),
            warnings: self.warnings.clone(),
        }
    }

    /// Returns the address to give to Kafka clients: that of the first open port, or else of the client port.
    pub(crate) fn bootstrap_address(&self, own: &NodeAddresses) -> String {
        let main = &own.addresses.http;
        let Some(port) = self.ports.iter().flatten().next() else {
            return main.clone();
        };
        match (&port.listener.advertised, &port.listener.bind) {
            (Some(advertised), _) => advertised.to_string(),
            (None, bind) if bind.is_unspecified() => {
                let peer = PeerAddress::new(own.peer.host(), port.local.port());
                peer.map_or_else(|| main.clone(), |it| it.to_string())
            }
            (None, bind) => bind.with_port(port.local.port()).to_string(),
        }
    }

    pub(crate) fn sockets(&self) -> impl Iterator<Item = &TcpListener> {
        self.ports.iter().flatten().flat_map(|port| &port.sockets)
    }

    pub(crate) fn into_sockets(self) -> Vec<(Port, TcpListener)> {
        let open = self.ports.into_iter().enumerate();
        let open = open.filter_map(|(index, port)| Some((index, port?.sockets)));
        open.flat_map(|(index, sockets)| {
            sockets.into_iter().map(move |it| (Port::Extra(index), it))
        })
        .collect()
    }
}

impl OpenPort {
    async fn open(listener: &KafkaListener) -> Result<Self> {
        let bound = BoundPort::bind("kafka", &listener.bind).await?;
        let local = bound.local;
        let sockets = bound.listen()?;
        tracing::info!(address = %local, "listening for Kafka clients");
        Ok(Self {
            listener: listener.clone(),
            local,
            sockets,
        })
    }
}

/// Returns the node's configured host names, which a cluster of one gives to Kafka clients.
pub(crate) fn own_host(plan: &NodePlan) -> OwnHost {
    let name = |bind: &ListenAddress| bind.name().map(str::to_owned);
    OwnHost {
        is_main_address_fixed: plan.advertised_http.is_some(),
        advertised: plan.cluster.advertise.clone(),
        of_main_port: name(&plan.http),
        of_extra_ports: plan.kafka.iter().map(|it| name(&it.bind)).collect(),
    }
}

/// `rival` names the port of this node that has the same number, if there is one.
fn warning(error: &StartError, rival: Option<&str>) -> String {
    let by = rival.map_or_else(String::new, |it| format!(" as this node's {it} port"));
    match error {
        StartError::Listen {
            address,
            cause: ListenError::InUse,
            ..
        } => format!(
            "{address} is in use{by}, so Kafka clients must use the port for HTTP. Choose another with --kafka HOST:PORT, or none \
             with --kafka off"
        ),
        error => format!("{error}. Kafka clients must use the port for HTTP"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_advertised_address_must_be_reachable() {
        let cases = [
            ("0.0.0.0:9092", Some(None)),
            ("localhost:0", Some(None)),
            ("[::]:9092=[::1]:19092", Some(Some("[::1]:19092"))),
            ("0.0.0.0:9092=A:9092", Some(Some("a:9092"))),
            ("9092", None),
            ("PLAINTEXT://0.0.0.0:9092", None),
            ("0.0.0.0:9092=", None),
            ("0.0.0.0:9092=a", None),
            ("0.0.0.0:9092=a:0", None),
            ("0.0.0.0:9092=0.0.0.0:9092", None),
            ("0.0.0.0:9092=a:1=b:2", None),
        ];
        for (text, expected) in cases {
            let parsed = text.parse::<KafkaListener>().ok();
            let advertised = parsed.map(|it| it.advertised.map(|it| it.to_string()));
            assert_eq!(
                advertised.as_ref().map(Option::as_deref),
                expected,
                "{text}"
            );
        }
    }
}
