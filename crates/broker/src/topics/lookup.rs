//! Looks up the topics of one request, and refreshes the catalog at most once before it reports any as unknown.

use std::sync::Arc;

use model::TopicName;

use super::Topics;
use crate::error::TopicError;
use crate::topic::Topic;

#[derive(Debug, Default)]
pub(crate) struct Lookup {
    refreshed: Option<Result<(), TopicError>>,
}

impl Lookup {
    pub(crate) async fn find(
        &mut self,
        topics: &Topics,
        name: &TopicName,
    ) -> Result<Arc<Topic>, TopicError> {
        if let Some(topic) = topics.by_name(name) {
            return Ok(topic);
        }
        self.refresh(topics).await?;
        topics.topic(name)
    }

    /// Later calls return the result of the first.
    pub(crate) async fn refresh(&mut self, topics: &Topics) -> Result<(), TopicError> {
        match &self.refreshed {
            Some(result) => result.clone(),
            None => self.refreshed.insert(topics.refresh().await).clone(),
        }
    }
}
