//! The settings for Kafka clients: their extra ports, and the addresses that are advertised to them.

use std::str::FromStr;

use door_kafka::ConfiguredHosts;

use crate::plan::NodePlan;
use crate::{ListenAddress, PeerAddress};

/// One value of `--kafka`: `BIND[=ADVERTISED]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KafkaListener {
    pub bind: ListenAddress,
    /// The address at which clients of this listener reach the node.
    pub advertised: Option<PeerAddress>,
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

/// Returns the node's configured host names, which a single-node cluster advertises to Kafka clients.
pub(crate) fn own_host(plan: &NodePlan) -> ConfiguredHosts {
    let name = |bind: &ListenAddress| bind.name().map(str::to_owned);
    ConfiguredHosts {
        is_main_address_fixed: plan.advertised_http.is_some(),
        advertised: plan.cluster.advertise.clone(),
        of_main_port: name(&plan.http),
        of_extra_ports: plan.kafka.iter().map(|it| name(&it.bind)).collect(),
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
