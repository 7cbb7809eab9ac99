//! Creates Hark's internal gossip topics, and defines the default settings of all internal topics.

use broker_api::environment::ProposeError;
use broker_api::error::{Outage, TopicError, TopicRef};
use broker_api::{BrokerOptions, TopicSettings};
pub use catalog::internal::*;
use catalog::{Command, Refusal};
use futures_util::future::BoxFuture;
use model::limits::GROUPS_LOG_SEGMENT_BYTES;
use model::{Mode, TopicId, TopicName};

use super::Topics;

/// The settings of `__subscriptions`. Its retention is small, because only the last record of each log matters.
const SUBSCRIPTIONS_SETTINGS: TopicSettings = TopicSettings {
    retention: None,
    retention_bytes: Some(4 << 20),
    segment_bytes: Some(1 << 20),
    max_message_bytes: Some(model::limits::BATCH_BYTES_MAX),
};

impl Topics {
    /// Creates a gossip topic that every node replicates. Idempotent.
    pub fn create_internal_topic<'a>(
        &'a self,
        id: TopicId,
        name: &'a str,
        settings: TopicSettings,
    ) -> BoxFuture<'a, Result<(), TopicError>> {
        Box::pin(async move {
            if self.node.catalog().topic_by_id(id).is_some() {
                return Ok(());
            }
            let name = name.parse();
            let made = self.node.cluster.propose(Command::PlaceTopic {
                id,
                name: name.map_err(|_| TopicError::Unknown(TopicRef::Id(id)))?,
                places: Vec::new(),
                copies: None,
                mode: Mode::Gossip,
                settings,
                created: self.node.time(),
            });
            match made.await {
                Ok(_) | Err(ProposeError::Refused(Refusal::TopicExists(_))) => Ok(()),
                Err(ProposeError::Unavailable(_)) => {
                    Err(TopicError::Unavailable(Outage::NoMajority))
                }
                Err(error) => Err(TopicError::Unavailable(error.into())),
            }
        })
    }

    pub async fn create_subscriptions_topic(&self) -> Result<(), TopicError> {
        self.create_internal_topic(SUBSCRIPTIONS_ID, "__subscriptions", SUBSCRIPTIONS_SETTINGS)
            .await
    }
}

/// Returns the default settings for a topic. Internal topics have unlimited retention and small segments.
pub fn defaults_of(topic: &TopicName, options: &BrokerOptions) -> TopicSettings {
    if topic.is_internal() {
        TopicSettings {
            segment_bytes: Some(GROUPS_LOG_SEGMENT_BYTES),
            ..TopicSettings::default()
        }
    } else {
        options.topic_defaults.clone()
    }
}
