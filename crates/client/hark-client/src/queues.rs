//! The administration of queues and consumer groups.

use http_api::{
    ChosenMessages, CreateGroupRequest, DeletedAnswer, DiscardRequest, GroupKind, MessagePosition,
    RedriveRequest,
};

use crate::{
    Client, Error, GroupDescription, QueueMessagePage, QueueSettings, Redriven, Request, Start,
};

impl Client {
    /// Creates a queue that reads `topic` from `start`. Repeating the call with the same settings succeeds.
    pub async fn create_queue(
        &self,
        name: &str,
        topic: &str,
        start: Start,
        settings: &QueueSettings,
    ) -> Result<GroupDescription, Error> {
        let queue = CreateGroupRequest {
            name: name.to_owned(),
            kind: GroupKind::Queue,
            topic: Some(topic.to_owned()),
            from: Some(start.to_query()),
            config: Some(settings.clone()),
        };
        let request = Request::post(&["admin", "groups"]).json(&queue);
        self.administer(request.harmless()).await
    }

    /// Changes a queue's settings. `None` keeps a setting, and `Some(None)` restores its default.
    pub async fn configure_queue(
        &self,
        name: &str,
        settings: &QueueSettings,
    ) -> Result<GroupDescription, Error> {
        let request = Request::group(name, Request::patch, &[]);
        self.administer(request.json(settings)).await
    }

    /// Describes a queue or a consumer group.
    pub async fn describe_group(&self, name: &str) -> Result<GroupDescription, Error> {
        self.administer(Request::group(name, Request::get, &[]))
            .await
    }

    /// Deletes a queue or a consumer group. A queue must have no leases and no worker that waits for messages, and a
    /// consumer group must have no members.
    pub async fn delete_group(&self, name: &str) -> Result<(), Error> {
        let request = Request::group(name, Request::delete, &[]);
        self.administer::<DeletedAnswer>(request).await.map(drop)
    }

    /// Returns up to `max` of a queue's open messages (read from the topic, but not done), oldest first.
    ///
    /// `state` is `ready`, `blocked`, `leased`, `waiting` or `failed`, and `after` is the `next` field of the previous
    /// page.
    pub async fn queue_messages(
        &self,
        name: &str,
        state: Option<&str>,
        after: Option<&str>,
        max: usize,
    ) -> Result<QueueMessagePage<'static>, Error> {
        let request = Request::group(name, Request::get, &["messages"]).query("max", max);
        self.administer(request.query_opt("state", state).query_opt("after", after))
            .await
    }

    /// Delivers up to `max` failed messages again, to this queue only. A call stops early if the queue is full, or
    /// after a few seconds.
    pub async fn redrive(&self, name: &str, max: Option<u64>) -> Result<Redriven, Error> {
        let request = Request::group(name, Request::post, &["redrive"]);
        self.administer(request.json(&RedriveRequest {
            max,
            messages: None,
        }))
        .await
    }

    /// Delivers the selected failed or waiting messages again, up to 1,000 per call.
    pub async fn redrive_messages(
        &self,
        name: &str,
        messages: &[MessagePosition],
    ) -> Result<Redriven, Error> {
        let max = None;
        let messages = Some(ChosenMessages(messages.to_vec()));
        let request = Request::group(name, Request::post, &["redrive"]);
        self.administer(request.json(&RedriveRequest { max, messages }))
            .await
    }

    /// Discards the selected messages, up to 1,000 per call. The messages must be failed or open (read from the topic,
    /// but not done), and not leased.
    pub async fn discard_messages(
        &self,
        name: &str,
        messages: &[MessagePosition],
    ) -> Result<Redriven, Error> {
        let messages = ChosenMessages(messages.to_vec());
        let request = Request::group(name, Request::post, &["discard"]);
        self.administer(request.json(&DiscardRequest { messages }))
            .await
    }

    /// Discards all failed messages of a queue. Their records are not deleted from the topic.
    pub async fn discard_failed(&self, name: &str) -> Result<Redriven, Error> {
        self.administer(Request::group(name, Request::delete, &["failed"]))
            .await
    }
}
