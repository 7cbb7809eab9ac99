//! Lets the topics of a connection take turns when the node's own limit cuts its fetch responses short.
//!
//! A client that allows 50 MiB expects all its partitions to fit, and need not vary the order of its topics.

use kafka_protocol::messages::TopicName;
use kafka_protocol::messages::fetch_request::FetchTopic;
use kafka_protocol::messages::fetch_response::FetchableTopicResponse;
use parking_lot::Mutex;
use uuid::Uuid;

/// The last topic that had records in the previous response, if that was cut short.
#[derive(Debug, Default)]
pub(crate) struct FetchTurn(Mutex<Option<(Uuid, TopicName)>>);

impl FetchTurn {
    /// Puts the topics that the previous response did not reach first.
    pub(crate) fn reorder(&self, topics: &mut [FetchTopic]) {
        if let Some((id, name)) = self.0.lock().take()
            && let Some(last) = topics
                .iter()
                .position(|it| it.topic_id == id && it.topic == name)
        {
            topics.rotate_left(last + 1);
        }
    }

    /// `limit` is the node's limit for the response. A large batch may leave up to half of it unused.
    pub(crate) fn note(&self, topics: &[FetchableTopicResponse], limit: usize) {
        let bytes = |topic: &FetchableTopicResponse| -> usize {
            topic
                .partitions
                .iter()
                .filter_map(|it| Some(it.records.as_ref()?.len()))
                .sum()
        };
        if topics.len() > 1 && topics.iter().map(bytes).sum::<usize>() >= limit / 2 {
            let last = topics.iter().rfind(|it| bytes(it) > 0);
            // Copied, because a slice would keep the request's frame alive.
            *self.0.lock() =
                last.map(|it| (it.topic_id, TopicName(it.topic.as_str().to_owned().into())));
        }
    }
}
