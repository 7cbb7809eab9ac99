//! The common parts of requests that administer many topics at once.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::hash::Hash;

use broker::{ChangeMode, TopicError};
use door_kafka::convert::topic_name;
use door_kafka::error::{KafkaError, invalid_request};
use kafka_protocol::ResponseError;
use model::TopicName;

/// Runs the items of a request one after another. Once an item has found the cluster unavailable, the remaining items
/// fail at once, instead of each waiting for the same timeout.
#[derive(Debug, Default)]
pub(crate) struct ItemSequence {
    outage: Option<KafkaError>,
}

impl ItemSequence {
    pub(crate) async fn run<T>(
        &mut self,
        item: impl Future<Output = Result<T, KafkaError>>,
    ) -> Result<T, KafkaError> {
        if let Some(outage) = &self.outage {
            return Err(outage.clone());
        }
        item.await.inspect_err(|error| {
            if error.code == ResponseError::LeaderNotAvailable {
                self.outage = Some(error.clone());
            }
        })
    }
}

/// Keeps the first item for each key, in order. As in Kafka, an item whose key occurs more than once is paired with an
/// error.
pub(crate) fn distinct<T, K: Hash + Eq>(
    items: Vec<T>,
    key: impl Fn(&T) -> K,
) -> Vec<(T, Result<(), KafkaError>)> {
    let repeated = invalid_request("the request names this more than once");
    let mut kept = Vec::new();
    let mut places = HashMap::new();
    for item in items {
        match places.entry(key(&item)) {
            Entry::Vacant(place) => {
                place.insert(kept.len());
                kept.push((item, Ok(())));
            }
            Entry::Occupied(place) => {
                if let Some((_, unique)) = kept.get_mut(*place.get()) {
                    *unique = Err(repeated.clone());
                }
            }
        }
    }
    kept
}

/// Parses the name of a topic that must already exist. In such requests, Kafka reports an invalid name as an unknown
/// topic.
pub(crate) fn existing_name(name: &str) -> Result<TopicName, KafkaError> {
    match name.parse::<TopicName>() {
        Ok(_) => topic_name(name),
        Err(_) => Err(TopicError::Unknown(name.into()).into()),
    }
}

pub(crate) const fn intent(validate_only: bool) -> ChangeMode {
    if validate_only {
        ChangeMode::Validate
    } else {
        ChangeMode::Apply
    }
}
