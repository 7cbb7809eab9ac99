//! Reading the newest message of a key, and publishing only if the key has not changed since.

use http_api::{BulkReceipt, LastAnswer, PublishLine};

use crate::batcher::line_of;
use crate::error::topic_name;
use crate::scheduled::random_id;
use crate::{Client, Error, Message, ReceivedMessage, Request};

/// The `if_version` for a key that must have no value.
const ABSENT: &str = "absent";

impl Client {
    /// Returns the newest message of a topic, or the newest one with a given key. Returns `None` if there is no such
    /// message, or if it is a tombstone.
    ///
    /// A node that is cut off from the others returns the message that it has. [`Self::last_current`] fails instead.
    pub async fn last(
        &self,
        topic: &str,
        key: Option<&str>,
    ) -> Result<Option<ReceivedMessage>, Error> {
        self.look_up(last_request(topic, key)?).await
    }

    /// Like [`Self::last`], but only a node that has every message acknowledged before this call responds.
    pub async fn last_current(
        &self,
        topic: &str,
        key: Option<&str>,
    ) -> Result<Option<ReceivedMessage>, Error> {
        let request = last_request(topic, key)?.query("require_current", true);
        self.look_up(request).await
    }

    /// Publishes messages of one key, all or none, if the key's newest message has this
    /// [`version`](ReceivedMessage::version). With `None`, the key must have no value.
    ///
    /// Fails with [`ConditionFailed`](crate::ErrorCode::ConditionFailed) otherwise. Retries store the messages once.
    pub async fn publish_if(
        &self,
        topic: &str,
        version: Option<&str>,
        messages: impl IntoIterator<Item = Message>,
    ) -> Result<BulkReceipt, Error> {
        let request = Request::publish_if(topic, version.unwrap_or(ABSENT), messages)?;
        self.administer(request).await
    }

    async fn look_up(&self, request: Request) -> Result<Option<ReceivedMessage>, Error> {
        let last: LastAnswer<'_> = self.administer(request).await?;
        let message = last.record.map(ReceivedMessage::from_json).transpose()?;
        Ok(message.filter(|it| it.value.is_some()))
    }
}

impl Request {
    /// Builds a conditional publish, whose response is a [`BulkReceipt`]. `condition` is a version, `absent` or `present`.
    pub fn publish_if(
        topic: &str,
        condition: &str,
        messages: impl IntoIterator<Item = Message>,
    ) -> Result<Self, Error> {
        let mut body = Vec::new();
        for Message { record, id } in messages {
            // The id of the first message makes a retry safe.
            let id = id.or_else(|| body.is_empty().then(random_id));
            let line = PublishLine {
                id: id.map(Into::into),
                ..line_of(&record, None)
            };
            // Serializing strings and numbers cannot fail.
            let _ = serde_json::to_writer(&mut body, &line);
            body.push(b'\n');
        }

        let request = Self::post(&["topics", topic_name(topic)?.as_str(), "records"]);
        let request = request.query("if_version", condition);
        Ok(request.body("application/x-ndjson", body).harmless())
    }
}

fn last_request(topic: &str, key: Option<&str>) -> Result<Request, Error> {
    let request = Request::get(&["topics", topic_name(topic)?.as_str(), "last"]);
    Ok(request.query_opt("key", key))
}
