//! Conversions between Hark's identifiers and Kafka's.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use broker::{Client, Operation, Resource};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{self, BrokerId};
use kafka_protocol::protocol::StrBytes;
use login::ScramMechanism;
use model::{ClusterId, NodeId, TopicId, TopicName};
use uuid::Uuid;

use crate::error::KafkaError;

/// Parses the name of a user topic.
pub(crate) fn topic_name(name: &str) -> Result<TopicName, KafkaError> {
    let invalid = |why: String| KafkaError::new(ResponseError::InvalidTopicException, why);
    match name.parse::<TopicName>() {
        Ok(name) if name.is_internal() => Err(invalid(
            "this topic name is reserved for internal use".into(),
        )),
        parsed => parsed.map_err(|error| invalid(error.to_string())),
    }
}

pub(crate) fn kafka_name(name: &TopicName) -> messages::TopicName {
    messages::TopicName(name.as_str().to_owned().into())
}

pub(crate) const fn topic_id(id: Uuid) -> TopicId {
    TopicId::from_bytes(id.into_bytes())
}

pub(crate) const fn uuid(id: TopicId) -> Uuid {
    Uuid::from_bytes(*id.as_bytes())
}

pub(crate) fn broker_id(node: NodeId) -> BrokerId {
    BrokerId(node.0.into())
}

/// Writes a cluster id as Kafka does, in 22 characters of Base64.
pub(crate) fn cluster_id(id: ClusterId) -> StrBytes {
    URL_SAFE_NO_PAD.encode(id.as_bytes()).into()
}

/// Returns the operations that the client may perform on a resource, with one bit for each (KIP-430).
pub(crate) fn authorized_operations(client: &Client, resource: Resource<'_>) -> i32 {
    let codes = client
        .allowed(resource)
        .into_iter()
        .filter_map(operation_code);
    codes.fold(0, |bits, code| bits | 1 << code)
}

pub(crate) const fn scram_mechanism_code(mechanism: ScramMechanism) -> i8 {
    match mechanism {
        ScramMechanism::Sha256 => 1,
        ScramMechanism::Sha512 => 2,
    }
}

/// Returns Kafka's code of an operation. `Admin` stands for several operations and has none.
pub(crate) const fn operation_code(operation: Operation) -> Option<i8> {
    Some(match operation {
        Operation::Admin => return None,
        Operation::All => 2,
        Operation::Read => 3,
        Operation::Write => 4,
        Operation::Create => 5,
        Operation::Delete => 6,
        Operation::Alter => 7,
        Operation::Describe => 8,
        Operation::ClusterAction => 9,
        Operation::DescribeConfigs => 10,
        Operation::AlterConfigs => 11,
        Operation::IdempotentWrite => 12,
    })
}
