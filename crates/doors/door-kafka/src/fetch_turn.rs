//! Rotates the topics of a connection's fetches when the node's own size limit truncates the responses, so that no
//! topic starves.
//!
//! The node must do this itself: a client that allows 50 MiB expects all its partitions to fit, and so may never vary
//! the order of its topics.

use kafka_protocol::messages::TopicName;
use kafka_protocol::messages::fetch_request::FetchTopic;
use kafka_protocol::messages::fetch_response::FetchableTopicResponse;
use parking_lot::Mutex;
use uuid::Uuid;

/// The last topic that had records in the previous response, if that response was truncated.
#[derive(Debug, Default)]
pub(crate) struct FetchRotation(Mutex<Option<(Uuid, TopicName)>>);

impl FetchRotation {
    /// Rotates the topics, so that those which the previous response did not reach come first.
    pub(crate) fn reorder(&self, topics: &mut [FetchTopic]) {
        if let Some((id, name)) = self.0.lock().take()
            && let Some(last) = topics
                .iter()
                .position(|it| it.topic_id == id && it.topic == name)
        {
            topics.rotate_left(last + 1);
        }
    }

    /// If the response was truncated, remembers the last topic that has records. `sizes` has the bytes of each topic's
    /// records, and `limit` is the node's limit for the response. A response counts as truncated once it reaches half
    /// of the limit, because a large batch may leave up to half of the limit unused.
    pub(crate) fn note(&self, topics: &[FetchableTopicResponse], sizes: &[usize], limit: usize) {
        if topics.len() > 1 && sizes.iter().sum::<usize>() >= limit / 2 {
            let last = sizes.iter().rposition(|bytes| *bytes > 0);
            let last = last.and_then(|at| topics.get(at));
            // Copied, because a slice would keep the request's frame alive.
            *self.0.lock() =
                last.map(|it| (it.topic_id, TopicName(it.topic.as_str().to_owned().into())));
        }
    }
}
