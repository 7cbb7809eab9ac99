//! The option `--kafka`, and its default.

use std::str::FromStr;

use node::{KafkaListener, ListenAddress};
use serde::Deserializer;
use terminal::exit::{Failure, Outcome};
use terminal::list::{self, List};

const PORT_DEFAULT: u16 = 9092;
/// Each listener costs file descriptors that the node's budget does not count.
const LISTENERS_MAX: usize = 8;

/// One value of `--kafka`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KafkaArg {
    Off,
    Listener(KafkaListener),
}

impl FromStr for KafkaArg {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.trim() {
            "off" => Ok(Self::Off),
            text => text.parse().map(Self::Listener),
        }
    }
}

/// Reads the key `kafka` of the settings file, where an empty list means `off`.
pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Vec<List<KafkaArg>>, D::Error> {
    let lists = list::deserialize(from)?;
    match lists.is_empty() {
        true => Ok(vec!["off".parse().map_err(serde::de::Error::custom)?]),
        false => Ok(lists),
    }
}

/// Returns the listeners to open. With `--http` there is no default: an upgrade must not take the port of a Kafka broker.
pub(crate) fn listeners(values: &[KafkaArg], has_http: bool) -> Outcome<Vec<KafkaListener>> {
    let listener = |value: &KafkaArg| match value {
        KafkaArg::Listener(listener) => Ok(listener.clone()),
        KafkaArg::Off => Err(Failure::config("kafka: 'off' must be the only value")),
    };
    match values {
        // Both loopback addresses: kcat exits if the first address of `localhost` refuses its connection.
        [] if !has_http => Ok(vec![KafkaListener {
            bind: ListenAddress::Name("localhost".to_owned(), PORT_DEFAULT),
            advertised: None,
        }]),
        [KafkaArg::Off] => Ok(Vec::new()),
        _ if values.len() > LISTENERS_MAX => Err(Failure::config(format!(
            "kafka: a node has at most {LISTENERS_MAX} of these ports"
        ))),
        _ => values.iter().map(listener).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kafka_listens_by_default_only_if_no_http_address_is_given() {
        let too_many = "a:1 ".repeat(LISTENERS_MAX + 1);
        let cases = [
            ("", false, Some("localhost:9092")),
            ("", true, Some("")),
            ("off", false, Some("")),
            ("a:1 b:2=c:3", false, Some("a:1 b:2")),
            ("a:1 off", true, None),
            (&too_many, true, None),
        ];
        for (text, has_http, expected) in cases {
            let values = Vec::from_iter(text.split_whitespace().map(|it| it.parse().unwrap()));
            let binds = listeners(&values, has_http)
                .map(|all| Vec::from_iter(all.iter().map(|it| it.bind.to_string())).join(" "));
            assert_eq!(binds.ok().as_deref(), expected, "{text}");
        }
    }
}
