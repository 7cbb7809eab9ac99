//! Looks up the topics of one request, and refreshes the catalog at most once before it reports any as unknown.

use std::sync::Arc;

use broker_api::error::TopicError;
use broker_partitions::topic::Topic;
use model::TopicName;

use super::Topics;

#[derive(Debug, Default)]
pub struct TopicLookup {
    refreshed: Option<Result<(), TopicError>>,
}

impl TopicLookup {
    pub async fn find(
        &mut self,
        topics: &Topics,
        name: &TopicName,
    ) -> Result<Arc<Topic>, TopicError> {
        if let Some(topic) = topics.by_name(name) {
            return Ok(topic);
        }
        match self.refresh(topics).await {
            Ok(()) => topics.topic(name),
            // The topic may have arrived while the refresh was waiting for a majority.
            Err(error) => topics.by_name(name).ok_or(error),
        }
    }

    /// Refreshes the catalog on the first call. Later calls return the result of the first.
    pub async fn refresh(&mut self, topics: &Topics) -> Result<(), TopicError> {
        match &self.refreshed {
            Some(result) => result.clone(),
            None => self.refreshed.insert(topics.refresh().await).clone(),
        }
    }
}
