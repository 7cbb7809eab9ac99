//! The options `--kafka` and `--mqtt`, and their defaults.

use std::fmt::Display;
use std::str::FromStr;

use node::{KafkaListener, ListenAddress};
use serde::Deserializer;
use terminal::exit::{Failure, Outcome};
use terminal::list::{self, List};

const KAFKA_PORT_DEFAULT: u16 = 9092;
const MQTT_PORT_DEFAULT: u16 = 1883;
/// The limit on extra listeners. Each one uses file descriptors that the node's descriptor budget does not count.
const LISTENERS_MAX: usize = 8;

/// One value of an option for extra ports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PortArg<T> {
    Off,
    Listener(T),
}

impl<T: FromStr> FromStr for PortArg<T> {
    type Err = T::Err;

    fn from_str(text: &str) -> Result<Self, T::Err> {
        match text.trim() {
            "off" => Ok(Self::Off),
            text => text.parse().map(Self::Listener),
        }
    }
}

/// Reads the key `kafka` or `mqtt` of the settings file, where an empty list means `off`.
pub(crate) fn deserialize<'de, D: Deserializer<'de>, T: FromStr<Err: Display>>(
    from: D,
) -> Result<Vec<List<PortArg<T>>>, D::Error> {
    let lists = list::deserialize(from)?;
    if lists.is_empty() {
        Ok(vec!["off".parse().map_err(serde::de::Error::custom)?])
    } else {
        Ok(lists)
    }
}

pub(crate) fn kafka(
    values: &[PortArg<KafkaListener>],
    has_http: bool,
) -> Outcome<Vec<KafkaListener>> {
    let default = default_address(KAFKA_PORT_DEFAULT, has_http).map(|bind| KafkaListener {
        bind,
        advertised: None,
    });
    listeners("kafka", values, default)
}

pub(crate) fn mqtt(
    values: &[PortArg<ListenAddress>],
    has_http: bool,
) -> Outcome<Vec<ListenAddress>> {
    listeners("mqtt", values, default_address(MQTT_PORT_DEFAULT, has_http))
}

/// Returns the default address of an extra port. There is none if the user has set the client address, with `--http`,
/// `--host` or `--port`.
///
/// Otherwise, upgrading a configured node could open a port that a Kafka or MQTT broker on the same machine needs.
fn default_address(port: u16, has_http: bool) -> Option<ListenAddress> {
    // `localhost` binds both loopback addresses. kcat exits if the first address of `localhost` refuses its connection.
    (!has_http).then(|| ListenAddress::Name("localhost".to_owned(), port))
}

fn listeners<T: Clone>(option: &str, values: &[PortArg<T>], default: Option<T>) -> Outcome<Vec<T>> {
    let listener = |value: &PortArg<T>| match value {
        PortArg::Listener(listener) => Ok(listener.clone()),
        PortArg::Off => Err(Failure::config(format!(
            "{option}: 'off' must be the only value"
        ))),
    };
    match values {
        [] => Ok(Vec::from_iter(default)),
        [PortArg::Off] => Ok(Vec::new()),
        _ if values.len() > LISTENERS_MAX => Err(Failure::config(format!(
            "{option}: a node has at most {LISTENERS_MAX} of these ports"
        ))),
        _ => values.iter().map(listener).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values<T: FromStr<Err = String>>(text: &str) -> Option<Vec<PortArg<T>>> {
        text.split_whitespace().map(|it| it.parse().ok()).collect()
    }

    #[test]
    fn extra_ports_are_open_by_default_only_if_no_http_address_is_given() {
        let too_many = "a:1 ".repeat(LISTENERS_MAX + 1);
        let cases = [
            ("", false, [Some("localhost:9092"), Some("localhost:1883")]),
            ("", true, [Some(""); 2]),
            ("off", false, [Some(""); 2]),
            ("a:1 b:2", true, [Some("a:1 b:2"); 2]),
            ("a:1 b:2=c:3", false, [Some("a:1 b:2"), None]),
            ("1883", false, [None; 2]),
            ("a:1 off", true, [None; 2]),
            (&too_many, true, [None; 2]),
        ];
        for (text, has_http, expected) in cases {
            let for_kafka = values(text).and_then(|it| kafka(&it, has_http).ok());
            let for_kafka = for_kafka.map(|all| Vec::from_iter(all.into_iter().map(|it| it.bind)));
            let for_mqtt = values(text).and_then(|it| mqtt(&it, has_http).ok());
            let shown = [for_kafka, for_mqtt].map(|binds| {
                binds.map(|all| Vec::from_iter(all.iter().map(ToString::to_string)).join(" "))
            });
            assert_eq!(shown.each_ref().map(Option::as_deref), expected, "{text}");
        }
    }
}
